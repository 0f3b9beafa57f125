package shop;

import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.SpringBootTest;
import tidelog.junit.EmbeddedTidelog;
import tidelog.junit.TidelogBroker;

/** Its annotations are equal to those of MovedTest. */
@SpringBootTest(properties = {"out=invoices", "own.servers=${spring.embedded.kafka.brokers}"})
@EmbeddedTidelog(topics = "${out}")
class CachedTest {
  @Test
  void sharesItsContext(TidelogBroker broker) {
    new MovedTest().sharesItsContext(broker, broker);
  }
}
