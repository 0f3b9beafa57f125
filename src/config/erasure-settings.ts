/** The settings with which a node removes the bytes of deleted records (docs/erasure.md). */
export interface ErasureSettings {
  /** `tidelog.erase.within.ms`. */
  readonly withinMs: number
}

/**
 * How long one stage of erasure may wait, so that many deletions share its cost. A record passes at most three stages
 * that wait, which leaves a quarter of the time for the work.
 */
export const erasureWaitMs = (withinMs: number): number => withinMs / 4

/**
 * How long a trim waits for the rewrite of its segment. That stage costs the most, and later trims may delete the whole
 * segment meanwhile. Only the journal's stage waits after it, for half its usual time.
 */
export const rewriteWaitMs = (withinMs: number): number => (withinMs * 5) / 8

/** For how long after a node's backup those of the other nodes are expected to begin: 15 minutes by default. */
export const backupsApartMs = (withinMs: number): number => withinMs / 96
