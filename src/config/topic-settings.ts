/** A topic's effective configs, parsed and with defaults applied. `configs.ts` computes them. */
import type { QueueHolds } from './queue-defaults.ts'
import type { TopicLink } from './topic-link.ts'

export const compressionTypes = ['producer', 'uncompressed', 'gzip', 'snappy', 'lz4', 'zstd'] as const
export type CompressionType = (typeof compressionTypes)[number]

export const subjectStrategies = ['TopicNameStrategy', 'RecordNameStrategy', 'TopicRecordNameStrategy'] as const
export const strategyPackage = 'io.confluent.kafka.serializers.subject.'

/** How the subjects of keys and of values are named. Null for the one that is not validated. */
export type SchemaValidation = Readonly<Record<'key' | 'value', (typeof subjectStrategies)[number] | null>>

/** The configs of one topic, as the engine reads them on the hot path. */
export interface TopicSettings {
  /** `cleanup.policy` includes `delete`: retention removes old segments. */
  readonly deletesOld: boolean
  /** `cleanup.policy` includes `compact`: every record must have a key. */
  readonly compacts: boolean
  /** `min.cleanable.dirty.ratio` */
  readonly minDirtyRatio: number
  readonly minCompactionLagMs: number
  readonly maxCompactionLagMs: number
  /** `delete.retention.ms` */
  readonly deleteRetentionMs: number
  /** `producer` stores batches with the codec that the producer used. */
  readonly compressionType: CompressionType
  readonly gzipLevel: number
  readonly zstdLevel: number
  readonly segmentBytes: number
  readonly segmentMs: number
  readonly segmentJitterMs: number
  /** `tidelog.segment.records`: the segment is rolled after this many records. 0 for no limit. */
  readonly segmentRecords: number
  /** `tidelog.segment.writer`: whether the writer moves to the next node when a segment is full. */
  readonly segmentWriter: 'sticky' | 'rotate'
  /** -1 for no limit. */
  readonly retentionMs: number
  /** -1 for no limit. */
  readonly retentionBytes: number
  readonly maxMessageBytes: number
  /** `max.decompressed.message.bytes` */
  readonly decompressedRecordBytesMax: number
  readonly indexIntervalBytes: number
  readonly timestampType: 'CreateTime' | 'LogAppendTime'
  readonly timestampBeforeMaxMs: number
  readonly timestampAfterMaxMs: number
  readonly minInsyncReplicas: number
  /** Whether the topic or the broker sets `min.insync.replicas`. If not, `minInsyncOf` computes the default. */
  readonly isMinInsyncSet: boolean
  /** `unclean.leader.election.enable` */
  readonly allowsUncleanElection: boolean
  readonly fileDeleteDelayMs: number
  /**
   * `tidelog.flush`: `relaxed` acknowledges records once they are written to the journal, before the fsync. `store`
   * acknowledges them when the object store has them.
   */
  readonly flush: 'sync' | 'relaxed' | 'store'
  /** `remote.storage.enable`: sealed segments go to the object store. */
  readonly isTiered: boolean
  /** `remote.log.copy.disable`: uploaded segments stay readable, but no more are uploaded. */
  readonly isCopyingOff: boolean
  /** How long uploaded segments stay on local disk. -1 for no limit, and -2 for the same as `retention.ms`. */
  readonly localRetentionMs: number
  readonly localRetentionBytes: number
  /** `tidelog.id.window.ms`: how long a job's id keeps other jobs with that id out. */
  readonly idWindowMs: number
  /** `tidelog.results.ms` */
  readonly keepResultsMs: number
  /** `tidelog.results.history` */
  readonly keepsHistory: boolean
  /** `tidelog.results.accept` */
  readonly acceptsResults: boolean
  /** `tidelog.retention.share.groups`: retention by time waits until these groups have finished a record. */
  readonly keptFor: readonly string[]
  readonly queueHolds: QueueHolds
  /** `tidelog.share.delay.enable`: share groups honor the header `tidelog-deliver-after`. */
  readonly allowsDelays: boolean
  /** `tidelog.share.priority.enable`: share groups honor the header `tidelog-priority`. */
  readonly allowsPriorities: boolean
  /** `errors.deadletterqueue.group.enable`: share groups may write dead letters to the topic. */
  readonly acceptsDeadLetters: boolean
  /** `tidelog.audit.reads` */
  readonly auditsReads: boolean
  /** Null unless `confluent.key.schema.validation` or `confluent.value.schema.validation` is true. */
  readonly schemaValidation: SchemaValidation | null
  /** Null unless `tidelog.table` is true. */
  readonly table: TableSettings | null
  /** `tidelog.table.value.subject`, if the topic sets it, even while its table is off. */
  readonly tableSubject?: string
  /** Left out for a topic that was never linked. */
  readonly link?: TopicLink
}

export interface TableSettings {
  readonly commitMs: number
  /** -1 for no limit. */
  readonly retentionMs: number
  readonly holdMs: number
  readonly historyMs: number
  /** The subject whose JSON Schema decodes the values that name no schema. */
  readonly valueSubject: string | null
  /** The zone of times that have no offset. Empty if none is set. */
  readonly timeZone: string
}
