/**
 * Tells when a coordinator's log has gathered so many segments that it should be rewritten, however few its bytes are.
 * A quiet log gets a segment with every leader change, and with an object store also every hour.
 */
import type { PartitionApi } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'

const newSegmentsMax = 24
/** Listing the segments is too costly for every append. */
const countAgainMs = 1000

export class SegmentGrowth {
  /** The segments that the last rewrite filled. Small segments and a large state must not cause one rewrite after another. */
  #needed = 0
  #countedMs = Number.NEGATIVE_INFINITY

  isExcessive({ partitionApi, clock }: { readonly partitionApi: PartitionApi; readonly clock: Clock }): boolean {
    if (clock.monotonicMs() - this.#countedMs < countAgainMs) return false
    this.#countedMs = clock.monotonicMs()
    return sealedIn(partitionApi) > newSegmentsMax + 2 * this.#needed
  }

  /** Call it when the rewrite is appended, so that the segments of the wait for its upload do not count. */
  noteRewrite(partitionApi: PartitionApi, start: number): void {
    this.#needed = sealedIn(partitionApi, start)
  }
}

const sealedIn = (partitionApi: PartitionApi, from = 0) =>
  partitionApi.segments().filter(({ state, base }) => state === 'sealed' && base >= from).length
