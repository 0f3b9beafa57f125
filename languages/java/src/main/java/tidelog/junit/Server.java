package tidelog.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutionException;
import java.util.function.Consumer;

/** A process of {@code tidelog test-server}. It serves one broker at a time, and ends with the JVM. */
final class Server {
  /** A new process costs 50 times as much as a new broker. Beyond this many, an idle one ends. */
  private static final Queue<Server> IDLE = new ArrayBlockingQueue<>(4);
  private static final int ERROR_CHARS_MAX = 4000;

  private final Process process;
  /** The server responds in the order of the calls. A caller that is interrupted leaves its entry here. */
  private final Queue<CompletableFuture<String>> waiting = new ConcurrentLinkedQueue<>();
  private volatile String errors = "";
  private volatile boolean hasEnded;

  private Server(Process process) {
    this.process = process;
    var addresses = new CompletableFuture<String>();
    waiting.add(addresses);
    var errorsRead = readLines(process.errorReader(UTF_8), line -> {
      System.err.println(line);
      if (errors.length() < ERROR_CHARS_MAX) errors += "\n" + line;
    });
    var outputRead = readLines(process.inputReader(UTF_8), line -> waiting.remove().complete(line));
    outputRead.runAfterBoth(errorsRead, () -> {
      hasEnded = true;
      waiting.forEach(response -> response.complete(null));
    });
    await(addresses);
  }

  static Server take() {
    for (Server idle = IDLE.poll(); idle != null; idle = IDLE.poll()) if (!idle.hasEnded) return idle;
    try {
      var builder = new ProcessBuilder(new ArrayList<>(BrokerFiles.command()));
      builder.command().add("test-server");
      // NODE_OPTIONS is meant for the user's own Node.js. Debuggers and tracing agents load their code through it.
      builder.environment().remove("NODE_OPTIONS");
      return new Server(builder.start());
    } catch (IOException error) {
      throw new TidelogException("CONFIG", "Cannot start the broker. On Linux it needs glibc, which Alpine lacks, and a"
          + " cache folder (XDG_CACHE_HOME) from which programs may run. " + error.getMessage(), error);
    }
  }

  static void warn(String text) {
    System.err.println("tidelog: " + text);
  }

  /** {@code request} has the fields of a line. */
  Object call(Map<String, ?> request) {
    String line = Json.write(request) + "\n";
    var response = new CompletableFuture<String>();
    synchronized (this) {
      waiting.add(response);
      if (hasEnded) response.complete(null);
      try {
        process.outputWriter(UTF_8).append(line).flush();
      } catch (IOException error) {
        // The end of its output then fails the call.
        process.destroyForcibly();
      }
    }
    Map<String, Object> fields = Json.read(await(response)), error = Json.object(fields.get("error"));
    if (error == null) return fields.get("result");
    throw new TidelogException((String) error.get("code"), (String) error.get("message"));
  }

  /** Ends the broker, which frees its ports and its memory, and leaves the process to a later broker. */
  void release() {
    try {
      // A call that a timeout has interrupted would delay the next test.
      if (waiting.isEmpty()) {
        call(Map.of("call", "newBroker", "args", List.of()));
        if (IDLE.offer(this)) return;
      }
    } catch (TidelogException error) {
      // Ending the process ends the broker too.
    }
    process.destroyForcibly().onExit().join();
  }

  private String await(CompletableFuture<String> response) {
    try {
      String line = response.get();
      if (line != null) return line;
      throw new TidelogException("CLOSED", "tidelog test-server has ended with code " + process.waitFor() + "." + errors);
    } catch (InterruptedException | ExecutionException error) {
      Thread.currentThread().interrupt();
      throw new TidelogException("CLOSED", "The thread was interrupted while it waited for the broker.", error);
    }
  }

  /** A thread of its own reads each pipe, because such a read ignores the interrupt of a test's timeout. */
  private CompletableFuture<Void> readLines(BufferedReader reader, Consumer<String> take) {
    var ended = new CompletableFuture<Void>();
    Thread thread = new Thread(() -> {
      try {
        reader.lines().forEach(take);
      } catch (RuntimeException error) {
        if (!(error instanceof UncheckedIOException)) warn("Unexpected output of tidelog test-server: " + error);
        process.destroyForcibly();
      } finally {
        ended.complete(null);
      }
    }, "tidelog-" + process.pid());
    thread.setDaemon(true);
    thread.start();
    return ended;
  }
}
