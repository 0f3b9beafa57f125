/**
 * Journals rely on one guarantee of the store: of all conditional puts (create only if absent) to one key, exactly one
 * succeeds. This file tests that guarantee instead of assuming it:
 *
 *     concurrent puts: one wins ──► a later put: the key exists ──► get: the winner's bytes
 *
 * The race detects a store that checks first and writes afterwards. The later put detects one that ignores the
 * condition, even if a per-key write limit has refused all racers but one. Only a clear response counts as a result: a
 * put that fails proves nothing, and is repeated.
 */

import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import { ropeOf } from '../../base/rope.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { isStoreError, type ObjectStore } from '../../io/object-store.ts'
import type { Random } from '../../io/random.ts'
import { keyPauseMs, type Sleep, withFewRetries } from '../retry.ts'
import { hasBody } from './shared-object.ts'

/**
 * How many rounds of concurrent conditional puts the test runs: `thorough` before a store is first used, and `quick` at
 * every later start.
 */
export const rounds = { thorough: 10, quick: 1 }
const racers = 16
const laterPutsMax = 6

export interface FencingTrial {
  readonly store: ObjectStore
  /**
   * A client without retries for the concurrent puts, if `store` retries failures. Retried puts would queue up at a
   * per-key write limit.
   */
  readonly racing?: ObjectStore
  /** A folder that only this test uses. */
  readonly folder: string
  readonly rounds: number
  readonly sleep: Sleep
  /**
   * True if the process keeps running after the store passes the test. The result is then returned without waiting for
   * the test objects to be deleted.
   */
  readonly goesOn?: boolean
}

/**
 * Returns why the store's conditional puts are not atomic, or null if they are. Rejects with the store's error if the
 * test is inconclusive.
 */
export async function whyNotAtomic(trial: FencingTrial): Promise<string | null> {
  const { store, folder, sleep } = trial
  const races: ConditionalPutRace[] = []
  let why: string | null = null
  try {
    while (why === null && races.length < trial.rounds) {
      const race = new ConditionalPutRace(trial, `${folder}race-${races.length}`)
      races.push(race)
      why = await race.run()
    }
    why ??= (await Promise.all(races.map(race => race.putLater()))).find(one => one !== null) ?? null
    return why && `the object store does not put new objects atomically (${why})`
  } finally {
    const keys = races.flatMap(race => (race.isTaken ? race.key : []))
    const removing = keys.length === 0 ? null : removeSoonAfterPut(store, keys, sleep).catch(() => {})
    if (why !== null || trial.goesOn !== true) await removing
  }
}

/** Throws unless the store's conditional puts are atomic. For a `--stateless` start, which cannot work without them. */
export async function requireAtomicPuts(
  {
    clock,
    random,
    ...stores
  }: Pick<FencingTrial, 'store' | 'racing'> & { readonly clock: Clock; readonly random: Random },
  rounds: number,
): Promise<void> {
  const why = await whyNotAtomic({
    ...stores,
    folder: checkFolder(random),
    rounds,
    sleep: ms => sleep(clock, ms),
    goesOn: true,
  })
  if (why !== null) throw new TidelogError('CONFIG', `--stateless cannot be used: ${why}; ${fencingAdvice}`)
}

export const checkFolder = (random: Random): string => `check/${Buffer.from(random.bytes(8)).toString('hex')}/`

export const fencingAdvice = 'use a store with conditional writes, which tidelog store check tests'

/**
 * Deletes keys that were just written, with retries, because a delete also counts toward a per-key write limit.
 * Resolves to the keys that are left.
 */
export async function removeSoonAfterPut(store: ObjectStore, keys: readonly string[], sleep: Sleep) {
  const left = await withFewRetries(() => store.remove(keys), sleep)
  if (left.length === 0) return left
  await sleep(keyPauseMs)
  return withFewRetries(() => store.remove(left), sleep)
}

/** One race of conditional puts to a key. Each put has a different one-byte body. */
class ConditionalPutRace {
  readonly key: string
  /** True once a response has shown that the object exists. */
  isTaken = false
  readonly #trial: FencingTrial
  readonly #winners: number[] = []

  constructor(trial: FencingTrial, key: string) {
    this.#trial = trial
    this.key = key
  }

  async run(): Promise<string | null> {
    await Promise.allSettled(Array.from({ length: racers }, (_, racer) => this.#put(racer, this.#trial.racing)))
    if (this.#winners.length > 1) return `${this.#winners.length} of ${racers} succeeded at a time`
    // If all concurrent puts failed, try again now, so that an unreachable store is detected here and not after all
    // rounds.
    return this.isTaken ? null : this.putLater()
  }

  async putLater(): Promise<string | null> {
    let isPlainStored = false
    for (let attempt = 1; ; attempt++) {
      const wasTaken = this.isTaken
      try {
        if ((await this.#put(racers + attempt)) === 'exists') return await this.#whyNotKept()
        if (wasTaken) return 'a second put replaced the object'
      } catch (error) {
        if (!isStoreError(error) || error.code === 'STORE_DENIED' || attempt >= laterPutsMax) throw error
        if (error.code !== 'STORE_UNFIT') await this.#trial.sleep(keyPauseMs)
        else if (isPlainStored) return `such a put fails: ${error.message}`
        else {
          await this.#putPlain()
          isPlainStored = true
        }
      }
    }
  }

  async #put(racer: number, store = this.#trial.store): Promise<'stored' | 'exists'> {
    const bytes = Buffer.of(racer)
    const outcome = await store.put(this.key, ropeOf(bytes), crc32c(bytes), true)
    this.isTaken = true
    if (outcome === 'stored') this.#winners.push(racer)
    return outcome
  }

  /**
   * Tries an unconditional put, and rejects if the store refuses that too. Such a failure, as with a missing bucket,
   * says nothing about conditional puts.
   */
  async #putPlain(): Promise<void> {
    const key = `${this.key}-plain`
    const bytes = Buffer.of(0)
    await this.#trial.store.put(key, ropeOf(bytes), crc32c(bytes), false)
    await removeSoonAfterPut(this.#trial.store, [key], this.#trial.sleep)
  }

  /**
   * Checks that the object still has the bytes of the put that succeeded. That put may be unknown, because its response
   * may have been lost.
   */
  async #whyNotKept(): Promise<string | null> {
    const { store, sleep } = this.#trial
    const [winner] = this.#winners
    if (winner !== undefined) {
      const isKept = await withFewRetries(() => hasBody(store, this.key, ropeOf(Buffer.of(winner))), sleep)
      return isKept ? null : 'a put that was refused replaced the object'
    }
    try {
      await withFewRetries(() => store.get(this.key, { last: 1 }), sleep)
      return null
    } catch (error) {
      if (isStoreError(error) && error.code === 'STORE_MISSING') return 'none succeeded'
      throw error
    }
  }
}
