/** Journals rest on one promise of the store: of several puts that ask for a new object under one key, one succeeds. That is tried, not believed. */
import { crc32c } from '../../base/crc32c.ts'
import { ropeOf } from '../../base/rope.ts'
import { isStoreError, type ObjectStore } from '../../io/object-store.ts'

const rounds = 10
const racers = 16

/** Null where the store keeps the promise. Rejects with the store's error where no put got a response. `folder` is used by nobody else. */
export async function whyNotAtomic(store: ObjectStore, folder: string): Promise<string | null> {
  const keys = Array.from({ length: rounds }, (_, round) => `${folder}race-${round}`)
  try {
    for (const key of keys) {
      const why = await race(store, key)
      if (why !== null) return `the object store does not put new objects atomically (${why})`
    }
    return null
  } finally {
    store.remove(keys).catch(() => {})
  }
}

async function race(store: ObjectStore, key: string): Promise<string | null> {
  const put = (racer: number) => {
    const bytes = Buffer.alloc(1, racer)
    return store.put(key, ropeOf(bytes), crc32c(bytes), true)
  }
  const results = await Promise.allSettled(Array.from({ length: racers }, (_, racer) => put(racer)))
  const errors = results.flatMap(result => (result.status === 'rejected' ? [result.reason as unknown] : []))
  const refusal = errors.find(error => isStoreError(error) && error.code === 'STORE_UNFIT')
  if (refusal !== undefined) return `such a put fails: ${(refusal as Error).message}`
  if (errors.length === racers) throw errors[0]
  const winners = results.filter(result => result.status === 'fulfilled' && result.value === 'stored').length
  if (winners > 1) return `${winners} of ${racers} succeeded at a time`
  // The winner's response may be lost.
  return winners === 0 && errors.length === 0 ? 'none succeeded' : null
}
