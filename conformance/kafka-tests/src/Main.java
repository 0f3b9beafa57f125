import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.opentest4j.AssertionFailedError;

/**
 * Reads lines "CLASS PATTERN", and runs the test methods of the class whose names match. For each test it prints a line with
 * its name, its seconds, why it failed and JUnit's status, separated by tabs. An empty line follows each class.
 */
public final class Main implements ExecutionCondition, BeforeEachCallback, AfterTestExecutionCallback, AfterEachCallback {
  /** After a test, the nodes are killed, because a graceful stop would only cost time. */
  static volatile boolean isTestOver;
  private static final Set<String> SEEN = new HashSet<>();

  public static void main(String[] arguments) throws Exception {
    PrintStream out = System.out;
    System.setOut(System.err);
    if (Boolean.getBoolean("tidelog.anyWording")) AnyWording.install();
    StandIns.install();
    BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = in.readLine()) != null; out.println()) {
      String[] words = line.split(" ");
      PostDiscoveryFilter filter = test -> FilterResult.includedIf(
          !(test.getSource().orElse(null) instanceof MethodSource method) || method.getMethodName().matches(words[1]));
      var request = LauncherDiscoveryRequestBuilder.request()
          .selectors(DiscoverySelectors.selectClass(words[0]))
          .filters(filter)
          .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
          .configurationParameter("junit.jupiter.execution.timeout.default", "180s");
      isTestOver = false;
      LauncherFactory.create().execute(request.build(), new Reporter(out, words[0].replaceAll(".*\\.", "")));
      Node.removeAll();
    }
    // Threads that failed tests have left behind would keep the process alive.
    Runtime.getRuntime().halt(0);
  }

  /** Kafka runs many tests with separate controllers, and again with combined ones. Here both would be the same. */
  @Override
  public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
    String name = context.getDisplayName();
    String key = context.getTestMethod() + name.replaceAll("\\[\\d+] Type=Raft-\\w+", "");
    boolean isRepeated = name.contains("Type=Raft-") && !SEEN.add(key + (name.contains("Combined") ? "" : context.getUniqueId()));
    if (name.contains("Type=Raft-Isolated")) SEEN.add(key);
    return isRepeated ? ConditionEvaluationResult.disabled("the same cluster") : ConditionEvaluationResult.enabled("");
  }

  @Override
  public void beforeEach(ExtensionContext context) {
    isTestOver = false;
  }

  @Override
  public void afterTestExecution(ExtensionContext context) {
    isTestOver = true;
  }

  /** Kafka's harness has shut these threads down, but its check for leaks, which comes next, does not wait for their end. */
  @Override
  public void afterEach(ExtensionContext context) throws InterruptedException {
    for (Thread thread : Thread.getAllStackTraces().keySet()) {
      if (thread.getName().startsWith("kafka-cluster-test-kit-")) thread.join(5000);
    }
  }

  private static final class Reporter implements TestExecutionListener {
    private final PrintStream out;
    private final String className;
    private long beganMs;
    private int startsBefore;
    /** Whether the class starts one cluster for all its tests. After the first test, a running node may be a leftover. */
    private Boolean sharesCluster;

    Reporter(PrintStream out, String className) {
      this.out = out;
      this.className = className;
    }

    @Override
    public void executionStarted(TestIdentifier test) {
      beganMs = System.currentTimeMillis();
      if (test.isTest() && sharesCluster == null) sharesCluster = Node.isAnyRunning();
      startsBefore = Node.starts;
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
      if (!test.isTest() && result.getThrowable().isEmpty()) return;
      // Some classes also have unit tests, which say nothing about tidelog.
      if (result.getThrowable().isEmpty() && !sharesCluster && Node.starts == startsBefore) return;
      String method = test.getSource().orElse(null) instanceof MethodSource source ? "." + source.getMethodName() : "";
      String last = test.getUniqueIdObject().getLastSegment().getValue();
      String why = result.getThrowable().map(Reporter::describe).orElse("");
      double seconds = (System.currentTimeMillis() - beganMs) / 1000.0;
      out.println(className + method + (last.startsWith("#") ? last : "") + "\t" + seconds + "\t" + why + "\t" + result.getStatus());
    }

    private static String describe(Throwable error) {
      Throwable root = error;
      while (root.getCause() != null && !(root instanceof StandIns.NeedsInternals)) root = root.getCause();
      List<String> places = Arrays.stream(error.getStackTrace()).filter(frame -> frame.getClassName().matches(".*kafka.*Test(\\$.*)?"))
          .limit(2).map(frame -> frame.getMethodName() + ":" + frame.getLineNumber()).toList();
      String text = root instanceof StandIns.NeedsInternals || root == error ? root.toString() : error + " from " + root;
      if (error instanceof AssertionFailedError failed && failed.isExpectedDefined() && text.length() > 400) {
        String expected = failed.getExpected().getStringRepresentation(), actual = failed.getActual().getStringRepresentation();
        int from = Math.max(Arrays.mismatch(expected.toCharArray(), actual.toCharArray()) - 60, 0);
        text = "expected ...%.250s but was ...%.250s".formatted(expected.substring(from), actual.substring(from));
      }
      return (places + " " + text).replaceAll("\\s+", " ").replaceAll("\\borg\\.[a-z0-9.]+", "");
    }
  }
}
