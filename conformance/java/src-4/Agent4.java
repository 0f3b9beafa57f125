import java.io.IOException;
import java.util.Map;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.SubscriptionPattern;

/** The agent of kafka-clients 4, which adds patterns that the broker matches, and share consumers. */
public final class Agent4 extends Agent {
  public static void main(String[] args) throws Exception {
    new Agent4().serve();
  }

  @Override
  Map<String, String> open(Client client) throws IOException {
    ShareMembers members = new ShareMembers(client);
    verbs.put("shareJoin", members::join);
    verbs.put("sharePoll", members::poll);
    verbs.put("shareAcknowledge", members::acknowledge);
    verbs.put("shareLeave", members::leave);
    return super.open(client);
  }

  @Override
  void subscribe(Consumer<?, ?> consumer, Request join, ConsumerRebalanceListener listener) {
    if (join.has("pattern")) consumer.subscribe(new SubscriptionPattern(join.text("pattern")), listener);
    else super.subscribe(consumer, join, listener);
  }
}
