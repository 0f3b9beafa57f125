import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.stream.Collectors;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.KTable;
import org.apache.kafka.streams.kstream.TimeWindows;

/**
 * Counts words by the country of who said them, and lines by who said them and when: a join, a repartitioned count and a window,
 * exactly once. Every update comes out, so that one that is lost, repeated or made from a lost state shows.
 *
 * Arguments: bootstrap servers, the beginning of all topics' names, a folder, and any number of configs as name=value. It runs until
 * standard input ends. The line "hosts" there makes it print where interactive queries would go. The input record "fail" makes it ask
 * for the shutdown of all instances.
 */
public final class StreamsProgram {
  private static final class AskedToFail extends RuntimeException {}

  public static void main(String[] args) throws Exception {
    String prefix = args[1];
    StreamsBuilder builder = new StreamsBuilder();
    KStream<String, String> lines = builder.stream(prefix + "-lines");
    KTable<String, String> countries = builder.table(prefix + "-countries");
    lines.foreach(
        (speaker, line) -> {
          if (line.equals("fail")) throw new AskedToFail();
        });
    lines
        .join(countries, (line, country) -> country + ":" + line)
        .flatMap(
            (speaker, line) -> {
              String[] parts = line.split(":", 2);
              return List.of(parts[1].split(" ")).stream().map(word -> KeyValue.pair(parts[0] + " " + word, "")).toList();
            })
        .groupByKey()
        .count()
        .toStream()
        .mapValues(String::valueOf)
        .to(prefix + "-words");
    lines
        .groupByKey()
        .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofSeconds(1), Duration.ofHours(1)))
        .count()
        .toStream()
        .map((window, count) -> KeyValue.pair(window.key() + " " + window.window().start(), String.valueOf(count)))
        .to(prefix + "-windows");

    Properties configs = new Properties();
    configs.putAll(
        Map.of(
            "application.id", prefix,
            "bootstrap.servers", args[0],
            "state.dir", Path.of(args[2]).toString(),
            "processing.guarantee", "exactly_once_v2",
            "default.key.serde", Serdes.StringSerde.class.getName(),
            "default.value.serde", Serdes.StringSerde.class.getName(),
            "statestore.cache.max.bytes", 0,
            "num.stream.threads", 2,
            "main.consumer.session.timeout.ms", 6_000,
            "consumer.heartbeat.interval.ms", 1_000));
    for (int i = 3; i < args.length; i++) configs.put(args[i].split("=", 2)[0], args[i].split("=", 2)[1]);
    if ("streams".equals(configs.get("group.protocol"))) {
      // The broker sets these for a streams group.
      configs.remove("main.consumer.session.timeout.ms");
      configs.remove("consumer.heartbeat.interval.ms");
    }
    KafkaStreams streams = new KafkaStreams(builder.build(), configs);
    streams.setUncaughtExceptionHandler(
        failure -> {
          if (failure.getCause() instanceof AskedToFail) return StreamThreadExceptionResponse.SHUTDOWN_APPLICATION;
          System.err.println("a thread is replaced: " + failure);
          return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
    streams.setStateListener((now, before) -> System.err.println(now));
    streams.start();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      if (line.equals("hosts")) System.err.println(streams.state() + " " + hosts(streams, prefix + "-lines"));
    }
    streams.close(Duration.ofSeconds(10));
    System.exit(0);
  }

  /** Each instance with the partitions of a topic that it has as active tasks and as standby tasks. */
  private static String hosts(KafkaStreams streams, String topic) {
    if (!streams.state().isRunningOrRebalancing()) return "";
    return streams.metadataForAllStreamsClients().stream()
        .map(each -> each.host() + numbers(each.topicPartitions(), topic) + numbers(each.standbyTopicPartitions(), topic))
        .sorted()
        .collect(Collectors.joining(" "));
  }

  private static String numbers(Set<TopicPartition> partitions, String topic) {
    return partitions.stream()
        .filter(each -> each.topic().equals(topic))
        .map(each -> String.valueOf(each.partition()))
        .sorted()
        .collect(Collectors.joining(",", "[", "]"));
  }
}
