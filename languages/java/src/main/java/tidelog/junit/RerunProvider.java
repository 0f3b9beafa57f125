package tidelog.junit;

import java.util.stream.Stream;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;
import org.junit.jupiter.api.extension.TestTemplateInvocationContextProvider;
import org.junit.platform.commons.support.AnnotationSupport;

/** Makes each run under faults a JUnit invocation, so that it has its own instance and its {@code BeforeEach}. */
final class RerunProvider implements TestTemplateInvocationContextProvider {
  @Override
  public boolean supportsTestTemplate(ExtensionContext context) {
    return AnnotationSupport.isAnnotated(context.getTestMethod(), UnderFaults.class);
  }

  /** JUnit runs an element of the stream before it asks for the next. */
  @Override
  public Stream<TestTemplateInvocationContext> provideTestTemplateInvocationContexts(ExtensionContext context) {
    UnderFaults options = AnnotationSupport.findAnnotation(context.getTestMethod(), UnderFaults.class).orElseThrow();
    Reruns reruns = new Reruns(options, BrokerExtension.isPerTest(context));
    return Stream.<TestTemplateInvocationContext>iterate(reruns, same -> reruns.takeNext(), same -> same).onClose(() -> {
      try {
        reruns.end();
      } finally {
        BrokerExtension.release(context);
      }
    });
  }
}
