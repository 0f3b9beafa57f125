/**
 * All topic configs (the broker configs are in `broker-config-list.ts`). Kafka's and Confluent's keep their names,
 * and tidelog's start with `tidelog.`. `configs.ts` interprets them.
 *
 * A row with `unused` has no effect in tidelog, and its documentation says so. Its values are still validated, stored
 * and shown, because programs copy configs from cluster to cluster. If a non-default value would promise something that
 * tidelog does not provide, the row has `fixed` instead: such a value is refused with that reason, and tools see the
 * config as read-only.
 */
import { strategyPackage, subjectStrategies } from './topic-settings.ts'

export interface ConfigDefinition {
  readonly name: string
  readonly type: ConfigType
  /** The default as text, as tools show it. Null if the config has no default, or if a synonym's default applies. */
  readonly default: string | null
  readonly min?: number
  readonly max?: number
  /** A value between `min` and `max` that is nevertheless not allowed. */
  readonly excluded?: number
  /** The allowed values of a string, or the allowed items of a list. */
  readonly oneOf?: readonly string[]
  /** Whether a list with `oneOf` may be empty. */
  readonly mayBeEmpty?: true
  /**
   * The required form of a string, or of each item of a list, as a description and as a pattern. Such a list may also
   * be the single item `*`.
   */
  readonly items?: { readonly form: string; readonly pattern: Pick<RegExp, 'test'> }
  /** Overrides the default limit on the value's length. */
  readonly charsMax?: number
  /** Why the config has no effect. */
  readonly unused?: string
  /** Why the config cannot be changed. */
  readonly fixed?: string
  /** Like `fixed`, but only on a broker without an object store. */
  readonly fixedWithoutStore?: string
  readonly doc: string
}

export type ConfigType = 'boolean' | 'short' | 'int' | 'long' | 'double' | 'string' | 'list'

export interface TopicConfigDefinition extends ConfigDefinition {
  readonly default: string
  /** The broker configs that provide the default for topics. The first one that is set wins. */
  readonly synonyms: readonly Synonym[]
}

export interface Synonym {
  readonly name: string
  readonly default: string | null
  /** The factor that converts this config's unit to the topic config's, such as hours to milliseconds. */
  readonly scale: number
}

const minuteMs = 60_000
const hourMs = 60 * minuteMs
export const longMax = '9223372036854775807'
export const mebibyte = 1024 * 1024

export const withoutStore = 'tiered storage is not configured; start the broker with --store'
/** The default of `max.decompressed.message.bytes`, which stands for no limit. */
export const recordBytesMax = 2_147_483_639
const uploadedAtOnce = 'uploads are not held back'
const syncedAnyway = 'every record is synced before it is acknowledged'
/**
 * The format of the `*.replication.throttled.replicas` configs. The length limit is as high as Kafka's, because a
 * reassignment lists every replica that it moves.
 */
const replicaList = { items: { form: 'PARTITION:BROKER', pattern: /^\d+:\d+$/ }, charsMax: 32_767 }

const subjectStrategy = {
  type: 'string',
  default: `${strategyPackage}TopicNameStrategy`,
  oneOf: subjectStrategies.map(name => strategyPackage + name),
  synonyms: [],
} as const

const same = (name: string, value: string): Synonym => ({ name, default: value, scale: 1 })

export const topicConfigList = [
  {
    name: 'cleanup.policy',
    type: 'list',
    default: 'delete',
    oneOf: ['delete', 'compact'],
    mayBeEmpty: true,
    synonyms: [same('log.cleanup.policy', 'delete')],
    doc: 'The cleanup policy for old records. `delete` removes them by retention.ms and retention.bytes. `compact` requires keys, and keeps the newest record of each key. An empty list keeps all records.',
  },
  {
    name: 'compression.gzip.level',
    type: 'int',
    default: '-1',
    min: -1,
    max: 9,
    excluded: 0,
    synonyms: [same('compression.gzip.level', '-1')],
    doc: 'The level for compression.type=gzip.',
  },
  {
    name: 'compression.lz4.level',
    type: 'int',
    default: '9',
    min: 1,
    max: 17,
    unused: 'only one lz4 level is supported',
    synonyms: [same('compression.lz4.level', '9')],
    doc: 'The level for compression.type=lz4.',
  },
  {
    name: 'compression.type',
    type: 'string',
    default: 'producer',
    oneOf: ['uncompressed', 'zstd', 'lz4', 'snappy', 'gzip', 'producer'],
    synonyms: [same('compression.type', 'producer')],
    doc: "The compression of stored batches; `producer` keeps the producer's codec.",
  },
  {
    name: 'compression.zstd.level',
    type: 'int',
    default: '3',
    min: -131072,
    max: 22,
    synonyms: [same('compression.zstd.level', '3')],
    doc: 'The level for compression.type=zstd.',
  },
  {
    name: 'confluent.key.schema.validation',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: 'Whether the topic refuses a record whose key names no schema that is registered for the topic. A null key is accepted.',
  },
  {
    name: 'confluent.key.subject.name.strategy',
    ...subjectStrategy,
    doc: 'The subjects in which confluent.key.schema.validation looks for a schema id.',
  },
  {
    name: 'confluent.value.schema.validation',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: 'Whether the topic refuses a record whose value names no schema that is registered for the topic. A null value is accepted.',
  },
  {
    name: 'confluent.value.subject.name.strategy',
    ...subjectStrategy,
    doc: 'The subjects in which confluent.value.schema.validation looks for a schema id.',
  },
  {
    name: 'delete.retention.ms',
    type: 'long',
    default: '86400000',
    min: 0,
    synonyms: [same('log.cleaner.delete.retention.ms', '86400000')],
    doc: 'How long a compacted topic keeps a tombstone, counted from its first compaction.',
  },
  {
    name: 'errors.deadletterqueue.group.enable',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: 'Whether share groups may write dead letters to this topic.',
  },
  {
    name: 'file.delete.delay.ms',
    type: 'long',
    default: '60000',
    min: 0,
    synonyms: [same('log.segment.delete.delay.ms', '60000')],
    doc: 'How long a deleted segment stays on disk for reads in progress.',
  },
  {
    name: 'flush.messages',
    type: 'long',
    default: longMax,
    min: 1,
    unused: syncedAnyway,
    synonyms: [same('log.flush.interval.messages', longMax)],
    doc: 'The number of records after which an fsync is forced. 1 overrides tidelog.flush=`relaxed`.',
  },
  {
    name: 'flush.ms',
    type: 'long',
    default: longMax,
    min: 0,
    unused: syncedAnyway,
    synonyms: [{ name: 'log.flush.interval.ms', default: null, scale: 1 }],
    doc: 'The time after which an fsync is forced. 0 overrides tidelog.flush=`relaxed`.',
  },
  {
    name: 'follower.replication.throttled.replicas',
    type: 'list',
    default: '',
    ...replicaList,
    synonyms: [],
    doc: 'The replicas that receive copies of sealed segments at follower.replication.throttled.rate at most; `*` for all.',
  },
  {
    name: 'index.interval.bytes',
    type: 'int',
    default: '4096',
    min: 0,
    synonyms: [same('log.index.interval.bytes', '4096')],
    doc: "The bytes of records between two entries of a sealed segment's index. The indexes of open segments are sparser when they outgrow an eighth of `tidelog.log.cache.bytes`.",
  },
  {
    name: 'leader.replication.throttled.replicas',
    type: 'list',
    default: '',
    ...replicaList,
    synonyms: [],
    doc: 'The replicas that send copies of sealed segments at leader.replication.throttled.rate at most; `*` for all.',
  },
  {
    name: 'local.retention.bytes',
    type: 'long',
    default: '-2',
    min: -2,
    synonyms: [same('log.local.retention.bytes', '-2')],
    doc: 'How many bytes of a partition stay on local disk once the object store has them; -2 means retention.bytes.',
  },
  {
    name: 'local.retention.ms',
    type: 'long',
    default: '-2',
    min: -2,
    synonyms: [same('log.local.retention.ms', '-2')],
    doc: 'How long records stay on local disk once the object store has them; -2 means retention.ms.',
  },
  {
    name: 'max.compaction.lag.ms',
    type: 'long',
    default: longMax,
    min: 1,
    synonyms: [same('log.cleaner.max.compaction.lag.ms', longMax)],
    doc: 'The maximum time that a record stays uncompacted, except in the newest segments. It also caps `segment.ms`.',
  },
  {
    name: 'max.decompressed.message.bytes',
    type: 'int',
    default: String(recordBytesMax),
    min: 1,
    max: recordBytesMax,
    synonyms: [same('max.decompressed.message.bytes', String(recordBytesMax))],
    doc: 'The maximum size of one record of a compressed batch that a client writes. Below the default, the broker decompresses every such batch. It does not lift the limit on a decompressed batch, and does not apply to uncompressed batches, or to stored or linked records.',
  },
  {
    name: 'max.message.bytes',
    type: 'int',
    default: '1048588',
    min: 0,
    synonyms: [same('message.max.bytes', '1048588')],
    doc: 'The maximum size of a batch on the wire (compressed, including its header).',
  },
  {
    name: 'message.timestamp.after.max.ms',
    type: 'long',
    default: '3600000',
    min: 0,
    synonyms: [same('log.message.timestamp.after.max.ms', '3600000')],
    doc: "How far a producer's timestamp may be in the future.",
  },
  {
    name: 'message.timestamp.before.max.ms',
    type: 'long',
    default: longMax,
    min: 0,
    synonyms: [same('log.message.timestamp.before.max.ms', longMax)],
    doc: "How far a producer's timestamp may be in the past.",
  },
  {
    name: 'message.timestamp.type',
    type: 'string',
    default: 'CreateTime',
    oneOf: ['CreateTime', 'LogAppendTime'],
    synonyms: [same('log.message.timestamp.type', 'CreateTime')],
    doc: "Whether records carry the producer's time or the time of their append.",
  },
  {
    name: 'min.cleanable.dirty.ratio',
    type: 'double',
    default: '0.5',
    min: 0,
    max: 1,
    synonyms: [same('log.cleaner.min.cleanable.ratio', '0.5')],
    doc: 'The ratio of uncompacted bytes at which compaction starts.',
  },
  {
    name: 'min.compaction.lag.ms',
    type: 'long',
    default: '0',
    min: 0,
    synonyms: [same('log.cleaner.min.compaction.lag.ms', '0')],
    doc: 'The minimum time that a record stays uncompacted.',
  },
  {
    name: 'min.insync.replicas',
    type: 'int',
    default: '1',
    min: 1,
    synonyms: [same('min.insync.replicas', '1')],
    doc: 'The minimum number of in-sync replicas for a write with acks=all or acks=1. If not set: a majority with three or more replicas, otherwise 1.',
  },
  {
    name: 'preallocate',
    type: 'boolean',
    default: 'false',
    unused: 'segment files grow as they are written; only the journal is preallocated',
    synonyms: [same('log.preallocate', 'false')],
    doc: 'Whether segment files are preallocated.',
  },
  {
    name: 'remote.copy.lag.bytes',
    type: 'long',
    default: '-1',
    min: -1,
    unused: uploadedAtOnce,
    synonyms: [same('log.remote.copy.lag.bytes', '-1')],
    doc: 'The bytes that follow a segment before it is uploaded.',
  },
  {
    name: 'remote.copy.lag.ms',
    type: 'long',
    default: '0',
    min: -1,
    unused: uploadedAtOnce,
    synonyms: [same('log.remote.copy.lag.ms', '0')],
    doc: 'The age at which a segment is uploaded.',
  },
  {
    name: 'remote.log.copy.disable',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: 'Whether uploads to the object store are stopped. Uploaded segments stay readable.',
  },
  {
    name: 'remote.log.delete.on.disable',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: 'Must be true to disable remote.storage.enable while some records exist only in the object store. Those records are deleted.',
  },
  {
    name: 'remote.storage.enable',
    type: 'boolean',
    default: 'false',
    fixedWithoutStore: withoutStore,
    synonyms: [],
    doc: 'Whether the topic uses tiered storage: sealed segments are uploaded to the object store (--store).',
  },
  {
    name: 'retention.bytes',
    type: 'long',
    default: '-1',
    synonyms: [same('log.retention.bytes', '-1')],
    doc: 'How many bytes of a partition are kept; below 0 for no limit.',
  },
  {
    name: 'retention.ms',
    type: 'long',
    default: '604800000',
    min: -1,
    synonyms: [
      { name: 'log.retention.ms', default: null, scale: 1 },
      { name: 'log.retention.minutes', default: null, scale: minuteMs },
      { name: 'log.retention.hours', default: '168', scale: hourMs },
    ],
    doc: 'How long records are kept; -1 for no limit.',
  },
  {
    name: 'segment.bytes',
    type: 'int',
    default: '1073741824',
    min: mebibyte,
    synonyms: [same('log.segment.bytes', '1073741824')],
    doc: 'The size at which a segment is sealed and the next one opened.',
  },
  {
    name: 'segment.index.bytes',
    type: 'int',
    default: '10485760',
    min: 4,
    unused: 'the size of an index never ends a segment',
    synonyms: [same('log.index.size.max.bytes', '10485760')],
    doc: "The maximum size of a segment's offset index.",
  },
  {
    name: 'segment.jitter.ms',
    type: 'long',
    default: '0',
    min: 0,
    synonyms: [
      { name: 'log.roll.jitter.ms', default: null, scale: 1 },
      { name: 'log.roll.jitter.hours', default: '0', scale: hourMs },
    ],
    doc: 'The maximum random time by which a segment rolls early, so that partitions do not all roll at once.',
  },
  {
    name: 'segment.ms',
    type: 'long',
    default: '604800000',
    min: 1,
    synonyms: [
      { name: 'log.roll.ms', default: null, scale: 1 },
      { name: 'log.roll.hours', default: '168', scale: hourMs },
    ],
    doc: 'The age at which a segment is sealed even when it is not full.',
  },
  {
    name: 'tidelog.audit.reads',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: 'Whether the audit trail records which clients read the topic.',
  },
  {
    name: 'tidelog.embedded.log',
    type: 'string',
    default: '',
    synonyms: [],
    doc: 'Set by openLog, which notes here the configs that it has stored. Committed offsets for such a topic expire only if offsets.retention.minutes is set.',
  },
  {
    name: 'tidelog.flush',
    type: 'string',
    default: 'sync',
    oneOf: ['sync', 'relaxed', 'store'],
    synonyms: [same('tidelog.flush', 'sync')],
    doc: '`sync` acknowledges a write after its fsync. `relaxed` acknowledges it before the fsync, so a power loss can lose acknowledged records. `store` acknowledges it when the object store has it, and keeps no replicas; it needs --store.',
  },
  {
    name: 'tidelog.id.window.ms',
    type: 'long',
    default: '3600000',
    min: 1,
    synonyms: [],
    doc: 'How long after a job with an id was added to a queue another job with that id is not stored.',
  },
  {
    name: 'tidelog.queue',
    type: 'string',
    default: '',
    oneOf: ['', 'true', 'false', 'deleted', 'dead-jobs'],
    synonyms: [],
    doc: "`true` for a topic that was created as a queue: unless it has its own retention.ms, retention by time waits for its unfinished jobs. The broker sets `deleted` when one of its queues is deleted, and then waits only for those that exist. `dead-jobs` marks the broker's topic for a queue's dead jobs.",
  },
  {
    name: 'tidelog.results.accept',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: 'For a topic named `NAME.results`: whether the broker may keep the results of the jobs of `NAME` in it.',
  },
  {
    name: 'tidelog.results.history',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: 'Whether the ends of all jobs are kept for tidelog.results.ms, and can be listed.',
  },
  {
    name: 'tidelog.results.ms',
    type: 'long',
    default: '0',
    min: 0,
    synonyms: [],
    doc: 'How long the results of jobs with ids are kept; 0 keeps none. They are in the topic `NAME.results`, whose retention must be as long.',
  },
  {
    name: 'tidelog.retention.share.groups',
    type: 'list',
    default: '',
    synonyms: [],
    doc: 'The share groups whose unfinished records retention.ms does not delete. retention.bytes still applies.',
  },
  {
    name: 'tidelog.retention.share.groups.exclude',
    type: 'list',
    default: '',
    synonyms: [],
    doc: 'The share groups for which a topic with tidelog.queue does not wait. Commas, percent signs and outer spaces in an id are percent-encoded.',
  },
  {
    name: 'tidelog.segment.records',
    type: 'int',
    default: '0',
    min: 0,
    synonyms: [same('tidelog.segment.records', '0')],
    doc: 'The number of records at which a segment is sealed; 0 for no such limit.',
  },
  {
    name: 'tidelog.segment.writer',
    type: 'string',
    default: 'sticky',
    oneOf: ['sticky', 'rotate'],
    synonyms: [same('tidelog.segment.writer', 'sticky')],
    doc: "Which node leads the next segment when one is full: `sticky` keeps the same node, `rotate` moves on to the next. In a cluster, the text protocol's `REGISTER` creates topics with `rotate`.",
  },
  {
    name: 'tidelog.share.delay.enable',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: 'Whether share groups receive a record only after the time in its header `tidelog-deliver-after` (milliseconds since 1970). They then also honor `tidelog-attempts` and `tidelog-backoff-ms`.',
  },
  {
    name: 'tidelog.share.priority.enable',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: 'Whether share groups first receive the records with the highest `tidelog-priority` header (-10 to 10, default 0). If the topic allows delays and does not set this config, the first job that is added with a `priority` sets it.',
  },
  {
    name: 'tidelog.table',
    type: 'boolean',
    default: 'false',
    synonyms: [],
    doc: "Whether the topic's committed records are also written to an Iceberg table in the object store. It needs --store. Turning it off keeps the table.",
  },
  {
    name: 'tidelog.table.commit.ms',
    type: 'int',
    default: '30000',
    min: 1000,
    max: hourMs,
    synonyms: [],
    doc: 'How often new records are added to the table.',
  },
  {
    name: 'tidelog.table.history.ms',
    type: 'long',
    default: '3600000',
    min: hourMs,
    synonyms: [],
    doc: 'How long the table lists a replaced snapshot, for incremental readers. Above the default, it lists at most 1,000. Expired rows stay in the store for that long too.',
  },
  {
    name: 'tidelog.table.hold.ms',
    type: 'long',
    default: '604800000',
    min: 0,
    synonyms: [],
    doc: 'For how long at most retention.ms and compaction spare records that the table lacks. retention.bytes still applies.',
  },
  {
    name: 'tidelog.table.retention.ms',
    type: 'long',
    default: '-1',
    min: -1,
    synonyms: [],
    doc: 'How long rows stay after they were written to the table; -1 for no limit. It applies while tidelog.table is true, and after such a topic is deleted.',
  },
  {
    name: 'tidelog.table.time.zone',
    type: 'string',
    default: '',
    items: { form: 'UTC, a zone such as Europe/Berlin, or an offset such as +05:30', pattern: { test: isTimeZone } },
    synonyms: [],
    doc: 'The time zone in which the table reads a date and time that has no offset. Without a zone, such a time is null, with an error in its row. A change applies to later rows.',
  },
  {
    name: 'tidelog.table.value.subject',
    type: 'string',
    default: '',
    synonyms: [],
    doc: 'The subject whose latest JSON Schema gives columns to values that name no schema. Setting it needs DESCRIBE on the subject.',
  },
  {
    name: 'unclean.leader.election.enable',
    type: 'boolean',
    default: 'false',
    synonyms: [same('unclean.leader.election.enable', 'false')],
    doc: "Whether an open segment with one replica is given up without an operator when that replica's node comes back with an empty disk. The partition always waits while that node is down.",
  },
] as const satisfies readonly TopicConfigDefinition[]

/** Abbreviations are refused, because one such as CST or IST means several zones. */
function isTimeZone(timeZone: string): boolean {
  if (timeZone === 'UTC' || timeZone === '') return true
  try {
    return /^[+-]|\//.test(timeZone) && Boolean(new Intl.DateTimeFormat('en-US', { timeZone }))
  } catch {
    return false
  }
}

export type TopicConfigName = (typeof topicConfigList)[number]['name']
