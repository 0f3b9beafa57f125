/**
 * Tracks a queue's restarts: the start offsets at which it was created or reset. After an offset reset, retrying an
 * older dead letter must not requeue a job that the reset has already redelivered. Such a job is unfinished, was
 * accepted, or has a newer dead letter.
 */
import type { QueueRestart } from './types.ts'

/**
 * The most offset resets that a queue remembers. Once the oldest is forgotten, a dead-letter retry may repeat a job,
 * but never loses one.
 */
const restartsMax = 16

/**
 * Records an offset reset, and drops earlier resets whose start offset is not lower, because they are now redundant.
 * The list therefore ascends by both owner epoch and start offset.
 */
export function withRestart(restarts: readonly QueueRestart[], restart: QueueRestart): QueueRestart[] {
  return [...restarts.filter(({ start }) => start < restart.start), restart].slice(-restartsMax)
}

/** Whether an offset reset has requeued the record at `offset` since the leader with `ownerEpoch` dead-lettered it. */
export function isRestartedSince(restarts: readonly QueueRestart[], ownerEpoch: number, offset: number): boolean {
  return restarts.some(restart => restart.ownerEpoch > ownerEpoch && restart.start <= offset)
}
