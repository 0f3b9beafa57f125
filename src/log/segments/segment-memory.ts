/**
 * The budgets of what the segments of one disk keep in memory besides their batches, all of which would otherwise grow
 * with the stored bytes. Their sizes follow from the log cache's.
 */
import { withinBudget } from '../../base/memory-budget.ts'
import { SealCache } from './seal-cache.ts'
import { IndexBudget } from './segment-index.ts'

const indexPageBytesMax = 4 << 20
/** The heap that an aborted transaction or a row of a seal file's page directory takes. */
export const rowBytes = 96

export class SegmentMemory {
  readonly indexes: IndexBudget
  readonly indexPages = new SealCache<object, Buffer>(withinBudget('indexPages', indexPageBytesMax))
  /** The replicas that hold their seal file's summary. One that is evicted reads it again when it is needed. */
  readonly summaries: SealCache<{ forgetSeal(): void }, object>
  /** The aborted transactions of all segments that have no seal file yet. They are never dropped. */
  abortedCount = 0
  readonly #abortedMax: number

  constructor(cacheBytes = 256 << 20) {
    this.indexes = new IndexBudget(cacheBytes / 8)
    this.summaries = new SealCache(cacheBytes / 8, replica => replica.forgetSeal())
    this.#abortedMax = cacheBytes / 8 / rowBytes
  }

  /** If true, open segments with many aborted transactions should roll, so that their seal files take them. */
  get hasTooManyAborted(): boolean {
    return this.abortedCount > this.#abortedMax
  }
}
