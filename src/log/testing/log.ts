/**
 * A partition's log for tests, on a simulated disk, with stand-ins for those who decide about it: the metadata, where what a test
 * tells it is durable at once, and the chain's core of a node by itself, for which what is durable is committed.
 */

import assert from 'node:assert/strict'
import type { LeaderEpoch, Offset, SegmentId, TopicId } from '../../base/ids.ts'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { MemoryDisk, type MemoryDiskOptions } from '../../io/testing/disk.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { type BatchHeader, readBatchHeader } from '../../wire/record-batch.ts'
import { folderOfPartition } from '../disk/paths.ts'
import { DurableWriteTracker } from '../durable-write-tracker.ts'
import type { LogEvent } from '../log-hooks.ts'
import { LogManager, type LogManagerSettings } from '../log-manager.ts'
import { PartitionLog, type ReadRequest } from '../partition-log.ts'
import { byProducerId, checkBatch, type Verdict } from '../producers/producers.ts'
import type { SegmentRead } from '../reading/read.ts'
import { appendToReplica, dropReplica, openReplica, sealReplica } from '../replicas.ts'
import type { BatchInMemory, ReplicaRecord, SegmentReplica } from '../segments/segment-replica.ts'
import { identity, seededRandom, turn, until } from './journal.ts'

export const topicId = '11112222333344445555666677778888' as TopicId

export const smallManager: LogManagerSettings = {
  journal: {
    fileBytes: 16_384,
    firstFileBytes: 16_384,
    bytesMax: 16 * 16_384,
    sparesMax: 4,
    groupBytesMax: 8192,
    markDelayMs: 25,
  },
  cacheBytes: 1 << 20,
  // Nothing is flushed unless a test says so.
  flush: { runBytes: 1 << 20, runBytesMax: 1 << 20, thinBytes: 1 << 20, idleMs: 1 << 30 },
  openFilesMax: 100,
  acceptDataLoss: false,
  wipesMemory: true,
}

/** What the metadata knows of a partition. */
export class Chain {
  records: ReplicaRecord[]
  logStartOffset = 0 as Offset
  #nextId: number

  constructor(firstId = 1) {
    this.records = [openRecord(firstId, 0)]
    this.#nextId = firstId + 1
  }

  /** Ends the open segment and opens the next. */
  roll(active: { nextOffset: Offset; bytes: number; maxTimestamp: number }): ReplicaRecord {
    const { nextOffset: end, bytes, maxTimestamp } = active
    const sealed = { ...(this.records.at(-1) as ReplicaRecord), end, state: 'sealed' as const, bytes, maxTimestamp }
    const next = openRecord(this.#nextId++, end)
    this.records = [...this.records.slice(0, -1), sealed, next]
    return next
  }

  advance(offset: Offset): void {
    this.logStartOffset = offset
    this.records = this.records.map(record =>
      record.end !== null && record.end <= offset ? { ...record, state: 'deleting' } : record,
    )
  }

  /** The files of segments below the log start are gone. */
  drop(): void {
    this.records = this.records.filter(record => record.state !== 'deleting')
  }
}

function openRecord(id: number, base: number): ReplicaRecord {
  return {
    id: id as SegmentId,
    base: base as Offset,
    end: null,
    state: 'open',
    leaderEpoch: 0 as LeaderEpoch,
    createdAtMs: 0,
    bytes: 0,
    maxTimestamp: -1,
    facts: {
      topicId,
      partition: 0,
      epoch: 1,
      fenceEpoch: 1,
      leaderEpoch: 0 as LeaderEpoch,
      sealedEnd: null,
      producersAtBase: null,
      isOnDisk: false,
    },
  }
}

/** Numbers the writes to one disk's logs, and hears which are durable. */
export class TestWrites {
  readonly order: DurableWriteTracker
  #count = 0
  readonly #waiting: { readonly write: number; readonly done: () => void }[] = []

  constructor(logManager: LogManager) {
    this.order = new DurableWriteTracker(
      write => this.#settle(write),
      ({ write }) => this.#settle(write),
    )
    logManager.onCommitted = () => this.order.tell()
  }

  next(done: () => void = () => {}): number {
    this.#waiting.push({ write: ++this.#count, done })
    return this.#count
  }

  get isSettled(): boolean {
    return this.#waiting.length === 0
  }

  #settle(through: number): void {
    while (this.#waiting[0] !== undefined && this.#waiting[0].write <= through) this.#waiting.shift()?.done()
  }
}

export interface TestBatch {
  readonly header: BatchHeader
  readonly bytes: Buffer
}

export interface BatchDraft {
  readonly records?: number
  readonly fill?: number
  readonly timestampMs?: number
  readonly producerId?: number
  readonly sequence?: number
  readonly text?: string
}

export function testBatch(draft: BatchDraft = {}): TestBatch {
  const { records = 1, fill = 100, timestampMs = 1000, producerId = -1, sequence = -1, text = 'v' } = draft
  const values = Array.from({ length: records }, (_, i) => ({ value: text + '.'.repeat(fill) + i, timestampMs }))
  const bytes = buildBatch(values, { producerId, producerEpoch: producerId < 0 ? -1 : 0, baseSequence: sequence })
  return { header: readBatchHeader(bytes), bytes }
}

/** A disk's log, of which partitions take their parts. */
export interface OpenLogManager {
  readonly disk: MemoryDisk
  readonly clock: ManualClock
  readonly logManager: LogManager
  readonly writes: TestWrites
  readonly reports: LogEvent[]
  readonly failures: Error[]
}

export async function openLogManager(
  disk: MemoryDisk,
  settings: Partial<LogManagerSettings> = {},
): Promise<OpenLogManager> {
  const clock = new ManualClock()
  const reports: LogEvent[] = []
  const failures: Error[] = []
  const logManager = await LogManager.open(
    { disk, clock, random: seededRandom(disk.operations + 1) },
    identity,
    { ...smallManager, ...settings },
    {
      report: event => void reports.push(event),
      fail: error => void failures.push(error),
      saveMetadata: async () => {},
    },
  )
  return { disk, clock, logManager, writes: new TestWrites(logManager), reports, failures }
}

export interface PartitionOptions {
  readonly index?: number
  readonly isRelaxed?: boolean
}

export interface NodeOptions extends PartitionOptions {
  readonly settings?: Partial<LogManagerSettings>
}

/** A partition's log and those who decide about it. */
export class TestPartition {
  readonly disk: MemoryDisk
  readonly clock: ManualClock
  readonly logManager: LogManager
  readonly reports: LogEvent[]
  readonly failures: Error[]
  readonly chain: Chain
  readonly log: PartitionLog
  readonly #writes: TestWrites

  private constructor(
    { disk, clock, logManager, reports, failures, writes }: OpenLogManager,
    chain: Chain,
    log: PartitionLog,
  ) {
    this.disk = disk
    this.clock = clock
    this.logManager = logManager
    this.reports = reports
    this.failures = failures
    this.chain = chain
    this.log = log
    this.#writes = writes
  }

  /** The only partition of a disk, which flushes when it is told to. */
  static async open(disk: MemoryDisk, chain = new Chain(), options: NodeOptions = {}): Promise<TestPartition> {
    const opened = await openLogManager(disk, options.settings)
    // Two would be in each other's way: a test flushes by itself, or lets the flusher do it.
    opened.logManager.flusher.kick = () => {}
    const partition = await TestPartition.recover(opened, chain, options)
    opened.logManager.endRecovery()
    return partition
  }

  static fresh(options: NodeOptions = {}, disk: MemoryDiskOptions = {}): Promise<TestPartition> {
    return TestPartition.open(new MemoryDisk(disk), new Chain(), options)
  }

  static async recover(opened: OpenLogManager, chain: Chain, options: PartitionOptions = {}): Promise<TestPartition> {
    const { index = 0, isRelaxed = false } = options
    let isRecovered = false
    const log = await PartitionLog.recover(
      {
        logManager: opened.logManager,
        topicId,
        index,
        indexIntervalBytes: () => 300,
        isRelaxed: () => isRelaxed,
        committedEnd: ({ end }) => (isRecovered ? (end ?? log.highWatermark) : null),
        writes: opened.writes.order,
      },
      chain.records,
      chain.logStartOffset,
      new Set(await opened.disk.list(folderOfPartition(topicId, index))),
    )
    isRecovered = true
    const partition = new TestPartition(opened, chain, log)
    log.advanceTo(partition.open.nextOffset)
    return partition
  }

  get damage(): string[] {
    return this.reports.flatMap(event => (event.event === 'damage' ? [event.what] : []))
  }

  /** The end of the partition may be lost: nothing may be appended. */
  get isSuspect(): boolean {
    return this.open.progress.suspect
  }

  get open(): SegmentReplica {
    const segment = this.log.replicas.at(-1)
    assert.ok(segment !== undefined && segment.end === null)
    return segment
  }

  append({ header, bytes }: TestBatch, onAcknowledged: () => void = () => {}): BatchInMemory {
    const { open } = this
    const batch = { header, bytes: ropeOf(Buffer.from(bytes)), base: open.nextOffset }
    const write = this.#writes.next(() => {
      if (!open.isDropped) this.log.advanceTo(appended.end)
      onAcknowledged()
    })
    const appended = appendToReplica(this.log, open, batch, write)
    return appended
  }

  /** Appends and waits for the acknowledgement. */
  async acknowledged(batch: TestBatch): Promise<BatchInMemory> {
    const done = Promise.withResolvers<void>()
    const appended = this.append(batch, done.resolve)
    await done.promise
    return appended
  }

  /** Ends the open segment and opens the next one. */
  async roll(): Promise<void> {
    await until(() => this.#writes.isSettled, 'what is in flight')
    const { open } = this
    const { id, base, leaderEpoch } = this.chain.roll(open)
    const producers = this.log.producersOf(open)
    sealReplica(this.log, open, base, this.#writes.next())
    openReplica(this.log, { id, base, epoch: 1, leaderEpoch, producers }, this.#writes.next())
  }

  /** Gives up copies, and resolves when their files are gone. */
  async drop(segments: readonly SegmentReplica[]): Promise<void> {
    const dropped = segments.map(segment => {
      const { promise, resolve, reject } = Promise.withResolvers<void>()
      dropReplica(this.log, segment, this.#writes.next(), remove => void remove().then(resolve, reject))
      return promise
    })
    await Promise.all(dropped)
  }

  /** Moves the log start, and deletes what lies below it, as the metadata and the core do one after the other. */
  async trim(offset: number): Promise<void> {
    this.chain.advance(offset as Offset)
    this.log.advanceStart(offset as Offset)
    await this.dropDeleted()
  }

  /** What is left of a deletion. */
  async dropDeleted(): Promise<void> {
    const ids = new Set(this.chain.records.flatMap(({ id, state }) => (state === 'deleting' ? [id] : [])))
    await this.drop(this.log.replicas.filter(({ id }) => ids.has(id)))
    this.chain.drop()
  }

  /** Whole batches from an offset on, of the segment that has it. */
  read(request: ReadRequest): SegmentRead | Promise<SegmentRead> {
    const segment = this.log.replicaAt(request.from)
    assert.ok(segment !== null)
    return this.log.readReplica(segment, request, this.log.highWatermark)
  }

  check({ header }: TestBatch): Verdict {
    return checkBatch(byProducerId(this.log.producersOf(this.open) ?? []), header, null)
  }

  /** All batches from the log start on, with where reads said that something is lost. */
  async readAll(): Promise<{ batches: { base: number; end: number; bytes: Buffer }[]; lost: number[] }> {
    const { logStartOffset, highWatermark } = this.log
    const batches: { base: number; end: number; bytes: Buffer }[] = []
    const lost: number[] = []
    for (let from = logStartOffset as number; from < highWatermark; ) {
      const read = await this.read({ from: from as Offset, bytesMax: 1 << 20, minOne: true })
      if (read.error === 'CORRUPT_MESSAGE') {
        lost.push(from++)
        continue
      }
      const bytes = flattenRope(read.records)
      assert.ok(bytes.length > 0, `nothing at ${from}, below the high watermark ${highWatermark}`)
      for (let at = 0; at < bytes.length; ) {
        const header = readBatchHeader(bytes, at)
        const end = header.baseOffset + header.lastOffsetDelta + 1
        assert.ok(end > from, `a read at ${from} gives a batch that ends at ${end}`)
        batches.push({ base: header.baseOffset, end, bytes: Buffer.from(bytes.subarray(at, at + header.bytes)) })
        from = end
        at += header.bytes
      }
      read.release?.()
    }
    return { batches, lost }
  }

  /** Flushes all that is durable, and seals what is complete. */
  async flush(): Promise<void> {
    for (let left = 100; this.log.flush.needsFlush && left > 0; left--) await this.log.flush.flushNext(1 << 20)
    assert.ok(!this.log.flush.needsFlush, 'everything is flushed')
    await this.settled()
  }

  /** Lets the flusher do what it finds to do: seals, runs that are long enough, the journal's old files. */
  async letFlusherRun(): Promise<void> {
    const flusher: { kick?: () => void } = this.logManager.flusher
    const { kick } = flusher
    delete flusher.kick
    this.logManager.flusher.kick()
    for (let i = 0; i < 60; i++) await turn()
    if (kick !== undefined) flusher.kick = kick
    await this.settled()
  }

  /** Checkpoints are on their way into the journal after a flush. */
  async settled(): Promise<void> {
    this.logManager.journal.writeRiders()
    const { journal } = this.logManager
    await until(() => journal.durableThrough === journal.nextGroupSeq - 1, 'the journal at rest')
    for (let i = 0; i < 10; i++) await turn()
  }

  async close(): Promise<void> {
    await this.logManager.close()
  }

  /** The next process, after a kill with nothing in flight. */
  async restart(options: NodeOptions = {}): Promise<TestPartition> {
    await this.settled()
    return TestPartition.open(this.disk.kill({}), this.chain, options)
  }
}

/** Makes the journal forget what the segment files have, as a long life does. */
export async function trimmed(t: TestPartition): Promise<void> {
  for (const file of t.logManager.files.live) file.pins = 0
  for (let i = 0; i < 6; i++) {
    const { durableThrough } = t.logManager.journal
    for (let j = 0; j < 8; j++) {
      const body = Buffer.alloc(2000)
      t.logManager.journal.append({
        kind: 4,
        segmentId: 0,
        base: 0,
        end: 0,
        body: { chunks: [body], length: body.length },
        placed() {},
        written() {},
        durable() {},
      })
    }
    await until(() => t.logManager.journal.durableThrough > durableThrough)
    await t.settled()
  }
  await t.letFlusherRun()
  assert.ok((t.logManager.files.live[0]?.seq ?? 0) > 2, 'the first files are gone')
}

/** A batch as it is stored: with its offset and the epoch. */
export function storedAt(base: number, { bytes }: TestBatch): Buffer {
  const stored = Buffer.from(bytes)
  stored.writeBigInt64BE(BigInt(base), 0)
  stored.writeInt32BE(0, 12)
  return stored
}
