/**
 * Fences the writer of a closed journal by putting an end marker object (the seal) at the first free object number. The
 * writer uses conditional puts and acknowledges objects in order, so it can acknowledge nothing at or after the seal,
 * however late it resumes. Any number of nodes may seal concurrently, and all find the same number. A listing only
 * shows where to begin, because it may be stale.
 */
import { TidelogError } from '../../base/errors.ts'
import type { DisklessJournal } from '../../cluster/diskless-journals.ts'
import { type ObjectStore, pagesOf } from '../../io/object-store.ts'
import { isOfObject } from '../directory.ts'
import { type ClusterId, disklessJournalFolder, isSealSize, journalObjectKey, parseJournalKey } from '../keys.ts'
import { encodeSeal, loadStoredBelow } from './journal-object.ts'
import { putsMax } from './queue.ts'

export type JournalStore = Pick<ObjectStore, 'put' | 'get' | 'list'>

/**
 * Seals the journal, and resolves to the sizes of the objects before the seal, keyed by number and in order.
 * `onMissing` is called for an acknowledged object that is missing. If `onMissing` does not throw, the journal is
 * sealed after the gap.
 */
export async function sealJournal(
  store: JournalStore,
  clusterId: ClusterId,
  journal: DisklessJournal,
  onMissing: (key: string) => void,
): Promise<ReadonlyMap<number, number>> {
  const keyOf = (number: number) => journalObjectKey(clusterId, journal.id, number)
  const listed = new Map<number, number>()
  const after = journal.from === 0 ? '' : keyOf(journal.from - 1)
  for await (const { entries } of pagesOf(store, disklessJournalFolder(clusterId, journal.id), after)) {
    for (const { key, size } of entries) listed.set(parseJournalKey(key)?.number ?? -1, size)
  }
  const sizes = new Map<number, number>()
  let provenBelow = 0
  for (let number = journal.from; ; number++) {
    let size = listed.get(number) ?? null
    if (size === null && number >= provenBelow) provenBelow = await provenStored(store, keyOf, listed, number)
    if (size === null && number >= provenBelow) {
      const { body, crc32c } = encodeSeal(clusterId, journal, number)
      if ((await store.put(keyOf(number), body, crc32c, true)) === 'stored') return sizes
    }
    size ??= await sizeOf(store, keyOf(number))
    if (size === null) onMissing(keyOf(number))
    else if (isSealSize(size)) return sizes
    else sizes.set(number, size)
  }
}

/**
 * Returns the number below which all journal objects were once in the store, as proven by the objects after `number`.
 * Without such proof, a missing object was never stored, rather than lost.
 */
async function provenStored(
  store: JournalStore,
  keyOf: (number: number) => string,
  listed: ReadonlyMap<number, number>,
  number: number,
): Promise<number> {
  let proven = 0
  const later = [...listed].filter(([one]) => one > number)
  for (const [one, size] of later) proven = Math.max(proven, isSealSize(size) ? one : one - putsMax + 1)
  if (proven > number) return proven
  const stated = later.map(([one]) =>
    loadStoredBelow(store, keyOf(one)).catch(error => {
      if (isOfObject(error)) return 0
      throw error
    }),
  )
  return Math.max(proven, ...(await Promise.all(stated)))
}

async function sizeOf(store: JournalStore, key: string): Promise<number | null> {
  try {
    return (await store.get(key, { last: 1 })).size
  } catch (error) {
    if (error instanceof TidelogError && error.code === 'STORE_MISSING') return null
    throw error
  }
}
