import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.state.StateSnapshotContext;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.operators.StreamMap;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;

/** CopyJob BOOTSTRAP CHECKPOINTS [RESTORE_FROM] copies the topic "in" exactly once, to a topic for each way to name transactions. */
public class CopyJob {
  public static void main(String[] args) throws Exception {
    var configs = new HashMap<String, String>();
    for (var name : List.of("rest.bind-address", "rest.address", "jobmanager.bind-host", "taskmanager.bind-host", "taskmanager.host"))
      configs.put(name, "127.0.0.1");
    configs.put("execution.checkpointing.interval", "2s");
    configs.put("execution.checkpointing.dir", Path.of(args[1]).toUri().toString());
    // A restart would hide an error that the sink got from a broker.
    configs.put("restart-strategy.type", "none");
    if (args.length > 2) configs.put("execution.state-recovery.path", args[2]);
    var env = StreamExecutionEnvironment.createLocalEnvironment(2, Configuration.fromMap(configs));
    var source = KafkaSource.<String>builder()
        .setBootstrapServers(args[0])
        .setTopics("in")
        .setGroupId("flink")
        .setValueOnlyDeserializer(new SimpleStringSchema())
        .build();
    var stream = env.fromSource(source, WatermarkStrategy.noWatermarks(), "in").transform("freezer", Types.STRING, new Freezer());
    for (var naming : TransactionNamingStrategy.values()) {
      var records = KafkaRecordSerializationSchema.builder().setTopic(naming.name()).setValueSerializationSchema(new SimpleStringSchema());
      stream.sinkTo(KafkaSink.<String>builder()
          .setBootstrapServers(args[0])
          .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
          .setTransactionalIdPrefix(naming.name())
          .setTransactionNamingStrategy(naming)
          // Flink's default of an hour is above the default of transaction.max.timeout.ms.
          .setProperty("transaction.timeout.ms", "900000")
          .setRecordSerializer(records.build())
          .build());
    }
    env.execute();
  }

  /**
   * After a line on standard input, blocks the first subtask right after its next checkpoint that has records. The sinks share that
   * thread, so the checkpoint completes while its transactions stay open.
   */
  static class Freezer extends StreamMap<String, String> {
    private boolean hasRecords;

    Freezer() {
      super(value -> value);
    }

    @Override
    public void processElement(StreamRecord<String> record) throws Exception {
      hasRecords = true;
      super.processElement(record);
    }

    @Override
    public void snapshotState(StateSnapshotContext context) throws Exception {
      if (hasRecords && System.in.available() > 0 && getRuntimeContext().getTaskInfo().getIndexOfThisSubtask() == 0) {
        getContainingTask().getMailboxExecutorFactory().createExecutor(0).execute(() -> Thread.sleep(Long.MAX_VALUE), "freeze");
        System.out.println("frozen after chk-" + context.getCheckpointId());
      }
      hasRecords = false;
    }
  }
}
