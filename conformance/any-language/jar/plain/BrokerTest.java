import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import tidelog.junit.EmbeddedTidelog;
import tidelog.junit.Fault;
import tidelog.junit.NewRecord;
import tidelog.junit.Read;
import tidelog.junit.StoredRecord;
import tidelog.junit.TidelogBroker;
import tidelog.junit.TidelogException;

/** The annotation and the typed broker, without Spring on the class path. */
@EmbeddedTidelog(topics = "t", brokerPerTest = true)
class BrokerTest {
  @RepeatedTest(2)
  void eachTestHasANewBroker(TidelogBroker broker) {
    assertEquals(new TidelogBroker.Position(1, 0), broker.produce("t", NewRecord.of("x").partition(1)));
    assertEquals(broker.bootstrap(), System.getProperty("spring.embedded.kafka.brokers"));
    assertTrue(broker.schemaRegistry().startsWith("http://127.0.0.1:"));
  }

  @Test
  void textBytesAndNullComeBackUnchanged(TidelogBroker broker) {
    String text = "\"\\/\b\f\n\r\t\0 é 🌊 \u2028";
    byte[] bytes = {0, -1, -128};
    broker.createTopic("one", 1, Map.of("retention.ms", -1));
    broker.produce("one", NewRecord.of(bytes).key(text).header("h", text).header("h", (byte[]) null).timestampMs(7));
    broker.produce("one", text, null);
    List<StoredRecord> records = broker.read("one", 2);
    assertArrayEquals(bytes, records.get(0).valueBytes());
    assertEquals(List.of(text, text), records.stream().map(StoredRecord::key).toList());
    assertEquals("[h=" + text + ", h=null]", records.get(0).headers().toString());
    assertEquals(7, records.get(0).timestampMs());
    assertNull(records.get(1).value());
    broker.call("produce", "one", Map.of("value", text));
    assertEquals(text, broker.read("one").get(2).value());
  }

  @Test
  void aRefusedCallHasItsCode(TidelogBroker broker) {
    broker.deleteTopic("t");
    assertEquals("NOT_FOUND", codeOf(() -> broker.read("t")));
    broker.createTopic("t");
    assertEquals("TIMED_OUT", codeOf(() -> broker.read("t", Read.count(1).timeout(Duration.ofMillis(1)))));
    assertEquals("TIMED_OUT", codeOf(() -> broker.waitForLag("g", 0, Duration.ofMillis(1), "t")));
    assertEquals("USAGE", codeOf(() -> broker.call("produce", "t", Map.of("value", new byte[1]))));
    assertEquals("CONFIG", codeOf(() -> TidelogBroker.start(Map.of("prot", 1))));
  }

  @Test
  void aResetRestoresTheSnapshotAndItsTime(TidelogBroker broker) {
    broker.produce("t", "kept");
    long snapshot = broker.snapshot(), tomorrowMs = System.currentTimeMillis() + Duration.ofDays(1).toMillis();
    broker.produce("t", "lost");
    broker.advanceClock(Duration.ofDays(2));
    assertTrue((Long) broker.call("clock.now") > tomorrowMs);
    broker.reset(snapshot);
    assertEquals(List.of("kept"), broker.read("t").stream().map(StoredRecord::value).toList());
    assertTrue((Long) broker.call("clock.now") < tomorrowMs);
    broker.reset();
    assertEquals("NOT_FOUND", codeOf(() -> broker.read("t")));
  }

  @Test
  void aFaultMeetsOnlyItsPartitionAndOnlySoOften(TidelogBroker broker) throws Exception {
    var rule = broker.faultAlways("Produce", Fault.error("INVALID_RECORD").topic("t").partition(1).times(2));
    try (var producer = producer(broker, Map.of("enable.idempotence", false))) {
      producer.send(new ProducerRecord<>("t", 0, null, "x")).get();
      producer.send(new ProducerRecord<>("other", 1, null, "x")).get();
      Executable send = () -> producer.send(new ProducerRecord<>("t", 1, null, "x")).get();
      assertThrows(ExecutionException.class, send);
      assertThrows(ExecutionException.class, send);
      producer.send(new ProducerRecord<>("t", 1, null, "x")).get();
    }
    assertEquals(2, rule.met());
    assertEquals(1, broker.read("t", Read.all().partition(1)).size());
  }

  @Test
  void aCommittedReadSkipsAnOpenTransaction(TidelogBroker broker) throws Exception {
    try (var producer = producer(broker, Map.of("transactional.id", "x"))) {
      producer.initTransactions();
      producer.beginTransaction();
      producer.send(new ProducerRecord<>("t", "x")).get();
      assertEquals(List.of(1, 0), List.of(broker.read("t").size(), broker.read("t", Read.all().committed()).size()));
    }
  }

  @Test
  void aClosedBrokerRefusesCallsAndFreesItsPort() {
    TidelogBroker first = TidelogBroker.start(Map.of());
    int port = Integer.parseInt(first.bootstrap().replaceFirst(".*:", ""));
    first.createTopic("t");
    assertThrows(AssertionError.class, () -> assertTimeoutPreemptively(Duration.ofSeconds(1),
        () -> first.read("t", Read.count(1).timeout(Duration.ofMinutes(10)))));
    assertTimeoutPreemptively(Duration.ofMinutes(1), first::close);
    assertEquals("CLOSED", codeOf(() -> first.read("t")));
    for (int round = 0; round < 2; round++) {
      try (TidelogBroker next = TidelogBroker.start(Map.of("port", port))) {
        assertEquals(first.bootstrap(), next.bootstrap());
      }
    }
  }

  @Test
  @EmbeddedTidelog(count = 3, topics = "own", partitions = 5)
  void aMethodHasItsOwnCluster(TidelogBroker cluster) {
    assertEquals(3, cluster.bootstrap().split(",").length);
    cluster.produce("own", NewRecord.of("x").partition(4));
    assertEquals(1, ((List<?>) cluster.callAt(2, "read", "own", Map.of("count", 1))).size());
  }

  @Test
  @EmbeddedTidelog(options = "{\"http\": false}", brokerProperties = {"listeners=PLAINTEXT://localhost:0", "port=0",
      "log.dir=target/kafka", "auto.offset.reset=earliest", "num.partitions = 7"})
  void propertiesForKafkaTakeEffectOrWarn(TidelogBroker broker) {
    broker.createTopic("t");
    broker.produce("t", NewRecord.of("x").partition(6));
    assertEquals("REFUSED", codeOf(broker::schemaRegistry));
  }

  @Nested
  @EmbeddedTidelog
  class OneForTheClass {
    static TidelogBroker ofClass;

    @BeforeAll
    static void keep(TidelogBroker broker) {
      ofClass = broker;
    }

    @RepeatedTest(2)
    void isShared(TidelogBroker broker) {
      assertSame(ofClass, broker);
    }
  }

  static KafkaProducer<String, String> producer(TidelogBroker broker, Map<String, Object> more) {
    Map<String, Object> configs = new HashMap<>(more);
    configs.put("bootstrap.servers", broker.bootstrap());
    return new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer());
  }

  private static String codeOf(Executable call) {
    return assertThrows(TidelogException.class, call).code();
  }
}
