/**
 * Keeps the records that a page has read but not shown, for the page that continues at its cursor. Otherwise each page
 * would read a batch of every partition again, for the few records that it takes from there.
 *
 * The cursor alone is always enough: without the leftovers, as on another node, a page only costs more.
 */
import type { Clock, Timer } from '../../../io/clock.ts'
import type { RecordPreview, UnreadableBatch } from '../../../io/record-scan.ts'

/** What a page has left of one partition. */
export interface Leftover {
  /** In reverse order: the next record is last. */
  readonly waiting: (RecordPreview | UnreadableBatch)[]
  /** The scan's position, beyond those records. */
  readonly position: number
  readonly boundMs: number
  readonly count: number
  readonly readAtMs: number
}

export interface PageLeftovers {
  /** How many pages the client has read in a row. */
  readonly pages: number
  /** In the order of the selected partitions. */
  readonly partitions: readonly (Leftover | null)[]
}

/** Older records are read again, because compaction or a change of the schemas may have outdated them. */
const keptMsMax = 10_000
/** Each page leaves at most its byte budget. Beyond this many, the oldest leftovers are dropped. */
const pagesMax = 4

export class Leftovers {
  readonly #clock: Clock
  readonly #kept = new Map<string, PageLeftovers & { readonly timer: Timer }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** `key` names the caller, the cursor and all else that decides what a page shows. */
  keep(key: string, { pages, partitions }: PageLeftovers): void {
    this.#drop(key)
    const settled = partitions.map(left => (left?.waiting.every(isSettled) ? left : null))
    if (settled.every(left => left === null)) return
    const [oldest] = this.#kept.keys()
    if (oldest !== undefined && this.#kept.size >= pagesMax) this.#drop(oldest)
    const timer = this.#clock.setTimer(keptMsMax, () => this.#drop(key))
    this.#kept.set(key, { pages, partitions: settled, timer })
  }

  take(key: string): PageLeftovers {
    const { pages = 0, partitions = [] } = this.#kept.get(key) ?? {}
    this.#drop(key)
    const sinceMs = this.#clock.monotonicMs() - keptMsMax
    return { pages, partitions: partitions.map(left => (left !== null && left.readAtMs > sinceMs ? left : null)) }
  }

  #drop(key: string): void {
    this.#kept.get(key)?.timer.cancel()
    this.#kept.delete(key)
  }
}

/** A transaction may end before the next page. */
const isSettled = (entry: Leftover['waiting'][number]) =>
  'problem' in entry || (entry.transaction !== 'open' && entry.transaction !== 'unknown')
