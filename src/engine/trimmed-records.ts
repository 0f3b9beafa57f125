/**
 * Tracks, for the eraser, since when each partition has had trimmed records in the segment in which its log starts.
 * Such a segment may never be free of them, if a client trims all the time. So each trim keeps its own age.
 */

import { canWait, isFatal } from '../base/faults.ts'
import type { Offset, SegmentId } from '../base/ids.ts'
import { isDiskless, type Partition, type Segment } from '../chain/segment.ts'
import type { ServiceLifetime } from '../io/lifetime.ts'
import type { PartitionApi } from './api/storage.ts'
import type { DueTrim } from './compaction/compactor.ts'
import type { LedPartition } from './compaction/planner.ts'
import { firstRecordOf, type TrimmerDeps, trimmedSegment } from './compaction/trimmer.ts'
import { isTieredTopic } from './tiering/upload-queue.ts'

/** The records below `start` that earlier entries do not cover were trimmed after this monotonic time. */
interface Trim {
  start: Offset
  readonly sinceMs: number
}

interface Progress {
  /** The log has no record below this offset. */
  erasedTo: number
  /** The last segment whose first record was found. */
  read: SegmentId | null
  /** The trims that are not erased, oldest first. */
  trims: Trim[]
}

/** The oldest trim that is not erased in a place, and its partition. */
export interface OldestTrim {
  readonly sinceMs: number
  readonly name: string
}

/** What one scan of all partitions has found. */
export interface TrimScan {
  disk: OldestTrim
  store: OldestTrim
  readonly due: DueTrim[]
  readonly unread: Unread[]
}

interface Unread extends LedPartition {
  readonly segment: Segment
  readonly progress: Progress
  readonly isHere: boolean
}

const none: OldestTrim = { sinceMs: Number.POSITIVE_INFINITY, name: '' }
/** Trims within this share of the wait, and those beyond `trimsMax`, get the age of the previous one. */
const joinShare = 1 / 8
const trimsMax = 32

export const newTrimScan = (): TrimScan => ({ disk: none, store: none, due: [], unread: [] })

export class TrimmedRecords {
  readonly #deps: TrimmerDeps
  readonly #lifetime: ServiceLifetime
  readonly #waitMs: number
  readonly #progress = new WeakMap<PartitionApi, Progress>()
  #unread: Unread[] = []
  #reading: Promise<void> | null = null

  constructor(deps: TrimmerDeps, lifetime: ServiceLifetime, waitMs: number) {
    this.#deps = deps
    this.#lifetime = lifetime
    this.#waitMs = waitMs
  }

  /** The time of the partition's oldest trim that earlier scans saw and that is not erased, or Infinity. */
  sinceMsOf(partition: PartitionApi): number {
    return this.#progress.get(partition)?.trims[0]?.sinceMs ?? none.sinceMs
  }

  /** Adds a partition to the scan. The previous scan saw every trim before `floorMs`. */
  note(scan: TrimScan, led: LedPartition, record: Partition, floorMs: number): void {
    const { topic, partition, id } = led
    const { replicas, logManager } = this.#deps
    // A coordinator erases its own log (`coordinator/state/outdated-contents.ts`).
    const segment = topic.internal ? null : trimmedSegment(record)
    if (segment === null) return void this.#progress.delete(partition)
    const progress = this.#progress.get(partition) ?? { erasedTo: 0, read: null, trims: [] }
    this.#progress.set(partition, progress)
    const sinceMs = this.#update(progress, segment, record.logStartOffset, floorMs)
    if (sinceMs === undefined) return
    const isHere = replicas.find(segment.id) !== undefined
    const isInStore = segment.archive.length > 0 || isDiskless(segment) || isTieredTopic(topic)
    const oldest = { sinceMs, name: `${topic.name}-${id.index}` }
    if (isHere && sinceMs < scan.disk.sinceMs) scan.disk = oldest
    if (isInStore && sinceMs < scan.store.sinceMs) scan.store = oldest
    if (segment.sealReason === 'compaction' && progress.read !== segment.id)
      scan.unread.push({ ...led, segment, progress, isHere })
    // The wait spares the rewrite if later trims delete the whole segment.
    if (segment.state === 'sealed' && sinceMs + this.#waitMs <= logManager.io.clock.monotonicMs())
      scan.due.push({ ...led, onErased: offset => advance(progress, offset) })
  }

  /** Reads in the background how far the scan's rewritten segments are erased. */
  read({ unread }: TrimScan, fail: (error: unknown) => void): void {
    // Replicas come first, so that a store that does not respond holds back only its own metric.
    this.#unread = unread.toSorted((a, b) => Number(a.isHere) - Number(b.isHere))
    this.#reading ??= this.#readAll()
      .catch(fail)
      .finally(() => {
        this.#reading = null
      })
  }

  /** Resolves when no read is under way. Call it after the lifetime has ended. */
  async settle(): Promise<void> {
    await this.#reading
  }

  /** Returns the age of the oldest trim that is not erased, if there is one. */
  #update(progress: Progress, { base }: Segment, start: Offset, floorMs: number): number | undefined {
    advance(progress, base)
    const { trims, erasedTo } = progress
    const newest = trims.at(-1)
    if (start > (newest?.start ?? erasedTo)) {
      const joins =
        newest !== undefined && (floorMs - newest.sinceMs < this.#waitMs * joinShare || trims.length >= trimsMax)
      if (joins) newest.start = start
      else trims.push({ start, sinceMs: floorMs })
    }
    return trims[0]?.sinceMs
  }

  async #readAll(): Promise<void> {
    let unexpected: unknown
    for (let one = this.#unread.pop(); one !== undefined && !this.#lifetime.isOver; one = this.#unread.pop()) {
      const { id, segment, progress } = one
      if (progress.read === segment.id) continue
      const first = await firstRecordOf(this.#deps, id, segment, () => this.#lifetime.check()).catch(error => {
        // The metric stays behind, and the next scan asks again.
        if (isFatal(error)) throw error
        if (!canWait(error)) unexpected = error
        return null
      })
      if (first === null) continue
      progress.read = segment.id
      advance(progress, first)
    }
    this.#lifetime.noteRun('check of erased records', unexpected)
  }
}

function advance(progress: Progress, offset: Offset): void {
  if (offset <= progress.erasedTo) return
  progress.erasedTo = offset
  progress.trims = progress.trims.filter(({ start }) => start > offset)
}
