package tidelog.junit;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.TestTemplate;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;
import org.junit.jupiter.api.parallel.ResourceLock;
import org.junit.jupiter.api.parallel.Resources;

/**
 * In place of {@code Test}: runs the test once, and again for each fault that its clients could have met. It needs
 * {@link EmbeddedTidelog}. No other test runs meanwhile, because a shared broker is reset between the runs.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
@TestTemplate
@ExtendWith(RerunProvider.class)
@Execution(ExecutionMode.SAME_THREAD)
@ResourceLock(Resources.GLOBAL)
public @interface UnderFaults {
  /** How many faults are tried at most. */
  int faultsMax() default 20;

  /** Tries only these kinds of faults, such as {@code "redelivery"}. */
  String[] kinds() default {};

  /** The name of a fault from an earlier failure. The test then runs once, with that fault. */
  String replay() default "";

  /** Whether the test fails if it met no fault, and so has proved nothing. */
  boolean requireFaults() default true;
}
