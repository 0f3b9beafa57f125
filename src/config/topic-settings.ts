/** What a topic's configs come to: texts parsed, defaults applied. `configs.ts` makes it. */
export const compressionTypes = ['producer', 'uncompressed', 'gzip', 'snappy', 'lz4', 'zstd'] as const
export type CompressionType = (typeof compressionTypes)[number]

/** The configs of one topic, as the engine reads them on the hot path. */
export interface TopicSettings {
  /** `cleanup.policy` names `delete`: retention removes old segments. */
  readonly deletesOld: boolean
  /** `cleanup.policy` names `compact`: every record must have a key. */
  readonly compacts: boolean
  /** `min.cleanable.dirty.ratio` */
  readonly minDirtyRatio: number
  readonly minCompactionLagMs: number
  readonly maxCompactionLagMs: number
  /** `delete.retention.ms` */
  readonly deleteRetentionMs: number
  /** `producer` stores batches as they come. */
  readonly compressionType: CompressionType
  readonly gzipLevel: number
  readonly zstdLevel: number
  readonly segmentBytes: number
  readonly segmentMs: number
  readonly segmentJitterMs: number
  /** `tidelog.segment.records`: a roll after so many records; 0 for never. */
  readonly segmentRecords: number
  /** `tidelog.segment.writer`: whether the next node writes the segment behind a full one. */
  readonly segmentWriter: 'sticky' | 'rotate'
  /** -1 for no limit. */
  readonly retentionMs: number
  /** -1 for no limit. */
  readonly retentionBytes: number
  readonly maxMessageBytes: number
  readonly indexIntervalBytes: number
  readonly timestampType: 'CreateTime' | 'LogAppendTime'
  readonly timestampBeforeMaxMs: number
  readonly timestampAfterMaxMs: number
  readonly minInsyncReplicas: number
  /** By the topic or the broker. Where it is not, `minInsyncOf` says what holds. */
  readonly isMinInsyncSet: boolean
  /** `unclean.leader.election.enable` */
  readonly allowsUncleanElection: boolean
  readonly fileDeleteDelayMs: number
  /** `tidelog.flush`: `relaxed` acknowledges when a group is written, before its sync; `store` when the object store has it. */
  readonly flush: 'sync' | 'relaxed' | 'store'
  /** `remote.storage.enable`: sealed segments go to the object store. */
  readonly isTiered: boolean
  /** `remote.log.copy.disable`: what is in the store is read, and nothing is added. */
  readonly isCopyingOff: boolean
  /** What stays on disk of what the store has; -1 for all. */
  readonly localRetentionMs: number
  readonly localRetentionBytes: number
  /** `tidelog.share.delay.enable`: share groups honor the header `tidelog-deliver-after`. */
  readonly allowsDelays: boolean
  /** `errors.deadletterqueue.group.enable`: share groups may write dead letters to the topic. */
  readonly acceptsDeadLetters: boolean
}
