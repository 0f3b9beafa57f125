/** Planted bugs in the recognition of repeated adds and of job ids. */
import type { NodesMutant } from './mutant.ts'

function planted(name: string, file: string, find: string, replace: string): NodesMutant {
  const edits = [{ file: `src/services/queues/dedup/${file}`, find, replace }]
  return { name, scenario: 'adds-faults', seedsMax: 12, kinds: ['added twice'], edits }
}

export const addMutants = [
  planted(
    'a retried add does not wait for its first attempt',
    'leader.ts',
    'this.#claims.set(key, claim)',
    'if (idKeys.includes(key)) this.#claims.set(key, claim)',
  ),
  planted(
    'a leader assumes that it remembers all add requests',
    'add-cache.ts',
    'sinceMs < this.#readSinceMs || sinceMs <= this.#forgottenMs',
    'sinceMs <= this.#forgottenMs',
  ),
  planted(
    'a leader does not notice that it has forgotten add requests',
    'add-cache.ts',
    'sinceMs < this.#readSinceMs || sinceMs <= this.#forgottenMs',
    'sinceMs < this.#readSinceMs',
  ),
  planted(
    'a new leader does not read the job ids from the log',
    'add-cache.ts',
    '#unknownOutcomesOfIds = -1',
    '#unknownOutcomesOfIds = 0',
  ),
  planted(
    'a re-elected leader keeps its stale cache of job ids',
    'add-cache.ts',
    'this.#isRetired ||= !isLed || ',
    'this.#isRetired ||= ',
  ),
  planted(
    "a leader ignores another partition's claim on an id",
    'leader.ts',
    'if (rival === undefined || rival === own) continue',
    'continue',
  ),
  planted(
    'a retry uses partitions that its first attempt did not know',
    'deduplicator.ts',
    'Math.min(once.partitions, partitions) || partitions',
    'partitions',
  ),
  planted(
    'a batch gets a timestamp that is earlier than its add request',
    'deduplicator.ts',
    'Math.max(Math.floor(nowMs), sinceMs)',
    'Math.floor(nowMs)',
  ),
]
