/** The kinds of anomalies, and how the checker's oracles report them. */

export const anomalyKinds = [
  'ack after failed sync',
  'acknowledged but not readable',
  'duplicate',
  'false corruption',
  'garbled read',
  'hole',
  'inconsistent offsets',
  'invented',
  'lost write',
  'early deletion',
  'offset regress',
  'out of order',
  'read above the high watermark',
  'refused write is visible',
  'unjustified error',
  'unjustified refusal',
  'wrong answer by time',
  'wrong range',
  'zombie write',
] as const

export type AnomalyKind = (typeof anomalyKinds)[number] | GroupAnomalyKind

/** State that the oracles of all partitions share. */
export interface SharedCheckState {
  /** The latest time that any wall clock has shown. */
  maxWallMs: number
  isCorrupted: boolean
  /**
   * Whether the node has reported corruption. The end of a partition may then be lost, as long as its offsets are not
   * reused.
   */
  damageReported: boolean
  syncFailed: boolean
  report(kind: AnomalyKind, text: string): void
}

export const groupAnomalyKinds = [
  'assigned twice',
  'commit went back',
  'deleted offset is back',
  'invented commit',
  'lost commit',
  'refused commit is visible',
  'zombie commit',
] as const

export type GroupAnomalyKind = (typeof groupAnomalyKinds)[number]
