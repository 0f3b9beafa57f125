/**
 * Uploads sealed segments to the object store, three at a time if memory allows, so that one is read from disk while
 * two are sent. Each object goes through these steps, and after a crash the upload resumes from what the metadata
 * records:
 *
 *     read batches from the uploaded end → put → read the object's tail back → setArchived
 *
 * An object name is used only once, so an object that was never recorded in the metadata only takes up space until the
 * sweep deletes it. A standalone broker uploads all segments. In a cluster, each node uploads those assigned to it
 * (`upload-assigner.ts`).
 */

import { BufferPool } from '../../base/buffer-pool.ts'
import { isClosed, TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { isDiskless, type PartitionId, type Segment, uploadedEnd } from '../../chain/segment.ts'
import type { ObjectPart } from '../../objects/object-format.ts'
import type { UploadReport } from '../api/services.ts'
import type { TieringDeps, TieringTask } from './deps.ts'
import { ObjectUploader } from './object-uploader.ts'
import { recordObjects } from './record-objects.ts'
import { dueUploads, mayUpload, type Upload } from './upload-queue.ts'
import { ordersMax } from './upload-shares.ts'

const uploadsMax = 3
/**
 * Low-traffic diskless partitions seal small segments by the thousand, and each upload takes one request's latency, so
 * more of them run at once.
 */
const smallUploadsMax = 32
const smallBytesMax = 1 << 20
/**
 * Retry delays for an upload: `failedAgainMs` after a failed disk read or a refusal, and `storeAgainMs` after the store
 * returned other bytes than were uploaded.
 */
const failedAgainMs = 60_000
const storeAgainMs = 3_600_000
/**
 * How long an upload waits for unresponsive nodes that may have records missing on this disk. After that it uploads the
 * available records, because those need protection too.
 */
const silentMsMax = 3_600_000
/** The buffer pool is freed this long after the last upload started. */
const memoryMsMax = 60_000

export interface UploadHooks {
  /** Whether uploads to the store are allowed at all. */
  readonly isOpen: () => boolean
  /**
   * Called after an object was read back, with its directory (index of contents), so that readers need not fetch the
   * directory.
   */
  readonly onStored?: (key: string, part: ObjectPart) => void
  /**
   * Set only for the uploader of this node's diskless segments, which uploads from cache copies and needs no
   * assignments.
   */
  readonly cached?: {
    readonly due: () => Upload[]
    /** Called when an upload fails. The journal has the segment, so the upload is not retried from the cache copy. */
    readonly onFailed: (segment: SegmentId, why: string) => void
  }
}

export class SegmentUploader implements TieringTask {
  readonly name = 'uploads to the object store'
  readonly #deps: TieringDeps
  readonly #hooks: UploadHooks
  readonly #puts: ObjectUploader
  #ordered: ReadonlySet<SegmentId> = new Set()
  /** Segments whose upload failed, each with the time of its next attempt. */
  readonly #postponed = new Map<SegmentId, number>()
  /** Segments whose upload waits for records from unresponsive nodes, each with the time at which the wait began. */
  readonly #unanswered = new Map<SegmentId, number>()
  /**
   * Buffers are reused between objects, because on a virtual machine, faulting in new pages costs more than the rest of
   * an upload.
   */
  #pool: BufferPool | null = null
  #uploadedMs = Number.NEGATIVE_INFINITY

  constructor(deps: TieringDeps, hooks: UploadHooks) {
    this.#deps = deps
    this.#hooks = hooks
    this.#puts = new ObjectUploader(deps, 'upload')
  }

  /**
   * Sets the segments that this node must upload, replacing all earlier assignments. An upload in progress still
   * finishes its current object.
   */
  order(segments: readonly SegmentId[]): void {
    this.#ordered = new Set(segments)
  }

  get report(): UploadReport {
    return { ordered: this.#ordered, postponed: new Set([...this.#postponed.keys()].slice(0, ordersMax)) }
  }

  /** Runs uploads until none is due. */
  async check(): Promise<void> {
    const { settings, logs, clock } = this.#deps
    const pool = this.#pool ?? new BufferPool(uploadsMax * settings.objectBytes, logs.settings.wipesMemory)
    const underWay = new Map<SegmentId, Promise<void>>()
    let due: Upload[] = []
    const large = new Set<SegmentId>()
    const usualBytes = uploadsMax * settings.objectBytes + smallUploadsMax * smallBytesMax
    let roomBytes = withinBudget('objects', usualBytes)
    const hasRoom = () => large.size < uploadsMax && underWay.size < smallUploadsMax
    /** One upload is always allowed, whatever its size. */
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
      // All uploads must have ended before the disk is closed.
      await Promise.allSettled(underWay.values())
      if (clock.monotonicMs() - this.#uploadedMs >= memoryMsMax) this.#pool = null
    }
  }

  #due(): Upload[] {
    const { node, topics, nodeId, replicas, clock } = this.#deps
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
      const replica = replicas.logOf(partition).replicas.find(one => one.id === id)
      return replica?.isFlushed === true && !this.#postponed.has(id)
    })
  }

  #isOwn(segment: SegmentId): boolean {
    return this.#hooks.cached !== undefined || this.#deps.node().isAlone || this.#ordered.has(segment)
  }

  async #tryUpload(upload: Upload, pool: BufferPool): Promise<void> {
    try {
      await this.#upload(upload, pool)
    } catch (error) {
      if (error instanceof UploadAbandoned) return
      if (isClosed(error) || !(error instanceof Error) || error instanceof InvariantViolation) throw error
      // Whatever the error, it must not hold up other segments.
      this.#postpone(upload, failedAgainMs, `was not uploaded: ${error.message}`)
    }
  }

  #postpone({ topic, partition, segment }: Upload, delayMs: number, why: string): void {
    this.#postponed.set(segment, this.#deps.clock.monotonicMs() + delayMs)
    if (this.#hooks.cached !== undefined) this.#hooks.cached.onFailed(segment, why)
    else this.#problem(`the segment ${segment} of ${topic}-${partition.index} ${why}; it is tried again`)
  }

  #problem(what: string): void {
    this.#deps.report({ event: 'archive problem', what })
  }

  /**
   * Uploads the next object of a segment. If the segment needs further objects, it is queued again behind the other due
   * segments.
   */
  async #upload(upload: Upload, pool: BufferPool): Promise<void> {
    const { replicas, nextName } = this.#deps
    const { partition, topic } = upload
    const segment = this.#wanted(upload)
    if (!replicas.logOf(partition).replicas.some(({ id }) => id === segment.id) || !this.#isOwn(segment.id)) return
    const place = { partition, segment, from: uploadedEnd(segment), to: segment.end as Offset }
    const check = (part: ObjectPart, isUnanswered: boolean) => {
      this.#wanted(upload)
      if (isDiskless(segment) && part.holes.length > 0) throw new TidelogError('CORRUPT', 'its cache copy is corrupt')
      if (isUnanswered && this.#mayWait(segment.id))
        throw new TidelogError('OVERLOADED', 'this disk lacks some of it, and the nodes that have it do not respond')
    }
    const stored = await this.#puts.put({ ...place, name: nextName(), check }, pool)
    for (const { from, to } of stored.lost) {
      this.#problem(
        `${topic}-${partition.index}: offsets ${from} to ${to - 1} are corrupt on this disk; the other records are uploaded, and the segment's files are kept`,
      )
    }
    // Do not report compacted segments: their seal files list no aborted transactions, although one may have left an
    // empty batch.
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
    const { range } = stored
    await recordObjects(this.#deps, upload, range, now =>
      uploadedEnd(now) === range.base ? [...now.archive, range] : null,
    )
  }

  #mayWait(segment: SegmentId): boolean {
    const now = this.#deps.clock.monotonicMs()
    const sinceMs = this.#unanswered.get(segment) ?? now
    this.#unanswered.set(segment, sinceMs)
    return now - sinceMs < silentMsMax
  }

  /** Returns the segment's current metadata. Throws `UploadAbandoned` if the segment should no longer be uploaded. */
  #wanted({ partition: id, segment: segmentId }: Upload): Segment {
    const partition = this.#deps.node().metadata.partition(id)
    const segment = partition?.chain.find(one => one.id === segmentId)
    if (partition === null || segment === undefined || !mayUpload(partition, segment) || !this.#hooks.isOpen())
      throw new UploadAbandoned()
    // The journal that held this diskless segment is closed.
    if (isDiskless(segment) && segment.replicas.length === 0) throw new UploadAbandoned()
    return segment
  }

  #record(partition: PartitionId, segment: SegmentId): Segment | undefined {
    return this.#deps
      .node()
      .metadata.partition(partition)
      ?.chain.find(one => one.id === segment)
  }
}

/** Not a failure: retention removed the segment first, or another cluster instance now owns the store. */
class UploadAbandoned extends Error {}
