import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import tidelog.junit.EmbeddedTidelog;
import tidelog.junit.TidelogBroker;
import tidelog.junit.UnderFaults;

@EmbeddedTidelog(topics = "orders", brokerPerTest = true)
class OrdersTest {
  private static void placeOrder(TidelogBroker tidelog, String order) throws Exception {
    Map<String, Object> configs = Map.of("bootstrap.servers", tidelog.bootstrap());
    try (var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer())) {
      producer.send(new ProducerRecord<>("orders", order)).get();
    }
  }

  @Test
  void aConsumerGetsTheOrder(TidelogBroker tidelog) throws Exception {
    placeOrder(tidelog, "tea");
    Map<String, Object> configs = Map.of("bootstrap.servers", tidelog.bootstrap(), "group.id", "shop", "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of("orders"));
      ConsumerRecords<String, String> records = consumer.poll(Duration.ofSeconds(30));
      assertEquals("tea", records.iterator().next().value());
    }
  }

  @UnderFaults
  void anOrderIsStoredOnce(TidelogBroker tidelog) throws Exception {
    placeOrder(tidelog, "tea");
    assertEquals(1, tidelog.read("orders").size());
  }
}
