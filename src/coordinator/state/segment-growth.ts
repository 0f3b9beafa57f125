/**
 * Tells when a coordinator's log has gathered so many segments that it should be rewritten, however few its bytes are.
 * A quiet log gets a segment with every leader change, and with an object store also every hour.
 */
import type { PartitionStore } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'

const newSegmentsMax = 24
/** Listing the segments is too costly for every append. */
const countAgainMs = 1000

export class SegmentGrowth {
  /** The segments that the last rewrite left. Small segments and a large state must not cause one rewrite after another. */
  #needed = 0
  #countedMs = Number.NEGATIVE_INFINITY

  isExcessive({ store, clock }: { readonly store: PartitionStore; readonly clock: Clock }): boolean {
    if (clock.monotonicMs() - this.#countedMs < countAgainMs) return false
    this.#countedMs = clock.monotonicMs()
    return sealedIn(store) > newSegmentsMax + 2 * this.#needed
  }

  noteRewrite(store: PartitionStore): void {
    this.#needed = sealedIn(store)
  }
}

const sealedIn = (store: PartitionStore) => store.segments().filter(({ state }) => state === 'sealed').length
