/** The object store of a simulated cluster. It never fails; `io/testing/object-store.ts` has a faulty one. */
import type { Segment } from '../../src/chain/segment.ts'
import type { ReadRecord, Serial } from './client-gateway.ts'

export class SimTieredStore {
  /** Keyed by the object's name in the segment's metadata record. */
  readonly #objects = new Map<string, readonly Serial[]>()

  put(object: string, serials: readonly Serial[]): void {
    this.#objects.set(object, serials)
  }

  remove(object: string): void {
    this.#objects.delete(object)
  }

  /**
   * Returns null if the first needed object is missing, which can happen if the caller has stale metadata for the
   * segment.
   */
  read({ archive, leaderEpoch }: Segment, from: number, recordsMax: number): ReadRecord[] | null {
    const records: ReadRecord[] = []
    for (const { object, base, end } of archive) {
      if (end <= from) continue
      const serials = this.#objects.get(object)
      if (serials === undefined) return records.length > 0 ? records : null
      for (let offset = Math.max(from, base); offset < end; offset++) {
        if (records.length >= recordsMax) return records
        records.push({ offset, serial: serials[offset - base] as Serial, leaderEpoch })
      }
    }
    return records
  }
}
