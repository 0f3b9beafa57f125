/**
 * What a store can do is tried, not believed. Some that speak S3 answer a list with what was there a while ago, or let two succeed who
 * both ask for a new object: neither shows until records are lost by it.
 *
 * Everything lies in a folder of its own and is removed at the end.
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

export type StoreTry = 'reads back' | 'checks sums' | 'short ends' | 'only new' | 'deletes' | 'no versions'

export interface Finding {
  readonly what: StoreTry
  readonly isGood: boolean
  /** What follows from it. */
  readonly sentence: string
}

const rounds = 10
const racers = 16
const endBytes = 65_536

export async function checkStore(store: ObjectStore): Promise<Finding[]> {
  const folder = `check/${randomBytes(8).toString('hex')}`
  const keys: string[] = []
  const trial = new Trial(store, name => {
    const key = `${folder}/${name}`
    keys.push(key)
    return key
  })
  try {
    // In order: what does not read back cannot be judged by reading.
    const readsBack = await trial.readsBack()
    if (!readsBack.isGood) return [readsBack]
    const findings = [readsBack, await trial.checksSums(), await trial.shortEnds(), await trial.onlyNew()]
    // In this order, too: versioning shows in the response to a delete.
    return [...findings, await trial.deletes(), trial.noVersions()]
  } finally {
    await store.remove(keys).catch(() => undefined)
  }
}

/** The first of these tries: what every use of a store rests on. Rejects with what the store says, or why it cannot be used. */
export async function checkReadsBack(store: ObjectStore): Promise<void> {
  const key = `check/${randomBytes(8).toString('hex')}/start`
  const { isGood, sentence } = await new Trial(store, () => key).readsBack()
  await store.remove([key])
  if (!isGood) throw new TidelogError('STORE_UNFIT', sentence)
}

class Trial {
  readonly #store: ObjectStore
  readonly #keyOf: (name: string) => string

  constructor(store: ObjectStore, keyOf: (name: string) => string) {
    this.#store = store
    this.#keyOf = keyOf
  }

  async readsBack(): Promise<Finding> {
    const key = this.#keyOf('a')
    const bad = (what: string) => finding('reads back', false, `it cannot be used: ${what}`)
    for (const text of ['first', 'second, and longer']) {
      await this.#put(key, text)
      if ((await this.#read(key, { from: 0, length: text.length })) !== text)
        return bad('a get does not see the put before it')
      if ((await this.#read(key, { last: 5 })) !== text.slice(-5))
        return bad('the end of an object is not what was put')
      const listed = await firstEntry(this.#store, folderOf(key))
      if (listed?.size !== text.length) return bad('a list does not see the put before it')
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
    for (let round = 0; round < rounds; round++) {
      const key = this.#keyOf(`race-${round}`)
      const texts = Array.from({ length: racers }, (_, index) => `racer ${index}`)
      const results = await Promise.allSettled(texts.map(text => this.#put(key, text, true)))
      const winners = texts.filter((_, index) => isStored(results[index]))
      const isUnclear = results.some(result => result.status === 'rejected' && !isBusy(result.reason))
      const isOne = winners.length === 1 && (await this.#read(key, { last: 100 })) === winners[0]
      if (isOne && !isUnclear) continue
      const how =
        isOne || winners.length === 0 ? 'such a put fails' : `${winners.length} of ${racers} succeeded at a time`
      return finding(
        'only new',
        false,
        `puts that ask for a new object are not atomic (${how}): topics cannot have tidelog.flush=store`,
      )
    }
    return finding('only new', true, 'of concurrent puts of the same new object, one succeeds')
  }

  async deletes(): Promise<Finding> {
    const key = this.#keyOf('gone/a')
    const bad = (why: string) => finding('deletes', false, deleteErrorText(why))
    await this.#put(key, 'to be deleted')
    try {
      const left = await this.#store.remove([key])
      if (left.length > 0) return bad(this.#store.traits?.deleteError ?? 'no reason given')
    } catch (error) {
      if (isDenied(error)) return bad(error.message)
      throw error
    }
    if ((await firstEntry(this.#store, folderOf(key))) !== null) return bad('a deleted object is still listed')
    return finding('deletes', true, 'a deleted object is gone')
  }

  noVersions(): Finding {
    return this.#store.traits?.keepsVersions === true
      ? finding('no versions', false, keepsVersionsText)
      : finding('no versions', true, 'no old versions of objects are kept')
  }

  #put(key: string, text: string, onlyNew = false): Promise<'stored' | 'exists'> {
    const bytes = Buffer.from(text)
    return this.#store.put(key, ropeOf(bytes), crc32c(bytes), onlyNew)
  }

  async #read(key: string, range: ObjectRange): Promise<string> {
    return flattenRope((await this.#store.get(key, range)).bytes).toString()
  }
}

const folderOf = (key: string) => key.slice(0, key.lastIndexOf('/') + 1)

const isStored = (result: PromiseSettledResult<'stored' | 'exists'> | undefined) =>
  result?.status === 'fulfilled' && result.value === 'stored'

const isBusy = (error: unknown) => error instanceof TidelogError && error.code === 'STORE_BUSY'

function finding(what: StoreTry, isGood: boolean, sentence: string): Finding {
  return { what, isGood, sentence }
}
