package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertSame;

import java.util.Set;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import tidelog.junit.EmbeddedTidelog;
import tidelog.junit.TidelogBroker;

/** What tests that were written for EmbeddedKafka use. */
@SpringBootTest(properties = {"out=invoices", "own.servers=${spring.embedded.kafka.brokers}"})
@EmbeddedTidelog(topics = "${out}")
class MovedTest {
  static TidelogBroker first;

  @Autowired EmbeddedKafkaBroker embedded;
  @Autowired KafkaTemplate<String, String> kafka;

  @Test
  void hasSpringsPropertiesAndPartitions(@Value("${own.servers}") String own, @Value("${spring.kafka.bootstrap-servers}") String boots) {
    assertEquals(embedded.getBrokersAsString(), own);
    assertEquals(own, boots);
    assertEquals(2, kafka.partitionsFor("invoices").size());
    assertEquals(2, kafka.partitionsFor("created-automatically").size());
  }

  @Test
  void worksWithKafkaTestUtils() throws Exception {
    embedded.addTopics("added");
    assertNotNull(embedded.addTopicsWithResults("added").get("added"));
    assertEquals(Set.of("invoices", "added"), embedded.getTopics());
    kafka.send("added", "before").get();
    var configs = KafkaTestUtils.consumerProps(embedded.getBrokersAsString(), "g", "false");
    try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
      embedded.consumeFromAllEmbeddedTopics(consumer, true);
      kafka.send("added", "after").get();
      assertEquals("after", KafkaTestUtils.getSingleRecord(consumer, "added").value());
    }
  }

  /** It runs here and in CachedTest. */
  @Test
  void sharesItsContext(TidelogBroker plain, @Autowired TidelogBroker autowired) {
    if (first == null) first = plain;
    assertSame(first, plain);
    assertSame(first, autowired);
  }

  @Nested
  class Inner {
    @Test
    void hasTheOuterBroker(TidelogBroker broker) {
      assertEquals(embedded.getBrokersAsString(), broker.bootstrap());
    }
  }
}
