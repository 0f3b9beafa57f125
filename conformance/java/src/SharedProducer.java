import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** One producer for concurrent sends. Each has a thread, because send() blocks while a topic is unknown. */
final class SharedProducer {
  private record Outcome(String key, String error) {}

  private final Client client;
  private final ExecutorService threads = Executors.newCachedThreadPool();
  private final BlockingQueue<Outcome> outcomes = new LinkedBlockingQueue<>();
  private Producer<byte[], byte[]> producer;

  SharedProducer(Client client) {
    this.client = client;
  }

  Object open(Request request) {
    Map<String, ?> settings =
        Map.of("enable.idempotence", request.flag("idempotent"), "request.timeout.ms", request.number("requestTimeoutMs"));
    producer = new KafkaProducer<>(client.configs(settings), new ByteArraySerializer(), new ByteArraySerializer());
    client.onClose(producer::close);
    return Map.of();
  }

  Object send(Request request) {
    List<Request> records = request.objects("records");
    threads.execute(() -> records.forEach(this::sendOne));
    return Map.of();
  }

  private void sendOne(Request record) {
    Callback report =
        (taken, failure) -> outcomes.add(new Outcome(record.text("key"), failure == null ? null : failure.toString()));
    try {
      producer.send(Writing.recordOf(record.text("topic"), record), report);
    } catch (RuntimeException failure) {
      report.onCompletion(null, failure);
    }
  }

  Object sent(Request request) {
    List<Outcome> taken = new ArrayList<>();
    outcomes.drainTo(taken);
    return Map.of("outcomes", taken);
  }
}
