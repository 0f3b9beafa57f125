package tidelog.junit;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** JSON as maps, lists, strings, numbers and booleans. A library could clash with the version in the user's project. */
final class Json {
  private static final Pattern WORD = Pattern.compile("true|false|null|-?\\d+(\\.\\d+)?([eE][+-]?\\d+)?");

  private final String text;
  private int at;

  private Json(String text) {
    this.text = text;
  }

  static String write(Object value) {
    if (value == null || value instanceof Boolean || value instanceof Number) return String.valueOf(value);
    if (value instanceof CharSequence text) return quoted(text);
    if (value instanceof Object[] items) return write(Arrays.asList(items));
    if (value instanceof Collection<?> items) {
      return items.stream().map(Json::write).collect(Collectors.joining(",", "[", "]"));
    }
    if (value instanceof Map<?, ?> fields) {
      return fields.entrySet().stream()
          .map(field -> quoted(String.valueOf(field.getKey())) + ":" + write(field.getValue()))
          .collect(Collectors.joining(",", "{", "}"));
    }
    String allowed = "A call takes maps, lists, strings, numbers, booleans and null, not ";
    throw new TidelogException("USAGE", allowed + value.getClass().getSimpleName() + ".");
  }

  /** Whole numbers are {@code Long}, and others {@code Double}. */
  static Map<String, Object> read(String text) {
    Json json = new Json(text);
    json.expect('{');
    Map<String, Object> fields = json.fields();
    if (!text.substring(json.at).isBlank()) throw json.malformed();
    return fields;
  }

  @SuppressWarnings("unchecked")
  static Map<String, Object> object(Object value) {
    return (Map<String, Object>) value;
  }

  static List<Map<String, Object>> objects(Object value) {
    return ((List<?>) value).stream().map(Json::object).toList();
  }

  /** A copy of the object with one more field. */
  static Map<String, Object> with(Map<String, Object> fields, String name, Object value) {
    Map<String, Object> copy = new LinkedHashMap<>(fields);
    copy.put(name, value);
    return copy;
  }

  private static String quoted(CharSequence text) {
    StringBuilder out = new StringBuilder("\"");
    text.chars().forEach(unit -> {
      if (unit < ' ' || unit == '"' || unit == '\\') out.append(String.format("\\u%04x", unit));
      else out.append((char) unit);
    });
    return out.append('"').toString();
  }

  private Object value() {
    if (takes('{')) return fields();
    if (takes('[')) return items();
    if (takes('"')) return string();
    Matcher word = WORD.matcher(text).region(at, text.length());
    if (!word.lookingAt()) throw malformed();
    at = word.end();
    if (word.group().equals("null")) return null;
    if (Character.isLetter(word.group().charAt(0))) return Boolean.valueOf(word.group());
    if (word.group().matches("-?\\d{1,18}")) return Long.valueOf(word.group());
    return Double.valueOf(word.group());
  }

  private Map<String, Object> fields() {
    Map<String, Object> fields = new LinkedHashMap<>();
    if (takes('}')) return fields;
    do {
      expect('"');
      String name = string();
      expect(':');
      fields.put(name, value());
    } while (takes(','));
    expect('}');
    return fields;
  }

  private List<Object> items() {
    List<Object> items = new ArrayList<>();
    if (takes(']')) return items;
    do items.add(value());
    while (takes(','));
    expect(']');
    return items;
  }

  private String string() {
    StringBuilder out = new StringBuilder();
    for (char unit = next(); unit != '"'; unit = next()) out.append(unit == '\\' ? escaped() : unit);
    return out.toString();
  }

  private char escaped() {
    char letter = next();
    int known = "\"\\/bfnrt".indexOf(letter);
    if (known >= 0) return "\"\\/\b\f\n\r\t".charAt(known);
    String digits = "" + next() + next() + next() + next();
    if (letter != 'u' || !digits.matches("\\p{XDigit}+")) throw malformed();
    return (char) Integer.parseInt(digits, 16);
  }

  private char next() {
    if (at == text.length()) throw malformed();
    return text.charAt(at++);
  }

  private boolean takes(char mark) {
    while (at < text.length() && text.charAt(at) <= ' ') at++;
    if (at == text.length() || text.charAt(at) != mark) return false;
    at++;
    return true;
  }

  private void expect(char mark) {
    if (!takes(mark)) throw malformed();
  }

  /** The message does not quote the text, which may have a password. */
  private TidelogException malformed() {
    return new TidelogException("USAGE", "Expected a JSON object, but found an error at character " + (at + 1) + ".");
  }
}
