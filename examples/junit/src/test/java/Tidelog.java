import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.function.Executable;

/**
 * Gives each test a new tidelog broker. Copy this file, which needs JUnit 5 and Gson. One server process serves all tests of
 * a JVM, which must run one at a time. It ends with the JVM.
 */
public final class Tidelog implements BeforeEachCallback {
  private static final Gson GSON = new GsonBuilder().serializeNulls().create();
  private static Process server;

  private final Map<String, ?> options;
  private JsonObject addresses;

  /** The options are those of startBroker, as in {@code Map.of("configs", Map.of("num.partitions", 3))}. */
  public Tidelog(Map<String, ?> options) {
    this.options = options;
  }

  @Override
  public void beforeEach(ExtensionContext context) {
    addresses = call("newBroker", options).getAsJsonObject();
  }

  public String bootstrap() {
    return addresses.get("bootstrap").getAsString();
  }

  public String schemaRegistry() {
    return addresses.get("schemaRegistry").getAsString();
  }

  /** Makes a call, as in {@code call("createTopic", "orders", Map.of("partitions", 3))}. An error begins with its code. */
  public JsonElement call(String name, Object... args) {
    JsonObject response = exchange(GSON.toJson(Map.of("call", name, "args", args)));
    if (!(response.get("error") instanceof JsonObject error)) return response.get("result");
    throw new IllegalStateException(error.get("code").getAsString() + ": " + error.get("message").getAsString());
  }

  /** Runs the test once, and again for each fault that it could have met. Each run has a new broker. */
  public void underFaults(Map<String, ?> reruns, Executable test) throws Throwable {
    JsonObject own = addresses, settings = GSON.toJsonTree(reruns).getAsJsonObject();
    if (!settings.has("broker")) settings.add("broker", GSON.toJsonTree(options));
    List<Throwable> errors = new ArrayList<>();
    JsonObject step = call("underFaults", settings).getAsJsonObject();
    while (step.has("run")) {
      addresses = step.getAsJsonObject("run");
      Map<String, Boolean> failure = null;
      try {
        test.execute();
        errors.add(null);
      } catch (Throwable error) {
        errors.add(error);
        failure = Map.of("timedOut", error instanceof TimeoutException || error.toString().contains("TIMED_OUT"));
      }
      step = call("endRun", failure).getAsJsonObject();
    }
    addresses = own;
    step.getAsJsonArray("warnings").forEach(warning -> System.err.println("tidelog: " + warning.getAsString()));
    if (!(step.get("failure") instanceof JsonObject failure)) return;
    Throwable error = errors.get(failure.get("run").getAsInt() - 1);
    String explanation = failure.get("explanation").getAsString();
    throw explanation.isEmpty() ? error : new AssertionError(error + "\n\n" + explanation, error);
  }

  private static synchronized JsonObject exchange(String request) {
    try {
      if (server == null) {
        String command = System.getenv().getOrDefault("TIDELOG", "tidelog");
        server = new ProcessBuilder(command, "test-server").redirectError(ProcessBuilder.Redirect.INHERIT).start();
        server.inputReader(UTF_8).readLine();
      }
      server.outputWriter(UTF_8).append(request + "\n").flush();
      String line = server.inputReader(UTF_8).readLine();
      if (line == null) throw new IOException("tidelog test-server has ended");
      return GSON.fromJson(line, JsonObject.class);
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }
}
