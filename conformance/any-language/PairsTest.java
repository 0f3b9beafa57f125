import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.TimeoutException;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.ThrowingConsumer;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Planted bugs for Java's client, each with a correct twin, for both group protocols. The input is one compressed transaction. */
class PairsTest {
  private static final List<String> IDS = List.of("1", "2", "3", "4", "5", "6");

  @RegisterExtension final Tidelog tidelog = new Tidelog(Map.of());

  @ParameterizedTest
  @ValueSource(strings = {"classic", "consumer"})
  void dropsACommittedBuffer(String protocol) throws Throwable {
    check("rebalance", isCorrect -> {
      fill();
      List<String> buffer = new ArrayList<>();
      Set<String> saved = new TreeSet<>();
      try (var consumer = consumer(protocol, !isCorrect, buffer::clear)) {
        consume(consumer, () -> saved.contains("6"), records -> {
          for (ConsumerRecord<String, String> record : records) {
            buffer.add(record.value());
            if (!record.value().matches("3|6")) continue;
            saved.addAll(buffer);
            buffer.clear();
          }
        });
      }
      assertEquals(IDS, List.copyOf(saved));
    });
  }

  @ParameterizedTest
  @ValueSource(strings = {"classic", "consumer"})
  void commitsOutsideItsTransaction(String protocol) throws Throwable {
    check("redelivery", isCorrect -> {
      fill();
      tidelog.call("createTopic", "out");
      Set<String> copied = new TreeSet<>();
      try (var consumer = consumer(protocol, false, () -> {}); var producer = producer("copier")) {
        consume(consumer, () -> copied.contains("6"), records -> {
          producer.beginTransaction();
          records.forEach(record -> producer.send(new ProducerRecord<>("out", record.value())));
          try {
            if (isCorrect) producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
            producer.commitTransaction();
          } catch (CommitFailedException lostItsPartitions) {
            producer.abortTransaction();
            return;
          }
          records.forEach(record -> copied.add(record.value()));
          try {
            if (!isCorrect) consumer.commitSync();
          } catch (KafkaException lostItsPartitions) {
            // The records come again.
          }
        });
      }
      List<String> output = new ArrayList<>();
      tidelog.call("read", "out", Map.of("isolation", "committed", "count", IDS.size())).getAsJsonArray()
          .forEach(record -> output.add(record.getAsJsonObject().get("value").getAsString()));
      assertEquals(IDS, output);
    });
  }

  private void check(String kind, ThrowingConsumer<Boolean> test) throws Throwable {
    AssertionError found = assertThrows(AssertionError.class, () -> tidelog.underFaults(Map.of("faultsMax", 4), () -> test.accept(false)));
    assertTrue(found.getMessage().matches("(?s).*AssertionFailedError.*set replay to '" + kind + "/.*"), found.getMessage());
    tidelog.underFaults(Map.of("faultsMax", 12), () -> test.accept(true));
  }

  private KafkaProducer<String, String> producer(String id) {
    Map<String, Object> configs = Map.of("bootstrap.servers", tidelog.bootstrap(), "transactional.id", id, "compression.type", "zstd", "linger.ms", 1000);
    var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer());
    producer.initTransactions();
    return producer;
  }

  private void fill() {
    tidelog.call("createTopic", "in");
    try (var producer = producer("source")) {
      producer.beginTransaction();
      IDS.forEach(id -> producer.send(new ProducerRecord<>("in", id)));
      producer.commitTransaction();
    }
  }

  private KafkaConsumer<String, String> consumer(String protocol, boolean commits, Runnable onAssigned) {
    Map<String, Object> configs = new HashMap<>(Map.of("bootstrap.servers", tidelog.bootstrap(), "group.id", "g", "group.protocol", protocol));
    configs.putAll(Map.of("auto.offset.reset", "earliest", "isolation.level", "read_committed", "enable.auto.commit", commits));
    var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of("in"), new ConsumerRebalanceListener() {
      public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

      public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        onAssigned.run();
      }
    });
    return consumer;
  }

  private static void consume(KafkaConsumer<String, String> consumer, BooleanSupplier isDone, Consumer<ConsumerRecords<String, String>> handle)
      throws TimeoutException {
    for (long untilMs = System.currentTimeMillis() + 30_000; !isDone.getAsBoolean(); ) {
      if (System.currentTimeMillis() > untilMs) throw new TimeoutException();
      ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(100));
      if (!records.isEmpty()) handle.accept(records);
    }
  }
}
