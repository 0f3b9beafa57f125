/**
 * A queue records the offsets at which it was created or reset. A dead letter that predates a reset then cannot be used
 * to retry a job that the reset has already redelivered. Such a job is unfinished, was accepted, or has a newer dead
 * letter.
 */
import type { Restart } from './types.ts'

/** Beyond this many restarts the oldest is forgotten. A retry may then repeat a job, but never loses one. */
const restartsMax = 16

/**
 * Appends a restart, and drops earlier ones that start at or after its start offset, which it makes redundant. Both
 * owner epochs and start offsets therefore ascend.
 */
export function withRestart(restarts: readonly Restart[], restart: Restart): Restart[] {
  return [...restarts.filter(({ start }) => start < restart.start), restart].slice(-restartsMax)
}

/**
 * Whether a reset has made the record at `offset` unfinished again since the leader with `ownerEpoch` gave up on it.
 */
export function isRestartedSince(restarts: readonly Restart[], ownerEpoch: number, offset: number): boolean {
  return restarts.some(restart => restart.ownerEpoch > ownerEpoch && restart.start <= offset)
}
