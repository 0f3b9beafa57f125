/**
 * Journals rest on one promise of the store: of all puts that ask for a new object under one key, one succeeds. That is tried, not believed:
 *
 *     puts at the same time: one wins ──► a later put: the key is taken ──► get: the winner's bytes
 *
 * The race finds a store that looks first and writes afterwards. The later put finds one that ignores the condition, also where a limit on
 * the writes to a key has refused all racers but one. Only a clear response is a verdict: a put that fails says nothing, and is repeated.
 */

import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import { ropeOf } from '../../base/rope.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { isStoreError, type ObjectStore } from '../../io/object-store.ts'
import type { Random } from '../../io/random.ts'
import { keyPauseMs, patiently, type Sleep } from '../retry.ts'
import { hasBody } from './shared-object.ts'

/** Races before a store is used for the first time, and at every later start. */
export const rounds = { thorough: 10, quick: 1 }
const racers = 16
const laterPutsMax = 6

export interface FencingTrial {
  readonly store: ObjectStore
  /** For the races, where `store` repeats what fails: racers that come again would queue up at a limit on the writes to a key. */
  readonly racing?: ObjectStore
  /** Used by nobody else. */
  readonly folder: string
  readonly rounds: number
  readonly sleep: Sleep
  /** The process goes on after a good result, which then does not wait until the objects are deleted. */
  readonly goesOn?: boolean
}

/** Null where the store keeps the promise. Rejects with the store's error where there is no verdict. */
export async function whyNotAtomic(trial: FencingTrial): Promise<string | null> {
  const { store, folder, sleep } = trial
  const races: Race[] = []
  let why: string | null = null
  try {
    while (why === null && races.length < trial.rounds) {
      const race = new Race(trial, `${folder}race-${races.length}`)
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

/** For a start that cannot do without journals. */
export async function mustFence(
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

/** A delete counts as a write to the key, too. Resolves to the keys that are left. */
export async function removeSoonAfterPut(store: ObjectStore, keys: readonly string[], sleep: Sleep) {
  const left = await patiently(() => store.remove(keys), sleep)
  if (left.length === 0) return left
  await sleep(keyPauseMs)
  return patiently(() => store.remove(left), sleep)
}

/** The puts to one key. Each has a byte of its own. */
class Race {
  readonly key: string
  /** A response has shown that the object exists. */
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
    // A store that is away is found out here, and not after all rounds.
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

  /** Rejects where the store refuses puts without a condition as well: a bucket that is missing is no verdict. */
  async #putPlain(): Promise<void> {
    const [key, bytes] = [`${this.key}-plain`, Buffer.of(0)]
    await this.#trial.store.put(key, ropeOf(bytes), crc32c(bytes), false)
    await removeSoonAfterPut(this.#trial.store, [key], this.#trial.sleep)
  }

  /** The winner's response may be lost. */
  async #whyNotKept(): Promise<string | null> {
    const { store, sleep } = this.#trial
    const [winner] = this.#winners
    if (winner !== undefined) {
      const isKept = await patiently(() => hasBody(store, this.key, ropeOf(Buffer.of(winner))), sleep)
      return isKept ? null : 'a put that was refused replaced the object'
    }
    try {
      await patiently(() => store.get(this.key, { last: 1 }), sleep)
      return null
    } catch (error) {
      if (isStoreError(error) && error.code === 'STORE_MISSING') return 'none succeeded'
      throw error
    }
  }
}
