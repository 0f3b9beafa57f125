import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.ReentrantLock;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.function.Executable;

/**
 * Gives each test a new tidelog broker. Copy this file, which needs JUnit 5 and Gson. A test has a server process to itself,
 * and leaves it to a later test. The processes end with the JVM.
 */
public final class Tidelog implements BeforeEachCallback, AfterEachCallback {
  private static final Gson GSON = new GsonBuilder().serializeNulls().create();
  private static final Deque<Process> IDLE = new ConcurrentLinkedDeque<>();

  private final Map<String, ?> options;
  private final ReentrantLock calling = new ReentrantLock();
  private volatile Process server;
  private JsonObject addresses;

  /** The options are those of startBroker, as in {@code Map.of("configs", Map.of("num.partitions", 3))}. */
  public Tidelog(Map<String, ?> options) {
    this.options = options;
  }

  /** Starts a broker that runs until the JVM ends, for an application that starts once. Do not register it as an extension. */
  public synchronized Tidelog start() {
    if (server != null) throw new IllegalStateException("This Tidelog already runs. Parallel tests each need their own, in an instance field.");
    Process idle = IDLE.poll();
    server = idle != null && idle.isAlive() ? idle : launch();
    addresses = call("newBroker", options).getAsJsonObject();
    return this;
  }

  @Override
  public void beforeEach(ExtensionContext context) {
    start();
  }

  @Override
  public synchronized void afterEach(ExtensionContext context) {
    Process used = server;
    server = null;
    if (used == null) return;
    // After a timeout the server may still be busy with a call, which would delay the next test.
    if (calling.isLocked()) used.destroy();
    else IDLE.push(used);
  }

  public String bootstrap() {
    running();
    return addresses.get("bootstrap").getAsString();
  }

  public String schemaRegistry() {
    running();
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

  private Process running() {
    Process running = server;
    if (running != null) return running;
    throw new IllegalStateException("This Tidelog has a broker only during a test. For @BeforeAll, call start() in place of @RegisterExtension.");
  }

  private JsonObject exchange(String request) {
    calling.lock();
    try {
      Process running = running();
      running.outputWriter(UTF_8).append(request + "\n").flush();
      return read(running);
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    } finally {
      calling.unlock();
    }
  }

  private static Process launch() {
    var builder = new ProcessBuilder(System.getenv().getOrDefault("TIDELOG", "tidelog"), "test-server");
    // NODE_OPTIONS is meant for your own Node.js, and may load a debugger or a tracing agent.
    builder.environment().remove("NODE_OPTIONS");
    try {
      Process launched = builder.redirectError(ProcessBuilder.Redirect.INHERIT).start();
      read(launched);
      return launched;
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }

  private static JsonObject read(Process server) throws IOException {
    String line = server.inputReader(UTF_8).readLine();
    if (line == null) throw new IOException("tidelog test-server has ended");
    return GSON.fromJson(line, JsonObject.class);
  }
}
