/**
 * One partition as requests see it, at any node of a cluster: appends in order (`admission.ts`), rolls, look-ups, retention. The
 * chain's core writes and replicates; the metadata decides about the chain, and says who leads. What the partition is follows from
 * these two each time it is asked: it keeps no state of its own that could fall behind them.
 */
import { TidelogError } from '../base/errors.ts'
import type { LeaderEpoch, NodeId, Offset } from '../base/ids.ts'
import { InvariantViolation } from '../base/invariant.ts'
import { emptyRope, type Rope } from '../base/rope.ts'
import type { ProduceResult } from '../chain/events.ts'
import { producerOf, producersOf } from '../chain/queries.ts'
import {
  archivedEnd,
  type PartitionId,
  type Partition as PartitionRecord,
  type SealReason,
  type Segment as SegmentRecord,
  segmentAt,
} from '../chain/segment.ts'
import { moveOf, replicasOf } from '../cluster/assignment.ts'
import type { Clock } from '../io/clock.ts'
import type { Compute } from '../io/compute.ts'
import type { PartitionLog } from '../log/partition-log.ts'
import { newestBatch } from '../log/producers.ts'
import type { SegmentRead } from '../log/read.ts'
import type { SegmentCopy } from '../log/segment-copy.ts'
import type { SegmentTransactions } from '../log/transactions.ts'
import type { Node } from '../node/node.ts'
import { NewPayload, type StoredCopies } from '../node/stored-copies.ts'
import { transactionPart } from '../wire/control-batch.ts'
import { type BatchHeader, logAppendTimeBit, readBatchHeaderOfRope, stampLogAppendTime } from '../wire/record-batch.ts'
import { Admission, refuse } from './admission.ts'
import type { Archive } from './archive/archive.ts'
import type { ArchivedReads } from './archive/archived-reads.ts'
import { comesAgain, gone, notLeader, refusalOf } from './chain-refusals.ts'
import { readWithRecords } from './compaction/compacted-reads.ts'
import { canWait } from './faults.ts'
import { endOfEpoch, epochOf } from './leader-epochs.ts'
import type { LookGate } from './look-gate.ts'
import { PartitionLookUps } from './partition-look-ups.ts'
import { PartitionRetention } from './partition-retention.ts'
import { markerBatch, PartitionTransactions } from './partition-transactions.ts'
import type { Retained } from './retained.ts'
import { retentionRules } from './retention-rules.ts'
import { placeOf } from './segment-place.ts'
import { SegmentTimes } from './segment-times.ts'
import type {
  AbortedTransaction,
  Acks,
  ActiveProducer,
  AppendOutcome,
  Batch,
  EpochEnd,
  FoundRecord,
  OpenTransaction,
  OtherCopies,
  PartitionStore,
  ReadOutcome,
  ReadRequest,
  SegmentFacts,
  Tiers,
  TransactionMarker,
} from './storage.ts'
import type { TopicSettings } from './topic-settings.ts'

export interface PartitionParts {
  readonly clock: Clock
  readonly compute: Compute
  /** The node's, of all its partitions. */
  readonly gate: LookGate
  readonly node: Node
  readonly copies: StoredCopies
  /** Null where there are no other nodes. */
  readonly others: () => OtherCopies | null
  readonly settings: () => TopicSettings
  /** Null without an object store. */
  readonly archive: Archive | null
  /** The disk cannot be trusted any more, or an invariant is broken; the process must stop. */
  readonly fail: (error: unknown) => void
}

/** Offsets of one segment, as Kafka bounds them. */
const segmentOffsetsMax = 0x7fff_ffff
/** Aborted transactions of an open segment are in memory. */
const segmentAbortedMax = 20_000
/** A roll that was asked for and did not come is asked for again. */
const rollAgainMs = 1000
const nobody = -1 as NodeId

export class Partition implements PartitionStore {
  readonly topicId: PartitionId['topicId']
  readonly index: number
  readonly traffic = { recordsIn: 0, bytesIn: 0, bytesOut: 0 }
  readonly #id: PartitionId
  readonly #parts: PartitionParts
  readonly #log: PartitionLog
  /** Each is made when it is first needed: of ten thousand partitions most are asked nothing soon after a start. */
  #madeTimes: SegmentTimes | null = null
  #madeAdmission: Admission | null = null
  #madeTransactions: PartitionTransactions | null = null
  readonly #archived: ArchivedReads | null
  readonly #listeners = new Set<() => void>()
  readonly #jitter: number
  /** When the newest batch came; after a start, no earlier than that. What has no timestamps grows old by it. */
  #appendedAtMs: number
  /** The segment whose end was asked for, and when. */
  #rolling: { readonly segment: number; readonly askedMs: number } | null = null
  /** Who led when it was last looked, and since which epoch. */
  #led: { readonly leader: NodeId; readonly epoch: number } | null = null
  #closed = false

  constructor(id: PartitionId, parts: PartitionParts) {
    this.topicId = id.topicId
    this.index = id.index
    this.#id = id
    this.#parts = parts
    this.#log = parts.copies.logOf(id)
    this.#archived = parts.archive?.readsOf(id, parts.others) ?? null
    this.#appendedAtMs = parts.clock.nowMs()
    // Spreads the rolls of partitions that were created together; fixed per partition, so that a restart changes nothing.
    this.#jitter = ((Number.parseInt(id.topicId.slice(-6), 16) + id.index * 7919) % 1000) / 1000
    this.#led = this.#leadership()
  }

  get log(): PartitionLog {
    return this.#log
  }

  get #times(): SegmentTimes {
    this.#madeTimes ??= new SegmentTimes(this.#log, this.#parts.compute)
    if (this.#closed) this.#madeTimes.close()
    return this.#madeTimes
  }

  get #transactions(): PartitionTransactions {
    this.#madeTransactions ??= new PartitionTransactions(this.#ownParts())
    return this.#madeTransactions
  }

  get #lookUps(): PartitionLookUps {
    return new PartitionLookUps({ ...this.#parts, ...this.#ownParts(), times: this.#times })
  }

  get #retention(): PartitionRetention {
    const { clock, node } = this.#parts
    return new PartitionRetention({
      id: this.#id,
      clock,
      node,
      log: this.#log,
      times: this.#times,
      record: () => this.#record,
      logStartOffset: () => this.logStartOffset,
      openBytes: () => this.#open?.bytes ?? 0,
      isClosed: () => this.#closed,
    })
  }

  #ownParts() {
    const { node, others } = this.#parts
    return { id: this.#id, node, others, log: this.#log, archived: this.#archived, record: () => this.#record }
  }

  /** Nothing is added to one that is made behind the close: `append` refuses first. */
  get #admission(): Admission {
    this.#madeAdmission ??= this.#newAdmission()
    return this.#madeAdmission
  }

  #newAdmission(): Admission {
    const { clock, compute, gate, settings, fail, node } = this.#parts
    return new Admission({
      clock,
      compute,
      gate,
      settings,
      fail,
      room: this.#log,
      ownEpoch: () => ([nobody, node.peer.nodeId].includes(this.leader) ? this.leaderEpoch : null),
      isOpenFor: batch => this.#isOpenFor(batch),
      take: (batch, acks, resolve) => this.#take(batch, acks, resolve),
    })
  }

  // ── who has it

  get leader(): NodeId {
    return this.#leadership()?.leader ?? nobody
  }

  get leaderEpoch(): LeaderEpoch {
    return this.#record?.leaderEpoch ?? (0 as LeaderEpoch)
  }

  get replicas(): readonly NodeId[] {
    const record = this.#record
    return record === null ? [] : replicasOf(record)
  }

  get inSyncReplicas(): readonly NodeId[] {
    const { nodes } = this.#parts.node.metadata
    const copies = this.#last?.replicas ?? []
    return copies.flatMap(({ nodeId }) => (nodes.get(nodeId)?.isUp === true ? [nodeId] : []))
  }

  get move(): PartitionStore['move'] {
    const record = this.#record
    return record === null ? null : moveOf(record)
  }

  get isReady(): boolean {
    return this.#parts.node.roleOf(this.#id) === 'writer'
  }

  async whenReady(): Promise<void> {
    while (!this.isReady && !this.#closed) {
      await new Promise<void>(resolve => {
        const stop = this.onChange(() => {
          stop()
          resolve()
        })
      })
    }
  }

  /** An open segment has a writer, as long as that boot of it lives. */
  #leadership(): { readonly leader: NodeId; readonly epoch: number } | null {
    const open = this.#last
    if (open === null || open.state !== 'open') return null
    const writer = this.#parts.node.metadata.nodes.get(open.writer)
    const isThere = writer?.isUp === true && writer.incarnation === open.writerIncarnation
    return isThere ? { leader: open.writer, epoch: open.leaderEpoch } : null
  }

  // ── where it is

  get logStartOffset(): Offset {
    return this.#record?.logStartOffset ?? this.#log.logStartOffset
  }

  get highWatermark(): Offset {
    if (this.#closed) return this.#log.highWatermark
    return Math.max(this.#parts.node.highWatermark(this.#id), this.logStartOffset) as Offset
  }

  get lastStableOffset(): Offset | null {
    const stable = this.#transactions.stableEnd(this.highWatermark)
    return stable === null ? null : (Math.max(stable, this.logStartOffset) as Offset)
  }

  get logEndOffset(): Offset {
    return this.#parts.node.logEnd(this.#id)
  }

  /** Segments below the log start are on their way out: Kafka does not count them either. */
  get storedBytes(): number {
    let bytes = 0
    for (const segment of this.#log.copies) {
      if (segment.end === null || segment.end > this.logStartOffset) bytes += segment.bytes
    }
    return bytes
  }

  get tiers(): Tiers | null {
    const chain = this.#record?.chain ?? []
    const storedEnd = chain.findLast(({ archive }) => archive.length > 0)
    if (storedEnd === undefined && !this.#parts.settings().isTiered) return null
    const here = new Set(this.#log.copies.map(({ id }) => id))
    const away = chain.findLast(({ id, end }) => end !== null && !here.has(id))
    return {
      localStart: Math.max(away?.end ?? 0, this.logStartOffset) as Offset,
      storedEnd: storedEnd === undefined ? null : archivedEnd(storedEnd),
    }
  }

  endOfEpoch(epoch: number): EpochEnd {
    return endOfEpoch(this.#epochs, epoch)
  }

  epochOf(offset: Offset): LeaderEpoch | -1 {
    return epochOf(this.#epochs, offset)
  }

  get #epochs() {
    return { segments: this.#record?.chain ?? [], logStartOffset: this.logStartOffset, nextOffset: this.logEndOffset }
  }

  producers(): readonly ActiveProducer[] {
    const { chain } = this.#parts.node
    const known = chain === null ? [] : producersOf(chain, this.#id)
    return Array.from(known, state => ({
      producerId: state.producerId,
      producerEpoch: state.epoch,
      lastSequence: newestBatch(state)?.lastSequence ?? -1,
      end: newestBatch(state)?.end ?? null,
      lastTimestampMs: state.seenAtMs,
      coordinatorEpoch: state.coordinatorEpoch,
      transactionStart: state.transactionStart,
    }))
  }

  openTransaction(producerId: number): OpenTransaction | null {
    return this.#transactions.openOf(producerId)
  }

  transactionsIn(within: Offset): Promise<SegmentTransactions | null> {
    return this.#transactions.ofOwnCopy(within)
  }

  mayHaveAborted(from: Offset): boolean {
    return this.#transactions.mayHaveAborted(from)
  }

  abortedIn(from: Offset, to: Offset): Promise<readonly AbortedTransaction[]> {
    return this.#transactions.abortedIn(from, to)
  }

  segments(): readonly SegmentFacts[] {
    const here = new Map(this.#log.copies.map(segment => [segment.id, segment]))
    return (this.#record?.chain ?? []).map(segment => {
      const { id, base, end, state, writer, writeEpoch, createdAtMs, sealReason } = segment
      const stored = end === null ? (here.get(id) ?? segment) : segment
      const { bytes } = stored
      const maxTimestamp = this.#times.maxTimestampOf(stored)
      const place = placeOf(segment)
      const copies = segment.complete ?? segment.replicas.map(({ nodeId }) => nodeId)
      return { id, base, end, state, writer, writeEpoch, bytes, maxTimestamp, createdAtMs, sealReason, place, copies }
    })
  }

  get #record(): PartitionRecord | null {
    return this.#parts.node.metadata.partition(this.#id)
  }

  get #last(): SegmentRecord | null {
    return this.#record?.chain.at(-1) ?? null
  }

  /** This node's copy of the unsealed segment. */
  get #open(): SegmentCopy | null {
    const id = this.#last?.id
    return this.#log.copies.findLast(segment => segment.id === id) ?? null
  }

  // ── appends

  append(batch: Batch, acks: Acks): Promise<AppendOutcome> {
    const refusal = this.#refuses(acks)
    if (refusal !== null) {
      this.#admission.miss(batch)
      return Promise.resolve(refusal)
    }
    return new Promise(resolve => this.#admission.add(batch, acks, resolve))
  }

  appendMarker(marker: TransactionMarker): Promise<AppendOutcome> {
    return this.append(markerBatch(marker, this.#parts.clock.nowMs()), -1)
  }

  #refuses(acks: Acks): AppendOutcome | null {
    if (this.#closed) return gone
    if (this.#open?.progress.suspect === true) {
      return refuse(
        'KAFKA_STORAGE_ERROR',
        'the end of this partition may be lost to corruption; it takes no records until the broker is started with --accept-data-loss',
      )
    }
    const { minInsyncReplicas } = this.#parts.settings()
    const copies = this.#last?.replicas.length ?? 0
    if (acks !== -1 || minInsyncReplicas <= copies) return null
    const there = copies === 1 ? 'there is one replica' : `there are ${copies} replicas`
    return refuse('NOT_ENOUGH_REPLICAS', `min.insync.replicas is ${minInsyncReplicas} and ${there}`)
  }

  /** The core holds what comes while a segment ends; only the order to end it is given here. */
  #isOpenFor(batch: Batch): boolean {
    const open = this.#open
    if (open !== null && this.#isDueFor(open, batch)) this.#roll(open, 'size')
    return true
  }

  /** Whether the open segment is full for this batch. */
  #isDueFor(open: SegmentCopy, batch: Batch): boolean {
    if (open.isEmpty) return false
    const settings = this.#parts.settings()
    const records = open.nextOffset - open.base
    return (
      open.bytes + batch.bytes.length > settings.segmentBytes ||
      (settings.segmentRecords > 0 && records >= settings.segmentRecords) ||
      records + batch.header.lastOffsetDelta > segmentOffsetsMax ||
      open.abortedCount >= segmentAbortedMax ||
      this.#isAged(open)
    )
  }

  #isAged({ createdAtMs }: SegmentCopy): boolean {
    const { segmentMs, segmentJitterMs } = this.#parts.settings()
    return this.#parts.clock.nowMs() - createdAtMs >= segmentMs - Math.min(segmentJitterMs * this.#jitter, segmentMs)
  }

  #roll({ id }: SegmentCopy, reason: SealReason): void {
    const now = this.#parts.clock.monotonicMs()
    if (this.#rolling?.segment === id && now - this.#rolling.askedMs < rollAgainMs) return
    this.#rolling = { segment: id, askedMs: now }
    this.#parts.node.roll(this.#id, reason)
  }

  #take(batch: Batch, acks: Acks, resolve: (outcome: AppendOutcome) => void): void {
    const { node, clock } = this.#parts
    const { producerId, producerEpoch } = batch.header
    if (this.#admission.isAfterMissed(batch.header)) {
      // Where the core knows the producer, it finds gaps by itself.
      const isKnown = node.chain !== null && producerOf(node.chain, this.#id, producerId)?.epoch === producerEpoch
      if (!isKnown) {
        resolve(refuse('OUT_OF_ORDER_SEQUENCE_NUMBER', 'an earlier batch of this producer was refused'))
        return
      }
    }
    this.#appendedAtMs = clock.nowMs()
    const { header, appendTimeMs } = this.#timed(batch)
    const { recordCount, lastOffsetDelta, crc, maxTimestamp, baseSequence } = header
    const bytes = batch.bytes.length
    const transaction = batch.transaction ?? transactionPart(header, batch.bytes)
    const payload = new NewPayload(header, batch.bytes)
    const base = acks === 0 ? this.logEndOffset : (0 as Offset)
    const records = lastOffsetDelta + 1
    const about = { records, bytes, crc, maxTimestamp, producerId, producerEpoch, baseSequence, transaction, payload }
    const toChain = batch.isOfOwnEpoch === true ? { ...about, isOfOwnEpoch: true } : about
    node.produce(this.#id, toChain, acks === -1 ? 'all' : acks, result => {
      resolve(this.#outcomeOf(result, batch, appendTimeMs))
    })
    this.traffic.recordsIn += recordCount
    this.traffic.bytesIn += bytes
    this.#log.store.appended.records += recordCount
    this.#log.store.appended.bytes += bytes
    if (acks !== 0) return
    // Nobody will say what became of it.
    payload.keep()
    resolve(this.#accepted(base, appendTimeMs))
  }

  /** Gives the batch this broker's time where the topic asks for it. These fields are under its checksum. */
  #timed({ header, bytes }: Batch): { header: BatchHeader; appendTimeMs: number } {
    if (this.#parts.settings().timestampType !== 'LogAppendTime') return { header, appendTimeMs: -1 }
    const now = this.#appendedAtMs
    return { header: stampLogAppendTime(bytes, header, now), appendTimeMs: now }
  }

  #accepted(baseOffset: Offset, logAppendTimeMs: number): AppendOutcome {
    return { error: 'NONE', baseOffset, logAppendTimeMs, logStartOffset: this.logStartOffset }
  }

  #outcomeOf(result: ProduceResult, batch: Batch, appendTimeMs: number): AppendOutcome {
    if (result.ok) return this.#accepted(result.base, appendTimeMs)
    if (this.#closed) return gone
    if (result.isDefinite && comesAgain(result.error)) this.#admission.miss(batch)
    return refusalOf(result.error)
  }

  // ── reads

  read(request: ReadRequest): Promise<ReadOutcome> | ReadOutcome {
    return readWithRecords(this.#record, request, one => this.#readOnce(one))
  }

  #readOnce(request: ReadRequest): Promise<ReadOutcome> | ReadOutcome {
    if (this.#closed) return this.#outcome('UNKNOWN_TOPIC_OR_PARTITION')
    const limit = this.#parts.node.readLimit(this.#id, request.from)
    switch (limit.kind) {
      case 'gone':
        return this.#outcome('OFFSET_OUT_OF_RANGE')
      case 'unknown':
        return this.#outcome('UNKNOWN_TOPIC_OR_PARTITION')
      case 'wait':
        return this.#outcome(this.#whyNotYet(request.from))
      case 'elsewhere':
      case 'archived':
        if ((request.to ?? Number.POSITIVE_INFINITY) <= request.from) return this.#outcome('NONE')
        if (request.isOfCopy === true) return this.#outcome('KAFKA_STORAGE_ERROR')
        return this.#archived?.covers(request.from) === true
          ? this.#readArchived(this.#archived, limit.holders, request)
          : this.#readElsewhere(limit.holders, request)
      case 'here':
        return this.#readHere(limit.segment, request, Math.min(limit.end, request.to ?? limit.end) as Offset)
    }
  }

  async #readElsewhere(holders: readonly NodeId[], request: ReadRequest): Promise<ReadOutcome> {
    const read = (await this.#parts.others()?.read(this.#id, holders, request)) ?? null
    if (this.#closed) return this.#outcome('UNKNOWN_TOPIC_OR_PARTITION')
    if (read === null) return this.#outcome('KAFKA_STORAGE_ERROR')
    this.traffic.bytesOut += read.records.length
    return this.#outcome('NONE', read.records)
  }

  async #readArchived(archived: ArchivedReads, holders: readonly NodeId[], request: ReadRequest): Promise<ReadOutcome> {
    const { error, records, ...more } = await archived.read(request, holders)
    this.traffic.bytesOut += records.length
    return { ...this.#outcome(this.#closed ? 'UNKNOWN_TOPIC_OR_PARTITION' : error, records), ...more }
  }

  /** A follower may not have heard of what is committed. */
  #whyNotYet(from: Offset): ReadOutcome['error'] {
    if (from <= this.highWatermark) return 'NONE'
    return this.isReady ? 'OFFSET_OUT_OF_RANGE' : 'OFFSET_NOT_AVAILABLE'
  }

  #readHere(id: number, request: ReadRequest, end: Offset): Promise<ReadOutcome> | ReadOutcome {
    const segment = this.#log.copies.findLast(one => one.id === id)
    if (segment === undefined) return this.#outcome('KAFKA_STORAGE_ERROR')
    if (end <= request.from) return this.#outcome('NONE')
    try {
      const read = this.#log.readCopy(segment, request, end)
      if (!(read instanceof Promise)) return this.#read(read, true)
      return read.then(
        done => this.#orArchived(this.#read(done, false), request),
        error => this.#orArchived(this.#unreadable(error), request),
      )
    } catch (error) {
      return this.#orArchived(this.#unreadable(error), request)
    }
  }

  /** What the disk has lost the store may have. */
  #orArchived(outcome: ReadOutcome, request: ReadRequest): Promise<ReadOutcome> | ReadOutcome {
    const isLost = outcome.error === 'CORRUPT_MESSAGE' || outcome.error === 'KAFKA_STORAGE_ERROR'
    if (!isLost || this.#archived?.covers(request.from) !== true) return outcome
    return this.#readArchived(this.#archived, [], request)
  }

  #read({ error, records, release }: SegmentRead, isFromMemory: boolean): ReadOutcome {
    const { reads } = this.#log.store
    const bytes = records.length
    this.traffic.bytesOut += bytes
    if (isFromMemory) {
      reads.hits++
      reads.hitBytes += bytes
    } else {
      reads.misses++
      reads.missBytes += bytes
    }
    const outcome = this.#outcome(error, records)
    return release === undefined ? outcome : { ...outcome, release }
  }

  #outcome(error: ReadOutcome['error'], records: Rope = emptyRope): ReadOutcome {
    return { error, records, highWatermark: this.highWatermark, logStartOffset: this.logStartOffset }
  }

  /** The disk did not give what it holds. What was deleted while it was read is no error of the disk. */
  #unreadable(error: unknown): ReadOutcome {
    if (error instanceof InvariantViolation) throw error
    if (this.#closed) return this.#outcome('UNKNOWN_TOPIC_OR_PARTITION')
    const isCorrupt = error instanceof TidelogError && error.code === 'CORRUPT'
    return this.#outcome(isCorrupt ? 'CORRUPT_MESSAGE' : 'KAFKA_STORAGE_ERROR')
  }

  /** By the header of its batch, so that of a batch the earliest is told. What cannot be read is not known. */
  async timeOf(offset: Offset): Promise<number | null> {
    if (this.#closed || offset < this.logStartOffset || offset >= this.highWatermark) return null
    // People look at this all the time, and each request to a store costs money: about when the segment began.
    const isOnlyArchived =
      this.#archived?.covers(offset) === true && this.#parts.node.readLimit(this.#id, offset).kind !== 'here'
    if (isOnlyArchived) return segmentAt(this.#record ?? { chain: [] }, offset)?.createdAtMs ?? null
    try {
      const { error, records, release } = await this.read({ from: offset, bytesMax: 1, minOne: true })
      const header = error === 'NONE' && records.length > 0 ? readBatchHeaderOfRope(records) : null
      release?.()
      if (header === null) return null
      const time = header.attributes & logAppendTimeBit ? header.maxTimestamp : header.baseTimestamp
      return time < 0 ? null : time
    } catch (error) {
      if (error instanceof InvariantViolation) throw error
      return null
    }
  }

  findByTime(timestampMs: number, within?: Offset): Promise<FoundRecord | null> {
    return this.#lookUps.findByTime(timestampMs, within)
  }

  findMaxTimestamp(within?: Offset): Promise<FoundRecord | null> {
    return this.#lookUps.findMaxTimestamp(within)
  }

  // ── what changes around it

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Readers of this node may see more. */
  advanced(highWatermark: Offset): void {
    this.#log.advanceTo(highWatermark)
    for (const listener of this.#listeners) listener()
  }

  /** The metadata has changed, of this partition or of the nodes. */
  recordChanged(): void {
    const start = this.logStartOffset
    // What lies below the start was committed, whether this node knows that by now or not.
    const { highWatermark } = this
    if (highWatermark > this.#log.highWatermark) this.#log.advanceTo(highWatermark)
    if (start > this.#log.logStartOffset) this.#log.advanceStart(start)
    const now = this.#leadership()
    const isSame = now?.leader === this.#led?.leader && now?.epoch === this.#led?.epoch
    this.#led = now
    if (!isSame) this.#madeAdmission?.leaderChanged()
    if (!isSame && !this.isReady) this.#madeAdmission?.refuseAll(notLeader, false)
    for (const listener of this.#listeners) listener()
  }

  /** The topic has other settings: what waits on the old ones looks again. */
  settingsChanged(): void {
    this.#madeAdmission?.drain()
  }

  /** No request is served any more; those that wait are answered. Does not touch what is stored. */
  close(): void {
    this.#closed = true
    this.#madeTimes?.close()
    this.#madeAdmission?.refuseAll(gone, true)
    for (const listener of this.#listeners) listener()
  }

  // ── what time asks for

  /** Ends the open segment where it is and opens the next; an empty one stays. Resolves when that has come about. */
  async seal(): Promise<void> {
    const open = this.#open
    if (this.#closed || open === null || open.isEmpty || open.progress.suspect || !this.isReady) return
    await this.#rolled(open, 'size', Number.POSITIVE_INFINITY)
  }

  /** Resolves when the segment has ended, when this node does not write it any more, or when the time is over. */
  #rolled(open: SegmentCopy, reason: SealReason, waitMs: number): Promise<void> {
    const isOver = () => this.#closed || this.#last?.id !== open.id || !this.isReady
    return new Promise(resolve => {
      const end = () => {
        stop()
        timer?.cancel()
        resolve()
      }
      const stop = this.onChange(() => {
        if (isOver()) end()
      })
      const timer = waitMs === Number.POSITIVE_INFINITY ? null : this.#parts.clock.setTimer(waitMs, end)
      this.#roll(open, reason)
    })
  }

  /** A roll of a segment that is old enough, and retention: the leader's to decide. Tells what that took. */
  async tick(): Promise<Retained | null> {
    const open = this.#open
    if (this.#closed || open === null || !this.isReady) return null
    const rules = retentionRules(this.#parts.settings())
    const now = this.#parts.clock.nowMs()
    const newestMs = open.maxTimestamp >= 0 ? open.maxTimestamp : this.#appendedAtMs
    const isExpired = rules.retentionMs >= 0 && now - newestMs > rules.retentionMs
    if (!open.isEmpty && !open.progress.suspect) {
      // What has had its time goes in this turn.
      if (isExpired) await this.#rolled(open, 'age', rollAgainMs)
      else if (this.#isAged(open)) this.#roll(open, 'age')
    }
    try {
      return await this.#retention.retain(rules, now)
    } catch (error) {
      // Nobody decided it, or its records could not be asked: what is there stays until the next look.
      if (!canWait(error)) throw error
      return null
    }
  }

  async deleteRecords(before: Offset): ReturnType<PartitionStore['deleteRecords']> {
    const offset = before === -1 ? this.highWatermark : before
    if (offset > this.highWatermark) return { error: 'OFFSET_OUT_OF_RANGE', logStartOffset: this.logStartOffset }
    if (offset > this.logStartOffset) await this.#retention.advanceStart(offset)
    if (this.#closed) return { error: 'UNKNOWN_TOPIC_OR_PARTITION', logStartOffset: -1 as Offset }
    return { error: 'NONE', logStartOffset: this.logStartOffset }
  }
}
