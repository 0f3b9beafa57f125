/**
 * The anomalies that clients of a cluster must never observe. The names match those of the single-node simulator where
 * the meaning is the same. Each has a planted history in `anomalies.test.ts`.
 */
export const anomalyKinds = [
  /**
   * An idempotent producer's record appears at two offsets, or a non-idempotent producer's record appears more often
   * than it was sent.
   */
  'duplicate',
  /** The log start offset is beyond every requested trim. */
  'early deletion',
  /** Leader epochs decrease along the log. */
  'epoch regress',
  /** A read skips offsets, or returns nothing below the node's high watermark. */
  'hole',
  /** Two different records were seen at one offset. */
  'inconsistent offsets',
  /** An acknowledged record is missing. */
  'lost write',
  /** A writer that was replaced long ago still acknowledges records without its replicas. */
  'lease ignored',
  /** A node's high watermark or log start offset decreased while the node was running. */
  'offset regress',
  /** A producer's sequence numbers appear in the log out of order, or with a gap. */
  'out of order',
  /** A record appears in a partition to which no producer sent it. */
  'phantom',
  'read above the high watermark',
  /** A record is in the log although the broker definitely refused it. */
  'refused write is visible',
  /** A record was acknowledged before a read began, but the writer's high watermark does not cover it. */
  'stale watermark',
  /** Only part of a batch is in the log. */
  'torn batch',
  /** A trim was confirmed, but the log starts below it. */
  'trim undone',
  /** Two nodes were the writer in the same leader epoch. */
  'two writers',
  /** An epoch is refused as stale although no newer one exists. */
  'unjustified refusal',
  /** At the end of the run, fewer nodes than required can serve an offset. */
  'unreadable',
  /** A leader epoch reports a lower high watermark than an older epoch did. */
  'watermark regress',
  /** A record's offset is below records that were acknowledged before it was first sent. */
  'written in the past',
  /** A record of an older producer epoch follows one of a newer epoch. */
  'zombie write',
] as const
export type AnomalyKind = (typeof anomalyKinds)[number]

export interface Anomaly {
  readonly kind: AnomalyKind
  readonly text: string
  readonly atMs: number
}
