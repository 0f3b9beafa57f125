import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.BatchMessageListener;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.DefaultAfterRollbackProcessor;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.util.backoff.FixedBackOff;

/** Transactions of a KafkaTransactionManager: asked step by step, and around a listener. */
final class ManagedTransactions {
  private static final long POLL_MS = 200;
  private static final long AGAIN_MS = 200;

  private final Client client;
  private DefaultKafkaProducerFactory<byte[], byte[]> producers;
  private KafkaTransactionManager<byte[], byte[]> manager;
  private KafkaTemplate<byte[], byte[]> template;
  private TransactionStatus open;

  ManagedTransactions(Client client) {
    this.client = client;
  }

  Object init(Request request) {
    if (producers != null) producers.destroy();
    open = null;
    // Steps are answered in time, whatever becomes of the broker.
    Map<String, Object> inTime =
        Map.of("delivery.timeout.ms", 18_000, "request.timeout.ms", 5_000, "max.block.ms", Client.REQUEST_MS);
    producers = producers(request.text("transactionalId"), Transactions.STEPPED_MS, inTime);
    // The first transaction would make the producer, and fence no earlier.
    producers.createProducer().close();
    manager = new KafkaTransactionManager<>(producers);
    template = new KafkaTemplate<>(producers);
    return Map.of();
  }

  Object write(Request request) throws Exception {
    if (open == null) open = manager.getTransaction(null);
    List<CompletableFuture<?>> sent = new ArrayList<>();
    for (Request record : request.objects("records")) {
      byte[] value = record.text("value").getBytes(StandardCharsets.UTF_8);
      sent.add(template.send(request.text("topic"), record.number("partition"), null, value));
    }
    template.flush();
    for (CompletableFuture<?> each : sent) each.get();
    return Map.of();
  }

  Object end(Request request) {
    TransactionStatus ended = open;
    // Whatever comes of it: a transaction is ended once.
    open = null;
    if (request.flag("commit")) manager.commit(ended);
    else manager.rollback(ended);
    return Map.of();
  }

  Object transform(Request request) throws Exception {
    long end = System.currentTimeMillis() + request.longNumber("timeoutMs");
    AtomicInteger transformed = new AtomicInteger();
    DefaultKafkaProducerFactory<byte[], byte[]> senders =
        producers(request.text("transactionalId"), Transactions.TRANSACTION_MS, Map.of());
    KafkaTemplate<byte[], byte[]> sender = new KafkaTemplate<>(senders);
    String to = request.text("to");
    BatchMessageListener<byte[], byte[]> listener =
        records -> {
          for (ConsumerRecord<byte[], byte[]> record : records) {
            byte[] value = (Reading.text(record.value()) + "'").getBytes(StandardCharsets.UTF_8);
            sender.send(to, record.partition(), null, value);
          }
          transformed.addAndGet(records.size());
        };
    ContainerProperties how = new ContainerProperties(request.text("from"));
    how.setPollTimeout(POLL_MS);
    how.setMessageListener(listener);
    how.setKafkaAwareTransactionManager(new KafkaTransactionManager<>(senders));
    // Else a container whose producer was fenced, by its transaction's timeout too, goes on behind what was not committed.
    how.setStopContainerWhenFenced(true);
    KafkaMessageListenerContainer<byte[], byte[]> container =
        new KafkaMessageListenerContainer<>(
            Factories.consumers(client, Transactions.transforming(request)), how);
    // Listeners that take records one by one need this, too: else one is passed over when it was rolled back ten times.
    container.setAfterRollbackProcessor(
        new DefaultAfterRollbackProcessor<>(new FixedBackOff(AGAIN_MS, FixedBackOff.UNLIMITED_ATTEMPTS)));
    while (System.currentTimeMillis() < end) {
      // One that has stopped is started again, and begins at what is committed.
      if (!container.isRunning()) container.start();
      Thread.sleep(AGAIN_MS);
    }
    container.stop();
    senders.destroy();
    return Map.of("transformed", transformed.get());
  }

  private DefaultKafkaProducerFactory<byte[], byte[]> producers(
      String transactionalId, int timeoutMs, Map<String, Object> more) {
    Map<String, Object> settings = new HashMap<>(more);
    settings.put("transaction.timeout.ms", timeoutMs);
    DefaultKafkaProducerFactory<byte[], byte[]> made = Factories.producers(client, settings);
    made.setTransactionIdPrefix(transactionalId);
    client.onClose(made::destroy);
    return made;
  }
}
