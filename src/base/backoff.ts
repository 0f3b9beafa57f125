/** Exponential backoff without jitter. Each caller has its own limits, and adds jitter where many clients retry together. */

/** The wait after `failures` earlier failures in a row: `firstMs`, then twice as long each time, up to `maxMs`. */
export const backoffMs = (failures: number, firstMs: number, maxMs = Number.POSITIVE_INFINITY): number =>
  Math.min(firstMs * 2 ** failures, maxMs)

/** Like `backoffMs`, for a caller that stores the previous wait instead of a failure count. */
export const nextBackoffMs = (lastMs: number, maxMs: number): number => backoffMs(1, lastMs, maxMs)
