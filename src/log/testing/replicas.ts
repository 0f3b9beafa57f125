/** A partition's copies as a member of a cluster has them. */
import assert from 'node:assert/strict'
import type { LeaderEpoch, Offset, SegmentId } from '../../base/ids.ts'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { folderOfPartition } from '../disk/paths.ts'
import type { LogEvent } from '../log-hooks.ts'
import type { LogManager, LogManagerSettings } from '../log-manager.ts'
import { PartitionLog } from '../partition-log.ts'
import { noHistory, type ProducerState } from '../producers/producers.ts'
import {
  appendToReplica,
  dropReplica,
  fenceReplica,
  openReplica,
  sealReplica,
  truncateReplica,
  updateReplica,
} from '../replicas.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import { rest, until } from './journal.ts'
import { type OpenLogManager, openLogManager, smallManager, type TestBatch, testBatch, topicId } from './log.ts'

export const producer: ProducerState = { producerId: 7, epoch: 0, seenAtMs: 1, batches: [], ...noHistory }

/** A partition of which this disk holds copies, as the chain's core of a member of a cluster would write them. */
export class Copies {
  readonly #opened: OpenLogManager
  readonly log: PartitionLog
  committed = Number.POSITIVE_INFINITY
  /** Segments of which nothing is committed. */
  readonly stuck = new Set<number>()

  private constructor(opened: OpenLogManager, log: PartitionLog) {
    this.#opened = opened
    this.log = log
  }

  /** `committedAtStart`: null where nobody knows it before the node has heard of others. */
  static async open(
    disk = new MemoryDisk({}),
    settings: Partial<LogManagerSettings> = {},
    committedAtStart: number | null = null,
  ): Promise<Copies> {
    const opened = await openLogManager(disk, {
      journal: { ...smallManager.journal, recordsReplicas: true },
      ...settings,
    })
    const { logManager, writes } = opened
    logManager.flusher.kick = () => {}
    let self: Copies | null = null
    const log = await PartitionLog.recover(
      {
        logManager,
        topicId,
        index: 0,
        indexIntervalBytes: () => 300,
        isRelaxed: () => false,
        writes: writes.order,
        committedEnd: segment => {
          if (self?.stuck.has(segment.id)) return segment.base
          const committed = self?.committed ?? committedAtStart
          return committed === null ? null : (Math.min(segment.durableEnd, committed) as Offset)
        },
      },
      logManager.findings.foundReplicas().map(replica => ({
        id: replica.id,
        base: replica.base,
        end: replica.sealedEnd,
        state: replica.sealedEnd === null ? ('open' as const) : ('sealed' as const),
        leaderEpoch: replica.leaderEpoch as LeaderEpoch,
        createdAtMs: 0,
        bytes: 0,
        maxTimestamp: -1,
        facts: replica,
      })),
      0 as Offset,
      new Set(await disk.list(folderOfPartition(topicId, 0))),
    )
    logManager.endRecovery()
    self = new Copies(opened, log)
    return self
  }

  get logManager(): LogManager {
    return this.#opened.logManager
  }

  get damage(): LogEvent[] {
    return this.#opened.reports.filter(({ event }) => event === 'damage')
  }

  copy(id: number): SegmentReplica {
    const found = this.log.replicas.find(segment => segment.id === id)
    assert.ok(found, `there is a copy of segment ${id}`)
    return found
  }

  begin(
    id: number,
    base = 0,
    producers: readonly ProducerState[] | null = [producer],
    leaderEpoch = 3,
  ): SegmentReplica {
    const epochs = { epoch: id, leaderEpoch: leaderEpoch as LeaderEpoch }
    const replica = { id: id as SegmentId, base: base as Offset, ...epochs, producers }
    return openReplica(this.log, replica, this.#opened.writes.next())
  }

  append(segment: SegmentReplica, batch: TestBatch = testBatch(), onDurable = () => {}): void {
    const bytes = ropeOf(Buffer.from(batch.bytes))
    appendToReplica(
      this.log,
      segment,
      { header: batch.header, bytes, base: segment.nextOffset },
      this.#opened.writes.next(onDurable),
    )
  }

  cut(segment: SegmentReplica, end: number): void {
    truncateReplica(this.log, segment, end as Offset, this.#opened.writes.next())
  }

  fence(segment: SegmentReplica, epoch: number): void {
    fenceReplica(this.log, segment, epoch, this.#opened.writes.next())
  }

  seal(segment: SegmentReplica): void {
    sealReplica(this.log, segment, segment.nextOffset, this.#opened.writes.next())
  }

  learn(segment: SegmentReplica, epoch: number, producers: readonly ProducerState[]): void {
    updateReplica(this.log, segment, { epoch, producers }, this.#opened.writes.next())
  }

  /** Resolves when its files are gone. */
  drop(segment: SegmentReplica): Promise<void> {
    return new Promise((resolve, reject) => {
      dropReplica(this.log, segment, this.#opened.writes.next(), remove => void remove().then(resolve, reject))
    })
  }

  /** Its files go when `remove` is called. */
  dropForLater(segment: SegmentReplica): Promise<() => Promise<void>> {
    return new Promise(resolve => dropReplica(this.log, segment, this.#opened.writes.next(), resolve))
  }

  /** The process ends before its files go. */
  dropInPart(segment: SegmentReplica): void {
    dropReplica(this.log, segment, this.#opened.writes.next(), () => {})
  }

  async settled(): Promise<void> {
    await until(() => this.#opened.writes.isSettled, 'everything durable')
    await rest()
  }

  async flush(): Promise<void> {
    await this.settled()
    while (await this.log.flush.flushNext(1 << 20));
    this.logManager.journal.writeRiders()
    await rest()
  }

  /** Lets the flusher do what it finds to do, until it rests. */
  async letFlusherRun(): Promise<void> {
    const { flusher } = this.logManager
    const { kick } = flusher
    delete (flusher as { kick?: unknown }).kick
    flusher.kick()
    await rest(60)
    flusher.kick = kick
    this.logManager.journal.writeRiders()
    await rest()
  }

  async offsets(segment: SegmentReplica): Promise<number[]> {
    const found: number[] = []
    for (let from = segment.base as number; from < segment.nextOffset; ) {
      const request = { from: from as Offset, bytesMax: 1 << 20, minOne: true }
      const read = await this.log.readReplica(segment, request, segment.nextOffset)
      assert.equal(read.error, 'NONE')
      const bytes = flattenRope(read.records)
      for (let at = 0; at < bytes.length; at += readBatchHeader(bytes, at).bytes) {
        const { baseOffset, lastOffsetDelta } = readBatchHeader(bytes, at)
        found.push(baseOffset)
        from = baseOffset + lastOffsetDelta + 1
      }
    }
    return found
  }

  async restart(): Promise<Copies> {
    await this.settled()
    return Copies.open(this.#opened.disk.kill({}))
  }

  get disk(): MemoryDisk {
    return this.#opened.disk
  }
}
