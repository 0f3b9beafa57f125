import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Kafka's Java clients for the benchmark `history`. `bench/history/clients.ts` describes the options and results.
 *
 * Each line of standard input is "ID VERB NAME=VALUE...", runs in a thread, and gets one line of JSON. A name with a dot is a config
 * of the client or the topic. "ID stop" ends that job early, and "ID abandon" interrupts it. The end of the input ends the program.
 */
public final class History extends Thread {
  static final Map<String, History> running = new ConcurrentHashMap<>();
  /** Values are cut from this JSON, so that they compress as real ones do. */
  static final byte[] TEXT = text();
  static final int STEPS_PER_MS = 10;
  static final int WAIT_MS_MAX = 30_000;
  /** A topic without leaders, or a consumer that makes no progress, fails after this long. */
  static final int STALL_SECONDS_MAX = 90;

  final String id;
  final String verb;
  final Map<String, String> options = new HashMap<>();
  final Map<String, String> configs = new HashMap<>();
  final String topic;
  volatile boolean isStopping;
  long start = System.nanoTime();

  public static void main(String[] args) {
    new BufferedReader(new InputStreamReader(System.in)).lines().map(line -> line.split(" ")).forEach(words -> {
      History job = running.get(words[0]);
      if (words.length > 2) {
        running.put(words[0], job = new History(words));
        job.start();
      } else if (job != null) {
        job.isStopping = true;
        if (words[1].equals("abandon")) job.interrupt();
      }
    });
    Runtime.getRuntime().halt(0);
  }

  History(String[] words) {
    id = words[0];
    verb = words[1];
    for (int i = 2; i < words.length; i++) {
      String[] pair = words[i].split("=", 2);
      (pair[0].contains(".") ? configs : options).put(pair[0], pair[1]);
    }
    topic = options.get("topic");
  }

  @Override
  public void run() {
    Map<String, Object> result;
    try {
      result = switch (verb) {
        case "create" -> create();
        case "alter" -> alter();
        case "produce" -> produce();
        case "consume" -> consume();
        case "seek" -> seek();
        default -> throw new IllegalArgumentException(verb);
      };
    } catch (Throwable error) {
      result = Map.of("error", '"' + (verb + ": " + error).replaceAll("[^\\w .,:-]", " ") + '"');
    }
    running.remove(id);
    var fields = result.entrySet().stream().map(field -> ",\"" + field.getKey() + "\":" + field.getValue());
    System.out.println("{\"id\":" + id + fields.collect(Collectors.joining()) + "}");
  }

  Map<String, Object> create() throws Exception {
    try (Admin admin = admin()) {
      int count = (int) number("partitions", 1);
      admin.createTopics(List.of(new NewTopic(topic, count, (short) number("replicas", 1)).configs(configs))).all().get();
      var ends = IntStream.range(0, count).boxed().collect(Collectors.toMap(p -> new TopicPartition(topic, p), p -> OffsetSpec.latest()));
      for (; ; Thread.sleep(200)) {
        try {
          admin.listOffsets(ends).all().get();
          return Map.of();
        } catch (ExecutionException error) {
          if (seconds() > STALL_SECONDS_MAX) throw error;
        }
      }
    }
  }

  Map<String, Object> alter() throws Exception {
    try (Admin admin = admin()) {
      var entries = configs.entrySet().stream().map(config -> new ConfigEntry(config.getKey(), config.getValue()));
      var changes = entries.map(entry -> new AlterConfigOp(entry, AlterConfigOp.OpType.SET)).toList();
      admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.TOPIC, topic), changes)).all().get();
      return Map.of();
    }
  }

  Map<String, Object> produce() throws Exception {
    int valueBytes = (int) number("valueBytes", 0);
    int keys = (int) number("keys", 0);
    int perTransaction = (int) number("recordsPerTransaction", 0);
    double recordsMax = number("records", Double.POSITIVE_INFINITY);
    double perSecond = number("perSecond", 1e18);
    boolean isNumbered = flag("isNumbered");
    if (perTransaction > 0) configs.put("transactional.id", topic + id);
    var producer = new KafkaProducer<>(new HashMap<String, Object>(configs), new ByteArraySerializer(), new ByteArraySerializer());
    try {
      int partitions = producer.partitionsFor(topic).size();
      if (perTransaction > 0) producer.initTransactions();
      var waits = new AtomicIntegerArray(WAIT_MS_MAX * STEPS_PER_MS + 1);
      var failure = new AtomicReference<Exception>();
      var usedKeys = new BitSet(keys);
      var random = new Random(Integer.parseInt(id));
      long count = 0;
      long aborted = 0;
      start = System.nanoTime();
      while (count < recordsMax && !isStopping && failure.get() == null) {
        if (perTransaction > 0) producer.beginTransaction();
        for (int i = 0; i < Math.max(perTransaction, 1); i++, count++) {
          while (count > seconds() * perSecond) Thread.sleep(1);
          int from = random.nextInt(TEXT.length - valueBytes);
          byte[] value = Arrays.copyOfRange(TEXT, from, from + valueBytes);
          if (isNumbered) ByteBuffer.wrap(value).putLong(count / partitions);
          int key = keys == 0 ? -1 : random.nextInt(keys);
          if (key >= 0) usedKeys.set(key);
          Integer partition = isNumbered ? Integer.valueOf((int) (count % partitions)) : null;
          long sent = System.nanoTime();
          producer.send(new ProducerRecord<>(topic, partition, key < 0 ? null : ("key-" + key).getBytes(), value), (where, error) -> {
            if (error != null) failure.compareAndSet(null, error);
            waits.incrementAndGet((int) Math.min((System.nanoTime() - sent) * STEPS_PER_MS / 1_000_000, waits.length() - 1));
          });
        }
        if (perTransaction == 0) continue;
        // An abort would drop the batches that are not sent yet.
        producer.flush();
        if (flag("aborts") && count / perTransaction % 2 == 1) {
          producer.abortTransaction();
          aborted += perTransaction;
        } else {
          producer.commitTransaction();
        }
      }
      producer.flush();
      if (failure.get() != null) throw failure.get();
      return Map.of(
          "records", count - aborted, "mb", count * valueBytes / 1e6, "distinctKeys", usedKeys.cardinality(), "seconds", seconds(),
          "medianMs", percentile(waits, 0.5 * count), "p99Ms", percentile(waits, 0.99 * count));
    } finally {
      producer.close(Duration.ZERO);
    }
  }

  Map<String, Object> consume() {
    try (var consumer = consumer()) {
      var all = partitions(consumer);
      var ends = new HashMap<>(consumer.endOffsets(all));
      double from = number("from", 0);
      double recordsMax = number("records", Double.POSITIVE_INFINITY);
      double secondsMax = number("seconds", Double.POSITIVE_INFINITY);
      boolean isNumbered = flag("isNumbered");
      consumer.assign(all);
      consumer.beginningOffsets(all).forEach((p, first) -> consumer.seek(p, first + (long) (from * (ends.get(p) - first))));
      long[] next = new long[all.size()];
      long records = 0;
      long bytes = 0;
      double progressSeconds = 0;
      start = System.nanoTime();
      while (!ends.isEmpty() && records < recordsMax && seconds() < secondsMax) {
        var polled = consumer.poll(Duration.ofMillis(100));
        records += polled.count();
        for (var record : polled) {
          bytes += record.serializedValueSize();
          if (!isNumbered) continue;
          long expected = next[record.partition()]++;
          if (record.offset() != expected || ByteBuffer.wrap(record.value()).getLong() != expected) {
            throw new IllegalStateException("partition " + record.partition() + " lacks record " + expected);
          }
        }
        // A position also passes markers and aborted records, for which a poll returns nothing.
        for (var p : polled.isEmpty() ? all : polled.partitions()) if (consumer.position(p) >= ends.getOrDefault(p, 0L)) ends.remove(p);
        if (!polled.isEmpty()) progressSeconds = seconds();
        if (seconds() > progressSeconds + STALL_SECONDS_MAX) throw new IllegalStateException(ends.size() + " partitions return no records");
      }
      return Map.of("records", records, "mb", bytes / 1e6, "seconds", seconds());
    }
  }

  Map<String, Object> seek() {
    try (var consumer = consumer()) {
      var times = partitions(consumer).stream().collect(Collectors.toMap(p -> p, p -> (long) number("timeMs", 0)));
      // Connects first, so that only the lookup is timed.
      consumer.endOffsets(times.keySet());
      start = System.nanoTime();
      if (consumer.offsetsForTimes(times).containsValue(null)) throw new IllegalStateException("a partition has no record at that time");
      return Map.of("seconds", seconds());
    }
  }

  /** Leaves only the topic's configs. */
  Admin admin() {
    return Admin.create(Map.of("bootstrap.servers", configs.remove("bootstrap.servers")));
  }

  KafkaConsumer<byte[], byte[]> consumer() {
    return new KafkaConsumer<>(new HashMap<String, Object>(configs), new ByteArrayDeserializer(), new ByteArrayDeserializer());
  }

  List<TopicPartition> partitions(KafkaConsumer<?, ?> consumer) {
    return consumer.partitionsFor(topic).stream().map(info -> new TopicPartition(topic, info.partition())).toList();
  }

  double number(String name, double otherwise) {
    return options.containsKey(name) ? Double.parseDouble(options.get(name)) : otherwise;
  }

  boolean flag(String name) {
    return "true".equals(options.get(name));
  }

  double seconds() {
    return (System.nanoTime() - start) / 1e9;
  }

  static double percentile(AtomicIntegerArray waits, double rank) {
    int step = 0;
    for (long seen = waits.get(0); seen < rank && step < waits.length() - 1; ) seen += waits.get(++step);
    return (double) step / STEPS_PER_MS;
  }

  static byte[] text() {
    Random random = new Random(1);
    StringBuilder all = new StringBuilder();
    while (all.length() < 8 << 20) {
      all.append("{\"user\":" + random.nextInt(1_000_000) + ",\"event\":\"page_view\",\"session\":\"" + Long.toHexString(random.nextLong()) + "\"}");
    }
    return all.toString().getBytes();
  }
}
