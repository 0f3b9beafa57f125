import java.util.Map;
import tidelog.junit.TidelogBroker;

/** Starts a broker with only the jar on the class path, and leaves it to the end of the JVM. */
class Start {
  public static void main(String[] arguments) {
    TidelogBroker broker = TidelogBroker.start(Map.of());
    broker.createTopic("t");
    broker.produce("t", "stored");
    System.out.println(broker.read("t").get(0).value());
  }
}
