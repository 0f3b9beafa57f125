/** The requests of `tidelog link`, which nodes also pass on to leaders and coordinators (docs/formats/links.md). */
import { noTopicId } from '../../base/ids.ts'
import { nodeApi, toolApi } from '../../wire/internal/peer-api.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  array,
  type Body,
  bool,
  type Draft,
  int16,
  int32,
  int64,
  nullableArray,
  nullableBytes,
  nullableString,
  records,
  string,
  struct,
  tagged,
  uuid,
  withDefault,
} from '../../wire/messages/schema.ts'

const outcome = { errorCode: withDefault(int16, 0), errorMessage: withDefault(nullableString, null) }
const configs = array(struct({ name: string, value: string }))
const unknown = withDefault(int64, -1)
/** Of a compacted topic, and otherwise -1. A request has what its copier knows, and a response what is stored. */
const completion = { deleteRetentionMs: tagged(0, 0, int64, -1), completeAgeMs: tagged(1, 0, int64, -1) }
const groupOffset = { topicId: uuid, partition: int32, offset: int64 }

export const failure = (error: KafkaErrorName, errorMessage: string | null = null) => ({
  errorCode: kafkaErrors[error],
  errorMessage,
})

/** Creates linked topics, or brings their partition counts and configs up to date. */
export const linkTopicsApi = toolApi(
  20_200,
  'LinkTopics',
  {
    sourceClusterId: string,
    /** If false, a missing topic is refused. */
    creates: bool,
    /** This and `ownConfigs` apply to topics that the request creates. -1 for the default. */
    replicationFactor: int16,
    ownConfigs: configs,
    topics: array(
      struct({
        name: string,
        sourceTopicId: uuid,
        partitions: int32,
        configs,
        ...completion,
        /** Whether `retention.ms` in `configs` is a default of the source, and not the topic's own. */
        inheritsRetention: tagged(2, 0, bool, false),
      }),
    ),
  },
  {
    topics: array(
      struct({
        ...outcome,
        topicId: withDefault(uuid, noTopicId),
        state: withDefault(string, ''),
        /** One sentence for each config of the source that this cluster does not accept. */
        skipped: withDefault(array(string), []),
        ...completion,
      }),
    ),
  },
)

/** Appends batches at the offsets that they have in the source. */
export const copyBatchesApi = toolApi(
  20_201,
  'CopyBatches',
  {
    partitions: array(
      struct({
        topicId: uuid,
        partition: int32,
        /** The partition must end here. With -1, nothing is appended, and the response has `lastHeader`. */
        expectedEnd: unknown,
        sourceStart: unknown,
        sourceEnd: unknown,
        /** Why the copier has stopped this partition. Nothing is appended. */
        problem: withDefault(nullableString, null),
        records: withDefault(records, null),
      }),
    ),
  },
  {
    throttleTimeMs: withDefault(int32, 0),
    partitions: array(
      struct({
        ...outcome,
        /** The committed end of the partition. */
        end: unknown,
        /** The header of the last batch that does not merely fill a gap. Null if there is none. */
        lastHeader: withDefault(nullableBytes, null),
        /** What became of the transactions that were open before deleted offsets. */
        remark: tagged(0, 0, string, ''),
      }),
    ),
  },
)

/** Copies the committed offsets of groups, or the start offsets of share groups. */
export const copyOffsetsApi = toolApi(
  20_202,
  'CopyOffsets',
  {
    groups: array(
      struct({
        groupId: string,
        isShare: bool,
        /** `replaces` confirms a rewind from that offset. */
        offsets: array(struct({ ...groupOffset, metadata: string, replaces: tagged(0, 0, int64, -1) })),
      }),
    ),
  },
  {
    groups: array(
      struct({
        ...outcome,
        /** The group has a higher offset here than the request, and keeps it. */
        isAhead: withDefault(bool, false),
        /** The offsets from a link that were higher than those of the request. */
        higher: tagged(0, 0, array(struct(groupOffset)), []),
      }),
    ),
  },
)

const partitionStatus = struct({
  partition: int32,
  /** Each of these three is -1 if the leader does not respond or does not know it. */
  end: unknown,
  lag: unknown,
  silentMs: unknown,
  problem: withDefault(nullableString, null),
  /** The ids of the producers with an open transaction. */
  openProducers: withDefault(array(int64), []),
})

/** Describes the named topics, or all, if they are or were linked. A promoted partition has only its `end`. */
export const describeLinksApi = toolApi(
  20_203,
  'DescribeLinks',
  { names: nullableArray(string) },
  {
    ...outcome,
    topics: array(struct({ name: string, state: string, sourceClusterId: string, partitions: array(partitionStatus) })),
  },
)

/** Begins a promotion, and waits some seconds for its end. After REQUEST_TIMED_OUT the brokers may still finish it. */
export const promoteTopicApi = toolApi(20_204, 'PromoteTopic', { name: string }, outcome)

/** Between nodes: asks a leader to abort the open transactions of a topic that is being promoted. */
export const finishCopyApi = nodeApi(
  20_205,
  'FinishCopy',
  { topicId: uuid, partitions: array(int32) },
  { partitions: array(struct({ ...outcome, offset: unknown, leaderEpoch: withDefault(int32, -1) })) },
)

export type CopyRequest = Body<typeof copyBatchesApi.request>['partitions'][number]
export type CopyResult = Draft<typeof copyBatchesApi.response>['partitions'][number]
export type FinishResult = Draft<typeof finishCopyApi.response>['partitions'][number]
export type LinkStatus = Body<typeof describeLinksApi.response>['topics'][number]
export type PartitionStatus = LinkStatus['partitions'][number]
