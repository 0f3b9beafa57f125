package tidelog.junit;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;

/**
 * A running broker or cluster. Each method throws {@link TidelogException} if the broker refuses it. Calls from several
 * threads take turns.
 */
public final class TidelogBroker implements AutoCloseable {
  private static final Duration WAIT = Duration.ofSeconds(10);

  private final AtomicReference<Server> server = new AtomicReference<>(Server.take());
  private volatile Map<String, Object> addresses;

  private TidelogBroker() {}

  /** Starts a broker without the annotation. It takes the options of {@code tidelog test-server}. */
  public static TidelogBroker start(Map<String, ?> options) {
    TidelogBroker broker = new TidelogBroker();
    try {
      broker.call("newBroker", options);
      return broker;
    } catch (RuntimeException error) {
      broker.close();
      throw error;
    }
  }

  /** The value for {@code bootstrap.servers}. */
  public String bootstrap() {
    return (String) addresses.get("bootstrap");
  }

  /** The URL of the schema registry. */
  public String schemaRegistry() {
    if (addresses.get("schemaRegistry") instanceof String url) return url;
    throw new TidelogException("REFUSED", "The schema registry needs the option http.");
  }

  /** All addresses, as {@code tidelog test-server} prints them. */
  public Map<String, Object> addresses() {
    return addresses;
  }

  public void createTopic(String name) {
    call("createTopic", name);
  }

  public void createTopic(String name, int partitions) {
    createTopic(name, partitions, Map.of());
  }

  public void createTopic(String name, int partitions, Map<String, ?> configs) {
    call("createTopic", name, Map.of("partitions", partitions, "configs", configs));
  }

  public void deleteTopic(String name) {
    call("deleteTopic", name);
  }

  public Position produce(String topic, String value) {
    return produce(topic, NewRecord.of(value));
  }

  public Position produce(String topic, String key, String value) {
    return produce(topic, NewRecord.of(value).key(key));
  }

  /** Writes one record to a topic that exists. */
  public Position produce(String topic, NewRecord record) {
    Map<String, Object> place = Json.objects(call("produce", topic, record.fields, record.options)).get(0);
    return new Position(((Long) place.get("partition")).intValue(), (Long) place.get("offset"));
  }

  /** Returns the records that the topic has now. */
  public List<StoredRecord> read(String topic) {
    return read(topic, Read.all());
  }

  /** Waits up to ten seconds for the topic's first {@code count} records. */
  public List<StoredRecord> read(String topic, int count) {
    return read(topic, Read.count(count));
  }

  public List<StoredRecord> read(String topic, Read read) {
    return Json.objects(call("read", topic, read.options)).stream().map(one -> StoredRecord.of(topic, one)).toList();
  }

  /** Waits up to ten seconds until the group has committed all its records. */
  public void waitForLag(String group) {
    waitForLag(group, 0, WAIT);
  }

  /** Waits until the group has committed all but {@code lag} records of these topics, or else of its assigned ones. */
  public void waitForLag(String group, long lag, Duration timeout, String... topics) {
    Map<String, Object> options = new HashMap<>(Map.of("timeoutMs", timeout.toMillis()));
    if (topics.length > 0) options.put("topics", topics);
    call("waitForLag", group, lag, options);
  }

  /** Moves the broker's clock forward, for retention and delayed jobs. */
  public void advanceClock(Duration time) {
    call("clock.advance", time.toMillis());
  }

  /** Saves the data of a single broker, and returns a number for {@link #reset(long)}. */
  public long snapshot() {
    return (Long) call("snapshot");
  }

  /** Empties the broker. Its address and its clients' connections stay. */
  public void reset() {
    call("reset");
  }

  public void reset(long snapshot) {
    call("reset", snapshot);
  }

  /** Injects a fault into the next matching request of a Kafka API, such as {@code "Produce"}, or {@code "*"}. */
  public FaultRule faultOnce(String api, Fault fault) {
    return new FaultRule(this, call("faults.once", api, fault.options));
  }

  /** Injects a fault into every matching request. */
  public FaultRule faultAlways(String api, Fault fault) {
    return new FaultRule(this, call("faults.always", api, fault.options));
  }

  public void clearFaults() {
    call("faults.clear");
  }

  /** Makes any call of {@code tidelog test-server}, with JSON as maps, lists, strings, numbers and booleans. */
  public Object call(String name, Object... args) {
    Object result = running().call(Map.of("call", name, "args", listOf(args)));
    if (name.equals("newBroker")) moveTo(result);
    return result;
  }

  /** Makes a call at one broker of a cluster, counting from 1. */
  public Object callAt(int broker, String name, Object... args) {
    return running().call(Map.of("call", name, "args", listOf(args), "broker", broker));
  }

  /** Ends a broker from {@link #start}. The annotation ends its own. */
  @Override
  public void close() {
    Server used = server.getAndSet(null);
    if (used != null) used.release();
  }

  void moveTo(Object addresses) {
    this.addresses = Collections.unmodifiableMap(Json.object(addresses));
  }

  private Server running() {
    Server running = server.get();
    if (running != null) return running;
    // The server may already run another test's broker.
    throw new TidelogException("CLOSED", "This broker has ended with its test, its class or its Spring context.");
  }

  /** Java passes a single null argument as a null array. */
  private static List<Object> listOf(Object[] args) {
    return args == null ? Collections.singletonList(null) : Arrays.asList(args);
  }

  /** Where a record was stored. */
  public record Position(int partition, long offset) {}

  /** An injected fault. */
  public static final class FaultRule {
    private final TidelogBroker broker;
    private final Object handle;

    private FaultRule(TidelogBroker broker, Object handle) {
      this.broker = broker;
      this.handle = handle;
    }

    /** How many requests have met the fault. */
    public long met() {
      return (Long) broker.call("faults.met", handle);
    }

    public void remove() {
      broker.call("faults.remove", handle);
    }
  }
}
