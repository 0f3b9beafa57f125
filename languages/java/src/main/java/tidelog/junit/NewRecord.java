package tidelog.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;

/** A record to produce, as in {@code NewRecord.of("tea").key("ada").header("trace", "7")}. It is immutable. */
public final class NewRecord {
  final Map<String, Object> fields;
  final Map<String, Object> options;

  private NewRecord(Map<String, Object> fields, Map<String, Object> options) {
    this.fields = fields;
    this.options = options;
  }

  public static NewRecord of(String value) {
    return of(bytes(value));
  }

  public static NewRecord of(byte[] value) {
    return new NewRecord(with(Map.of("headers", List.of()), "value", value), Map.of());
  }

  public NewRecord key(String key) {
    return key(bytes(key));
  }

  public NewRecord key(byte[] key) {
    return new NewRecord(with(fields, "key", key), options);
  }

  public NewRecord header(String key, String value) {
    return header(key, bytes(value));
  }

  /** Adds a header, also if one has this key already. */
  public NewRecord header(String key, byte[] value) {
    var headers = new ArrayList<>(Json.objects(fields.get("headers")));
    headers.add(with(Map.of("key", key), "value", value));
    return new NewRecord(Json.with(fields, "headers", headers), options);
  }

  public NewRecord timestampMs(long time) {
    return new NewRecord(Json.with(fields, "timestampMs", time), options);
  }

  public NewRecord partition(int index) {
    return new NewRecord(fields, Map.of("partition", index));
  }

  private static byte[] bytes(String text) {
    return text == null ? null : text.getBytes(UTF_8);
  }

  private static Map<String, Object> with(Map<String, Object> fields, String name, byte[] content) {
    Map<String, Object> copy = Json.with(fields, name, null);
    copy.remove(name + "Base64");
    if (content == null) return copy;
    copy.remove(name);
    return Json.with(copy, name + "Base64", Base64.getEncoder().encodeToString(content));
  }
}
