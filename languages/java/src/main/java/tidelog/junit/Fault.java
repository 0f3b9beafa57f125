package tidelog.junit;

import java.time.Duration;
import java.util.Map;

/** What happens to a request, as in {@code Fault.error("NOT_ENOUGH_REPLICAS").topic("orders")}. It is immutable. */
public final class Fault {
  final Map<String, Object> options;

  private Fault(Map<String, Object> options) {
    this.options = options;
  }

  /** The broker does not process the request, and returns the Kafka error of this name. */
  public static Fault error(String name) {
    return new Fault(Map.of("error", name));
  }

  /** The broker delays the request, and later requests on the same connection. */
  public static Fault delay(Duration time) {
    return new Fault(Map.of("delayMs", time.toMillis()));
  }

  /** The broker closes the connection, and does not process the request. */
  public static Fault drop() {
    return new Fault(Map.of("drop", true));
  }

  /** The broker processes the request, and closes the connection without a response. */
  public static Fault loseResponse() {
    return new Fault(Map.of("loseResponse", true));
  }

  public Fault clientId(String id) {
    return new Fault(Json.with(options, "clientId", id));
  }

  public Fault topic(String name) {
    return new Fault(Json.with(options, "topic", name));
  }

  public Fault partition(int index) {
    return new Fault(Json.with(options, "partition", index));
  }

  /** The fault ends after this many requests. */
  public Fault times(int count) {
    return new Fault(Json.with(options, "times", count));
  }
}
