import static org.mockito.Mockito.mock;
import static org.mockito.Mockito.mockConstruction;
import static org.mockito.Mockito.withSettings;

import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsRequestData.DescribeConfigsResource;
import org.apache.kafka.common.message.FindCoordinatorRequestData;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.CreateAclsResponse;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.common.requests.DescribeClientQuotasRequest;
import org.apache.kafka.common.requests.DescribeConfigsRequest;
import org.apache.kafka.common.requests.DescribeConfigsResponse;
import org.apache.kafka.common.requests.FindCoordinatorRequest;
import org.apache.kafka.common.requests.FindCoordinatorRequest.CoordinatorType;
import org.apache.kafka.common.requests.FindCoordinatorResponse;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;
import org.apache.kafka.metadata.properties.MetaPropertiesEnsemble;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import org.mockito.MockedConstruction;
import org.mockito.invocation.InvocationOnMock;
import org.mockito.stubbing.Answer;
import scala.Option;

/**
 * Replaces the server objects that Kafka's test harnesses construct. A broker starts a {@link Node}, and what the harnesses ask
 * it in order to wait for a change is asked of that node through Kafka's protocol. Any other call ends the test.
 */
final class StandIns {
  /** An error, because Kafka's tests retry on exceptions. */
  static final class NeedsInternals extends Error {
    NeedsInternals(String call) {
      super(call);
    }
  }

  /** The methods of one object, by name. */
  static final class Methods implements Answer<Object> {
    private final Map<String, Answer<?>> answers = new HashMap<>();

    Methods on(String names, Answer<?> answer) {
      for (String name : names.split(" ")) answers.put(name, answer);
      return this;
    }

    /** The method returns an object of its declared type, with these methods. */
    Methods part(String name, Methods methods) {
      return on(name, call -> mock(call.getMethod().getReturnType(), withSettings().stubOnly().defaultAnswer(methods)));
    }

    @Override
    public Object answer(InvocationOnMock call) throws Throwable {
      String name = call.getMethod().getName();
      if (name.equals("toString")) return "a stand-in";
      if (answers.containsKey(name)) return answers.get(name).answer(call);
      throw new NeedsInternals(call.getMethod().getDeclaringClass().getSimpleName() + "." + name);
    }
  }

  private record Shared(String cluster, KafkaConfig config) {}

  private static final Answer<?> NOTHING = call -> null;
  private static final Answer<?> DONE = call -> CompletableFuture.completedFuture(null);

  /** Holds for the objects that this thread constructs. */
  static void install() {
    replace(SharedServer.class, arguments -> {
      Shared shared = new Shared(((MetaPropertiesEnsemble) arguments.get(1)).clusterId().orElseThrow(), (KafkaConfig) arguments.get(0));
      // A node catches up with the cluster's metadata before it describes quotas.
      Methods loader = new Methods().on("lastAppliedOffset", call -> {
        Node node = Node.of(shared.cluster, shared.config);
        if (node.isRunning()) node.ask(new DescribeClientQuotasRequest.Builder(ClientQuotaFilter.all()));
        return Long.MAX_VALUE;
      });
      return new Methods().on("metaPropsEnsemble", call -> arguments.get(1)).part("loader", loader)
          .on("stopForBroker stopForController", NOTHING).on("brokerConfig", call -> shared.config);
    });
    replace(BrokerServer.class, arguments -> broker((SharedServer) arguments.get(0)));
    replace(ControllerServer.class, arguments -> controller((SharedServer) arguments.get(0)));
  }

  private static <T> void replace(Class<T> type, Function<List<?>, Methods> methods) {
    mockConstruction(type, (MockedConstruction.Context context) -> withSettings().stubOnly().defaultAnswer(methods.apply(context.arguments())));
  }

  private static Methods broker(SharedServer shared) {
    // Tests ask the config which request versions to send, and tidelog serves only the stable ones.
    Map<String, Object> stable = new HashMap<>(shared.brokerConfig().originals());
    stable.put("unstable.api.versions.enable", "false");
    KafkaConfig config = new KafkaConfig(stable, false);
    Node node = Node.of(shared.metaPropsEnsemble().clusterId().orElseThrow(), config);
    Answer<?> port = call -> node.port(call.<ListenerName>getArgument(0).value());
    return new Methods()
        .on("startup", call -> { node.start(); return null; })
        .on("shutdown", call -> { node.stop(!Main.isTestOver); return null; })
        .on("awaitShutdown", NOTHING)
        .on("isShutdown", call -> !node.isRunning())
        .on("brokerState", call -> node.isRunning() ? BrokerState.RUNNING : BrokerState.NOT_RUNNING)
        .on("config", call -> {
          if (StackWalker.getInstance().walk(frames -> frames.anyMatch(one -> one.getMethodName().equals("createTransactionStateTopic")))) {
            createInternalTopic(node, CoordinatorType.TRANSACTION);
          }
          return config;
        })
        .on("sharedServer", call -> shared)
        .on("clusterId", call -> metadata(node).clusterId())
        .on("boundPort", port)
        .part("socketServer", new Methods().on("boundPort", port).on("config", call -> config))
        .part("groupCoordinator", new Methods().on("groupMetadataTopicConfigs", call -> {
          createInternalTopic(node, CoordinatorType.GROUP);
          return call.getMethod().getReturnType() == Properties.class ? new Properties() : Map.of();
        }))
        .part("metadataCache", metadataCache(node))
        .on("authorizerPlugin", call -> authorizer(config, () -> node))
        .part("dataPlaneRequestProcessor", new Methods().on("isConsumerGroupProtocolEnabled", call -> true).part("metadataCache", metadataCache(node)));
  }

  /** A harness is about to create an internal topic, which tidelog refuses. It is content if the topic exists. */
  private static void createInternalTopic(Node node, CoordinatorType type) throws Exception {
    var find = new FindCoordinatorRequestData().setKeyType(type.id()).setCoordinatorKeys(List.of("any"));
    while (node.<FindCoordinatorResponse>ask(new FindCoordinatorRequest.Builder(find)).coordinators().get(0).errorCode() != 0) Thread.sleep(20);
  }

  private static Methods controller(SharedServer shared) {
    KafkaConfig config = shared.brokerConfig();
    String cluster = shared.metaPropsEnsemble().clusterId().orElseThrow();
    Methods controller = new Methods()
        .on("waitForReadyBrokers", DONE)
        .on("isActive", call -> true)
        .on("findAllTopicIds", call -> CompletableFuture.completedFuture(topicIds(Node.anyRunning(cluster))))
        .on("findTopicIds", call -> {
          Map<String, Uuid> ids = topicIds(Node.anyRunning(cluster));
          Collection<String> names = call.getArgument(1);
          return CompletableFuture.completedFuture(names.stream().collect(Collectors.toMap(name -> name, name -> new ResultOrError<>(ids.get(name)))));
        });
    return new Methods()
        .on("startup shutdown awaitShutdown", NOTHING)
        .on("config", call -> config)
        .on("sharedServer", call -> shared)
        .on("socketServerFirstBoundPortFuture", call -> CompletableFuture.completedFuture(1))
        .part("raftManager", new Methods().part("raftLog", new Methods().on("endOffset", call -> new LogOffsetMetadata(0))))
        .part("controller", controller)
        .on("authorizerPlugin", call -> authorizer(config, () -> Node.anyRunning(cluster)));
  }

  private static MetadataResponseData metadata(Node node) throws Exception {
    return node.<MetadataResponse>ask(MetadataRequest.Builder.allTopics()).data();
  }

  private static Map<String, Uuid> topicIds(Node node) throws Exception {
    return metadata(node).topics().stream().collect(Collectors.toMap(MetadataResponseTopic::name, MetadataResponseTopic::topicId));
  }

  private static Optional<MetadataResponseTopic> topic(Node node, String name) throws Exception {
    return Optional.ofNullable(metadata(node).topics().find(name));
  }

  private static Methods metadataCache(Node node) {
    return new Methods()
        .on("numPartitions", call -> topic(node, call.getArgument(0)).map(topic -> topic.partitions().size()))
        .on("topicConfig", call -> topicConfig(node, call.getArgument(0)))
        .on("getTopicId", call -> topicIds(node).getOrDefault(call.<String>getArgument(0), Uuid.ZERO_UUID))
        .on("getAllTopics", call -> topicIds(node).keySet())
        .on("topicNamesToIds", call -> topicIds(node))
        .on("hasAliveBroker", call -> metadata(node).brokers().find(call.<Integer>getArgument(0)) != null)
        .on("getAliveBrokerNodes", call -> metadata(node).brokers().stream().map(one -> node.peer(one.nodeId()).endpoint(call.getArgument(0))).toList())
        .on("getPartitionLeaderEndpoint", call -> partition(node.orAnyRunning(), call).map(one -> node.peer(one.leaderId())).map(leader -> leader.endpoint(call.getArgument(2))))
        .on("contains", call -> call.getArgument(0) instanceof TopicPartition one
            ? topic(node, one.topic()).filter(topic -> one.partition() < topic.partitions().size()).isPresent()
            : topic(node, call.getArgument(0)).isPresent())
        .on("getLeaderAndIsr", call -> partition(node, call).map(one -> new LeaderAndIsr(one.leaderId(), one.leaderEpoch(), one.isrNodes(), LeaderRecoveryState.RECOVERED, 0)));
  }

  /** The configs that are set on the topic itself. */
  private static Properties topicConfig(Node node, String name) throws Exception {
    var topic = new DescribeConfigsResource().setResourceType(ConfigResource.Type.TOPIC.id()).setResourceName(name).setConfigurationKeys(null);
    DescribeConfigsResponse response = node.ask(new DescribeConfigsRequest.Builder(new DescribeConfigsRequestData().setResources(List.of(topic))));
    Properties configs = new Properties();
    for (var config : response.data().results().get(0).configs()) {
      if (config.configSource() == DescribeConfigsResponse.ConfigSource.TOPIC_CONFIG.id()) configs.put(config.name(), config.value());
    }
    return configs;
  }

  /** The partition that the first two arguments name. */
  private static Optional<MetadataResponsePartition> partition(Node node, InvocationOnMock call) throws Exception {
    int index = call.getArgument(1);
    return topic(node, call.getArgument(0)).stream().flatMap(topic -> topic.partitions().stream()).filter(one -> one.partitionIndex() == index).findAny();
  }

  private static Option<Plugin<Authorizer>> authorizer(KafkaConfig config, Supplier<Node> node) {
    if (config.getString("authorizer.class.name").isEmpty()) return Option.empty();
    Methods methods = new Methods()
        .on("acls", call -> {
          DescribeAclsResponse response = node.get().ask(new DescribeAclsRequest.Builder(call.getArgument(0)));
          return DescribeAclsResponse.aclBindings(response.acls());
        })
        .on("createAcls", call -> {
          var creations = call.<List<AclBinding>>getArgument(1).stream().map(CreateAclsRequest::aclCreation).toList();
          CreateAclsResponse response = node.get().ask(new CreateAclsRequest.Builder(new CreateAclsRequestData().setCreations(creations)));
          return response.results().stream().map(one -> {
            var error = Errors.forCode(one.errorCode()).exception(one.errorMessage());
            return CompletableFuture.completedFuture(one.errorCode() == 0 ? AclCreateResult.SUCCESS : new AclCreateResult(error));
          }).toList();
        })
        .on("deleteAcls", call -> {
          var filters = call.<List<AclBindingFilter>>getArgument(1).stream().map(DeleteAclsRequest::deleteAclsFilter).toList();
          node.get().ask(new DeleteAclsRequest.Builder(new DeleteAclsRequestData().setFilters(filters)));
          return filters.stream().map(filter -> CompletableFuture.completedFuture(new AclDeleteResult(Set.of()))).toList();
        });
    Authorizer authorizer = mock(Authorizer.class, withSettings().stubOnly().defaultAnswer(methods));
    return Option.apply(Plugin.wrapInstance(authorizer, null, "authorizer.class.name"));
  }
}
