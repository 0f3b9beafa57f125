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
import org.junit.jupiter.api.extension.RegisterExtension;

class OrdersTest {
  @RegisterExtension final Tidelog tidelog = new Tidelog(Map.of());

  private void placeOrder(String order) throws Exception {
    Map<String, Object> configs = Map.of("bootstrap.servers", tidelog.bootstrap());
    try (var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer())) {
      producer.send(new ProducerRecord<>("orders", order)).get();
    }
  }

  @Test
  void aConsumerGetsTheOrder() throws Exception {
    tidelog.call("createTopic", "orders", Map.of("partitions", 3));
    placeOrder("tea");
    Map<String, Object> configs = Map.of("bootstrap.servers", tidelog.bootstrap(), "group.id", "shop", "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of("orders"));
      ConsumerRecords<String, String> records = consumer.poll(Duration.ofSeconds(30));
      assertEquals("tea", records.iterator().next().value());
    }
  }

  @Test
  void anOrderIsStoredOnceUnderFaults() throws Throwable {
    tidelog.underFaults(Map.of(), () -> {
      tidelog.call("createTopic", "orders");
      placeOrder("tea");
      assertEquals(1, tidelog.call("read", "orders").getAsJsonArray().size());
    });
  }
}
