package tidelog.junit;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.common.TopicPartition;
import org.springframework.kafka.test.EmbeddedKafkaBroker;

/** The broker behind Spring's interface, for tests that autowire it or pass it to {@code KafkaTestUtils}. */
final class SpringKafkaBroker implements EmbeddedKafkaBroker {
  private static final Duration ASSIGNMENT_WAIT = Duration.ofSeconds(60);

  private final DeclaredBroker declared;

  private SpringKafkaBroker(DeclaredBroker declared) {
    this.declared = declared;
  }

  /** Returns an Object, so that the JVM can verify the caller without spring-kafka-test. */
  static Object of(DeclaredBroker declared) {
    return new SpringKafkaBroker(declared);
  }

  @Override
  public String getBrokersAsString() {
    return declared.broker.bootstrap();
  }

  @Override
  public Set<String> getTopics() {
    return new HashSet<>(declared.topics);
  }

  @Override
  public int getPartitionsPerTopic() {
    return declared.annotation.partitions();
  }

  @Override
  public void addTopics(String... names) {
    addTopics(topicsOf(names));
  }

  @Override
  public void addTopics(NewTopic... topics) {
    for (NewTopic topic : topics) {
      int partitions = topic.replicasAssignments() == null ? topic.numPartitions() : topic.replicasAssignments().size();
      Map<String, String> configs = Objects.requireNonNullElse(topic.configs(), Map.of());
      declared.topics.add(topic.name());
      declared.broker.createTopic(topic.name(), partitions < 0 ? getPartitionsPerTopic() : partitions, configs);
    }
  }

  @Override
  public Map<String, Exception> addTopicsWithResults(String... names) {
    return addTopicsWithResults(topicsOf(names));
  }

  @Override
  public Map<String, Exception> addTopicsWithResults(NewTopic... topics) {
    Map<String, Exception> results = new HashMap<>();
    for (NewTopic topic : topics) {
      try {
        addTopics(topic);
        results.put(topic.name(), null);
      } catch (TidelogException error) {
        results.put(topic.name(), error);
      }
    }
    return results;
  }

  @Override
  public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd, String... topics) {
    var assigned = new CompletableFuture<Collection<TopicPartition>>();
    consumer.subscribe(List.of(topics), new ConsumerRebalanceListener() {
      @Override
      public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        if (!partitions.isEmpty()) assigned.complete(partitions);
      }

      @Override
      public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
    });
    for (long began = System.nanoTime(); !assigned.isDone(); consumer.poll(Duration.ofMillis(50))) {
      if (System.nanoTime() - began < ASSIGNMENT_WAIT.toNanos()) continue;
      throw new TidelogException("TIMED_OUT", "The consumer got no partition of " + List.of(topics) + " in a minute.");
    }
    if (seekToEnd) consumer.seekToEnd(assigned.join());
    else consumer.seekToBeginning(assigned.join());
    // A seek is lazy, and would skip the records that the test sends next.
    for (TopicPartition partition : assigned.join()) consumer.position(partition);
  }

  @Override
  public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... topics) {
    consumeFromEmbeddedTopics(consumer, false, topics);
  }

  @Override
  public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
    consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
  }

  @Override
  public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
    consumeFromEmbeddedTopics(consumer, false, topic);
  }

  @Override
  public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
    consumeFromEmbeddedTopics(consumer, seekToEnd, getTopics().toArray(String[]::new));
  }

  @Override
  public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) {
    consumeFromAllEmbeddedTopics(consumer, false);
  }

  @Override
  public EmbeddedKafkaBroker kafkaPorts(int... ports) {
    throw alreadyRuns();
  }

  @Override
  public EmbeddedKafkaBroker brokerProperties(Map<String, String> properties) {
    throw alreadyRuns();
  }

  @Override
  public EmbeddedKafkaBroker brokerListProperty(String name) {
    throw alreadyRuns();
  }

  @Override
  public EmbeddedKafkaBroker adminTimeout(int seconds) {
    throw alreadyRuns();
  }

  private NewTopic[] topicsOf(String[] names) {
    return Arrays.stream(names).map(name -> new NewTopic(name, getPartitionsPerTopic(), (short) 1)).toArray(NewTopic[]::new);
  }

  private static TidelogException alreadyRuns() {
    return new TidelogException("USAGE", "The broker runs already. Give its settings in @EmbeddedTidelog.");
  }
}
