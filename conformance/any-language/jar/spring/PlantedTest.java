package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Import;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.test.annotation.DirtiesContext;
import tidelog.junit.EmbeddedTidelog;
import tidelog.junit.TidelogBroker;
import tidelog.junit.TidelogException;
import tidelog.junit.UnderFaults;

/** A listener that counts a repeated record twice, in an application that starts once. jar.test.ts judges the reports. */
@SpringBootTest(properties = "spring.kafka.consumer.heartbeat-interval=100ms")
@EmbeddedTidelog(topics = {"orders", "payments"}, partitions = 1)
@Import(PlantedTest.Payments.class)
@TestMethodOrder(MethodOrderer.OrderAnnotation.class)
class PlantedTest {
  static final List<TidelogBroker> dirtied = new ArrayList<>();

  @Autowired TidelogBroker tidelog;
  @Autowired Payments payments;
  @Autowired Totals totals;

  static class Payments {
    final AtomicInteger total = new AtomicInteger();

    @KafkaListener(topics = "payments", groupId = "payments")
    void add(String amount) {
      total.addAndGet(Integer.parseInt(amount));
    }
  }

  @BeforeEach
  void clear() {
    payments.total.set(0);
  }

  @Order(1)
  @UnderFaults(kinds = "redelivery")
  void countsTwice() {
    send("payments", "payments");
    assertEquals(7, payments.total.get());
  }

  @Order(2)
  @Test
  void aLaterTestMeetsNoFault() {
    countsTwice();
  }

  @Order(3)
  @UnderFaults(kinds = "redelivery")
  @DirtiesContext
  void hasANewContextForEachRun() {
    dirtied.add(tidelog);
    assertEquals(0, totals.total());
    send("orders", "totals");
    assertEquals(7, totals.total());
  }

  @Order(4)
  @Test
  void aDirtyContextEndsItsBroker() {
    assertEquals("CLOSED", assertThrows(TidelogException.class, () -> dirtied.get(0).read("orders")).code());
    assertEquals(List.of(), tidelog.read("orders"));
  }

  private void send(String topic, String group) {
    tidelog.produce(topic, "1", "3");
    tidelog.produce(topic, "2", "4");
    tidelog.waitForLag(group, 0, Duration.ofSeconds(60));
  }
}
