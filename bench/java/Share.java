import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.function.IntSupplier;
import java.util.function.Supplier;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The clients of share.ts, for topics with one partition and records of 100 B. Each line of standard input is a command:
 *
 *     COMMAND BROKERS TOPIC RECORDS [ROUNDS]
 *
 *     fill          produces the records in batches of 16 KiB
 *     produce-one   produces one record at a time
 *     consume       reads with a plain consumer, 1 MiB in a fetch as by default
 *     consume-small the same with 64 KiB, which is what a share consumer gets
 *     share         reads with a share consumer in a new group, with default configs
 *     share-one     the same with one record in each fetch
 *     hold          one share consumer holds the first record, and another takes what it can
 *
 * Commands with ROUNDS print one line of JSON after each round of RECORDS, with totals since their start. The others print one line.
 */
public final class Share {
  static final byte[] VALUE = new byte[100];
  static final Duration POLL = Duration.ofMillis(200);
  static final Map<String, Object> ONE_A_FETCH = Map.of("share.acquire.mode", "record_limit", "max.poll.records", 1);
  /** A consumer that gets nothing for so long is blocked. Far below the 30 s after which the held record's lock ends. */
  static final long BLOCKED_NANOS = 3_000_000_000L;
  static final long FIRST_NANOS_MAX = 15_000_000_000L;

  public static void main(String[] args) throws Exception {
    new Random(1).nextBytes(VALUE);
    var commands = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = commands.readLine()) != null; ) {
      String[] words = line.split(" ");
      String brokers = words[1];
      String topic = words[2];
      int records = Integer.parseInt(words[3]);
      int rounds = words.length > 4 ? Integer.parseInt(words[4]) : 1;
      switch (words[0]) {
        case "fill" -> fill(brokers, topic, records);
        case "produce-one" -> produceOne(brokers, topic, records, rounds);
        case "consume" -> consume(brokers, topic, 1 << 20, records, rounds);
        case "consume-small" -> consume(brokers, topic, 1 << 16, records, rounds);
        case "share" -> share(brokers, topic, Map.of(), records, rounds);
        case "share-one" -> share(brokers, topic, ONE_A_FETCH, records, rounds);
        case "hold" -> hold(brokers, topic, records);
        default -> throw new IllegalArgumentException(line);
      }
    }
  }

  static void fill(String brokers, String topic, int records) {
    try (var producer = producer(brokers, 1000)) {
      for (int i = 0; i < records; i++) producer.send(new ProducerRecord<>(topic, 0, null, VALUE));
    }
    System.out.println("{}");
  }

  static void produceOne(String brokers, String topic, int records, int rounds) {
    try (var producer = producer(brokers, 0)) {
      inRounds(records, rounds, producer::metrics, () -> {
        try {
          producer.send(new ProducerRecord<>(topic, 0, null, VALUE)).get();
          return 1;
        } catch (Exception error) {
          throw new IllegalStateException(error);
        }
      });
    }
  }

  static void consume(String brokers, String topic, int fetchBytes, int records, int rounds) {
    Map<String, Object> configs =
        Map.of("bootstrap.servers", brokers, "auto.offset.reset", "earliest", "max.partition.fetch.bytes", fetchBytes);
    try (var consumer = new KafkaConsumer<>(configs, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      consumer.assign(List.of(new TopicPartition(topic, 0)));
      inRounds(records, rounds, consumer::metrics, () -> consumer.poll(POLL).count());
    }
  }

  /** Each poll accepts the records of the one before. */
  static void share(String brokers, String topic, Map<String, Object> configs, int records, int rounds) throws Exception {
    try (var consumer = shareConsumer(brokers, topic, newGroup(brokers), configs)) {
      inRounds(records, rounds, consumer::metrics, () -> consumer.poll(POLL).count());
    }
  }

  static void hold(String brokers, String topic, int records) throws Exception {
    String group = newGroup(brokers);
    try (var holder = shareConsumer(brokers, topic, group, ONE_A_FETCH)) {
      long start = System.nanoTime();
      while (holder.poll(POLL).isEmpty()) {}
      long firstMs = (System.nanoTime() - start) / 1_000_000;
      int passed = 0;
      try (var other = shareConsumer(brokers, topic, group, Map.of())) {
        for (long until = System.nanoTime() + FIRST_NANOS_MAX; passed < records - 1 && System.nanoTime() < until; ) {
          int count = other.poll(POLL).count();
          if (count > 0) until = System.nanoTime() + BLOCKED_NANOS;
          passed += count;
        }
      }
      System.out.println("{\"firstMs\":" + firstMs + ",\"passed\":" + passed + "}");
    }
  }

  static void inRounds(int records, int rounds, Supplier<Map<MetricName, ? extends Metric>> metrics, IntSupplier step) {
    long count = 0;
    for (int round = 1; round <= rounds; round++) {
      while (count < (long) round * records) count += step.getAsInt();
      long bytes = metric(metrics.get(), "incoming-byte-total");
      long requests = metric(metrics.get(), "request-total");
      System.out.println("{\"records\":" + count + ",\"bytes\":" + bytes + ",\"requests\":" + requests + "}");
    }
  }

  /** Of the whole client: the metrics of single connections have a second tag. */
  static long metric(Map<MetricName, ? extends Metric> metrics, String name) {
    for (var entry : metrics.entrySet()) {
      if (entry.getKey().name().equals(name) && entry.getKey().tags().size() == 1) {
        return ((Number) entry.getValue().metricValue()).longValue();
      }
    }
    throw new IllegalStateException("the client has no metric " + name);
  }

  static KafkaProducer<byte[], byte[]> producer(String brokers, int lingerMs) {
    Map<String, Object> configs = Map.of("bootstrap.servers", brokers, "linger.ms", lingerMs);
    return new KafkaProducer<>(configs, new ByteArraySerializer(), new ByteArraySerializer());
  }

  /** A share group that starts at the oldest record. */
  static String newGroup(String brokers) throws Exception {
    String group = "group-" + System.nanoTime();
    var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", brokers))) {
      admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), List.of(earliest))).all().get();
    }
    return group;
  }

  static KafkaShareConsumer<byte[], byte[]> shareConsumer(String brokers, String topic, String group, Map<String, Object> more) {
    Map<String, Object> configs = new HashMap<>(more);
    configs.put("bootstrap.servers", brokers);
    configs.put("group.id", group);
    var consumer = new KafkaShareConsumer<>(configs, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    consumer.subscribe(List.of(topic));
    return consumer;
  }
}
