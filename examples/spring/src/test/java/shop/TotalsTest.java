package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import tidelog.junit.EmbeddedTidelog;
import tidelog.junit.TidelogBroker;
import tidelog.junit.UnderFaults;

// A rebalance waits for the consumer's next heartbeat, so a short interval makes the reruns quick.
@SpringBootTest(properties = "spring.kafka.consumer.heartbeat-interval=100ms")
@EmbeddedTidelog(topics = "orders")
class TotalsTest {
  @Autowired TidelogBroker tidelog;
  @Autowired KafkaTemplate<String, String> kafka;
  @Autowired Totals totals;

  @BeforeEach
  void clear() {
    totals.clear();
  }

  @Test
  void countsAnOrder() {
    tidelog.produce("orders", "order-1", "3");
    tidelog.waitForLag("totals", 0, Duration.ofSeconds(30));
    assertEquals(3, totals.total());
  }

  @UnderFaults
  void countsEachOrderOnce() throws Exception {
    kafka.send("orders", "order-1", "3").get();
    kafka.send("orders", "order-2", "4").get();
    tidelog.waitForLag("totals", 0, Duration.ofSeconds(30));
    assertEquals(7, totals.total());
  }
}
