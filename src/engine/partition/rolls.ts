/**
 * Decides when a partition's open segment is rolled, by age or by a limit. The replication core (`chain/`) carries out
 * the roll, and also checks `segment.bytes` and `tidelog.segment.records` for each batch.
 */
import type { Offset } from '../../base/ids.ts'
import type { SealReason } from '../../chain/segment.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import type { Batch } from '../api/storage.ts'
import type { PartitionState } from './state.ts'

/** The maximum number of offsets in one segment, as in Kafka. */
const segmentOffsetsMax = 0x7fff_ffff
/** The maximum number of aborted transactions in one segment, because an open segment keeps them in memory. */
const segmentAbortedMax = 20_000
/** The same maximum while all open segments together have more than their memory budget allows. */
const crowdedAbortedMax = 500
/** A requested roll that has not happened is requested again after this time. */
const rollAgainMs = 1000
/**
 * DeleteRecords does not roll a segment smaller than this, because Kafka Streams deletes all records of its internal
 * topics twice a minute.
 */
const deletedBytesMin = 1 << 20
/**
 * How long DeleteRecords waits for its roll. On a full disk, a roll first waits some seconds for batches that cannot be
 * written.
 */
const deletedRollMsMax = 10_000

export class SegmentRoller {
  /**
   * When the newest batch arrived, or when the partition was opened if none has since. Records without timestamps age
   * from this time.
   */
  appendedAtMs: number
  readonly #state: PartitionState
  readonly #jitter: number
  /** The segment whose roll was requested, and when. */
  #rolling: { readonly segment: number; readonly askedMs: number } | null = null

  constructor(state: PartitionState, openedAtMs: number) {
    const { id } = state
    this.#state = state
    this.appendedAtMs = openedAtMs
    // Spreads the rolls of partitions that were created together; fixed per partition, so that a restart changes nothing.
    this.#jitter = ((Number.parseInt(id.topicId.slice(-6), 16) + id.index * 7919) % 1000) / 1000
  }

  /**
   * Requests a roll if the open segment cannot take this batch. The replication core holds back batches that arrive
   * during the roll.
   */
  rollBefore(batch: Batch): void {
    const open = this.#state.open
    if (open !== null && this.#isDueFor(open, batch)) this.#roll(open, 'size')
  }

  /** Whether the open segment is full for this batch. */
  #isDueFor(open: SegmentReplica, batch: Batch): boolean {
    if (open.isEmpty) return false
    const records = open.nextOffset - open.base
    const { memory } = this.#state.log.logManager.descriptors
    return (
      records + batch.header.lastOffsetDelta > segmentOffsetsMax ||
      open.abortedCount >= (memory.hasTooManyAborted ? crowdedAbortedMax : segmentAbortedMax) ||
      this.#isAged(open)
    )
  }

  /**
   * Rolls a segment that is full without an append, because its limits were lowered or the node stopped before sealing
   * it.
   */
  rollIfFull(): void {
    const open = this.#state.open
    if (open === null || open.isEmpty || open.progress.suspect) return
    const { segmentBytes, segmentRecords } = this.#state.deps.settings()
    const hasAllRecords = segmentRecords > 0 && open.nextOffset - open.base >= segmentRecords
    if (hasAllRecords || open.bytes >= segmentBytes) this.#roll(open, 'size')
  }

  #isAged({ createdAtMs }: SegmentReplica): boolean {
    const { segmentMs, segmentJitterMs } = this.#state.deps.settings()
    return (
      this.#state.deps.clock.nowMs() - createdAtMs >= segmentMs - Math.min(segmentJitterMs * this.#jitter, segmentMs)
    )
  }

  #roll({ id }: SegmentReplica, reason: SealReason): void {
    const now = this.#state.deps.clock.monotonicMs()
    if (this.#rolling?.segment === id && now - this.#rolling.askedMs < rollAgainMs) return
    this.#rolling = { segment: id, askedMs: now }
    this.#state.node.partitions.roll(this.#state.id, reason)
  }

  /**
   * Rolls the open segment if it is old enough. If all its records are older than `retentionMs`, returns a promise that
   * resolves after the roll.
   */
  rollIfOld(open: SegmentReplica, retentionMs: number, nowMs: number): Promise<void> | null {
    if (open.isEmpty || open.progress.suspect) return null
    const { calendar } = this.#state.deps.clock
    const stampedMs = open.maxTimestamp >= 0 ? open.maxTimestamp : this.appendedAtMs
    const newestMs = calendar?.arrivalMs(this.#state.id, open.nextOffset - 1) ?? stampedMs
    if (retentionMs >= 0 && nowMs - newestMs > retentionMs) return this.#rolled(open, 'age', rollAgainMs)
    // A test's clock waits for this roll too, because it may make compaction due.
    if (calendar?.isMoved() === true && this.#isAged(open)) return this.#rolled(open, 'age', rollAgainMs)
    if (this.#isAged(open)) this.#roll(open, 'age')
    else this.rollIfFull()
    return null
  }

  /**
   * Rolls the open segment if all its committed records are below `start`, because only a sealed segment can be deleted
   * from disk. Returns a promise for that roll.
   */
  rollIfDeleted(start: Offset): Promise<void> | null {
    const open = this.#state.open
    if (open === null || open.bytes < deletedBytesMin || this.#state.highWatermark > start || open.progress.suspect)
      return null
    return this.#rolled(open, 'size', deletedRollMsMax)
  }

  /**
   * Rolls the open segment if it begins with deleted records, so that it can be deleted. The segment's age paces this,
   * because it is the same after a restart and at a new leader.
   */
  rollToErase(open: SegmentReplica, openedBeforeMs: number): void {
    const { logStartOffset, last, log } = this.#state
    const isDue = open.base < logStartOffset && last !== null && last.createdAtMs <= openedBeforeMs
    const { room, spaceMonitor, settings } = log.logManager
    // A roll writes the segment's file, so require enough free space that this cannot fill the disk.
    const hasSpace = (spaceMonitor.space?.freeBytes ?? 0) >= open.unflushedBytes + settings.journal.fileBytes
    if (isDue && hasSpace && !room.isFull && !open.isEmpty && !open.progress.suspect) this.#roll(open, 'age')
  }

  async seal(): Promise<void> {
    const open = this.#state.open
    if (this.#state.isClosed || open === null || open.isEmpty || open.progress.suspect || !this.#state.isReady) return
    await this.#rolled(open, 'size', Number.POSITIVE_INFINITY)
  }

  /** Requests a roll. Resolves when the segment is sealed, when this node no longer writes it, or after `waitMs`. */
  #rolled(open: SegmentReplica, reason: SealReason, waitMs: number): Promise<void> {
    const isOver = () => this.#state.isClosed || this.#state.last?.id !== open.id || !this.#state.isReady
    return new Promise(resolve => {
      const end = () => {
        stop()
        timer?.cancel()
        resolve()
      }
      const stop = this.#state.onChange(() => {
        if (isOver()) end()
      })
      const timer = waitMs === Number.POSITIVE_INFINITY ? null : this.#state.deps.clock.setTimer(waitMs, end)
      this.#roll(open, reason)
    })
  }
}
