/**
 * One page of a topic's records, merged from its partitions by time. A page is a bounded piece of work: a search that finds nothing
 * returns an empty page whose cursor has advanced. The client shows progress by asking again, and cancels by not asking.
 *
 * The merge is lazy. Each partition stands at a time: that of its next selected record, or else as far as it was scanned. The partition
 * in front either gives its record or is scanned further, so one that has nothing for this page is read little or not at all.
 */
import { sideBySide } from '../../../base/side-by-side.ts'
import type { Clock } from '../../../io/clock.ts'
import type { RecordPreview, UnreadableBatch } from '../../../io/record-scan.ts'
import type { Door } from '../gateway.ts'
import type { Done, Refused } from '../outcomes.ts'
import { kindOfRefusal } from '../refusal-kinds.ts'
import { encodeCursor } from './cursor.ts'
import { PartitionScan } from './partition-scan.ts'
import { type Place, placesOf, readsAtOnce, type Selection } from './selection.ts'
import type { PageGap, PageRecord, RecordsPage } from './types.ts'

/** The cursor of so many fits a URL. */
const pagePartitionsMax = 1_000

/** After this time a page ends with what it has. */
const pageMs = 250
/** The first step in each partition may take longer: without those, no record is known to be next. */
const firstStepsMsMax = 5_000
/** Of all partitions together: what their first steps read, and what waits to be merged. */
const pageBytes = 4 << 20
const previewBytes = 1_024

export interface PageRequest {
  readonly gateway: Door
  readonly clock: Clock
  readonly signal: AbortSignal
  readonly selection: Selection
  readonly limit: number
}

interface Lane {
  readonly place: Place
  readonly scan: PartitionScan
  /** Selected and not yet on the page; the next is the last. */
  waiting: (RecordPreview | UnreadableBatch)[]
  /** No record that is still to be scanned comes before this time, in the order of the page. */
  boundMs: number
  hasStepped: boolean
  /** Records that its steps have compared with the filter. */
  count: number
}

export async function readPage(request: PageRequest): Promise<Done<{ readonly page: RecordsPage }>> {
  const { gateway, selection, signal } = request
  const found = await placesOf(gateway, selection, pagePartitionsMax, signal)
  if (found.error !== 'NONE') return found
  const { topic, places } = found
  const merge = new Merge(request, places)
  const refusal = await merge.run()
  if (refusal !== null) return refusal
  const [began, reached] = [places.map(({ position }) => position), merge.positions()]
  const [older, newer] = selection.isNewestFirst ? [reached, began] : [began, reached]
  const sideOf = (positions: number[], beyond: (position: number, range: Place['range']) => number) => ({
    cursor: encodeCursor(topic, positions),
    offsets: places.reduce((sum, { range }, i) => sum + Math.max(beyond(positions[i] as number, range), 0), 0),
  })
  const page: RecordsPage = {
    records: merge.records,
    unreadable: merge.unreadable,
    unavailable: places.flatMap(({ source: { partition }, problem }) =>
      problem === null ? [] : [{ partition, message: sentenceOf(problem) }],
    ),
    older: sideOf(older, (position, { start, end }) => Math.min(position, end) - start),
    newer: sideOf(newer, (position, { start, end }) => end - Math.max(position, start)),
    done: merge.isDone,
    scanned: merge.scanned,
  }
  return { error: 'NONE', page }
}

export function sentenceOf({ error, message }: Refused): string {
  const hasNoLeader = error === 'NOT_LEADER_OR_FOLLOWER' || error === 'LEADER_NOT_AVAILABLE'
  return hasNoLeader ? 'No leader responds for this partition.' : message
}

class Merge {
  readonly records: PageRecord[] = []
  readonly unreadable: PageGap[] = []
  readonly #request: PageRequest
  readonly #isBackward: boolean
  readonly #lanes: readonly Lane[]
  /** Concerns the whole request, not one partition. */
  #refusal: Refused | null = null
  #hasAdvanced = false

  constructor(request: PageRequest, places: readonly Place[]) {
    const { selection, limit } = request
    this.#request = request
    this.#isBackward = selection.isNewestFirst
    this.#lanes = places.map(place => {
      const { start, end, bytes } = place.range
      const recordBytes = bytes / Math.max(end - start, 1)
      const wanted = selection.filter.search === null ? recordBytes * limit : pageBytes
      const stepBytes = Math.min(wanted, pageBytes / 4 / places.length)
      const scan = new PartitionScan(place.source, place.range, place.position, this.#isBackward, stepBytes)
      const boundMs = this.#isBackward ? newestBefore(place, scan.position) : Number.NEGATIVE_INFINITY
      return { place, scan, waiting: [], boundMs, hasStepped: false, count: 0 }
    })
  }

  get isDone(): boolean {
    return this.#front() === null
  }

  /** Without what was scanned beyond the end of the page, because the next page scans that again. */
  get scanned(): number {
    const positions = this.positions()
    const passed = ({ place, count }: Lane, i: number) =>
      Math.min(count, Math.abs((positions[i] as number) - place.position))
    return this.#lanes.reduce((sum, lane, i) => sum + passed(lane, i), 0)
  }

  /** Where the next page begins: before the first record that is not on this one. */
  positions(): number[] {
    return this.#lanes.map(({ waiting, scan }) => {
      const next = waiting.at(-1)
      if (next === undefined) return scan.position
      return this.#isBackward ? ('end' in next ? next.end : next.offset + 1) : next.offset
    })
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
        // Those that stand at the same time are all needed, so they are read side by side.
        const { boundMs } = lane
        const equals = this.#lanes.filter(other => isOpen(other) && !other.hasStepped && other.boundMs === boundMs)
        const some = Number.isFinite(boundMs) ? equals.slice(0, 1) : equals.slice(0, 8 * readsAtOnce)
        await sideBySide(readsAtOnce, some, one => this.#step(one))
        untilMs = Math.max(untilMs, clock.monotonicMs() + pageMs / 2)
      }
    }
    return this.#refusal
  }

  get #room(): number {
    return this.#request.limit - this.records.length - this.unreadable.length
  }

  /** Of equal times, a record that is at hand goes first. */
  #front(): Lane | null {
    let [front, best] = [null as Lane | null, Number.NEGATIVE_INFINITY]
    for (const lane of this.#lanes) {
      if (!isOpen(lane)) continue
      const timeMs = lane.waiting.at(-1)?.timestampMs ?? lane.boundMs
      const rank = this.#isBackward ? timeMs : -timeMs
      const winsTie = rank === best && lane.waiting.length > 0 && front?.waiting.length === 0
      if (front === null || rank > best || winsTie) [front, best] = [lane, rank]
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
    lane.hasStepped = true
    const done = await lane.scan.step({
      filter: this.#request.selection.filter,
      output: { as: 'previews', fieldBytesMax: previewBytes },
      recordsMax: this.#room,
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

const isOpen = ({ place, scan, waiting }: Lane) => place.problem === null && (waiting.length > 0 || !scan.isDone)

/** The metadata knows the newest time of each segment, which saves reading the partitions that have been silent. */
function newestBefore({ view }: Place, position: number): number {
  const { maxTimestamp = -1 } = view.segments().findLast(({ base }) => base < position) ?? {}
  return maxTimestamp < 0 ? Number.POSITIVE_INFINITY : maxTimestamp
}
