/**
 * Brings sealed segments into the store, three at a time where the memory allows, so that one is read while two are sent. For each object, and whoever is killed in
 * between goes on from what the metadata says:
 *
 *     batches from the archived end on → put → its end is read back → setArchived
 *
 * A name is used once, so what nobody came to note in the metadata is only in the way, until the sweep. A node by itself uploads all; in a
 * cluster each what it is ordered (`upload-orders.ts`).
 */

import { BufferPool } from '../../base/buffer-pool.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { type ArchivedRange, archivedEnd, isStored, type PartitionId, type Segment } from '../../chain/segment.ts'
import type { ObjectPart } from '../../objects/object-format.ts'
import type { UploadReport } from '../api/services.ts'
import { isClosed } from './lifetime.ts'
import { ObjectPuts } from './object-puts.ts'
import { type ArchiveParts, type ArchiveTask, decided } from './parts.ts'
import { dueUploads, mayUpload, type Upload } from './upload-queue.ts'
import { ordersMax } from './upload-shares.ts'

const uploadsMax = 3
/** The stored segments of thin partitions end by the thousand, and take the time of a request each. */
const smallUploadsMax = 32
const smallBytesMax = 1 << 20
/** After a disk that did not give what it has, or a refusal; and after a store that did not keep what it got. */
const failedAgainMs = 60_000
const storeAgainMs = 3_600_000
/** Where a disk lacks something, nodes that may have it are waited for so long. Then the store gets what there is: it may be needed, too. */
const silentMsMax = 3_600_000
/** So long after the last upload was begun its memory is let go. */
const memoryMsMax = 60_000
/** Before the record is looked at again that others have changed. */
const staleMs = 50

export interface UploadHooks {
  /** Something may be put into the store at all. */
  readonly isOpen: () => boolean
  /** The object was read back: nobody needs to ask for its directory. */
  readonly onStored?: (key: string, part: ObjectPart) => void
  /** For the uploader of this node's stored segments, which needs no orders. */
  readonly cached?: {
    readonly due: () => Upload[]
    /** The journal has the segment, so it is not tried again from the cache copy. */
    readonly onFailed: (segment: SegmentId, why: string) => void
  }
}

export class Uploader implements ArchiveTask {
  readonly name = 'uploads to the object store'
  readonly #parts: ArchiveParts
  readonly #hooks: UploadHooks
  readonly #puts: ObjectPuts
  #ordered: ReadonlySet<SegmentId> = new Set()
  /** Segments that failed, until when. */
  readonly #postponed = new Map<SegmentId, number>()
  /** Segments that wait for other nodes, since when. */
  readonly #unanswered = new Map<SegmentId, number>()
  /** Memory of the objects, which the next ones take: to be given new pages costs a virtual machine more than the rest of an upload. */
  #pool: BufferPool | null = null
  #uploadedMs = Number.NEGATIVE_INFINITY

  constructor(parts: ArchiveParts, hooks: UploadHooks) {
    this.#parts = parts
    this.#hooks = hooks
    this.#puts = new ObjectPuts(parts, 'upload')
  }

  /** In the place of all earlier orders. An upload that is under way goes on to the end of its object. */
  order(segments: readonly SegmentId[]): void {
    this.#ordered = new Set(segments)
  }

  get report(): UploadReport {
    return { ordered: this.#ordered, postponed: new Set([...this.#postponed.keys()].slice(0, ordersMax)) }
  }

  /** Ends when nothing is due any more. */
  async look(): Promise<void> {
    const { settings, logs, clock } = this.#parts
    const pool = this.#pool ?? new BufferPool(uploadsMax * settings.objectBytes, logs.settings.wipesMemory)
    const underWay = new Map<SegmentId, Promise<void>>()
    let due: Upload[] = []
    const large = new Set<SegmentId>()
    const usualBytes = uploadsMax * settings.objectBytes + smallUploadsMax * smallBytesMax
    let roomBytes = withinBudget('objects', usualBytes)
    const hasRoom = () => large.size < uploadsMax && underWay.size < smallUploadsMax
    /** One always goes, whatever its size. */
    const fits = (bytes: number) => underWay.size === 0 || bytes <= roomBytes
    const next = () => {
      if (due.length === 0) due = this.#due().filter(({ segment }) => !underWay.has(segment))
      return due.shift()
    }
    try {
      for (;;) {
        for (let one = hasRoom() ? next() : undefined; one !== undefined; one = hasRoom() ? next() : undefined) {
          const { segment } = one
          const bytes = this.#hooks.cached && this.#record(one.partition, segment)?.bytes
          const heldBytes = Math.min(bytes ?? settings.objectBytes, settings.objectBytes)
          if (!fits(heldBytes)) {
            due.unshift(one)
            break
          }
          roomBytes -= heldBytes
          if (bytes === undefined || bytes > smallBytesMax) large.add(segment)
          this.#pool = pool
          this.#uploadedMs = clock.monotonicMs()
          underWay.set(
            segment,
            this.#tryUpload(one, pool).finally(() => {
              underWay.delete(segment)
              large.delete(segment)
              roomBytes += heldBytes
            }),
          )
        }
        if (underWay.size === 0) return
        await Promise.race(underWay.values())
      }
    } finally {
      // All have ended before the disk is closed.
      await Promise.allSettled(underWay.values())
      if (clock.monotonicMs() - this.#uploadedMs >= memoryMsMax) this.#pool = null
    }
  }

  #due(): Upload[] {
    const { node, topics, nodeId, copies, clock } = this.#parts
    if (!this.#hooks.isOpen()) return []
    const now = clock.monotonicMs()
    for (const [segment, untilMs] of this.#postponed) if (untilMs <= now) this.#postponed.delete(segment)
    for (const [segment, sinceMs] of this.#unanswered) {
      if (now - sinceMs > 2 * silentMsMax) this.#unanswered.delete(segment)
    }
    if (this.#hooks.cached !== undefined)
      return this.#hooks.cached.due().filter(one => !this.#postponed.has(one.segment))
    return dueUploads(node().metadata, topics(), nodeId, (partition, id) => {
      if (!this.#isOwn(id)) return false
      const copy = copies.logOf(partition).copies.find(one => one.id === id)
      return copy?.isFlushed === true && !this.#postponed.has(id)
    })
  }

  #isOwn(segment: SegmentId): boolean {
    return this.#hooks.cached !== undefined || this.#parts.node().isAlone || this.#ordered.has(segment)
  }

  async #tryUpload(upload: Upload, pool: BufferPool): Promise<void> {
    try {
      await this.#upload(upload, pool)
    } catch (error) {
      if (error instanceof Unwanted) return
      if (isClosed(error) || !(error instanceof Error) || error instanceof InvariantViolation) throw error
      // Whatever it is, other segments do not wait for it.
      this.#postpone(upload, failedAgainMs, `was not uploaded: ${error.message}`)
    }
  }

  #postpone({ topic, partition, segment }: Upload, delayMs: number, why: string): void {
    this.#postponed.set(segment, this.#parts.clock.monotonicMs() + delayMs)
    if (this.#hooks.cached !== undefined) this.#hooks.cached.onFailed(segment, why)
    else this.#problem(`the segment ${segment} of ${topic}-${partition.index} ${why}; it is tried again`)
  }

  #problem(what: string): void {
    this.#parts.report({ event: 'archive problem', what })
  }

  /** The next object of a segment; the one after it when others have had their turn. */
  async #upload(upload: Upload, pool: BufferPool): Promise<void> {
    const { copies, nextName } = this.#parts
    const { partition, topic } = upload
    const segment = this.#wanted(upload)
    if (!copies.logOf(partition).copies.some(({ id }) => id === segment.id) || !this.#isOwn(segment.id)) return
    const place = { partition, segment, from: archivedEnd(segment), to: segment.end as Offset }
    const check = (part: ObjectPart, isUnanswered: boolean) => {
      this.#wanted(upload)
      if (isStored(segment) && part.holes.length > 0) throw new TidelogError('CORRUPT', 'its cache copy is corrupt')
      if (isUnanswered && this.#mayWait(segment.id))
        throw new TidelogError('OVERLOADED', 'this disk lacks some of it, and the nodes that have it do not respond')
    }
    const stored = await this.#puts.put({ ...place, name: nextName(), check }, pool)
    for (const { from, to } of stored.lost) {
      this.#problem(
        `${topic}-${partition.index}: offsets ${from} to ${to - 1} are corrupt on this disk; the other records are uploaded, and the segment's files are kept`,
      )
    }
    // The seal file of a compacted segment lists no aborted transaction, though one may have left an empty batch.
    if (stored.isContradicted && segment.sealReason !== 'compaction') {
      this.#problem(
        `${topic}-${partition.index}: the aborted or open transactions in the seal file of segment ${segment.id} do not match its markers; the object goes by the markers`,
      )
    }
    if (!stored.isSound) {
      this.#postpone(upload, storeAgainMs, 'differs when it is read back from the object store')
      return
    }
    this.#hooks.onStored?.(stored.key, stored.part)
    await this.#note(upload, stored.range)
  }

  #mayWait(segment: SegmentId): boolean {
    const now = this.#parts.clock.monotonicMs()
    const sinceMs = this.#unanswered.get(segment) ?? now
    this.#unanswered.set(segment, sinceMs)
    return now - sinceMs < silentMsMax
  }

  /** The segment as its record is now; throws where it is not to be uploaded any more. */
  #wanted({ partition: id, segment: segmentId }: Upload): Segment {
    const partition = this.#parts.node().metadata.partition(id)
    const segment = partition?.chain.find(one => one.id === segmentId)
    if (partition === null || segment === undefined || !mayUpload(partition, segment) || !this.#hooks.isOpen())
      throw new Unwanted()
    // Its journal is closed.
    if (isStored(segment) && segment.replicas.length === 0) throw new Unwanted()
    return segment
  }

  /** From here on the metadata knows of the object, and readers may be sent there. */
  async #note(upload: Upload, range: ArchivedRange): Promise<void> {
    const { node, life } = this.#parts
    const { topicId, index } = upload.partition
    for (;;) {
      const { version } = node().metadata.partition(upload.partition) ?? {}
      const record = this.#record(upload.partition, upload.segment)
      const isNoted = record?.archive.some(({ object }) => object === range.object)
      if (version === undefined || record === undefined || isNoted || archivedEnd(record) !== range.base) return
      const archive = [...record.archive, range]
      const about = { topicId, partition: index, version, segment: record.id }
      const outcome = await decided(this.#parts, { do: 'setArchived', ...about, archive })
      if (outcome?.ok === true) return
      if (outcome !== null && outcome.error !== 'STALE') throw new TidelogError('REFUSED', outcome.message)
      await life.sleep(staleMs)
    }
  }

  #record(partition: PartitionId, segment: SegmentId): Segment | undefined {
    return this.#parts
      .node()
      .metadata.partition(partition)
      ?.chain.find(one => one.id === segment)
  }
}

/** Retention was faster, or the store is another cluster's by now: no error. */
class Unwanted extends Error {}
