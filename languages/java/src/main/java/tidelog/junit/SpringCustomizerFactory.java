package tidelog.junit;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.util.ClassUtils;

/** Gives a Spring context a broker, which ends with it. Spring finds this class through META-INF/spring.factories. */
final class SpringCustomizerFactory implements ContextCustomizerFactory {
  @Override
  public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
    EmbeddedTidelog annotation = TestContextAnnotationUtils.findMergedAnnotation(test, EmbeddedTidelog.class);
    return annotation == null ? null : new Customizer(annotation);
  }

  /** It is part of the key of Spring's cache, so classes with equal annotations share a context. */
  private record Customizer(EmbeddedTidelog annotation) implements ContextCustomizer {
    @Override
    public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
      DeclaredBroker ofReruns = DeclaredBroker.underFaults;
      DeclaredBroker declared = ofReruns != null && ofReruns.annotation.equals(annotation)
          ? ofReruns.retain()
          : new DeclaredBroker(annotation, context.getEnvironment()::resolvePlaceholders);
      var beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
      // Spring destroys beans in reverse order, so the application's clients close while the broker still runs.
      beans.registerDisposableBean("tidelogDeclaredBroker", declared::release);
      beans.registerSingleton("tidelogDeclaredBroker", declared);
      beans.registerSingleton("tidelogBroker", declared.broker);
      if (hasSpringInterface()) beans.registerSingleton("embeddedKafka", SpringKafkaBroker.of(declared));
      Map<String, Object> properties = new HashMap<>();
      for (String name : declared.properties) properties.put(name, declared.broker.bootstrap());
      context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("tidelog", properties));
    }
  }

  /** Before spring-kafka-test 3.1 it was a class. */
  private static boolean hasSpringInterface() {
    String name = "org.springframework.kafka.test.EmbeddedKafkaBroker";
    return ClassUtils.isPresent(name, null) && ClassUtils.resolveClassName(name, null).isInterface();
  }
}
