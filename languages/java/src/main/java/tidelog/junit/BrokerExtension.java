package tidelog.junit;

import java.util.Arrays;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;

/** Starts and ends the brokers of classes and tests, and passes them as parameters. A Spring context has its own. */
final class BrokerExtension
    implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback, ParameterResolver {
  private static final ExtensionContext.Namespace BROKERS = ExtensionContext.Namespace.create(BrokerExtension.class);
  private static final String SPRING_BROKER = "org.springframework.kafka.test.EmbeddedKafkaBroker";

  @Override
  public void beforeAll(ExtensionContext context) {
    if (!isSpringTest(context) && !isPerTest(context)) brokerOf(context);
  }

  @Override
  public void beforeEach(ExtensionContext context) {
    brokerOf(context).setSystemProperties();
  }

  @Override
  public void afterEach(ExtensionContext context) {
    release(context);
  }

  @Override
  public void afterAll(ExtensionContext context) {
    release(context);
  }

  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    Class<?> type = parameter.getParameter().getType();
    if (type != TidelogBroker.class && !type.getName().equals(SPRING_BROKER)) return false;
    // JUnit refuses a parameter that two extensions support.
    return !isSpringTest(context) || !SpringTests.autowires(parameter, context);
  }

  @Override
  public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
    DeclaredBroker declared = brokerOf(context);
    return parameter.getParameter().getType() == TidelogBroker.class ? declared.broker : SpringKafkaBroker.of(declared);
  }

  /** Starts the broker if it does not run yet. */
  static DeclaredBroker brokerOf(ExtensionContext context) {
    ExtensionContext declaring = declaring(context);
    if (isSpringTest(context)) {
      if (!isPerTest(context)) return SpringTests.brokerOf(context);
      throw new ExtensionConfigurationException("A Spring context has one broker, so put @EmbeddedTidelog on the class,"
          + " without brokerPerTest. @DirtiesContext gives later tests a new context and a new broker.");
    }
    ExtensionContext owner = isPerTest(context) ? testOf(context) : declaring;
    return owner.getStore(BROKERS).getOrComputeIfAbsent(owner.getUniqueId(),
        id -> new DeclaredBroker(annotationOf(declaring), UnaryOperator.identity()), DeclaredBroker.class);
  }

  static boolean isPerTest(ExtensionContext context) {
    ExtensionContext declaring = declaring(context);
    return declaring.getTestMethod().isPresent() || annotationOf(declaring).brokerPerTest();
  }

  /** Ends the broker that this class or test owns, if any. */
  static void release(ExtensionContext context) {
    DeclaredBroker owned;
    try {
      owned = context.getStore(BROKERS).remove(context.getUniqueId(), DeclaredBroker.class);
    } catch (TidelogException failedStart) {
      // The store throws the error of a failed start again, which JUnit has reported already.
      return;
    }
    if (owned != null) owned.release();
  }

  /** The runs of a test under faults share a server, which knows the next fault. */
  private static ExtensionContext testOf(ExtensionContext context) {
    if (context.getTestMethod().isEmpty()) {
      throw new ExtensionConfigurationException("With brokerPerTest, only tests and their @BeforeEach and @AfterEach"
          + " methods have a broker.");
    }
    if (!AnnotationSupport.isAnnotated(context.getTestMethod(), UnderFaults.class)) return context;
    return context.getParent().filter(parent -> parent.getTestMethod().isPresent()).orElse(context);
  }

  /** The nearest method or class with the annotation. */
  private static ExtensionContext declaring(ExtensionContext context) {
    if (annotationOf(context) != null) return context;
    return declaring(context.getParent().orElseThrow(
        () -> new ExtensionConfigurationException("@UnderFaults needs @EmbeddedTidelog on its class or its method.")));
  }

  private static EmbeddedTidelog annotationOf(ExtensionContext context) {
    var element = context.getTestMethod().isPresent() ? context.getTestMethod() : context.getTestClass();
    return AnnotationSupport.findAnnotation(element, EmbeddedTidelog.class).orElse(null);
  }

  /** Compares names, because Spring may be missing. */
  private static boolean isSpringTest(ExtensionContext context) {
    return AnnotationSupport.findRepeatableAnnotations(context.getTestClass(), ExtendWith.class).stream()
        .flatMap(extendWith -> Arrays.stream(extendWith.value()))
        .anyMatch(type -> type.getName().equals("org.springframework.test.context.junit.jupiter.SpringExtension"))
        || context.getParent().filter(BrokerExtension::isSpringTest).isPresent();
  }
}
