import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;

/**
 * The agent of kafka-clients: one source, compiled and run against each pinned version. PROTOCOL.md says what it speaks.
 *
 * A request is a line of standard input, answered by a line of standard output before the next is read. The end of standard input
 * closes everything and ends the process.
 */
public class Agent {
  /** One verb: what it answers becomes the object under "ok". */
  interface Verb {
    Object run(Request request) throws Exception;
  }

  private static final Gson JSON = new GsonBuilder().serializeNulls().disableHtmlEscaping().create();
  /** What closing everything may take when standard input has ended. */
  private static final long CLOSE_MS = 4_000;

  final Map<String, Verb> verbs = new HashMap<>();
  private Client client;

  public static void main(String[] args) throws Exception {
    new Agent().serve();
  }

  final void serve() throws Exception {
    PrintStream answers = new PrintStream(new FileOutputStream(FileDescriptor.out), true, StandardCharsets.UTF_8);
    // Nothing that a library prints may get among the answers.
    System.setOut(System.err);
    BufferedReader requests = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = requests.readLine(); line != null; line = requests.readLine()) {
      answers.print(answer(line) + "\n");
      answers.flush();
    }
    close();
    // Not exit(): a thread of a client that waits for a broker must not hold the process.
    Runtime.getRuntime().halt(0);
  }

  Agent() {
    verbs.put("hello", this::hello);
  }

  private Object hello(Request request) throws IOException {
    client = new Client(request.text("bootstrap"), loginOf(request));
    return open(client);
  }

  /** Readies the verbs, and says who answers them. A library that stands on kafka-clients puts its own in their place. */
  Map<String, String> open(Client client) throws IOException {
    verbs.put("login", this::login);
    Topics topics = new Topics(client);
    verbs.put("createTopic", topics::create);
    verbs.put("describeTopic", topics::describe);
    verbs.put("createPartitions", topics::createPartitions);
    verbs.put("alterConfigs", topics::alterConfigs);
    verbs.put("describeConfigs", topics::describeConfigs);
    verbs.put("deleteRecords", topics::deleteRecords);
    verbs.put("deleteTopic", topics::delete);
    Writing writing = new Writing(client);
    verbs.put("produce", writing::produce);
    verbs.put("produceMany", writing::produceMany);
    SharedProducer shared = new SharedProducer(client);
    verbs.put("openProducer", shared::open);
    verbs.put("send", shared::send);
    verbs.put("sent", shared::sent);
    Reading reading = new Reading(client);
    verbs.put("consume", reading::consume);
    verbs.put("countAll", reading::countAll);
    verbs.put("offsets", reading::offsets);
    Transactions transactions = new Transactions(client);
    verbs.put("initTransactions", transactions::init);
    verbs.put("writeInTransaction", transactions::write);
    verbs.put("endTransaction", transactions::end);
    verbs.put("transform", transactions::transform);
    Groups groups = new Groups(client, this::subscribe);
    verbs.put("join", groups::join);
    verbs.put("assignment", groups::assignment);
    verbs.put("received", groups::received);
    verbs.put("seek", groups::seek);
    verbs.put("leave", groups::leave);
    verbs.put("commit", groups::commit);
    verbs.put("committed", groups::committed);
    verbs.put("describeGroup", groups::describe);
    verbs.put("listGroups", groups::list);
    verbs.put("deleteGroup", groups::delete);
    return Map.of("client", "kafka-clients", "version", version());
  }

  /** Subscribes a member to what its `join` request names. */
  void subscribe(Consumer<?, ?> consumer, Request join, ConsumerRebalanceListener listener) {
    consumer.subscribe(join.texts("topics"), listener);
  }

  /** As the library has it; the class that tells it is not everybody's since 4.4. */
  private static String version() throws IOException {
    Properties told = new Properties();
    try (InputStream file = Admin.class.getResourceAsStream("/kafka/kafka-version.properties")) {
      told.load(file);
    }
    return told.getProperty("version");
  }

  /** Empty at a broker that lets everybody in. */
  private static Map<String, String> loginOf(Request request) {
    if (!request.has("security")) return Map.of();
    Map<String, String> security = request.textsByName("security");
    return Map.of(
        "security.protocol", "SASL_SSL",
        "ssl.truststore.type", "PEM",
        "ssl.truststore.location", security.get("ca"),
        "sasl.mechanism", security.get("mechanism"),
        "sasl.jaas.config",
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%s\" password=\"%s\";"
                .formatted(security.get("user"), security.get("password")));
  }

  private Object login(Request request) throws Exception {
    try (Admin visitor = Admin.create(client.configs(loginOf(request)))) {
      visitor.describeCluster().nodes().get(Client.REQUEST_MS, TimeUnit.MILLISECONDS);
      return Map.of();
    }
  }

  private String answer(String line) {
    JsonObject answer = new JsonObject();
    try {
      JsonObject body = JsonParser.parseString(line).getAsJsonObject();
      answer.add("id", body.get("id"));
      Request request = new Request(body);
      Verb verb = verbs.get(request.text("do"));
      if (verb == null) throw new IllegalArgumentException("no such verb: " + request.text("do"));
      answer.add("ok", JSON.toJsonTree(verb.run(request)));
    } catch (Throwable failure) {
      answer.add("error", JSON.toJsonTree(Failure.describe(causeOf(failure))));
    }
    return JSON.toJson(answer);
  }

  /** Of what another library may have wrapped. */
  Throwable causeOf(Throwable failure) {
    return failure;
  }

  /** Closes members first, all at once: leaving a group takes a round trip or two. */
  private void close() throws InterruptedException {
    if (client == null) return;
    List<Thread> closing = client.closers().stream().map(Thread::new).toList();
    for (Thread thread : closing) {
      thread.setDaemon(true);
      thread.start();
    }
    long end = System.currentTimeMillis() + CLOSE_MS;
    for (Thread thread : closing) thread.join(Math.max(1, end - System.currentTimeMillis()));
  }
}
