import java.io.IOException;
import java.util.Locale;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Does what rdkafka-paced.c does, with Kafka's Java producer. No record expires, and the other configs are the defaults.
 *
 *     Paced BROKERS TOPIC EVERY-MS PARTITIONS
 */
public final class Paced {
  public static void main(String[] args) throws IOException {
    Properties configs = new Properties();
    configs.put("bootstrap.servers", args[0]);
    configs.put("delivery.timeout.ms", Integer.MAX_VALUE);
    configs.put("max.block.ms", (long) Integer.MAX_VALUE);
    var producer = new KafkaProducer<>(configs, new ByteArraySerializer(), new ByteArraySerializer());
    new Thread(() -> send(producer, args[1], Double.parseDouble(args[2]), Integer.parseInt(args[3]))).start();
    System.in.readAllBytes();
    System.exit(0);
  }

  static void send(KafkaProducer<byte[], byte[]> producer, String topic, double everyMs, int partitions) {
    byte[] value = new byte[100];
    producer.partitionsFor(topic);
    double beganMs = nowMs();
    for (long sent = 0; ; sent++) {
      double dueMs = beganMs + sent * everyMs;
      LockSupport.parkNanos((long) ((dueMs - nowMs()) * 1e6));
      producer.send(new ProducerRecord<>(topic, (int) (sent % partitions), null, value), (stored, error) -> {
        if (error == null) System.out.println(String.format(Locale.ROOT, "%.3f %.3f", dueMs, nowMs()));
        else System.err.println(error);
      });
    }
  }

  /** On Linux, this is CLOCK_MONOTONIC. */
  static double nowMs() {
    return System.nanoTime() / 1e6;
  }
}
