import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.PrintWriter;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.apache.kafka.common.test.TestKitNodes;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;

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

  static class WithTidelog {
    @RegisterExtension final Tidelog tidelog = new Tidelog(Map.of());

    @Test
    void test() throws Exception {
      writeAndRead(tidelog.bootstrap());
    }
  }

  static class WithKafka {
    @Test
    void test() throws Exception {
      TestKitNodes nodes = new TestKitNodes.Builder().setCombined(true).setNumBrokerNodes(1).setNumControllerNodes(1).build();
      var builder = new KafkaClusterTestKit.Builder(nodes).setConfigProp("offsets.topic.replication.factor", "1")
          .setConfigProp("offsets.topic.num.partitions", "1").setConfigProp("group.initial.rebalance.delay.ms", "0");
      try (KafkaClusterTestKit cluster = builder.build()) {
        cluster.format();
        cluster.startup();
        cluster.waitForReadyBrokers();
        writeAndRead(cluster.bootstrapServers());
      }
    }
  }
}
