import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.PrintWriter;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.annotation.DirtiesContext;
import tidelog.junit.EmbeddedTidelog;

/** Runs the JUnit test that its argument names. */
public final class OneRecord {
  public static void main(String[] arguments) throws Exception {
    var listener = new SummaryGeneratingListener();
    var test = DiscoverySelectors.selectClass("OneRecord$" + arguments[0]);
    LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request().selectors(test).build(), listener);
    listener.getSummary().printFailuresTo(new PrintWriter(System.err, true));
    // The CPU time of a child counts only if its parent has waited for it.
    for (ProcessHandle child : ProcessHandle.current().children().toList()) {
      child.destroy();
      child.onExit().get();
    }
    System.exit(listener.getSummary().getTestsSucceededCount() == 1 ? 0 : 1);
  }

  static void writeAndRead(String bootstrap) throws Exception {
    try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap), new StringSerializer(), new StringSerializer())) {
      producer.send(new ProducerRecord<>("orders", "tea")).get();
    }
    Map<String, Object> configs = Map.of("bootstrap.servers", bootstrap, "group.id", "shop", "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of("orders"));
      assertEquals("tea", consumer.poll(Duration.ofSeconds(60)).iterator().next().value());
    }
  }

  @EmbeddedTidelog(topics = "orders")
  static class JUnitWithTidelog extends JUnitTest {}

  @EmbeddedKafka(topics = "orders")
  static class JUnitWithKafka extends JUnitTest {}

  @EmbeddedTidelog(topics = "orders")
  static class SpringWithTidelog extends SpringTest {}

  @EmbeddedKafka(topics = "orders")
  static class SpringWithKafka extends SpringTest {}

  abstract static class JUnitTest {
    @Test
    void test() throws Exception {
      writeAndRead(System.getProperty("spring.embedded.kafka.brokers"));
    }
  }

  /** The context closes with the class, so that the broker still runs while the clients close. */
  @SpringBootTest(classes = Shop.class, properties = "spring.kafka.consumer.auto-offset-reset=earliest")
  @DirtiesContext
  abstract static class SpringTest {
    @Test
    void test(@Autowired KafkaTemplate<String, String> kafka, @Autowired Shop shop) throws Exception {
      kafka.send("orders", "tea").get();
      assertEquals("tea", shop.order.get(60, TimeUnit.SECONDS));
    }
  }

  @SpringBootConfiguration
  @EnableAutoConfiguration
  static class Shop {
    final CompletableFuture<String> order = new CompletableFuture<>();

    @KafkaListener(topics = "orders", groupId = "shop")
    void take(String value) {
      order.complete(value);
    }
  }
}
