package tidelog.junit;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Runs a broker for a test class, a test method or a Spring context. Tests get it as a {@link TidelogBroker} parameter,
 * or as a bean. The attributes are those of Spring's {@code EmbeddedKafka}. In a Spring test, texts may have
 * placeholders.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
@ExtendWith(BrokerExtension.class)
public @interface EmbeddedTidelog {
  /** The same as {@link #count}. */
  int value() default 1;

  /** The number of brokers. */
  int count() default 1;

  /** The topics that exist before the tests begin. */
  String[] topics() default {};

  /** The partitions of these topics, and the default for all others. */
  int partitions() default 2;

  /** The port of a single broker. 0 picks a free one. */
  int[] ports() default {0};

  /** Broker configs, each as {@code name=value}. */
  String[] brokerProperties() default {};

  /** A properties file with more configs, on the class path or as {@code file:PATH}. */
  String brokerPropertiesLocation() default "";

  /** The property that gets the broker's address, besides {@code spring.embedded.kafka.brokers}. */
  String bootstrapServersProperty() default "spring.kafka.bootstrap-servers";

  /** More options of {@code tidelog test-server}, as a JSON object. */
  String options() default "{}";

  /** Gives each test of the class a new broker. A Spring context cannot change its broker, so it refuses this. */
  boolean brokerPerTest() default false;

  /** @deprecated It has no effect, because the broker's data ends with it. */
  @Deprecated
  boolean controlledShutdown() default false;

  /** @deprecated It has no effect, because tidelog has no ZooKeeper mode. */
  @Deprecated
  boolean kraft() default true;

  /** @deprecated It has no effect, because no admin client creates the topics. */
  @Deprecated
  int adminTimeout() default 10;
}
