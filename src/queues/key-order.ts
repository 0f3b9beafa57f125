/**
 * Per-key ordering: the records of each key form a list, and only the first record of a list may be delivered. None of
 * this is in the stored state. A new leader reads the keys of the unfinished records again.
 */
import { crc32c } from '../base/crc32c.ts'
import { murmur2 } from '../base/murmur2.ts'
import { OffsetSet } from './offset-set.ts'

/** The queue stops reading new records while this many are blocked behind an earlier record with the same key. */
export const blockedMax = 100_000

const entryBytes = 200

/** A 53-bit hash. Records whose keys collide wait for each other, which adds delay but never breaks the order. */
export function keyHash(key: Uint8Array): number {
  return (murmur2(key) >>> 0) * 2 ** 21 + (crc32c(key) >>> 11)
}

interface Entry {
  readonly offset: number
  readonly key: number
  previous: Entry | null
  next: Entry | null
}

export class PerKeyOrdering {
  /** Offsets that are not durably finished, and whose record key has not been read from the log yet. */
  readonly unread = new OffsetSet()
  /** Every offset that is in some key's list. */
  readonly listed = new OffsetSet()
  /** Offsets that wait behind an earlier record with the same key. */
  readonly blocked = new OffsetSet()
  /** Offsets that are durably finished but not yet removed from their key's list. */
  readonly ended = new OffsetSet()
  readonly #byOffset = new Map<number, Entry>()
  readonly #lastByKey = new Map<number, Entry>()

  get memoryBytes(): number {
    const sets = this.unread.memoryBytes + this.listed.memoryBytes + this.blocked.memoryBytes + this.ended.memoryBytes
    return sets + this.#byOffset.size * entryBytes
  }

  /** The key of a record that is the first of its list, or else null. */
  keyOfFirst(offset: number): number | null {
    const entry = this.#byOffset.get(offset)
    return entry?.previous === null ? entry.key : null
  }

  append(offset: number, key: number): void {
    const previous = this.#lastByKey.get(key) ?? null
    const entry: Entry = { offset, key, previous, next: null }
    this.#byOffset.set(offset, entry)
    this.#lastByKey.set(key, entry)
    this.listed.add(offset, offset + 1)
    if (previous === null) return
    previous.next = entry
    this.blocked.add(offset, offset + 1)
  }

  /**
   * Removes an offset from its key's list. Returns the key's next offset if the removal unblocks it, and null
   * otherwise.
   */
  remove(offset: number): number | null {
    const { key, previous, next } = this.#byOffset.get(offset) as Entry
    this.#byOffset.delete(offset)
    this.listed.delete(offset, offset + 1)
    this.ended.delete(offset, offset + 1)
    if (next !== null) next.previous = previous
    else if (previous !== null) this.#lastByKey.set(key, previous)
    else this.#lastByKey.delete(key)
    if (previous !== null) {
      previous.next = next
      this.blocked.delete(offset, offset + 1)
      return null
    }
    if (next !== null) this.blocked.delete(next.offset, next.offset + 1)
    return next?.offset ?? null
  }
}
