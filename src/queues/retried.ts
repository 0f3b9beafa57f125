/**
 * The records that a retry of dead letters has requeued. The queue's state does not say whether a finished record was
 * accepted or is dead, so a letter that comes a second time would otherwise requeue an accepted record.
 *
 * An entry must never hide a newer letter. So it counts only for letters of its own or an earlier owner epoch, and an
 * owner removes its entry in the write that marks the record as dead, which precedes the letter.
 */
import { none, OffsetSet } from './offset-set.ts'
import type { QueueStateChange, RequeuedRange } from './types.ts'

/** Beyond this many ranges the oldest owner's lowest are forgotten, which may repeat a job, but never loses one. */
export const retriedRangesMax = 4096

export class RetriedRecords {
  /** In ascending order of owner epochs. */
  readonly #byOwner = new Map<number, OffsetSet>()
  readonly #own = new OffsetSet()
  /** Requeued records that no change has described yet. An entry that was stored before its record would lose it. */
  readonly #unwritten = new OffsetSet()

  constructor(stored: readonly RequeuedRange[], ownerEpoch: number) {
    for (const { ownerEpoch: epoch, from, to } of stored) {
      const offsets = this.#byOwner.get(epoch) ?? new OffsetSet()
      this.#byOwner.set(epoch, offsets)
      offsets.add(from, to)
    }
    this.#byOwner.set(ownerEpoch, this.#own)
  }

  get memoryBytes(): number {
    let bytes = this.#unwritten.memoryBytes
    for (const { memoryBytes } of this.#byOwner.values()) bytes += memoryBytes
    return bytes
  }

  /** Whether the record was requeued after the owner with `letterEpoch` wrote its letter. */
  has(offset: number, letterEpoch: number): boolean {
    for (const [epoch, offsets] of this.#byOwner) {
      if (epoch < letterEpoch) continue
      if (offsets.has(offset) || (offsets === this.#own && this.#unwritten.has(offset))) return true
    }
    return false
  }

  add(offset: number): void {
    this.#unwritten.add(offset, offset + 1)
  }

  /** Follows each new change. Returns the list to store after that change, or null if the stored one still holds. */
  after({ finished, assigned }: QueueStateChange): RequeuedRange[] | null {
    const own = this.#own
    const unwritten = this.#unwritten
    if (own.size + unwritten.size === 0) return null
    let hasChanged = false
    for (const range of [...finished, ...assigned]) {
      for (const { from, to } of [...unwritten.ranges(range.from, range.to)]) {
        unwritten.delete(from, to)
        own.add(from, to)
        hasChanged = true
      }
    }
    for (const { from, to, dead } of assigned) {
      if (dead === null || own.next(from) >= to) continue
      own.delete(from, to)
      hasChanged = true
    }
    return hasChanged ? this.#trimmed() : null
  }

  #trimmed(): RequeuedRange[] {
    const all = [...this.#byOwner].flatMap(([ownerEpoch, offsets]) =>
      Array.from(offsets.ranges(0, none), ({ from, to }) => ({ ownerEpoch, from, to })),
    )
    for (const { ownerEpoch, from, to } of all.splice(0, Math.max(all.length - retriedRangesMax, 0)))
      this.#byOwner.get(ownerEpoch)?.delete(from, to)
    return all
  }
}
