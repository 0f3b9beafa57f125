package tidelog.junit;

import java.time.Duration;
import java.util.Map;

/** Which records to read, as in {@code Read.count(2).committed()}. It is immutable. */
public final class Read {
  final Map<String, Object> options;

  private Read(Map<String, Object> options) {
    this.options = options;
  }

  /** The records that the topic has now. */
  public static Read all() {
    return new Read(Map.of());
  }

  /** Waits for this many records. */
  public static Read count(int count) {
    return new Read(Map.of("count", count));
  }

  /** How long to wait for the count, by default ten seconds. */
  public Read timeout(Duration time) {
    return new Read(Json.with(options, "timeoutMs", time.toMillis()));
  }

  public Read partition(int index) {
    return new Read(Json.with(options, "partition", index));
  }

  /** Skips open and aborted transactions. */
  public Read committed() {
    return new Read(Json.with(options, "isolation", "committed"));
  }
}
