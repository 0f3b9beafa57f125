package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.net.ConnectException;
import java.net.Socket;
import java.net.URI;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.InvalidConfigurationException;
import org.apache.kafka.common.errors.InvalidPartitionsException;
import org.apache.kafka.common.errors.InvalidTopicException;
import org.apache.kafka.common.errors.TopicExistsException;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import tidelog.junit.EmbeddedTidelog;
import tidelog.junit.TidelogBroker;

/** Spring's interface fails and ends as it does with Spring's own broker. */
@EmbeddedTidelog(topics = "old", brokerPerTest = true)
class InterfaceTest {
  @Test
  void hasKafkasExceptionsAsCauses(EmbeddedKafkaBroker embedded, TidelogBroker broker) {
    Throwable cause = assertThrows(KafkaException.class, () -> embedded.addTopics("old", "later")).getCause();
    assertInstanceOf(TopicExistsException.class, assertInstanceOf(ExecutionException.class, cause).getCause());
    assertEquals(List.of(), broker.read("later"));
    assertInstanceOf(TopicExistsException.class, embedded.addTopicsWithResults("old").get("old").getCause());
    assertThrows(IllegalArgumentException.class, () -> embedded.addTopics(topic("old", 1)));

    var results = embedded.addTopicsWithResults(
        topic("a b", 1), topic("empty", 0), topic("odd", 1).configs(Map.of("retention.ms", "x")), topic("new", 1));
    assertInstanceOf(InvalidTopicException.class, results.get("a b").getCause());
    assertInstanceOf(InvalidPartitionsException.class, results.get("empty").getCause());
    assertInstanceOf(InvalidConfigurationException.class, results.get("odd").getCause());
    assertNull(results.get("new"));
  }

  @Test
  void stopsWhenDestroyed(EmbeddedKafkaBroker embedded) throws Exception {
    URI address = URI.create("tcp://" + embedded.getBrokersAsString());
    new Socket(address.getHost(), address.getPort()).close();
    embedded.destroy();
    assertThrows(ConnectException.class, () -> new Socket(address.getHost(), address.getPort()).close());
    assertThrows(IllegalArgumentException.class, () -> embedded.addTopics("late"));
    embedded.destroy();
  }

  private static NewTopic topic(String name, int partitions) {
    return new NewTopic(name, partitions, (short) 1);
  }
}
