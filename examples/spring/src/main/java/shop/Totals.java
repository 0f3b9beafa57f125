package shop;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.stereotype.Component;

/** Adds up orders. It keeps each amount by its order's id, because Kafka may deliver a record twice. */
@Component
public class Totals {
  private final Map<String, Integer> amounts = new ConcurrentHashMap<>();

  @KafkaListener(topics = "orders", groupId = "totals")
  void add(ConsumerRecord<String, String> order) {
    amounts.put(order.key(), Integer.valueOf(order.value()));
  }

  public int total() {
    return amounts.values().stream().mapToInt(Integer::intValue).sum();
  }

  public void clear() {
    amounts.clear();
  }
}
