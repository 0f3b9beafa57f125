import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * A producer of 1,000-byte records, and optionally a consumer in a group, with the default configs of Kafka's Java client.
 *
 *     Load BROKERS TOPIC RECORDS-PER-SECOND RECORDS-MAX consume|no [PRODUCER-CONFIG=VALUE...]
 *
 * Prints "ready" at the first acknowledgement. Each line of standard input is a command:
 *
 *     report   prints one line of JSON, and starts a new period for the acknowledgement times
 *     finish   stops sending, waits for the acknowledgements and the consumer, and reports
 *     wait     the same, but only after RECORDS-MAX records
 *
 * The end of standard input ends the program.
 */
public final class Load {
  static final int VALUE_BYTES = 1000;
  static final long CONSUME_NANOS_MAX = 60_000_000_000L;

  static final AtomicLong acknowledged = new AtomicLong();
  static final AtomicLong consumed = new AtomicLong();
  /** Exceptions that reached this program. The client retries the others by itself. */
  static final AtomicLong errors = new AtomicLong();
  static final List<Float> timesMs = new ArrayList<>();
  static long periodStart = System.nanoTime();
  static volatile boolean isStopping;

  public static void main(String[] args) throws IOException, InterruptedException {
    String topic = args[1];
    Properties configs = new Properties();
    configs.put("bootstrap.servers", args[0]);
    for (int i = 5; i < args.length; i++) configs.put(args[i].split("=")[0], args[i].split("=")[1]);
    var producer = new KafkaProducer<>(configs, new ByteArraySerializer(), new ByteArraySerializer());
    boolean consumes = args[4].equals("consume");
    if (consumes) startConsumer(args[0], topic);
    Thread sender = new Thread(() -> send(producer, topic, Double.parseDouble(args[2]), Long.parseLong(args[3])));
    sender.start();

    var commands = new BufferedReader(new InputStreamReader(System.in));
    for (String command; (command = commands.readLine()) != null; report()) {
      if (command.equals("report")) continue;
      isStopping = command.equals("finish");
      sender.join();
      producer.flush();
      long start = System.nanoTime();
      while (consumes && consumed.get() < acknowledged.get() && System.nanoTime() - start < CONSUME_NANOS_MAX) {
        Thread.sleep(10);
      }
    }
    Runtime.getRuntime().halt(0);
  }

  /** Sends to the partitions in turn, as records with many different keys go. */
  static void send(KafkaProducer<byte[], byte[]> producer, String topic, double perSecond, long recordsMax) {
    byte[] value = new byte[VALUE_BYTES];
    new Random(1).nextBytes(value);
    int partitions = producer.partitionsFor(topic).size();
    long start = System.nanoTime();
    for (long count = 0; count < recordsMax && !isStopping; count++) {
      LockSupport.parkNanos(start + (long) (count * 1e9 / perSecond) - System.nanoTime());
      long sent = System.nanoTime();
      try {
        producer.send(new ProducerRecord<>(topic, (int) (count % partitions), null, value), (where, error) -> {
          if (error != null) fail(error);
          else acknowledge(System.nanoTime() - sent);
        });
      } catch (RuntimeException error) {
        fail(error);
      }
    }
  }

  /** Returns when the consumer has its positions at the end of the topic, so that it reads exactly what this program sends. */
  static void startConsumer(String brokers, String topic) {
    Map<String, Object> configs = Map.of("bootstrap.servers", brokers, "group.id", topic);
    var consumer = new KafkaConsumer<>(configs, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    consumer.subscribe(List.of(topic));
    while (consumer.assignment().isEmpty()) consumer.poll(Duration.ofMillis(100));
    consumer.assignment().forEach(consumer::position);
    new Thread(() -> {
      while (true) {
        try {
          consumed.addAndGet(consumer.poll(Duration.ofSeconds(1)).count());
        } catch (RuntimeException error) {
          fail(error);
        }
      }
    }).start();
  }

  static synchronized void acknowledge(long nanos) {
    timesMs.add(nanos / 1e6f);
    if (acknowledged.incrementAndGet() == 1) System.out.println("ready");
  }

  static void fail(Exception error) {
    if (errors.incrementAndGet() <= 3) System.err.println(error);
  }

  static synchronized void report() {
    double seconds = (System.nanoTime() - periodStart) / 1e9;
    Collections.sort(timesMs);
    System.out.printf(
        Locale.ROOT,
        "{\"acknowledged\":%d,\"consumed\":%d,\"errors\":%d,\"megabytesPerSecond\":%.3f,\"medianMs\":%.1f,\"p99Ms\":%.1f,\"longestMs\":%.1f}%n",
        acknowledged.get(), consumed.get(), errors.get(), timesMs.size() * (VALUE_BYTES / 1e6) / seconds,
        percentile(0.5), percentile(0.99), percentile(1));
    timesMs.clear();
    periodStart = System.nanoTime();
  }

  static float percentile(double share) {
    return timesMs.isEmpty() ? 0 : timesMs.get((int) ((timesMs.size() - 1) * share));
  }
}
