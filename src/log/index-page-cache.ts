/**
 * An LRU cache of verified index pages of seal files. A page's key is its entry in the directory of one opened
 * `SealFile`, and that entry has the page's checksum. A seal file that is written again is also opened again, with new
 * entries, so the cache needs no invalidation.
 */
import { withinBudget } from '../base/memory-budget.ts'

const bytesMax = 4 << 20

export class IndexPageCache {
  /** Least recently used first. */
  readonly #pages = new Map<object, Buffer>()
  #bytes = 0

  get(entry: object): Buffer | undefined {
    const page = this.#pages.get(entry)
    if (page === undefined) return undefined
    this.#pages.delete(entry)
    this.#pages.set(entry, page)
    return page
  }

  add(entry: object, page: Buffer): void {
    if (this.#pages.has(entry)) return
    this.#pages.set(entry, page)
    this.#bytes += page.length
    for (const [oldest, { length }] of this.#pages) {
      if (this.#bytes <= withinBudget('indexPages', bytesMax)) return
      this.#pages.delete(oldest)
      this.#bytes -= length
    }
  }
}
