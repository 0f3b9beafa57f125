/**
 * A queue remembers where it was started and reset, so that a dead letter from before cannot bring back a job that was delivered again
 * since. That job is unfinished, was accepted, or has a newer letter.
 */
import type { Restart } from './types.ts'

/** Past this the oldest is forgotten, so a retry may repeat a job, and never drops one. */
const restartsMax = 16

/** Owner epochs and starts both ascend: a restart makes those at or after its start redundant. */
export function withRestart(restarts: readonly Restart[], restart: Restart): Restart[] {
  return [...restarts.filter(({ start }) => start < restart.start), restart].slice(-restartsMax)
}

/** Whether the record at `offset` was made unfinished after that owner gave it up. */
export function isRestartedSince(restarts: readonly Restart[], ownerEpoch: number, offset: number): boolean {
  return restarts.some(restart => restart.ownerEpoch > ownerEpoch && restart.start <= offset)
}
