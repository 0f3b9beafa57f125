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
import {
  deleteErrorText,
  firstEntry,
  isDenied,
  keepsVersionsText,
  type ObjectRange,
  type ObjectStore,
} from '../../io/object-store.ts'
import { removeSoonAfterPut, rounds, whyNotAtomic } from '../../objects/journal/only-new.ts'
import { type Sleep, withFewRetries } from '../../objects/retry.ts'
import { pause as realPause } from '../real-time.ts'

export type StoreCheckName = 'reads back' | 'checks sums' | 'short ends' | 'only new' | 'deletes' | 'no versions'

export interface Finding {
  readonly what: StoreCheckName
  readonly isGood: boolean
  /** The result and its consequence, as a sentence for the operator. */
  readonly sentence: string
}

const endBytes = 65_536

export async function checkStore(store: ObjectStore, pause: Sleep = realPause): Promise<Finding[]> {
  const trial = new StoreChecker(store, pause, ask => withFewRetries(ask, pause))
  try {
    // This check comes first, because the other checks depend on reading back what was written.
    const readsBack = await trial.readsBack()
    if (!readsBack.isGood) return [readsBack]
    const findings = [readsBack, await trial.checksSums(), await trial.shortEnds(), await trial.onlyNew()]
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
  const { isGood, sentence } = await trial.readsBack()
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

  async readsBack(): Promise<Finding> {
    const bad = (what: string) => finding('reads back', false, `it cannot be used: ${what}`)
    // Key `a` is written after `b` but sorts first, so a stale listing would return the wrong first entry.
    for (const [name, text] of Object.entries({ b: 'first', a: 'second, and longer' })) {
      const key = this.#keyOf(name)
      await this.#put(key, text)
      if ((await this.#read(key, { from: 0, length: text.length })) !== text)
        return bad('a get does not see the put before it')
      if ((await this.#read(key, { last: 5 })) !== text.slice(-5))
        return bad('the end of an object is not what was put')
      if ((await this.#firstBeside(key))?.size !== text.length) return bad('a list does not see the put before it')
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

  async onlyNew(): Promise<Finding> {
    const trial = { store: this.#store, folder: this.#folder, rounds: rounds.thorough, sleep: this.#sleep }
    const why = await whyNotAtomic(trial)
    return why === null
      ? finding('only new', true, 'of all puts of the same new object, at the same time or later, one succeeds')
      : finding('only new', false, `${why}: topics cannot have tidelog.flush=store, and --stateless is refused`)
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

  #firstBeside(key: string) {
    return this.#ask(() => firstEntry(this.#store, key.slice(0, key.lastIndexOf('/') + 1)))
  }
}

function finding(what: StoreCheckName, isGood: boolean, sentence: string): Finding {
  return { what, isGood, sentence }
}
