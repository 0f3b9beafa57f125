import java.io.IOException;
import java.io.PrintStream;
import java.io.Reader;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Properties;
import java.util.stream.Stream;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.common.utils.Time;

/**
 * One node of Apache Kafka, for as long as standard input is open: broker and controller in one, or a further broker of a cluster.
 *
 * Formats the data folder when it is new, starts, prints one line "ready VERSION" and waits. The end of standard input stops the
 * node in order: whoever started it cannot die and leave it behind. Where nothing was said before, nobody is there any more who
 * would remove its files, and it does so itself.
 */
public final class ApacheKafka {
  public static void main(String[] args) throws Exception {
    String file = args[0];
    String clusterId = args[1];
    Properties properties = new Properties();
    try (Reader reader = Files.newBufferedReader(Path.of(file))) {
      properties.load(reader);
    }
    PrintStream out = System.out;
    // The tool and the broker speak as they like; standard output belongs to the one line.
    System.setOut(System.err);
    if (!Files.exists(Path.of(properties.getProperty("log.dirs"), "meta.properties"))) {
      Stream<String> format = Stream.of("format", "--cluster-id", clusterId, "--config", file);
      boolean isController = properties.getProperty("process.roles").contains("controller");
      boolean hasFixedVoters = properties.containsKey("controller.quorum.voters");
      if (isController && !hasFixedVoters) format = Stream.concat(format, Stream.of("--standalone"));
      runStorageTool(format.toArray(String[]::new));
    }

    KafkaRaftServer server = new KafkaRaftServer(new KafkaConfig(properties), Time.SYSTEM);
    server.startup();
    out.println("ready " + utility("AppInfoParser").getMethod("getVersion").invoke(null));
    out.flush();

    boolean isAwaited = System.in.read() >= 0;
    while (System.in.read() >= 0) {
    }
    server.shutdown();
    server.awaitShutdown();
    if (!isAwaited) remove(Path.of(file).getParent());
    System.exit(0);
  }

  private static final class Succeeded extends RuntimeException {}

  /** Kafka 3.6 offers only the tool's main method, which ends the process. */
  private static void runStorageTool(String[] args) throws ReflectiveOperationException {
    InvocationHandler onExit =
        (self, method, codeAndMessage) -> {
          int code = (int) codeAndMessage[0];
          if (code == 0) throw new Succeeded();
          System.exit(code);
          return null;
        };
    Class<?> exit = utility("Exit");
    Class<?>[] procedure = {utility("Exit$Procedure")};
    exit.getMethod("setExitProcedure", procedure)
        .invoke(null, Proxy.newProxyInstance(exit.getClassLoader(), procedure, onExit));
    try {
      StorageTool.main(args);
    } catch (Succeeded expected) {
      exit.getMethod("resetExitProcedure").invoke(null);
    }
  }

  /** This file is compiled for Kafka 4.4 and for 3.6, which keep these classes in different packages. */
  private static Class<?> utility(String name) throws ClassNotFoundException {
    try {
      return Class.forName("org.apache.kafka.common.utils.internals." + name);
    } catch (ClassNotFoundException inOlderRelease) {
      return Class.forName("org.apache.kafka.common.utils." + name);
    }
  }

  private static void remove(Path folder) throws IOException {
    try (Stream<Path> all = Files.walk(folder)) {
      for (Path each : all.sorted(Comparator.reverseOrder()).toList()) Files.deleteIfExists(each);
    }
  }
}
