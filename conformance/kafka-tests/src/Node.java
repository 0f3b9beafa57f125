import java.io.IOException;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.utils.Utils;

/** A tidelog process in the place of one of a test's brokers. The first node founds the cluster, and the others join it. */
final class Node {
  private static final String HARNESS = "HARNESS";
  private static final Set<String> ACCEPTED = Set.of(System.getProperty("tidelog.configs").split(","));
  private static final Map<String, Node> ALL = new ConcurrentHashMap<>();
  private static final Map<String, Node> FOUNDERS = new ConcurrentHashMap<>();
  private static final int PORTS_FROM = Integer.getInteger("tidelog.ports");
  private static int portsTaken;
  static volatile int starts;

  final int id;
  KafkaConfig config;
  private final String cluster;
  private final Path home;
  private final Map<String, Integer> ports = new HashMap<>();
  private final List<Wire.LoginProxy> proxies = new ArrayList<>();
  private volatile Process process;
  private String harnessUser;

  private Node(String cluster, int id) {
    this.cluster = cluster;
    this.id = id;
    home = Path.of(System.getProperty("java.io.tmpdir"), "tidelog-" + cluster + "-" + id);
  }

  /** A test that restarts a broker may make a new object for it, which must find the same data and ports. */
  static Node of(String cluster, KafkaConfig config) {
    Node node = ALL.computeIfAbsent(cluster + " " + config.nodeId(), key -> new Node(cluster, config.nodeId()));
    node.config = config;
    return node;
  }

  static Node anyRunning(String cluster) {
    return ALL.values().stream().filter(node -> node.cluster.equals(cluster) && node.isRunning()).findAny().orElseThrow();
  }

  static boolean isAnyRunning() {
    return ALL.values().stream().anyMatch(Node::isRunning);
  }

  Node peer(int nodeId) {
    return ALL.get(cluster + " " + nodeId);
  }

  static void removeAll() throws Exception {
    for (Node node : ALL.values()) {
      node.stop(false);
      Utils.delete(node.home.toFile());
    }
    ALL.clear();
    FOUNDERS.clear();
  }

  boolean isRunning() {
    Process running = process;
    return running != null && running.isAlive();
  }

  int port(String listener) {
    synchronized (Node.class) {
      return ports.computeIfAbsent(listener, name -> freePort());
    }
  }

  org.apache.kafka.common.Node endpoint(ListenerName listener) {
    return new org.apache.kafka.common.Node(id, "localhost", port(listener.value()));
  }

  /** From a range of this run's own, below the ports of outgoing connections. */
  private static int freePort() {
    for (;;) {
      try (ServerSocket probe = new ServerSocket(PORTS_FROM + portsTaken++ % 1000, 1, Wire.LOOPBACK)) {
        return probe.getLocalPort();
      } catch (IOException taken) {
        // The next one may be free.
      }
    }
  }

  void start() throws Exception {
    Files.createDirectories(home);
    Files.writeString(home.resolve("secret"), "the secret of " + cluster);
    Node founder = FOUNDERS.computeIfAbsent(cluster, key -> this);
    Map<String, String> settings = settings();
    settings.putAll(Map.of("node-id", "" + id, "data-dir", home + "/data", "cluster-secret-file", home + "/secret"));
    settings.putAll(Map.of("peer-port", "" + port("peers"), "text-port", "off", "http-port", "off", "peer-host", "127.0.0.1"));
    // A node lives for seconds, in which preparing a large journal and the native add-ons would take much of the CPU time.
    settings.putAll(Map.of("tidelog.journal.bytes", "16777216", "tidelog.io.uring", "off", "tidelog.checksums.add.on", "false"));
    settings.putAll(Map.of("tidelog.time.slices", "false", "tidelog.huge.pages", "false"));
    if (founder != this) settings.put("join", "127.0.0.1:" + founder.port("peers"));
    Files.write(home.resolve("config"), settings.entrySet().stream().map(Object::toString).toList());
    Path log = home.resolve("log");
    List<String> command = List.of(System.getProperty("tidelog.command"), "start", "--config", home + "/config");
    ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log.toFile());
    builder.environment().put("TIDELOG_STOPS_WITH_PARENT", "true");
    starts++;
    boolean isRestart = process != null;
    process = builder.start();
    // A test starts its brokers one at a time, and a node serves only with a majority.
    if (isRestart && !hasMajority()) return;
    while (!Files.readString(log).contains("\"msg\":\"started\"")) {
      if (process.waitFor(20, TimeUnit.MILLISECONDS)) throw new IOException("tidelog did not start: " + Files.readString(log));
    }
  }

  void stop(boolean isGraceful) throws Exception {
    proxies.forEach(Wire.LoginProxy::close);
    proxies.clear();
    if (process == null) return;
    if (isGraceful) process.destroy();
    if (!isGraceful || !process.waitFor(20, TimeUnit.SECONDS)) process.destroyForcibly().waitFor();
    // Tests expect the others to know at once, and tidelog's wait for the end of the node's lease.
    for (int left = 200; isGraceful && left > 0 && hasMajority() && isListed(); left--) Thread.sleep(50);
  }

  private boolean hasMajority() {
    List<Node> nodes = ALL.values().stream().filter(node -> node.cluster.equals(cluster) && node.process != null).toList();
    return 2 * nodes.stream().filter(Node::isRunning).count() > nodes.size();
  }

  private boolean isListed() throws IOException {
    return anyRunning(cluster).<MetadataResponse>ask(MetadataRequest.Builder.allTopics()).data().brokers().find(id) != null;
  }

  /** A stopped broker of Kafka keeps its metadata, and tests go on reading it. */
  Node orAnyRunning() {
    return isRunning() ? this : anyRunning(cluster);
  }

  /** Asks this very node, as a super user. */
  @SuppressWarnings("unchecked")
  <T extends AbstractResponse> T ask(AbstractRequest.Builder<?> request) throws IOException {
    try (Socket socket = Wire.connect(port(HARNESS), harnessUser)) {
      return (T) Wire.ask(socket, request);
    }
  }

  /** The test's configs as far as tidelog has them, its listeners, and one more listener for {@link #ask}. */
  private Map<String, String> settings() throws Exception {
    Map<String, String> settings = new TreeMap<>();
    config.originals().forEach((name, value) -> {
      if (ACCEPTED.contains(name) && value != null) settings.put(name, value.toString());
    });
    Object builder = config.originals().get("principal.builder.class");
    boolean hasAcls = !settings.getOrDefault("authorizer.class.name", "").isEmpty();
    Map<String, String> users = new TreeMap<>();
    List<String> listeners = new ArrayList<>(), advertised = new ArrayList<>(), protocols = new ArrayList<>();
    for (Endpoint endpoint : scala.jdk.javaapi.CollectionConverters.asJava(config.listeners())) {
      String name = endpoint.listener(), protocol = endpoint.securityProtocol().name;
      if (config.controllerListenerNames().contains(name)) continue;
      int port = port(name);
      advertised.add(name + "://localhost:" + port);
      if (protocol.startsWith("SASL")) {
        users.putAll(Map.of("plain-admin", "plain-admin-secret", "plain-user1", "plain-user1-secret"));
      } else if (hasAcls && builder != null) {
        KafkaPrincipalBuilder principals = Utils.newInstance(builder.toString(), KafkaPrincipalBuilder.class);
        String user = principals.build(new PlaintextAuthenticationContext(Wire.LOOPBACK, name)).getName();
        users.put(user, Wire.PASSWORD);
        proxies.add(new Wire.LoginProxy(port, port = port(name + " behind its proxy"), user));
        protocol = "SASL_PLAINTEXT";
      }
      listeners.add(name + "://127.0.0.1:" + port);
      protocols.add(name + ":" + protocol);
    }
    harnessUser = hasAcls || !users.isEmpty() ? "harness" : null;
    listeners.add(HARNESS + "://127.0.0.1:" + port(HARNESS));
    advertised.add(HARNESS + "://localhost:" + port(HARNESS));
    protocols.add(HARNESS + ":" + (harnessUser == null ? "PLAINTEXT" : "SASL_PLAINTEXT"));
    settings.put("listeners", String.join(",", listeners));
    settings.put("advertised.listeners", String.join(",", advertised));
    settings.put("listener.security.protocol.map", String.join(",", protocols));
    if (harnessUser == null) return settings;
    String others = users.entrySet().stream().map(one -> " user_" + one.getKey() + "=\"" + one.getValue() + "\"").collect(Collectors.joining());
    settings.put("sasl.jaas.config", "PlainLoginModule required user_harness=\"" + Wire.PASSWORD + "\"" + others + ";");
    settings.merge("super.users", "User:harness", (given, own) -> own + ";" + given);
    settings.put("sasl.enabled.mechanisms", "PLAIN");
    return settings;
  }
}
