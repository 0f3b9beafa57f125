package tidelog.junit;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.protocol.Errors;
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

  /** Stops the broker for good, also for the later tests that share it. */
  @Override
  public void destroy() {
    if (DeclaredBroker.underFaults == declared) {
      throw new TidelogException("USAGE", "The reruns of @UnderFaults need their broker. Remove the call of destroy().");
    }
    declared.broker.close();
  }

  @Override
  public void addTopics(String... names) {
    throwFirst(addTopicsWithResults(names));
  }

  @Override
  public void addTopics(NewTopic... topics) {
    throwFirst(addTopicsWithResults(topics));
  }

  @Override
  public Map<String, Exception> addTopicsWithResults(String... names) {
    Map<String, Exception> results = new LinkedHashMap<>();
    for (String name : new LinkedHashSet<>(List.of(names))) results.put(name, create(new NewTopic(name, -1, (short) 1)));
    return results;
  }

  @Override
  public Map<String, Exception> addTopicsWithResults(NewTopic... topics) {
    Map<String, Exception> results = new LinkedHashMap<>();
    for (NewTopic topic : topics) {
      boolean isKnown = declared.topics.contains(topic.name());
      Exception failure = create(topic);
      // A reset may have removed a known topic, so the broker decides.
      if (isKnown && failure != null && failure.getCause() instanceof TopicExistsException exists) {
        throw new IllegalArgumentException("The topic " + topic.name() + " exists already.", exists);
      }
      results.put(topic.name(), failure);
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
      throw new IllegalStateException("The consumer got no partition of " + List.of(topics) + " in a minute.");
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

  /** Returns null, or the failure in the form that Kafka's admin client gives it. */
  private Exception create(NewTopic topic) {
    int partitions = topic.replicasAssignments() == null ? topic.numPartitions() : topic.replicasAssignments().size();
    Map<String, String> configs = Objects.requireNonNullElse(topic.configs(), Map.of());
    declared.topics.add(topic.name());
    try {
      declared.broker.createTopic(topic.name(), partitions < 0 ? getPartitionsPerTopic() : partitions, configs);
      return null;
    } catch (TidelogException error) {
      if (error.code().equals("CLOSED")) throw new IllegalArgumentException("The broker does not run.", error);
      return new ExecutionException(kafkaErrorOf(error).exception(error.getMessage()));
    }
  }

  /** A refusal by the broker ends with Kafka's name for it. The number of partitions is checked before that. */
  private static Errors kafkaErrorOf(TidelogException error) {
    String message = error.getMessage();
    return Arrays.stream(Errors.values()).filter(known -> message.contains("(" + known.name() + ") [")).findFirst()
        .orElse(message.contains("partitions must") ? Errors.INVALID_PARTITIONS : Errors.INVALID_REQUEST);
  }

  private static void throwFirst(Map<String, Exception> results) {
    for (Exception failure : results.values()) if (failure != null) throw new KafkaException(failure);
  }

  private static TidelogException alreadyRuns() {
    return new TidelogException("USAGE", "The broker runs already. Give its settings in @EmbeddedTidelog.");
  }
}
