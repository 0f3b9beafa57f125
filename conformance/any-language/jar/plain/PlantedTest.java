import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.util.Map;
import java.util.UUID;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import tidelog.junit.EmbeddedTidelog;
import tidelog.junit.TidelogBroker;
import tidelog.junit.UnderFaults;

/** Tests that must fail, each for its own reason, and their correct twins. jar.test.ts judges the reports. */
@EmbeddedTidelog(brokerPerTest = true)
class PlantedTest {
  private final String topic = UUID.randomUUID().toString();

  @BeforeEach
  void createTopic(TidelogBroker broker) {
    broker.createTopic(topic, 1);
  }

  @UnderFaults
  void storesTwice(TidelogBroker broker) throws Exception {
    sendOnce(broker, false);
  }

  @UnderFaults(replay = "lost-response/topic1/record1")
  void storesTwiceInAReplay(TidelogBroker broker) throws Exception {
    sendOnce(broker, false);
  }

  @UnderFaults
  void storesOnce(TidelogBroker broker) throws Exception {
    sendOnce(broker, true);
  }

  @UnderFaults
  void meetsNoFault() {}

  @UnderFaults(requireFaults = false)
  void mayMeetNoFault() {}

  @UnderFaults
  void failsWithoutAFault() {
    throw new IllegalStateException("its own error");
  }

  @UnderFaults
  void isSkipped() {
    assumeTrue(false);
  }

  @UnderFaults(kinds = "redelivry")
  void namesAnUnknownKind() {}

  @Test
  @EmbeddedTidelog(options = "{\"http\":")
  void hasMalformedOptions() {}

  @Test
  @EmbeddedTidelog(brokerProperties = "num.partitions=many")
  void hasAWrongProperty() {}

  private void sendOnce(TidelogBroker broker, boolean isIdempotent) throws Exception {
    try (var producer = BrokerTest.producer(broker, Map.of("enable.idempotence", isIdempotent))) {
      producer.send(new ProducerRecord<>(topic, "tea")).get();
    }
    assertEquals(1, broker.read(topic).size());
  }
}
