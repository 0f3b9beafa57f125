package tidelog.junit;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.StringReader;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Translates the annotation's attributes, which are written for Apache Kafka, into the test server's options. */
final class BrokerOptions {
  private static final Pattern LISTENER = Pattern.compile("PLAINTEXT://[^,]*:(\\d{1,5})");
  /** These say where Kafka keeps its files and what it calls itself. */
  private static final List<String> WITHOUT_EFFECT =
      List.of("log.dir", "log.dirs", "advertised.listeners", "broker.id", "node.id");

  private BrokerOptions() {}

  static Map<String, Object> of(EmbeddedTidelog declared, UnaryOperator<String> resolve) {
    Map<String, Object> options = parse(resolve.apply(declared.options()));
    Map<String, Object> configs = new HashMap<>(Map.of("num.partitions", declared.partitions()));
    if (options.get("configs") instanceof Map<?, ?> given) configs.putAll(Json.object(given));
    propertiesOf(declared, resolve).forEach((name, value) -> configs.put((String) name, ((String) value).strip()));
    for (String name : WITHOUT_EFFECT) {
      if (configs.remove(name) != null) Server.warn("The broker property " + name + " has no effect.");
    }
    int count = declared.count() == 1 ? declared.value() : declared.count();
    int port = takePort(declared, configs);
    if (count != 1 && port != 0) throw new TidelogException("CONFIG", "Only a single broker can have a fixed port.");
    if (count != 1) options.put("brokers", count);
    if (port != 0) options.put("port", port);
    return Json.with(options, "configs", configs);
  }

  private static Map<String, Object> parse(String options) {
    try {
      return Json.read(options);
    } catch (TidelogException error) {
      throw new TidelogException(error.code(), "The attribute options of @EmbeddedTidelog must be a JSON object, with"
          + " double quotes around names and strings.", error);
    }
  }

  private static int takePort(EmbeddedTidelog declared, Map<String, Object> configs) {
    Object listeners = configs.remove("listeners"), port = configs.remove("port");
    if (listeners != null) {
      Matcher listener = LISTENER.matcher(listeners.toString());
      if (listener.matches()) return Integer.parseInt(listener.group(1));
      throw new TidelogException("CONFIG", "The broker property listeners can only be one PLAINTEXT listener. For TLS"
          + " and SASL, give tls and users in the attribute options.");
    }
    if (port == null) return Arrays.stream(declared.ports()).max().orElse(0);
    if (port.toString().matches("\\d{1,5}")) return Integer.parseInt(port.toString());
    throw new TidelogException("CONFIG", "The broker property port must be a port number, not " + port + ".");
  }

  private static Properties propertiesOf(EmbeddedTidelog declared, UnaryOperator<String> resolve) {
    Properties properties = new Properties();
    String location = resolve.apply(declared.brokerPropertiesLocation());
    try (InputStream file = open(location)) {
      if (file == null) throw new IOException("it is not on the class path");
      properties.load(file);
      properties.replaceAll((name, value) -> resolve.apply((String) value));
      for (String line : declared.brokerProperties()) properties.load(new StringReader(resolve.apply(line)));
      return properties;
    } catch (IOException error) {
      throw new TidelogException("CONFIG", "Cannot read " + location + ": " + error.getMessage(), error);
    }
  }

  private static InputStream open(String location) throws IOException {
    if (location.isEmpty()) return InputStream.nullInputStream();
    if (location.startsWith("file:")) return new FileInputStream(location.substring("file:".length()));
    return Thread.currentThread().getContextClassLoader().getResourceAsStream(location.replaceFirst("^(classpath:)?/?", ""));
  }
}
