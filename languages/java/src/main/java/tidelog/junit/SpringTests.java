package tidelog.junit;

import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/** What the JUnit extension needs from Spring. The JVM loads this class only for a Spring test. */
final class SpringTests {
  private SpringTests() {}

  static DeclaredBroker brokerOf(ExtensionContext context) {
    return SpringExtension.getApplicationContext(context).getBean(DeclaredBroker.class);
  }

  static boolean autowires(ParameterContext parameter, ExtensionContext context) {
    return new SpringExtension().supportsParameter(parameter, context);
  }
}
