/** Planted bugs in the recognition of repeated adds and of job ids. */
import type { NodesMutant } from './mutant.ts'

function planted(name: string, file: string, find: string, replace: string): NodesMutant {
  const edits = [{ file: `src/services/queues/dedup/${file}`, find, replace }]
  return { name, scenario: 'adds-faults', seedsMax: 12, kinds: ['added twice'], edits }
}

export const addMutants = [
  planted(
    'a second attempt does not wait for the first',
    'leader.ts',
    'this.#claims.set(key, claim)',
    'if (idKeys.includes(key)) this.#claims.set(key, claim)',
  ),
  planted(
    'a leader believes that it remembers all requests',
    'add-cache.ts',
    'sinceMs < this.#readSinceMs || sinceMs <= this.#forgottenMs',
    'sinceMs <= this.#forgottenMs',
  ),
  planted(
    'a leader does not notice that it has forgotten requests',
    'add-cache.ts',
    'sinceMs < this.#readSinceMs || sinceMs <= this.#forgottenMs',
    'sinceMs < this.#readSinceMs',
  ),
  planted(
    'a new leader does not read the ids',
    'add-cache.ts',
    '#unknownOutcomesOfIds = -1',
    '#unknownOutcomesOfIds = 0',
  ),
  planted(
    'a leader that returns keeps its cache',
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
    "a batch has the time of a clock that is behind its request's",
    'deduplicator.ts',
    'Math.max(Math.floor(nowMs), sinceMs)',
    'Math.floor(nowMs)',
  ),
]
