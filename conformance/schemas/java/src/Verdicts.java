import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** For each line with a reader and a writer, prints Apache Avro's verdict and its own text of the reader. Tabs separate them. */
public class Verdicts {
  public static void main(String[] arguments) {
    new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
      String[] pair = line.split("\t");
      Schema reader = new Schema.Parser().parse(pair[0]);
      System.out.println(verdict(reader, new Schema.Parser().parse(pair[1])) + "\t" + reader);
    });
  }

  private static Object verdict(Schema reader, Schema writer) {
    try {
      return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType();
    } catch (RuntimeException error) {
      // The checker throws where aliases match several fields of the writer.
      if (error.getMessage().contains("matches multiple fields")) return "AMBIGUOUS";
      throw error;
    }
  }
}
