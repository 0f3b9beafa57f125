import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.server.util.ThroughputThrottler;

/**
 * Producers of 1,000-byte records and consumer groups with the default configs of Kafka's Java client, for several clusters in one JVM.
 * A producer is paced by the throttler of kafka-producer-perf-test.
 *
 * Each line of standard input is a command, and gets one line of JSON. BROKERS also names the load.
 *
 *     open BROKERS TOPIC MEMBERS   with members, a group reads the topic, and the producer writes to one partition of each member
 *     run BROKERS RECORDS-PER-SECOND HAS-KEYS
 *     report BROKERS               also starts a new period for the acknowledgement times
 *     pause BROKERS                waits for the acknowledgements and the group
 *     close BROKERS
 */
public final class Ordinary {
  static final int VALUE_BYTES = 1000;
  static final long WAIT_NANOS_MAX = 60_000_000_000L;

  final String topic;
  final int members;
  final int partitions;
  final KafkaProducer<byte[], byte[]> producer;
  final List<Thread> consumers = new ArrayList<>();
  final AtomicLong acknowledged = new AtomicLong();
  final AtomicLong consumed = new AtomicLong();
  final AtomicLong errors = new AtomicLong();
  final List<Float> timesMs = new ArrayList<>();
  Thread sender;
  volatile boolean isPaused;
  volatile boolean isClosed;

  public static void main(String[] args) throws Exception {
    Map<String, Ordinary> loads = new HashMap<>();
    var commands = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = commands.readLine()) != null; ) {
      String[] words = line.split(" ");
      try {
        if (words[0].equals("open")) loads.put(words[1], new Ordinary(words[1], words[2], Integer.parseInt(words[3])));
        Ordinary load = loads.get(words[1]);
        switch (words[0]) {
          case "open" -> load.join(words[1]);
          case "run" -> load.run(Double.parseDouble(words[2]), Boolean.parseBoolean(words[3]));
          case "pause" -> load.pause();
          case "close" -> load.close();
          default -> {}
        }
        System.out.println(load.report(words[0].equals("report")));
      } catch (RuntimeException error) {
        System.out.println("failed: " + error.toString().replace('\n', ' '));
      }
    }
    Runtime.getRuntime().halt(0);
  }

  Ordinary(String brokers, String topic, int members) {
    this.topic = topic;
    this.members = members;
    Map<String, Object> configs = Map.of("bootstrap.servers", brokers);
    producer = new KafkaProducer<>(configs, new ByteArraySerializer(), new ByteArraySerializer());
    partitions = producer.partitionsFor(topic).size();
  }

  /** Returns when each member has its share of the partitions. */
  void join(String brokers) throws InterruptedException {
    var assigned = new AtomicIntegerArray(members);
    Map<String, Object> configs = Map.of("bootstrap.servers", brokers, "group.id", topic, "auto.offset.reset", "earliest");
    var all = new ArrayList<KafkaConsumer<byte[], byte[]>>();
    for (int i = 0; i < members; i++) all.add(new KafkaConsumer<>(configs, new ByteArrayDeserializer(), new ByteArrayDeserializer()));
    for (int i = 0; i < members; i++) {
      int member = i;
      consumers.add(new Thread(() -> consume(all.get(member), assigned, member)));
    }
    consumers.forEach(Thread::start);
    for (int i = 0; i < members; i++) {
      int member = i;
      await("the group's assignment", () -> assigned.get(member) == partitions / members);
    }
  }

  void consume(KafkaConsumer<byte[], byte[]> consumer, AtomicIntegerArray assigned, int member) {
    consumer.subscribe(List.of(topic));
    while (!isClosed) {
      try {
        var records = consumer.poll(Duration.ofMillis(500));
        consumed.addAndGet(records.count());
        if (records.isEmpty()) assigned.set(member, consumer.assignment().size());
      } catch (RuntimeException error) {
        fail(error);
      }
    }
    consumer.close();
  }

  void run(double perSecond, boolean hasKeys) {
    isPaused = false;
    sender = new Thread(() -> send(perSecond, hasKeys));
    sender.start();
  }

  void send(double perSecond, boolean hasKeys) {
    byte[] value = new byte[VALUE_BYTES];
    new Random(1).nextBytes(value);
    var throttler = new ThroughputThrottler(perSecond, System.currentTimeMillis());
    for (long count = 0; !isPaused; count++) {
      long sentMs = System.currentTimeMillis();
      long sent = System.nanoTime();
      byte[] key = hasKeys ? Long.toString(count).getBytes() : null;
      try {
        producer.send(new ProducerRecord<>(topic, partitionOf(count), key, value), (where, error) -> {
          if (error != null) fail(error);
          else acknowledge(System.nanoTime() - sent);
        });
      } catch (RuntimeException error) {
        fail(error);
      }
      if (throttler.shouldThrottle(count, sentMs)) throttler.throttle();
    }
  }

  /** The default assignor gives each member a range of partitions. Null leaves the choice to the producer. */
  Integer partitionOf(long count) {
    if (members == 0) return null;
    return (int) (count % members) * (partitions / members);
  }

  void pause() throws InterruptedException {
    isPaused = true;
    sender.join();
    producer.flush();
    if (members > 0) await("the group to read all records", () -> consumed.get() >= acknowledged.get());
  }

  void close() throws InterruptedException {
    isPaused = true;
    isClosed = true;
    producer.close(Duration.ofSeconds(5));
    for (Thread consumer : consumers) consumer.join(1000);
  }

  static void await(String what, BooleanSupplier isDone) throws InterruptedException {
    for (long start = System.nanoTime(); !isDone.getAsBoolean(); Thread.sleep(10)) {
      if (System.nanoTime() - start > WAIT_NANOS_MAX) throw new IllegalStateException("timed out waiting for " + what);
    }
  }

  synchronized void acknowledge(long nanos) {
    timesMs.add(nanos / 1e6f);
    acknowledged.incrementAndGet();
  }

  void fail(Exception error) {
    if (errors.incrementAndGet() <= 3) System.err.println(error);
  }

  String report(boolean endsPeriod) {
    double requests = 0;
    for (var metric : producer.metrics().entrySet()) {
      var name = metric.getKey();
      if (name.name().equals("request-total") && name.group().equals("producer-metrics")) requests = (Double) metric.getValue().metricValue();
    }
    long records;
    List<Float> times;
    synchronized (this) {
      records = acknowledged.get();
      times = new ArrayList<>(endsPeriod ? timesMs : List.of());
      if (endsPeriod) timesMs.clear();
    }
    Collections.sort(times);
    return String.format(
        Locale.ROOT,
        "{\"records\":%d,\"requests\":%.0f,\"consumed\":%d,\"errors\":%d,\"medianMs\":%.2f,\"p99Ms\":%.2f}",
        records, requests, consumed.get(), errors.get(), percentile(times, 0.5), percentile(times, 0.99));
  }

  static float percentile(List<Float> sorted, double share) {
    return sorted.isEmpty() ? 0 : sorted.get((int) ((sorted.size() - 1) * share));
  }
}
