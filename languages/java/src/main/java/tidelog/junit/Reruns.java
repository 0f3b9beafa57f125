package tidelog.junit;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.Extension;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.LifecycleMethodExecutionExceptionHandler;
import org.junit.jupiter.api.extension.TestExecutionExceptionHandler;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;
import org.opentest4j.AssertionFailedError;
import org.opentest4j.TestAbortedException;

/**
 * The runs of one test under faults. The server decides on each next run, and on the result. It repeats a failure before
 * it blames a fault, so a run that fails is reported as skipped, and the last run reports the result.
 */
final class Reruns implements TestTemplateInvocationContext, BeforeEachCallback, AfterEachCallback,
    TestExecutionExceptionHandler, LifecycleMethodExecutionExceptionHandler {
  private final UnderFaults options;
  private final boolean hasNewBrokers;
  /** The first error of each run, or null. */
  private final List<Throwable> errors = new ArrayList<>();
  private DeclaredBroker declared;
  private Map<String, Object> step = Map.of();
  private boolean hasNext = true;
  private boolean wasInvoked = true;
  private boolean isRunning;

  Reruns(UnderFaults options, boolean hasNewBrokers) {
    this.options = options;
    this.hasNewBrokers = hasNewBrokers;
  }

  boolean takeNext() {
    if (!wasInvoked) {
      throw new ExtensionConfigurationException("A run under faults cannot be selected alone. Run the whole method, or"
          + " give the fault's name in @UnderFaults(replay = ...).");
    }
    wasInvoked = !hasNext;
    hasNext = false;
    return !wasInvoked;
  }

  @Override
  public String getDisplayName(int index) {
    return "run " + index;
  }

  /** JUnit calls this only for an invocation that it runs. */
  @Override
  public List<Extension> getAdditionalExtensions() {
    wasInvoked = true;
    return List.of(this);
  }

  /** The first run begins the reruns, because only now a Spring context is sure to have started. */
  @Override
  public void beforeEach(ExtensionContext context) {
    if (declared == null) {
      declared = DeclaredBroker.underFaults = BrokerExtension.brokerOf(context).retain();
      step = Json.object(declared.broker.call("underFaults", serverOptions()));
    }
    if (hasNewBrokers) {
      declared.broker.moveTo(step.get("run"));
      declared.prepare();
    }
    errors.add(null);
    isRunning = true;
  }

  @Override
  public void handleTestExecutionException(ExtensionContext context, Throwable error) throws Throwable {
    if (isRunning && errors.get(errors.size() - 1) == null && error instanceof TestAbortedException) isRunning = false;
    if (!isRunning) throw error;
    if (errors.get(errors.size() - 1) == null) errors.set(errors.size() - 1, error);
    TestAbortedException skip = new TestAbortedException("This run failed, and the last run has the result: " + error);
    skip.setStackTrace(new StackTraceElement[0]);
    throw skip;
  }

  @Override
  public void handleBeforeEachMethodExecutionException(ExtensionContext context, Throwable error) throws Throwable {
    handleTestExecutionException(context, error);
  }

  @Override
  public void handleAfterEachMethodExecutionException(ExtensionContext context, Throwable error) throws Throwable {
    handleTestExecutionException(context, error);
  }

  @Override
  public void afterEach(ExtensionContext context) throws Exception {
    if (!isRunning) return;
    isRunning = false;
    Throwable error = errors.get(errors.size() - 1);
    endRun(error == null ? null : Map.of("timedOut", isTimeout(error)));
    hasNext = step.containsKey("run");
    if (hasNext) return;
    for (Object warning : (List<?>) step.get("warnings")) Server.warn(warning.toString());
    Map<String, Object> failure = Json.object(step.get("failure"));
    if (failure == null) return;
    String explanation = (String) failure.get("explanation");
    if (!(failure.get("run") instanceof Long run)) throw new AssertionFailedError(explanation);
    Throwable cause = errors.get(run.intValue() - 1);
    if (explanation.isEmpty() && cause instanceof Exception own) throw own;
    if (explanation.isEmpty() && cause instanceof Error own) throw own;
    String what = cause instanceof AssertionError ? cause.getMessage() : cause.toString();
    throw new AssertionFailedError(what + "\n\n" + explanation, cause);
  }

  /** Gives up the runs that are left after a failed assumption, so that a shared broker keeps no fault. */
  void end() {
    if (declared == null) return;
    try {
      while (step.containsKey("run")) endRun(Map.of());
    } finally {
      DeclaredBroker.underFaults = null;
      declared.release();
    }
  }

  private void endRun(Map<String, ?> failure) {
    step = Map.of();
    // A timeout may have left the thread interrupted.
    Thread.interrupted();
    step = Json.object(declared.broker.call("endRun", failure));
  }

  private Map<String, Object> serverOptions() {
    Map<String, Object> given = new HashMap<>();
    given.put("broker", hasNewBrokers ? declared.options : "current");
    given.put("faultsMax", options.faultsMax());
    given.put("requireFaults", options.requireFaults());
    if (options.kinds().length > 0) given.put("kinds", options.kinds());
    if (!options.replay().isEmpty()) given.put("replay", options.replay());
    return given;
  }

  /** The JDK, Kafka and Awaitility each have their own class. */
  private static boolean isTimeout(Throwable error) {
    return error instanceof TidelogException own
        ? own.code().equals("TIMED_OUT")
        : error.getClass().getSimpleName().endsWith("TimeoutException");
  }
}
