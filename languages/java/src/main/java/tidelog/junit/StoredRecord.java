package tidelog.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Base64;
import java.util.List;
import java.util.Map;

/** A record that was read. Its key and its value may be null. */
public record StoredRecord(
    String topic, int partition, long offset, long timestampMs, byte[] keyBytes, byte[] valueBytes, List<Header> headers) {

  /** The key as UTF-8 text. */
  public String key() {
    return text(keyBytes);
  }

  /** The value as UTF-8 text. */
  public String value() {
    return text(valueBytes);
  }

  @Override
  public String toString() {
    return topic + "-" + partition + "@" + offset + " " + key() + "=" + value();
  }

  public record Header(String key, byte[] valueBytes) {
    /** The value as UTF-8 text. */
    public String value() {
      return text(valueBytes);
    }

    @Override
    public String toString() {
      return key + "=" + value();
    }
  }

  static StoredRecord of(String topic, Map<String, Object> json) {
    List<Header> headers = Json.objects(json.get("headers")).stream()
        .map(header -> new Header((String) header.get("key"), bytes(header, "value")))
        .toList();
    int partition = ((Long) json.get("partition")).intValue();
    long timestampMs = ((Number) json.get("timestampMs")).longValue();
    return new StoredRecord(
        topic, partition, (Long) json.get("offset"), timestampMs, bytes(json, "key"), bytes(json, "value"), headers);
  }

  private static byte[] bytes(Map<String, Object> json, String name) {
    if (json.get(name + "Base64") instanceof String encoded) return Base64.getDecoder().decode(encoded);
    return json.get(name) instanceof String text ? text.getBytes(UTF_8) : null;
  }

  private static String text(byte[] bytes) {
    return bytes == null ? null : new String(bytes, UTF_8);
  }
}
