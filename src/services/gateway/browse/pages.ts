/**
 * Reads one page of a topic's records, merged from its partitions by time. The work per page is bounded: a search that
 * finds nothing returns an empty page with an advanced cursor. The client requests the next page to continue, and
 * cancels simply by stopping.
 *
 * The merge is lazy. Each partition has a current time: the timestamp of its next matching record, or else the time up
 * to which it was scanned. The partition that comes first by that time either supplies its record or is scanned
 * further. A partition with nothing for this page is therefore read little or not at all.
 *
 * A partition first previews only its share of the page. The share grows if the partition needs more, and with each page
 * that the client reads in a row, because the next page gets what is left (`leftovers.ts`).
 */
import { forEachConcurrently } from '../../../base/concurrently.ts'
import type { Done, Refused } from '../../../engine/api/refusals.ts'
import type { Clock } from '../../../io/clock.ts'
import { type FieldPaths, isSearch, type RecordPreview, type UnreadableBatch } from '../../../io/record-scan.ts'
import type { Gateway } from '../gateway.ts'
import { kindOfRefusal } from '../refusal-kinds.ts'
import { encodeCursor } from './cursor.ts'
import type { Leftover, Leftovers, PageLeftovers } from './leftovers.ts'
import { PartitionScan } from './partition-scan.ts'
import { type PartitionPosition, placesOf, readsAtOnce, type Selection } from './selection.ts'
import type { PageGap, PageRecord, RecordsPage } from './types.ts'

/** Maximum number of partitions per page, so that the cursor fits in a URL. */
const pagePartitionsMax = 1_000

/** Time limit of a page. When it expires, the page has the records found so far. */
const pageMs = 250
/**
 * Time limit for the first read of the partitions. It is longer than `pageMs`, because the merge cannot know which
 * record comes next until those reads are done.
 */
const firstStepsMsMax = 5_000
/**
 * Byte budget of a page, shared by all partitions. It bounds each partition's first read, and the records that wait to
 * be merged.
 */
const pageBytes = 4 << 20
const previewBytes = 1_024
/** The most pages that a scan reads ahead for a client that goes from page to page. */
const aheadPagesMax = 32

export interface PageRequest {
  readonly gateway: Gateway
  readonly clock: Clock
  readonly signal: AbortSignal
  readonly selection: Selection
  readonly limit: number
  readonly columns?: readonly FieldPaths[]
  /** Callers with the same name must have the same permissions. */
  readonly kept: { readonly leftovers: Leftovers; readonly caller: string }
}

interface Lane {
  readonly place: PartitionPosition
  readonly scan: PartitionScan
  /** Matching records that are not on the page yet, in reverse order: the next one is last. */
  waiting: (RecordPreview | UnreadableBatch)[]
  /** Timestamp up to which this partition was scanned. In the page's order, no unscanned record comes before it. */
  boundMs: number
  hasStepped: boolean
  /** Number of records that this partition's scan has compared with the filter. */
  count: number
  /** How many records of a page the next step expects to supply. */
  share: number
  readAtMs: number
}

export async function readPage(request: PageRequest): Promise<Done<{ readonly page: RecordsPage }>> {
  const { gateway, selection, signal } = request
  const found = await placesOf(gateway, selection, pagePartitionsMax, signal)
  if (found.error !== 'NONE') return found
  const { topic, places } = found
  const { leftovers, caller } = request.kept
  const keyAt = (positions: number[]) =>
    JSON.stringify([caller, topic.id, { ...selection, from: positions }, request.columns])
  const began = places.map(({ position }) => position)
  const merge = new RecordPageMerger(request, places, leftovers.take(keyAt(began)))
  const refusal = await merge.run()
  if (refusal !== null) return refusal
  const reached = merge.positions()
  leftovers.keep(keyAt(reached), merge.leftovers())
  const [older, newer] = selection.isNewestFirst ? [reached, began] : [began, reached]
  const sideOf = (positions: number[], beyond: (position: number, range: PartitionPosition['range']) => number) => ({
    cursor: encodeCursor(topic, positions),
    offsets: places.reduce((sum, { range }, i) => sum + Math.max(beyond(positions[i] as number, range), 0), 0),
  })
  const page: RecordsPage = {
    records: merge.records,
    unreadable: merge.unreadable,
    unavailable: places.flatMap(({ source: { partition }, problem }) =>
      problem === null ? [] : [{ partition, message: errorMessageOf(problem) }],
    ),
    older: sideOf(older, (position, { start, end }) => Math.min(position, end) - start),
    newer: sideOf(newer, (position, { start, end }) => end - Math.max(position, start)),
    done: merge.isDone,
    scanned: merge.scanned,
  }
  return { error: 'NONE', page }
}

export function errorMessageOf({ error, message }: Refused): string {
  const hasNoLeader = error === 'NOT_LEADER_OR_FOLLOWER' || error === 'LEADER_NOT_AVAILABLE'
  return hasNoLeader ? 'No leader responds for this partition.' : message
}

class RecordPageMerger {
  readonly records: PageRecord[] = []
  readonly unreadable: PageGap[] = []
  readonly #request: PageRequest
  readonly #isBackward: boolean
  readonly #lanes: readonly Lane[]
  readonly #pagesBefore: number
  /** An error that fails the whole request, not just one partition. */
  #refusal: Refused | null = null
  #hasAdvanced = false

  constructor(request: PageRequest, places: readonly PartitionPosition[], before: PageLeftovers) {
    const { selection, limit } = request
    this.#request = request
    this.#isBackward = selection.isNewestFirst
    this.#pagesBefore = before.pages
    const share = Math.ceil((1.25 * limit) / places.length) + 1
    this.#lanes = places.map((place, i) => {
      const { start, end, bytes } = place.range
      const recordBytes = bytes / Math.max(end - start, 1)
      const wanted = isSearch(selection.filter) ? pageBytes : recordBytes * limit
      const stepBytes = Math.min(wanted, pageBytes / 4 / places.length)
      const scanAt = (position: number) =>
        new PartitionScan(place.source, place.range, position, this.#isBackward, stepBytes)
      const left = before.partitions[i]
      if (left && isStillStored(left, place))
        return { ...left, place, scan: scanAt(left.position), hasStepped: true, share }
      const scan = scanAt(place.position)
      const boundMs = this.#isBackward ? newestBefore(place, scan.position) : Number.NEGATIVE_INFINITY
      return { place, scan, waiting: [], boundMs, hasStepped: false, count: 0, share, readAtMs: 0 }
    })
  }

  get isDone(): boolean {
    return this.#front() === null
  }

  /** Number of records scanned. Excludes those beyond the end of the page, because the next page counts them. */
  get scanned(): number {
    return this.#lanes.reduce((sum, lane) => sum + this.#passed(lane), 0)
  }

  #passed(lane: Lane): number {
    return Math.min(lane.count, Math.abs(this.#positionOf(lane) - lane.place.position))
  }

  /** Returns where the next page begins in each partition: just before the first record that is not on this page. */
  positions(): number[] {
    return this.#lanes.map(lane => this.#positionOf(lane))
  }

  #positionOf({ waiting, scan }: Lane): number {
    const next = waiting.at(-1)
    if (next === undefined) return scan.position
    return this.#isBackward ? ('end' in next ? next.end : next.offset + 1) : next.offset
  }

  leftovers(): PageLeftovers {
    const partitions = this.#lanes.map(lane => {
      const { waiting, scan, boundMs, count, readAtMs } = lane
      if (waiting.length === 0) return null
      return { waiting, position: scan.position, boundMs, count: count - this.#passed(lane), readAtMs }
    })
    return { pages: this.#pagesBefore + 1, partitions }
  }

  async run(): Promise<Refused | null> {
    const { clock, signal, gateway } = this.#request
    const beganMs = clock.monotonicMs()
    let untilMs = beganMs + pageMs
    const mustEnd = (atMs: number) =>
      signal.aborted ||
      this.#refusal !== null ||
      (this.#hasAdvanced && (clock.monotonicMs() >= atMs || gateway.owedMs(['consumer_byte_rate']) > 0))
    for (let lane = this.#front(); lane !== null && this.#room > 0; lane = this.#front()) {
      if (lane.waiting.length > 0) this.#take(lane)
      else if (mustEnd(lane.hasStepped ? untilMs : beganMs + firstStepsMsMax)) break
      else if (lane.hasStepped) await this.#step(lane)
      else {
        // The merge needs the first read of every unread partition with the same `boundMs`, so read them concurrently.
        const { boundMs } = lane
        const equals = this.#lanes.filter(other => isOpen(other) && !other.hasStepped && other.boundMs === boundMs)
        const some = Number.isFinite(boundMs) ? equals.slice(0, 1) : equals.slice(0, 8 * readsAtOnce)
        await forEachConcurrently(readsAtOnce, some, one => this.#step(one))
        untilMs = Math.max(untilMs, clock.monotonicMs() + pageMs / 2)
      }
    }
    return this.#refusal
  }

  get #room(): number {
    return this.#request.limit - this.records.length - this.unreadable.length
  }

  /** Returns the partition that is next in the merge. On equal times, a partition with a record ready wins. */
  #front(): Lane | null {
    let front = null as Lane | null
    let best = Number.NEGATIVE_INFINITY
    for (const lane of this.#lanes) {
      if (!isOpen(lane)) continue
      const timeMs = lane.waiting.at(-1)?.timestampMs ?? lane.boundMs
      const rank = this.#isBackward ? timeMs : -timeMs
      const winsTie = rank === best && lane.waiting.length > 0 && front?.waiting.length === 0
      if (front !== null && rank <= best && !winsTie) continue
      front = lane
      best = rank
    }
    return front
  }

  #take({ waiting, place }: Lane): void {
    const entry = { partition: place.source.partition, ...(waiting.pop() as Lane['waiting'][number]) }
    if ('problem' in entry) this.unreadable.push(entry)
    else this.records.push(entry)
    this.#hasAdvanced = true
  }

  async #step(lane: Lane): Promise<void> {
    if (this.#refusal !== null) return
    const { selection, limit, clock } = this.#request
    const pages = Math.min(2 ** this.#pagesBefore, aheadPagesMax)
    // A search gains nothing from a share, because it looks through a whole batch for however few matches.
    const recordsMax = isSearch(selection.filter) ? this.#room : Math.min(lane.share, limit) * pages
    lane.share *= 4
    lane.hasStepped = true
    lane.readAtMs = clock.monotonicMs()
    const done = await lane.scan.step({
      filter: selection.filter,
      output: { as: 'previews', fieldBytesMax: previewBytes, columns: this.#request.columns ?? [] },
      recordsMax,
      bytesMax: pageBytes / this.#lanes.length,
    })
    if (done.error !== 'NONE') {
      const kind = kindOfRefusal(done.error)
      const isOfRequest = kind === 'denied' || kind === 'unknownTopic' || done.error === 'INVALID_REGULAR_EXPRESSION'
      if (isOfRequest) this.#refusal = done
      else lane.place.problem = done
      return
    }
    lane.waiting = done.scanned?.entries.toReversed() ?? []
    lane.boundMs = done.scanned?.reachedMs ?? lane.boundMs
    lane.count += done.scanned?.count ?? 0
    if (lane.waiting.length === 0) this.#hasAdvanced = true
  }
}

/** False if a trim or a loss has removed some of the records since, or if the leader could not tell. */
function isStillStored(left: Leftover, { range, position, problem }: PartitionPosition): boolean {
  return problem === null && [position, left.position].every(offset => offset >= range.start && offset <= range.end)
}

const isOpen = ({ place, scan, waiting }: Lane) => place.problem === null && (waiting.length > 0 || !scan.isDone)

/**
 * Returns the maximum timestamp of the last segment that begins before `position`, from the metadata. With this bound,
 * a newest-first page need not read partitions without recent records.
 */
function newestBefore({ view }: PartitionPosition, position: number): number {
  const { maxTimestamp = -1 } = view.segments(1, position)[0] ?? {}
  return maxTimestamp < 0 ? Number.POSITIVE_INFINITY : maxTimestamp
}
