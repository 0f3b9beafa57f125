/**
 * Tests the guarantees of an object store instead of assuming them. Some S3-compatible stores return stale listings, or
 * let two conditional puts of the same new key both succeed. Neither defect would otherwise show until it loses
 * records.
 *
 * The test objects are in a folder of their own and are deleted at the end. No object is overwritten, because some
 * stores allow only one write per second to a key.
 */

import { randomBytes } from 'node:crypto'
import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import {
  deleteErrorText,
  firstEntry,
  isDenied,
  keepsVersionsText,
  type ObjectEntry,
  type ObjectRange,
  type ObjectStore,
  pagesOf,
} from '../../io/object-store.ts'
import { removeSoonAfterPut, whyNotAtomic } from '../../objects/diskless/only-new.ts'
import { type Sleep, withFewRetries } from '../../objects/retry.ts'
import { nodeClock } from '../clock.ts'
import { realPause } from '../real-time.ts'

export type StoreCheckName = 'reads back' | 'checks sums' | 'short ends' | 'only new' | 'deletes' | 'no versions'

export interface Finding {
  readonly what: StoreCheckName
  readonly isGood: boolean
  /** The result and its consequence, as a sentence for the operator. */
  readonly sentence: string
}

const endBytes = 65_536
/** If one race in a hundred has two winners, this many races detect it with a probability above 99 %. */
const racesByDefault = 500
/** The default races end early after this time. SeaweedFS keeps the losers of a race waiting for seconds. */
const racingMsMax = 180_000
/** Races per series. A series ends with one more put per race, all at once, and each of those needs a connection. */
const seriesRaces = 25
/** Keys in neither ascending nor descending order. An unsorted list has all eight in order by rare chance only. */
const keyNames = [...'bagdhcfe']

export interface CheckOptions {
  /** How many races to run, however long they take. */
  readonly races?: number | undefined
  readonly clock?: Clock
}

export async function checkStore(
  store: ObjectStore,
  pause: Sleep = realPause,
  options: CheckOptions = {},
): Promise<Finding[]> {
  const trial = new StoreChecker(store, pause, ask => withFewRetries(ask, pause))
  try {
    // This check comes first, because the other checks depend on reading back what was written.
    const readsBack = await trial.readsBack(keyNames)
    if (!readsBack.isGood) return [readsBack]
    const findings = [readsBack, await trial.checksSums(), await trial.shortEnds(), await trial.onlyNew(options)]
    // `noVersions` must follow `deletes`, because bucket versioning is detected from the response to a delete.
    return [...findings, await trial.deletes(), trial.noVersions()]
  } finally {
    await trial.cleanUp().catch(() => undefined)
  }
}

/**
 * Runs only the read-after-write check, which every use of a store depends on. Rejects with the store's error, or with
 * the reason why the store is unusable. Does not retry; the broker's startup code decides whether to.
 */
export async function checkReadsBack(store: ObjectStore, pause: Sleep = realPause): Promise<void> {
  const trial = new StoreChecker(store, pause, ask => ask())
  const { isGood, sentence } = await trial.readsBack(keyNames.slice(0, 2))
  await trial.cleanUp()
  if (!isGood) throw new TidelogError('STORE_UNFIT', sentence)
}

type RequestRunner = <T>(ask: () => Promise<T>) => Promise<T>

class StoreChecker {
  readonly #store: ObjectStore
  readonly #sleep: Sleep
  readonly #ask: RequestRunner
  readonly #folder = `check/${randomBytes(8).toString('hex')}/`
  readonly #keys: string[] = []
  #hasPut = false

  constructor(store: ObjectStore, pause: Sleep, ask: RequestRunner) {
    this.#store = store
    this.#sleep = pause
    this.#ask = ask
  }

  async readsBack(names: readonly string[]): Promise<Finding> {
    const bad = (what: string) => finding('reads back', false, `it cannot be used: ${what}`)
    for (const [index, name] of names.entries()) {
      const key = this.#keyOf(name)
      const text = `${'-'.repeat(index)}object ${name}`
      await this.#put(key, text)
      if ((await this.#read(key, { from: 0, length: text.length })) !== text)
        return bad('a get does not see the put before it')
      const end = await this.#ask(() => this.#store.get(key, { last: 5 }))
      if (flattenRope(end.bytes).toString() !== text.slice(-5)) return bad('the end of an object is not what was put')
      if (end.size !== text.length) return bad('the response to a range does not have the size of the object')
      const listed = await this.#ask(() => this.#list())
      if (listed.find(entry => entry.key === key)?.size !== text.length)
        return bad('a list does not see the put before it')
      if (listed.some((entry, at) => entry.key < (listed[at - 1]?.key ?? '')))
        return bad('its lists are not sorted by key')
    }
    return finding('reads back', true, 'what was put is read and listed at once')
  }

  async checksSums(): Promise<Finding> {
    const bytes = Buffer.from('damaged on its way')
    const isTaken = await this.#store.put(this.#keyOf('sum'), ropeOf(bytes), crc32c(bytes) ^ 1, false).then(
      () => true,
      () => false,
    )
    return isTaken
      ? finding(
          'checks sums',
          false,
          'it accepts corrupt uploads; each object is read back and compared, as with any store',
        )
      : finding('checks sums', true, 'uploads that were corrupted in transit are refused')
  }

  async shortEnds(): Promise<Finding> {
    const key = this.#keyOf('end')
    await this.#put(key, 'short')
    const isWhole = (await this.#read(key, { last: endBytes })) === 'short'
    const isRefused = 'refusesLongEnds' in this.#store && this.#store.refusesLongEnds === true
    if (!isWhole) return finding('short ends', false, 'the last 64 KiB of a shorter object are not the object')
    return isRefused
      ? finding('short ends', false, 'the last 64 KiB of a shorter object are refused; it takes a second request')
      : finding('short ends', true, 'the last 64 KiB of a shorter object are the object')
  }

  async onlyNew({ races: given, clock = nodeClock }: CheckOptions): Promise<Finding> {
    const races = given ?? racesByDefault
    const endMs = given === undefined ? clock.monotonicMs() + racingMsMax : Number.POSITIVE_INFINITY
    let done = 0
    while (done < races && clock.monotonicMs() < endMs) {
      const rounds = Math.min(seriesRaces, races - done)
      const why = await whyNotAtomic({
        store: this.#store,
        folder: `${this.#folder}${done}-`,
        rounds,
        sleep: this.#sleep,
      })
      done += rounds
      if (why === null) continue
      const consequence = 'topics cannot have tidelog.flush=store, and --stateless is refused'
      return finding('only new', false, `${why} within ${done} races: ${consequence}`)
    }
    const early = done < races ? `; the store is slow, so rare faults need --races ${races}` : ''
    return finding(
      'only new',
      true,
      `one put of the same new object succeeded in each of ${done} races, and no later one${early}`,
    )
  }

  async deletes(): Promise<Finding> {
    const key = this.#keyOf('gone/a')
    const bad = (why: string) => finding('deletes', false, deleteErrorText(why))
    await this.#put(key, 'to be deleted')
    try {
      const left = await removeSoonAfterPut(this.#store, [key], this.#sleep)
      if (left.length > 0) return bad(this.#store.traits?.deleteError ?? 'no reason given')
    } catch (error) {
      if (isDenied(error)) return bad(error.message)
      throw error
    }
    if ((await this.#firstBeside(key)) !== null) return bad('a deleted object is still listed')
    return finding('deletes', true, 'a deleted object is gone')
  }

  noVersions(): Finding {
    return this.#store.traits?.keepsVersions === true
      ? finding('no versions', false, keepsVersionsText)
      : finding('no versions', true, 'no old versions of objects are kept')
  }

  async cleanUp(): Promise<void> {
    if (this.#hasPut) await removeSoonAfterPut(this.#store, this.#keys, this.#sleep)
  }

  #keyOf(name: string): string {
    this.#keys.push(this.#folder + name)
    return this.#folder + name
  }

  async #put(key: string, text: string): Promise<void> {
    const bytes = Buffer.from(text)
    await this.#ask(() => this.#store.put(key, ropeOf(bytes), crc32c(bytes), false))
    this.#hasPut = true
  }

  async #read(key: string, range: ObjectRange): Promise<string> {
    return flattenRope((await this.#ask(() => this.#store.get(key, range))).bytes).toString()
  }

  /** Leaves out the folder's last slash, so that a store with real directories lists the folder too and is refused. */
  async #list(): Promise<ObjectEntry[]> {
    const listed: ObjectEntry[] = []
    for await (const { entries } of pagesOf(this.#store, this.#folder.slice(0, -1))) listed.push(...entries)
    return listed
  }

  #firstBeside(key: string) {
    return this.#ask(() => firstEntry(this.#store, key.slice(0, key.lastIndexOf('/') + 1)))
  }
}

function finding(what: StoreCheckName, isGood: boolean, sentence: string): Finding {
  return { what, isGood, sentence }
}
