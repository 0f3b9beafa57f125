import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.ShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** The members of share groups in this process. Each polls and acknowledges only when it is asked to. */
final class ShareMembers {
  private static final Duration COMMIT = Duration.ofMillis(Client.REQUEST_MS);
  private static final Duration RENEWED = Duration.ofSeconds(2);

  private record Place(int partition, long offset) {}

  /** `held` has the records of the last poll. */
  private record Sharer(ShareConsumer<byte[], byte[]> consumer, Map<Place, ConsumerRecord<byte[], byte[]>> held) {}

  private final Client client;
  private final Map<String, Sharer> members = new HashMap<>();

  ShareMembers(Client client) {
    this.client = client;
  }

  Object join(Request request) {
    Map<String, Object> settings = new HashMap<>();
    settings.put("group.id", request.text("group"));
    settings.put("share.acknowledgement.mode", "explicit");
    if (request.has("recordsMax")) {
      settings.put("share.acquire.mode", "record_limit");
      settings.put("max.poll.records", request.number("recordsMax"));
    }
    ShareConsumer<byte[], byte[]> consumer =
        new KafkaShareConsumer<>(client.configs(settings), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    consumer.subscribe(List.of(request.text("topic")));
    client.onClose(consumer::close);
    String name = "sharer-" + (members.size() + 1);
    members.put(name, new Sharer(consumer, new HashMap<>()));
    return Map.of("member", name);
  }

  Object poll(Request request) {
    return Map.of("records", poll(member(request), Duration.ofMillis(request.number("timeoutMs"))));
  }

  private List<Map<String, Object>> poll(Sharer member, Duration timeout) {
    List<Map<String, Object>> records = new ArrayList<>();
    member.held().clear();
    for (ConsumerRecord<byte[], byte[]> record : member.consumer().poll(timeout)) {
      member.held().put(new Place(record.partition(), record.offset()), record);
      Map<String, Object> shown = Member.shown(record);
      shown.put("deliveryCount", record.deliveryCount().orElseThrow());
      records.add(shown);
    }
    return records;
  }

  Object acknowledge(Request request) {
    Sharer member = member(request);
    boolean renews = false;
    for (Request each : request.objects("acknowledgements")) {
      AcknowledgeType type = AcknowledgeType.valueOf(each.text("type").toUpperCase(Locale.ROOT));
      renews |= type == AcknowledgeType.RENEW;
      member.consumer().acknowledge(member.held().get(new Place(each.number("partition"), each.longNumber("offset"))), type);
    }
    List<Map<String, Object>> failures = new ArrayList<>();
    for (var result : member.consumer().commitSync(COMMIT).entrySet()) {
      result.getValue().ifPresent(
          failure -> failures.add(Map.of("partition", result.getKey().partition(), "code", Failure.codeOf(failure))));
    }
    // A renewed record can be acknowledged again only after a poll has returned it again.
    if (renews && failures.isEmpty()) poll(member, RENEWED);
    return Map.of("failures", failures);
  }

  Object leave(Request request) {
    member(request).consumer().close(COMMIT);
    return Map.of();
  }

  private Sharer member(Request request) {
    Sharer member = members.get(request.text("member"));
    if (member == null) throw new IllegalArgumentException("no such member: " + request.text("member"));
    return member;
  }
}
