package tidelog.junit;

import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The broker of an annotation, with its topics and its system properties. It ends when its last user releases it. */
final class DeclaredBroker {
  private static final Pattern UNKNOWN_CONFIG = Pattern.compile("There is no broker config '(.+?)'");

  /** The broker of the reruns in progress. If a run dirties its Spring context, the next context takes this broker. */
  static volatile DeclaredBroker underFaults;

  final EmbeddedTidelog annotation;
  final Map<String, Object> options;
  final TidelogBroker broker;
  /** The names of the properties that have the broker's address. */
  final List<String> properties;
  /** The annotation's topics, and those that were added through Spring's interface. */
  final Set<String> topics = ConcurrentHashMap.newKeySet();

  private final List<String> ownTopics;
  private final AtomicInteger users = new AtomicInteger(1);

  DeclaredBroker(EmbeddedTidelog annotation, UnaryOperator<String> resolve) {
    this.annotation = annotation;
    options = BrokerOptions.of(annotation, resolve);
    ownTopics = Arrays.stream(annotation.topics()).map(resolve).distinct().toList();
    properties = Stream.of("spring.embedded.kafka.brokers", annotation.bootstrapServersProperty())
        .filter(name -> !name.isBlank()).distinct().toList();
    broker = start(options);
    try {
      prepare();
    } catch (RuntimeException error) {
      release();
      throw error;
    }
  }

  /** Apache Kafka ignores a property that it does not know, so tests that were written for it may have some. */
  private static TidelogBroker start(Map<String, Object> options) {
    while (true) {
      try {
        return TidelogBroker.start(options);
      } catch (TidelogException error) {
        Matcher unknown = UNKNOWN_CONFIG.matcher(error.getMessage());
        if (!unknown.lookingAt() || Json.object(options.get("configs")).remove(unknown.group(1)) == null) throw error;
        Server.warn("A broker property has no effect. " + error.getMessage());
      }
    }
  }

  /** Readies a new, empty broker. */
  void prepare() {
    for (String topic : ownTopics) broker.createTopic(topic, annotation.partitions());
    topics.clear();
    topics.addAll(ownTopics);
    setSystemProperties();
  }

  /** As with EmbeddedKafka, for tests that read them or that start an application themselves. */
  void setSystemProperties() {
    for (String name : properties) System.setProperty(name, broker.bootstrap());
  }

  DeclaredBroker retain() {
    users.incrementAndGet();
    return this;
  }

  void release() {
    if (users.decrementAndGet() > 0) return;
    for (String name : properties) System.getProperties().remove(name, broker.bootstrap());
    broker.close();
  }
}
