/**
 * One partition as request handlers see it, on any node of a cluster. Appends, rolls, reads, lookups, transactions and
 * retention each have a helper class in this folder. The helpers share `state.ts` and do not depend on this class,
 * which creates them and notifies them of changes.
 */

import type { LeaderEpoch, NodeId, Offset } from '../../base/ids.ts'
import { forgetProducers } from '../../chain/queries.ts'
import type { PartitionId } from '../../chain/segment.ts'
import { moveOf, replicasOf } from '../../cluster/assignment.ts'
import { grantedMs } from '../../cluster/control/liveness.ts'
import { type Redundancy, wholeHistory } from '../../cluster/redundancy.ts'
import type { PartitionLog } from '../../log/partition-log.ts'
import type { SegmentTransactions } from '../../log/producers/transactions.ts'
import type { DueSegment } from '../api/holds.ts'
import type {
  AbortedTransaction,
  Acks,
  ActiveProducer,
  AppendOutcome,
  Batch,
  EpochEnd,
  FoundRecord,
  OpenTransaction,
  PartitionApi,
  ReadOutcome,
  ReadRequest,
  SegmentFacts,
  Tiers,
  Traffic,
  TransactionMarker,
} from '../api/storage.ts'
import { PartitionAppends } from './appends.ts'
import { activeProducersOf, sealedBytesOf, segmentsOf, storedBytesOf, tiersOf } from './describe.ts'
import { endOfEpoch, epochOf, hasRecentTakeover } from './leader-epochs.ts'
import { LegacySegmentTimestamps } from './legacy-timestamps.ts'
import { PartitionLookups } from './lookups.ts'
import { isReadReplica, readReplicasOf } from './read-replicas.ts'
import { PartitionReads } from './reads.ts'
import { PartitionRetention, type RetentionResult } from './retention.ts'
import { SegmentRoller } from './rolls.ts'
import { type Leadership, type PartitionDeps, PartitionState } from './state.ts'
import { markerBatch, PartitionTransactions } from './transactions.ts'

export class Partition implements PartitionApi {
  readonly topicId: PartitionId['topicId']
  readonly index: number
  readonly #state: PartitionState
  /**
   * Each helper is created on first use, because on a node with ten thousand partitions most get no request soon after
   * a start.
   */
  #lazyTimestamps: LegacySegmentTimestamps | null = null
  #lazyAppends: PartitionAppends | null = null
  #lazyRolls: SegmentRoller | null = null
  #lazyReads: PartitionReads | null = null
  #lazyTransactions: PartitionTransactions | null = null
  readonly #openedAtMs: number
  /** The leader and its epoch at the last change of the metadata. */
  #lastLeadership: Leadership | null

  constructor(id: PartitionId, deps: PartitionDeps) {
    this.topicId = id.topicId
    this.index = id.index
    this.#state = new PartitionState(id, deps)
    this.#openedAtMs = deps.clock.nowMs()
    this.#lastLeadership = this.#state.leadership
  }

  get log(): PartitionLog {
    return this.#state.log
  }

  get traffic(): Traffic {
    return this.#state.traffic
  }

  get #legacyTimestamps(): LegacySegmentTimestamps {
    this.#lazyTimestamps ??= new LegacySegmentTimestamps(this.#state.log, this.#state.deps.compute)
    if (this.#state.isClosed) this.#lazyTimestamps.close()
    return this.#lazyTimestamps
  }

  get #transactions(): PartitionTransactions {
    this.#lazyTransactions ??= new PartitionTransactions(this.#state)
    return this.#lazyTransactions
  }

  get #lookups(): PartitionLookups {
    return new PartitionLookups(this.#state, this.#legacyTimestamps)
  }

  get #retention(): PartitionRetention {
    return new PartitionRetention(this.#state, this.#legacyTimestamps)
  }

  /** Creates the append helper on first use. If the partition is already closed, the helper refuses every batch. */
  get #appends(): PartitionAppends {
    this.#lazyAppends ??= new PartitionAppends(this.#state, this.#rolls)
    return this.#lazyAppends
  }

  get #rolls(): SegmentRoller {
    this.#lazyRolls ??= new SegmentRoller(this.#state, this.#openedAtMs)
    return this.#lazyRolls
  }

  get #reads(): PartitionReads {
    this.#lazyReads ??= new PartitionReads(this.#state)
    return this.#lazyReads
  }

  // ── leader and replicas

  get leader(): NodeId {
    return this.#state.leader
  }

  get leaderEpoch(): LeaderEpoch {
    return this.#state.leaderEpoch
  }

  get replicas(): readonly NodeId[] {
    const record = this.#state.record
    return record === null ? [] : replicasOf(record, this.#state.node.metadata)
  }

  get inSyncReplicas(): readonly NodeId[] {
    return this.redundancy.inSync
  }

  get redundancy(): Redundancy {
    const record = this.#state.record
    return record === null ? wholeHistory(0, []) : this.#state.deps.census.of(record)
  }

  get assignment(): readonly NodeId[] {
    return this.#state.record?.assignment ?? []
  }

  get move(): PartitionApi['move'] {
    const record = this.#state.record
    return record === null ? null : moveOf(record)
  }

  get isIrreplaceable(): boolean {
    return this.#state.isIrreplaceable
  }

  get mayHaveRival(): boolean {
    const { record, node, deps } = this.#state
    const leaseMs = grantedMs(node.settings.liveness, node.metadata.leaseLength.longestMs)
    return !this.isIrreplaceable && hasRecentTakeover(record?.chain ?? [], deps.clock.nowMs(), leaseMs)
  }

  get isReadReplica(): boolean {
    return isReadReplica(this.#state)
  }

  learnStableOffset(): Promise<void> {
    return this.#transactions.learnStableEnd()
  }

  readReplicas(from: Offset): readonly NodeId[] {
    return readReplicasOf(this.#state, from)
  }

  /**
   * Whether the newest segment is diskless. Such a partition may have to wait for the object store before it has a
   * leader.
   */
  get isStored(): boolean {
    return this.#state.last?.journal !== undefined
  }

  noteZone(zone: string, bytes: number): void {
    const { traffic } = this.#state
    traffic.fromZones ??= new Map()
    const before = traffic.fromZones.get(zone)
    // Clients can send any zone name, so only names that match a node's rack are tracked.
    if (before === undefined && ![...this.#state.node.metadata.nodes.values()].some(({ rack }) => rack === zone)) return
    traffic.fromZones.set(zone, (before ?? 0) + bytes)
  }

  get isReady(): boolean {
    return this.#state.isReady
  }

  async whenReady(): Promise<void> {
    while (!this.isReady && !this.#state.isClosed) {
      await new Promise<void>(resolve => {
        const stop = this.onChange(() => {
          stop()
          resolve()
        })
      })
    }
  }

  // ── offsets and state

  get logStartOffset(): Offset {
    return this.#state.logStartOffset
  }

  get highWatermark(): Offset {
    return this.#state.highWatermark
  }

  get lastStableOffset(): Offset | null {
    const stable = this.#transactions.stableEnd(this.highWatermark)
    return stable === null ? null : (Math.max(stable, this.logStartOffset) as Offset)
  }

  get logEndOffset(): Offset {
    return this.#state.logEndOffset
  }

  get storedBytes(): number {
    return storedBytesOf(this.#state)
  }

  get tiers(): Tiers | null {
    return tiersOf(this.#state)
  }

  endOfEpoch(epoch: number): EpochEnd {
    return endOfEpoch(this.#epochs, epoch)
  }

  epochOf(offset: Offset): LeaderEpoch | -1 {
    return epochOf(this.#epochs, offset)
  }

  get #epochs() {
    return {
      segments: this.#state.record?.chain ?? [],
      logStartOffset: this.logStartOffset,
      nextOffset: this.logEndOffset,
    }
  }

  producers(): readonly ActiveProducer[] {
    return activeProducersOf(this.#state)
  }

  openTransaction(producerId: number): OpenTransaction | null {
    return this.#transactions.openOf(producerId)
  }

  transactionsIn(within: Offset): Promise<SegmentTransactions | null> {
    return this.#transactions.ofOwnReplica(within)
  }

  mayHaveAborted(from: Offset): boolean {
    return this.#transactions.mayHaveAborted(from)
  }

  abortedIn(from: Offset, to: Offset): Promise<readonly AbortedTransaction[]> {
    return this.#transactions.abortedIn(from, to)
  }

  get sealedBytes(): number {
    return sealedBytesOf(this.#state)
  }

  segments(countMax = Number.POSITIVE_INFINITY, before = Number.POSITIVE_INFINITY): readonly SegmentFacts[] {
    return segmentsOf(this.#state, this.#legacyTimestamps, countMax, before)
  }

  // ── appends

  append(batch: Batch, acks: Acks): Promise<AppendOutcome> {
    return this.#appends.append(batch, acks)
  }

  appendMarker(marker: TransactionMarker): Promise<AppendOutcome> {
    return this.append(markerBatch(marker, this.#state.deps.clock.nowMs()), -1)
  }

  // ── reads

  read(request: ReadRequest): Promise<ReadOutcome> | ReadOutcome {
    return this.#reads.read(request)
  }

  timeOf(offset: Offset): Promise<number | null> {
    return this.#reads.timeOf(offset, this)
  }

  findByTime(timestampMs: number, within?: Offset): Promise<FoundRecord | null> {
    return this.#lookups.findByTime(timestampMs, within)
  }

  offsetNearTime(timestampMs: number): Promise<Offset | null> {
    return this.#lookups.offsetNearTime(timestampMs)
  }

  findMaxTimestamp(within?: Offset): Promise<FoundRecord | null> {
    return this.#lookups.findMaxTimestamp(within)
  }

  // ── change notifications

  expedite(): void {
    const { node, id, leader } = this.#state
    if (!node.isLive(leader)) node.expedite(id.topicId)
  }

  onChange(listener: () => void): () => void {
    return this.#state.onChange(listener)
  }

  /** Call when the high watermark on this node has advanced. */
  advanced(highWatermark: Offset): void {
    this.#state.log.advanceTo(highWatermark)
    this.#state.notify()
  }

  /** Call when the metadata of this partition or of the nodes has changed. */
  recordChanged(): void {
    const start = this.logStartOffset
    // Everything below the log start offset was committed, even if this node has not learned that yet.
    const { highWatermark } = this
    if (highWatermark > this.#state.log.highWatermark) this.#state.log.advanceTo(highWatermark)
    if (start > this.#state.log.logStartOffset) this.#state.log.advanceStart(start)
    const now = this.#state.leadership
    const isSame = now?.leader === this.#lastLeadership?.leader && now?.epoch === this.#lastLeadership?.epoch
    this.#lastLeadership = now
    if (!isSame) this.#lazyAppends?.leaderChanged()
    this.#state.notify()
  }

  /** Call when the topic's settings have changed. Waiting batches are checked again. */
  settingsChanged(): void {
    this.#lazyAppends?.settingsChanged()
  }

  /** Stops serving requests and fails those that wait. Stored data is not touched. */
  close(): void {
    this.#state.close()
    this.#lazyTimestamps?.close()
    this.#lazyAppends?.close()
    this.#state.notify()
  }

  // ── rolls and retention

  /** Seals the open segment now and opens the next. An empty segment stays open. Resolves when the roll is complete. */
  seal(): Promise<void> {
    return this.#rolls.seal()
  }

  /** Removes expired producers from replication, and from later checkpoints, seal files and objects. Returns how many. */
  expireProducers(beforeMs: number): number {
    const { id, node, log, last, deps } = this.#state
    for (const replica of log.replicas) replica.expireProducers(beforeMs)
    if (last?.journal !== undefined) deps.diskless?.expireProducers(last.id, beforeMs)
    return node.chain === null ? 0 : forgetProducers(node.chain, id, beforeMs)
  }

  /** The leader's periodic check: rolls an old segment and applies retention. Returns the amount deleted, or null. */
  async tick(heldFrom = async (_due: readonly DueSegment[]) => 0): Promise<RetentionResult | null> {
    const { open, isClosed } = this.#state
    return isClosed || open === null || !this.isReady ? null : this.#retention.check(open, this.#rolls, heldFrom)
  }

  /**
   * Runs on the leader to erase deleted records from disk: rolls the open segment if needed, and drops the segments
   * below the log start offset. Only a segment opened before `openedBeforeMs` is rolled.
   */
  async releaseDeleted(openedBeforeMs: number): Promise<void> {
    const { open, isClosed } = this.#state
    if (isClosed || open === null || !this.isReady) return
    this.#rolls.rollToErase(open, openedBeforeMs)
    await this.#retention.dropPassed()
  }

  deleteRecords(before: Offset): ReturnType<PartitionApi['deleteRecords']> {
    return this.#retention.deleteRecords(before, this.#rolls)
  }
}
