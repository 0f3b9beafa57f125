/** Converts a leader's description of a queue's partition to what callers see. */
import type { Offset } from '../../base/ids.ts'
import type { QueueLeaderRouter } from './leaders/leader-router.ts'
import type { QueueDescription } from './model/api.ts'

type Told = NonNullable<Awaited<ReturnType<QueueLeaderRouter['describe']>>>['partitions'][number]

export function countsOf(told: Told, mayRead: () => boolean): QueueDescription['counts'] {
  const { ready, locked, delayed, blocked, dead, expired, deadLettersWaiting, deadLetterProblem, badDelayHeaders } =
    told
  return {
    startOffset: told.startOffset as Offset,
    ready,
    locked,
    delayed,
    blocked,
    dead,
    expired,
    completed: told.completed,
    oldestAgeMs: told.oldestAgeMs < 0 ? null : told.oldestAgeMs,
    deadLettersWaiting,
    deadLetterProblem,
    badDelayHeaders,
    isPaused: told.isPaused,
    holdsLog: told.holdsLog,
    isMemoryFull: told.isMemoryFull,
    lastError: told.lastError !== null && mayRead() ? told.lastError : null,
  }
}
