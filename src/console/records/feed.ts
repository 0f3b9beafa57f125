/**
 * The records on the screen: a window onto a topic that can grow at either end. The node spends only a short time on
 * each page request, so a search may need many requests to fill the window. Each response reports progress, and a
 * search is cancelled by sending no more requests.
 */
import type { PageGap, PageRecord, PageSide, RecordsPage } from '../../services/gateway/browse/types.ts'
import { type ApiProblem, apiPath, get, problemOf } from '../core/api.ts'
import { Observable } from '../core/observable.ts'
import { type Direction, type Filter, orderOf } from './filter.ts'

const pageRecords = 50
/** Above this many records on the screen, pages are dropped from the end opposite to the one that is loading. */
const rowsMax = 300
const liveEveryMs = 1_000
const liveRecordsMax = 100

interface Chunk {
  /** The records of one fetched page, newest first. */
  readonly records: readonly PageRecord[]
  readonly unreadable: readonly PageGap[]
  readonly older: PageSide
  readonly newer: PageSide
}

export interface FeedState {
  /** The fetched pages of records, newest first. Empty until the first response. */
  readonly chunks: readonly Chunk[]
  readonly loading: Direction | null
  readonly isCancelled: boolean
  readonly problem: ApiProblem | null
  readonly unavailable: RecordsPage['unavailable']
  readonly scanned: number
  /** The number of records that the live view has skipped because they arrived too fast. */
  readonly skipped: number
}

const fresh = { loading: null, isCancelled: false, problem: null, unavailable: [], scanned: 0, skipped: 0 }

export const recordsOf = ({ chunks }: FeedState) => chunks.flatMap(({ records }) => records)

export function sideOf({ chunks }: FeedState, direction: Direction): PageSide | undefined {
  return direction === 'older' ? chunks.at(-1)?.older : chunks[0]?.newer
}

export class RecordListPager {
  readonly state = new Observable<FeedState>({ ...fresh, chunks: [] })
  /** Pauses the live view, for example while the user reads a record. */
  isHeld = false
  readonly #filter: Filter
  #work = new AbortController()
  #timer: ReturnType<typeof setTimeout> | undefined

  constructor(filter: Filter) {
    this.#filter = filter
  }

  /** Reloads the first page. The current records stay on screen until it arrives. */
  start(): void {
    this.#set(fresh)
    this.#run(this.#filter.direction, signal => this.#fill(this.#filter.direction, true, signal))
  }

  more(direction: Direction): void {
    if (this.state.value.chunks.length === 0) this.start()
    else this.#run(direction, signal => this.#fill(direction, false, signal))
  }

  cancel(): void {
    this.stop()
    this.#set({ loading: null, isCancelled: true })
    this.#followLater()
  }

  stop(): void {
    this.#work.abort()
    clearTimeout(this.#timer)
  }

  async #run(loading: Direction | null, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    this.stop()
    this.#work = new AbortController()
    const { signal } = this.#work
    if (loading !== null) this.#set({ loading, isCancelled: false, problem: null })
    const problem = await work(signal).then(() => null, problemOf)
    if (signal.aborted) return
    this.#set({ loading: null, problem })
    if (problem === null || isPassing(problem)) this.#followLater()
  }

  async #fill(direction: Direction, isFirst: boolean, signal: AbortSignal): Promise<void> {
    for (let found = 0, isNew = isFirst; found < pageRecords; isNew = false) {
      const page = await this.#get(direction, isNew, pageRecords - found, signal)
      this.#add(direction, page, isNew)
      found += page.records.length + page.unreadable.length
      if (page.done) return
    }
  }

  #followLater(): void {
    if (!this.#filter.isLive) return
    this.#timer = setTimeout(() => {
      if (this.isHeld || document.hidden) this.#followLater()
      else if (this.state.value.chunks.length === 0) this.start()
      else this.#run(null, signal => this.#follow(signal))
    }, liveEveryMs)
  }

  /**
   * Fetches new records for the live view. With a search, every new record is checked. Without one, a backlog larger
   * than one page is skipped, and only the newest records are shown.
   */
  async #follow(signal: AbortSignal): Promise<void> {
    for (;;) {
      const page = await this.#get('newer', false, liveRecordsMax, signal)
      const isFull = page.records.length === liveRecordsMax
      if (!this.#filter.isSearch && page.newer.offsets > liveRecordsMax) {
        const newest = await this.#get('older', true, liveRecordsMax, signal)
        const passed = Math.max(newest.older.offsets - page.older.offsets, 0)
        this.#set({ skipped: this.state.value.skipped + passed })
        return this.#add('older', newest, true)
      }
      this.#add('newer', page, false)
      if (page.done || this.isHeld || (isFull && this.#filter.isSearch)) return
    }
  }

  #get(direction: Direction, isFirst: boolean, limit: number, signal: AbortSignal): Promise<RecordsPage> {
    const { topic, selection, start, columns } = this.#filter
    const from = isFirst ? start : { cursor: sideOf(this.state.value, direction)?.cursor }
    return getPage(topic, { ...selection, ...from, order: orderOf(direction), limit, columns: columns.join() }, signal)
  }

  #add(direction: Direction, page: RecordsPage, isFirst: boolean): void {
    const isOlder = direction === 'older'
    const { scanned, chunks: before } = this.state.value
    // Order the loaded pages so that the new page is appended at the end.
    const chunks = isFirst ? [] : isOlder ? [...before] : before.toReversed()
    const edge = chunks.at(-1)
    const records = isOlder ? page.records : page.records.toReversed()
    if (edge === undefined || sizeOf(page) > 0) chunks.push({ ...page, records })
    else chunks[chunks.length - 1] = { ...edge, [direction]: page[direction] }
    while (chunks.reduce((sum, chunk) => sum + sizeOf(chunk), 0) > rowsMax) chunks.shift()
    this.#set({
      chunks: isOlder ? chunks : chunks.reverse(),
      unavailable: page.unavailable,
      scanned: scanned + page.scanned,
    })
  }

  #set(changes: Partial<FeedState>): void {
    this.state.set({ ...this.state.value, ...changes })
  }
}

const sizeOf = ({ records, unreadable }: Chunk) => records.length + unreadable.length

const isPassing = ({ code, status }: ApiProblem) => code === 'UNREACHABLE' || status === 503

const quotaWaitMs = 2_000

/**
 * Fetches a page of records, and retries while the user is throttled. A search of a large topic is likely to exceed the
 * user's quota.
 */
export async function getPage(topic: string, query: Filter['selection'], signal: AbortSignal): Promise<RecordsPage> {
  for (;;) {
    try {
      const page = await get<RecordsPage>(apiPath(['topics', topic, 'records'], query), signal)
      signal.throwIfAborted()
      return page
    } catch (error) {
      if (signal.aborted || problemOf(error).code !== 'TOO_MANY') throw error
      await new Promise(resolve => setTimeout(resolve, quotaWaitMs))
    }
  }
}
