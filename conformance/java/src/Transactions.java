import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.AuthorizationException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** One transactional producer that is asked step by step, and the loop that the documentation shows. */
final class Transactions {
  static final int TRANSACTION_MS = 10_000;
  /** Asked step by step, a transaction may wait for a broker that comes back. */
  static final int STEPPED_MS = 60_000;
  private static final int SESSION_MS = 6_000;
  private static final Duration POLL = Duration.ofMillis(200);

  private final Client client;
  private Producer<byte[], byte[]> producer;
  private boolean open;

  Transactions(Client client) {
    this.client = client;
    client.onClose(this::close);
  }

  Object init(Request request) {
    close();
    producer = producer(request.text("transactionalId"), STEPPED_MS);
    producer.initTransactions();
    return Map.of();
  }

  Object write(Request request) throws Exception {
    if (!open) producer.beginTransaction();
    open = true;
    List<Future<RecordMetadata>> sent = new ArrayList<>();
    for (Request record : request.objects("records")) {
      byte[] value = record.text("value").getBytes(StandardCharsets.UTF_8);
      sent.add(producer.send(new ProducerRecord<>(request.text("topic"), record.number("partition"), null, value)));
    }
    producer.flush();
    for (Future<RecordMetadata> each : sent) each.get();
    return Map.of();
  }

  Object end(Request request) {
    if (request.flag("commit")) producer.commitTransaction();
    else producer.abortTransaction();
    open = false;
    return Map.of();
  }

  Object transform(Request request) {
    long end = System.currentTimeMillis() + request.longNumber("timeoutMs");
    int transformed = 0;
    while (System.currentTimeMillis() < end) {
      try (Producer<byte[], byte[]> sender = producer(request.text("transactionalId"), TRANSACTION_MS);
          Consumer<byte[], byte[]> consumer = consumer(request)) {
        sender.initTransactions();
        consumer.subscribe(List.of(request.text("from")));
        while (System.currentTimeMillis() < end) {
          transformed += transformSome(consumer, sender, request.text("to"));
        }
      } catch (KafkaException failure) {
        // Fenced, or the outcome is unknown: both begin anew, at what is committed.
        System.err.println("transforming: " + failure);
      }
    }
    return Map.of("transformed", transformed);
  }

  private int transformSome(Consumer<byte[], byte[]> consumer, Producer<byte[], byte[]> sender, String to) {
    ConsumerRecords<byte[], byte[]> records = consumer.poll(POLL);
    if (records.isEmpty()) return 0;
    Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
    sender.beginTransaction();
    try {
      for (ConsumerRecord<byte[], byte[]> record : records) {
        byte[] value = (Reading.text(record.value()) + "'").getBytes(StandardCharsets.UTF_8);
        sender.send(new ProducerRecord<>(to, record.partition(), null, value));
        offsets.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
      }
      sender.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
      sender.commitTransaction();
      return records.count();
    } catch (ProducerFencedException | AuthorizationException failure) {
      throw failure;
    } catch (KafkaException failure) {
      System.err.println("aborting: " + failure);
      sender.abortTransaction();
      // Its position is behind what was aborted; a consumer of its own begins at what is committed.
      throw failure;
    }
  }

  private Producer<byte[], byte[]> producer(String transactionalId, int timeoutMs) {
    Map<String, Object> settings = new HashMap<>();
    settings.put("transactional.id", transactionalId);
    settings.put("transaction.timeout.ms", timeoutMs);
    settings.put("request.timeout.ms", 5_000);
    settings.put("delivery.timeout.ms", 9_000);
    settings.put("max.block.ms", Client.REQUEST_MS);
    return new KafkaProducer<>(client.configs(settings), new ByteArraySerializer(), new ByteArraySerializer());
  }

  private Consumer<byte[], byte[]> consumer(Request request) {
    return new KafkaConsumer<>(
        client.configs(transforming(request)), new ByteArrayDeserializer(), new ByteArrayDeserializer());
  }

  static Map<String, Object> transforming(Request request) {
    Map<String, Object> settings = new HashMap<>();
    settings.put("group.id", request.text("group"));
    if (Member.usesConsumerProtocol(request)) {
      settings.put("group.protocol", "consumer");
    } else {
      settings.put("session.timeout.ms", SESSION_MS);
      settings.put("heartbeat.interval.ms", 500);
    }
    settings.put("isolation.level", "read_committed");
    settings.put("auto.offset.reset", "earliest");
    settings.put("enable.auto.commit", false);
    return settings;
  }

  private void close() {
    if (producer != null) producer.close(Duration.ofSeconds(2));
    producer = null;
    open = false;
  }
}
