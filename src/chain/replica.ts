/**
 * The replica's side of the protocol, for this node's unsealed segments: which appends and fences a replica accepts,
 * and when it responds. The writer's own replica uses the same code. A replica is a contiguous prefix of the segment,
 * so (fence epoch, end) describes it fully.
 *
 * Implements rules R1-R4, R8 and R9 of docs/internals/protocol.md. A write is acknowledged only once the journal has
 * made it durable (`onDurable`).
 */
import type { NodeId, Offset, SegmentId } from '../base/ids.ts'
import { noteBatch, type ProducerState } from '../log/producers/producers.ts'
import type { Batch, MessageOf, Peer, ReplicaCondition, Unfit } from './messages.ts'
import {
  isReplica,
  mayAckUnsynced,
  mayLackCommitted,
  type PartitionId,
  partitionKey,
  type Segment,
  unsealed,
} from './segment.ts'
import {
  type Chain,
  halt,
  type LocalSegment,
  type PartitionState,
  type PendingWrite,
  postpone,
  type StepContext,
  send,
  write,
} from './state.ts'
import { later } from './storage.ts'

// ── opening

/** Creates an empty local replica. */
export function openLocal(
  context: StepContext,
  partition: PartitionId,
  id: SegmentId,
  base: Offset,
  epoch: number,
  producers: readonly ProducerState[] | null,
  isCache = false,
): LocalSegment {
  const { chain } = context
  const opened = { kind: 'open', partition, segment: id, base, epoch, producers } as const
  const openedBy = write(context, isCache ? { ...opened, isCache } : opened)
  const local: LocalSegment = {
    partition,
    id,
    base,
    isCache,
    epoch,
    fenceEpoch: epoch,
    durableFence: epoch,
    end: base,
    durableEnd: base,
    syncedEnd: base,
    earlyEnd: base,
    transactionalEnd: base,
    relaxedBy: null,
    commit: base,
    proposed: null,
    sealedEnd: null,
    isSealDurable: false,
    isClosed: false,
    standing: 'clean',
    found: null,
    openedBy,
    producersAtBase: producers,
    producers: producers === null ? null : byProducerId(producers),
    undo: [],
    writer: null,
    recoverer: null,
    recoveryEpoch: 0,
    atStart: null,
  }
  chain.segments.set(id, local)
  const state = stateOf(chain, partition)
  state.copies.add(id)
  if (isCache && segmentRecord(chain, partition, id)?.journal === undefined) state.caches.add(id)
  if (state.record?.chain.at(-1)?.id !== id) state.hasStrays = true
  return local
}

export const byProducerId = (producers: readonly ProducerState[]) =>
  new Map(producers.map(state => [state.producerId, state]))

export function stateOf(chain: Chain, partition: PartitionId): PartitionState {
  const key = partitionKey(partition)
  const known = chain.partitions.get(key)
  if (known !== undefined) return known
  const state: PartitionState = {
    id: partition,
    record: null,
    copies: new Set(),
    caches: new Set(),
    hasStrays: true,
    writing: null,
    recovering: null,
    relaxedThrough: -1,
    isShort: false,
  }
  chain.partitions.set(key, state)
  return state
}

/** Raises the replica's epochs to the write epoch in the segment's metadata record. */
export function learnEpoch(local: LocalSegment, { writeEpoch }: Segment): void {
  local.epoch = writeEpoch
  local.fenceEpoch = Math.max(local.fenceEpoch, writeEpoch)
  local.durableFence = Math.max(local.durableFence, writeEpoch)
}

export function segmentRecord(chain: Chain, partition: PartitionId, id: SegmentId): Segment | undefined {
  return chain.partitions.get(partitionKey(partition))?.record?.chain.findLast(segment => segment.id === id)
}

/** How to treat a message about a segment of which this node has no replica. */
type MissingReplicaVerdict =
  /** The segment was never on this node, so a replica may be created. */
  | { readonly kind: 'new' }
  /**
   * The segment has ended, so the sender's metadata is stale. `epoch` is a higher epoch with which to fence the sender.
   */
  | { readonly kind: 'over'; readonly epoch: number }
  | { readonly kind: 'unfit'; readonly reason: Unfit }
  /** This node cannot respond until it has newer metadata. */
  | { readonly kind: 'unclear' }

function classifyMissingReplica(
  chain: Chain,
  partition: PartitionId,
  id: SegmentId,
  epoch: number,
): MissingReplicaVerdict {
  const record = chain.partitions.get(partitionKey(partition))?.record ?? null
  // The segment id is known to be allocated, but its partition is not in the metadata. So the topic was deleted, and
  // the message is stale.
  if (record === null && id <= chain.newestSegment) return { kind: 'over', epoch: epoch + 1 }
  const segment = record?.chain.findLast(each => each.id === id)
  if (record !== null && segment === undefined && record.nextEpoch >= epoch)
    return { kind: 'over', epoch: record.nextEpoch + 1 }
  if (record !== null && segment !== undefined && segment.end !== null)
    return { kind: 'over', epoch: record.nextEpoch + 1 }
  if (segment !== undefined && !isReplica(segment, chain.self)) return { kind: 'unfit', reason: 'stranger' }
  if (!chain.mayHaveLost) return { kind: 'new' }
  // Once this node has its first lease, its metadata lists all segments that were opened before its restart. An
  // unlisted segment must then be new.
  if (segment === undefined) return { kind: chain.isCurrent ? 'new' : 'unclear' }
  if (record?.config.flush === 'sync' || !mayAckUnsynced(segment)) return { kind: 'new' }
  // If the segment was opened for an earlier incarnation of this node, that incarnation may have acknowledged records
  // and lost them in a crash.
  const mine = segment.replicas.find(({ nodeId }) => nodeId === chain.self.nodeId)
  if (mine === undefined) return { kind: 'unclear' }
  return mine.incarnation === chain.self.incarnation ? { kind: 'new' } : { kind: 'unfit', reason: 'dirty' }
}

/**
 * Whether it is still undecided after a restart if the replica is clean, dirty or damaged. That depends on the
 * segment's metadata, so the replica does not respond until the metadata has arrived.
 */
const isAwaitingMetadata = (chain: Chain, { found, isClosed, partition, id }: LocalSegment) =>
  found !== null && !isClosed && segmentRecord(chain, partition, id) === undefined

// ── appends from the writer

export function onAppend(context: StepContext, from: Peer, message: MessageOf<'append'>): void {
  const local = context.chain.segments.get(message.segment) ?? openForWriter(context, from, message)
  if (local === null || isAwaitingMetadata(context.chain, local) || !admitWriter(context, local, from, message)) return
  learnProducers(context, local, message.producers)
  const before = readableEnd(local)
  const batches = batchesThatFit(context, local, message.batches)
  const taken = takeBatches(context, local, batches, 'append')
  if (taken === 'different') return
  noteCommit(context.chain, local, message.commit)
  notifyIfMoreReadable(context, local, before)
  if (taken === 'gap') sendGap(context, local, from.nodeId)
  else if (taken === 'held' && (batches.length > 0 || message.batches.length === 0)) sendAck(context, local)
  else if (typeof taken === 'object') postpone(context, from, { ...message, batches: taken.rest })
}

/**
 * Returns the batches of an append to process: all of them, or only those that the replica already has if the storage
 * lacks capacity. The writer resends the others, and eventually continues without this replica. Known batches are still
 * acknowledged: they stay in memory until committed, which needs that acknowledgement.
 */
function batchesThatFit({ storage }: StepContext, local: LocalSegment, batches: readonly Batch[]): readonly Batch[] {
  let heldCount = 0
  let newBytes = 0
  for (const { base, bytes } of batches) {
    if (base < local.end) heldCount++
    else newBytes += bytes
  }
  const isTaken = newBytes === 0 || storage.hasRoom(local.partition, newBytes)
  return isTaken ? batches : batches.slice(0, heldCount)
}

function openForWriter(context: StepContext, from: Peer, message: MessageOf<'append'>): LocalSegment | null {
  const { partition, segment, segmentBase, epoch, batches, producers } = message
  const { chain } = context
  const absence = classifyMissingReplica(chain, partition, segment, epoch)
  if (absence.kind === 'over') sendFenced(context, from.nodeId, message, absence.epoch)
  if (absence.kind === 'unfit') sendUnfit(context, from.nodeId, message, absence.reason)
  if (absence.kind !== 'new') return null
  const known = segmentRecord(chain, partition, segment)
  if (known !== undefined && (known.writeEpoch !== epoch || known.base !== segmentBase)) return null
  if (known !== undefined && known.writer !== from.nodeId) return null
  if (batches.length > 0 && batches[0]!.base !== segmentBase) {
    send(context, from.nodeId, 'data', { type: 'gap', segment, epoch, end: segmentBase })
    return null
  }
  return openLocal(context, partition, segment, segmentBase, epoch, producers)
}

/**
 * Whether an append comes from the segment's writer and may be accepted. Records the sender as the writer, or replies
 * `fenced` or `unfit` where one of them applies.
 */
function admitWriter(context: StepContext, local: LocalSegment, from: Peer, message: MessageOf<'append'>): boolean {
  // R1: a replica accepts no append with an epoch below its fence.
  if (message.epoch < local.fenceEpoch) {
    sendFenced(context, from.nodeId, message, local.fenceEpoch)
    return false
  }
  // A segment has only one write epoch and one writer, so an append with any other epoch is invalid, even one above the
  // fence.
  if (local.epoch !== message.epoch || message.segmentBase !== local.base) return false
  if ((local.writer ?? from.nodeId) !== from.nodeId) return false
  if (local.standing !== 'clean') {
    sendUnfit(context, from.nodeId, message, local.standing)
    return false
  }
  local.writer = from.nodeId
  const lastEnd = message.batches.at(-1)?.end ?? local.base
  if (local.isClosed && lastEnd > local.end) {
    sendFenced(context, from.nodeId, message, epochAboveAll(context.chain, local))
    return false
  }
  return true
}

/** Returns an epoch above all known ones, to fence a writer or recoverer of a segment that has ended. */
const epochAboveAll = (chain: Chain, local: LocalSegment) =>
  Math.max(stateOf(chain, local.partition).record?.nextEpoch ?? 0, local.fenceEpoch) + 1

/**
 * Stores the producer state at the replica's base offset if it is missing, as it is when a recovery's fence created the
 * replica.
 */
export function learnProducers(
  context: StepContext,
  local: LocalSegment,
  producers: readonly ProducerState[] | null,
): void {
  if (producers === null || local.producersAtBase !== null) return
  local.producersAtBase = producers
  if (local.end === local.base) local.producers = byProducerId(producers)
  const { partition, id, base, epoch } = local
  write(context, { kind: 'open', partition, segment: id, base, epoch, producers })
}

/**
 * The result of `takeBatches`. With `rest`, `rest[0]` duplicates a stored batch, which must first be loaded from disk
 * for comparison. The batches before it are done, and must not be compared again because the storage returns each
 * loaded result only once.
 */
type TakeBatchesResult = 'written' | 'held' | 'gap' | 'different' | { readonly rest: readonly Batch[] }

/** R2: writes only batches that begin at the replica's end, and compares those that the replica already has. */
export function takeBatches(
  context: StepContext,
  local: LocalSegment,
  batches: readonly Batch[],
  kind: 'append' | 'recovery' | 'copy',
): TakeBatchesResult {
  let taken: TakeBatchesResult = 'held'
  for (const [i, batch] of batches.entries()) {
    if (batch.base === local.end) {
      takeBatch(context, local, batch, kind)
      taken = 'written'
    } else if (batch.base > local.end) {
      return 'gap'
    } else {
      const isHeld = hasSameBatch(context, local, batch)
      if (isHeld === later) return { rest: batches.slice(i) }
      if (!isHeld) {
        halt(context, `segment ${local.id} has other bytes at offset ${batch.base} than it is sent`)
        return 'different'
      }
    }
  }
  return taken
}

export function takeBatch(
  context: StepContext,
  local: LocalSegment,
  batch: Batch,
  kind: 'append' | 'recovery' | 'copy',
): void {
  const { chain } = context
  updateProducerState(chain, local, batch)
  local.end = batch.end
  if (batch.transaction != null) local.transactionalEnd = batch.end
  const number = write(context, { kind: 'batch', segment: local.id, batch })
  // A cache copy acknowledges nothing, so nothing waits for its writes.
  if (local.isCache) return
  chain.pending.push({ write: number, kind, segment: local.id, end: batch.end })
  if (!local.isClosed && local.writer !== chain.self.nodeId) chain.behind.add(local.id)
}

function hasSameBatch(context: StepContext, local: LocalSegment, batch: Batch): boolean | typeof later {
  const read = findBatchWrittenInStep(context, local, batch.base) ?? context.storage.read(local.id, batch.base, 1)
  if (read === later) return later
  const held = read[0]
  return batch.end <= local.end && held?.base === batch.base && held.end === batch.end && held.crc === batch.crc
}

/**
 * Finds a batch whose write was emitted earlier in this step of the state machine, and so is not in the storage yet.
 * One step can process several messages.
 */
function findBatchWrittenInStep({ effects }: StepContext, { id }: LocalSegment, base: Offset): readonly Batch[] | null {
  for (const effect of effects) {
    if (effect.do !== 'write' || effect.record.kind !== 'batch' || effect.record.segment !== id) continue
    if (effect.record.batch.base === base) return [effect.record.batch]
  }
  return null
}

function updateProducerState(chain: Chain, local: LocalSegment, batch: Batch): void {
  if (batch.producerId < 0 || local.producers === null) return
  const before = local.producers.get(batch.producerId) ?? null
  local.undo.push({ end: batch.end, producerId: batch.producerId, before })
  noteBatch(local.producers, batch, batch.base, batch.end, chain.wallMs, batch.transaction ?? null)
}

// ── the commit offset

export function onCommits(context: StepContext, from: Peer, { commits }: MessageOf<'commits'>): void {
  for (const { segment, epoch, commit } of commits) {
    const local = context.chain.segments.get(segment)
    if (local === undefined || local.epoch !== epoch || local.writer !== from.nodeId) continue
    learnCommit(context, local, commit)
  }
}

export function learnCommit(context: StepContext, local: LocalSegment, commit: Offset): void {
  const before = readableEnd(local)
  noteCommit(context.chain, local, commit)
  notifyIfMoreReadable(context, local, before)
}

/** Raises the replica's commit offset without notifying consumers. */
export function noteCommit(chain: Chain, local: LocalSegment, commit: Offset): void {
  if (commit > local.commit) {
    local.commit = commit
    const kept = local.undo.findIndex(({ end }) => end > commit)
    if (local.undo.length > 0) local.undo.splice(0, kept < 0 ? local.undo.length : kept)
  }
  if (local.commit >= local.end) chain.behind.delete(local.id)
}

/** R5: a replica serves only records that it has and knows to be committed. */
export function readableEnd(local: LocalSegment): Offset {
  if (local.standing !== 'clean') return local.base
  return Math.min(local.end, local.commit) as Offset
}

function notifyIfMoreReadable(context: StepContext, local: LocalSegment, before: Offset): void {
  const highWatermark = readableEnd(local)
  if (highWatermark > before) context.effects.push({ do: 'readable', partition: local.partition, highWatermark })
}

/**
 * Repeats the acknowledgement of each local replica that has records above its known commit offset. That prompts the
 * writer to send the commit offset.
 */
export function remindWriters(context: StepContext): void {
  const { chain } = context
  for (const id of chain.behind) {
    const local = chain.segments.get(id)
    if (local === undefined || local.isClosed) chain.behind.delete(id)
    else if (local.writer !== null && local.writer !== chain.self.nodeId && local.epoch >= local.fenceEpoch)
      sendAck(context, local)
  }
}

// ── the recoverer

/** R3: the fence is journaled after all appends that were accepted before it. No lower epoch is accepted afterwards. */
export function onFence(context: StepContext, from: Peer, message: MessageOf<'fence'>): void {
  const { chain } = context
  const { segment, epoch } = message
  const local = chain.segments.get(segment) ?? openForFence(context, from, message)
  if (local === null || isAwaitingMetadata(chain, local) || local.base !== message.segmentBase) return
  if (local.isCache) {
    sendUnfitReply(context, from.nodeId, message, 'stranger')
    return
  }
  if (isSealedInEarlierGeneration(chain, local)) {
    sendFenceReply(context, local, from.nodeId, epoch, local.end)
    return
  }
  if (epoch < local.fenceEpoch) {
    sendFenced(context, from.nodeId, message, local.fenceEpoch)
    return
  }
  if (local.isClosed) {
    sendFenced(context, from.nodeId, message, epochAboveAll(chain, local))
    return
  }
  if (epoch > local.fenceEpoch || !isFenceReplyCovered(chain, local, from.nodeId)) {
    raiseFence(context, local, epoch, from.nodeId)
    return
  }
  if (local.durableFence === epoch) sendFenceReply(context, local, from.nodeId, epoch, local.syncedEnd)
}

/**
 * Whether the replica is sealed although the segment is open in the metadata, because the cluster was restored to an
 * older state. A sealed replica accepts no appends, so it needs no fence.
 */
export function isSealedInEarlierGeneration(chain: Chain, { sealedEnd, partition, id }: LocalSegment): boolean {
  if (sealedEnd === null) return false
  const { record } = stateOf(chain, partition)
  const open = record === null ? null : unsealed(record)
  return record !== null && open?.id === id && mayLackCommitted(record, open)
}

/** Whether the current fence is durable, or a reply to node `to` is already waiting for the fence's sync. */
function isFenceReplyCovered({ pending }: Chain, { id, fenceEpoch, durableFence }: LocalSegment, to: NodeId): boolean {
  if (durableFence >= fenceEpoch) return true
  return pending.some(
    each => each.kind === 'fence' && each.segment === id && each.epoch === fenceEpoch && each.to === to,
  )
}

function openForFence(context: StepContext, from: Peer, message: MessageOf<'fence'>): LocalSegment | null {
  const { partition, segment, segmentBase, epoch } = message
  const absence = classifyMissingReplica(context.chain, partition, segment, epoch)
  if (absence.kind === 'over') sendFenced(context, from.nodeId, message, absence.epoch)
  if (absence.kind === 'unfit' && absence.reason === 'dirty') {
    // The reply may help to decide the segment's end, so the fence must be durable here too.
    const local = openLocal(context, partition, segment, segmentBase, 0, null)
    local.standing = 'dirty'
    if (!context.chain.isCurrent) local.found = { standing: 'clean', isUnsynced: true }
    return local
  }
  if (absence.kind === 'unfit') sendUnfitReply(context, from.nodeId, message, absence.reason)
  return absence.kind === 'new' ? openLocal(context, partition, segment, segmentBase, 0, null) : null
}

/** Journals a fence at `epoch`. `to` gets a reply once it is durable; null means no reply. */
export function raiseFence(context: StepContext, local: LocalSegment, epoch: number, to: NodeId | null): void {
  local.fenceEpoch = epoch
  const number = write(context, { kind: 'fence', segment: local.id, epoch })
  context.chain.pending.push({ write: number, kind: 'fence', segment: local.id, to, epoch, end: local.end })
}

/** R4: only the newest recoverer may append to a fenced replica. */
export function onRecoveryAppend(context: StepContext, from: Peer, message: MessageOf<'recoveryAppend'>): void {
  const { chain } = context
  const { segment, segmentBase, epoch, batches, producers } = message
  const local = chain.segments.get(segment) ?? openForRecovery(context, from, message)
  if (local === null || isAwaitingMetadata(chain, local) || local.base !== segmentBase) return
  if (local.isCache || isSealedInEarlierGeneration(chain, local)) {
    sendUnfit(context, from.nodeId, message, 'stranger')
    return
  }
  const isOldRecovery = epoch < local.fenceEpoch
  if (isOldRecovery) {
    sendFenced(context, from.nodeId, message, local.fenceEpoch)
    return
  }
  if (local.standing === 'damaged') {
    sendUnfit(context, from.nodeId, message, local.standing)
    return
  }
  const lastEnd = batches.at(-1)?.end ?? segmentBase
  if (local.isClosed && lastEnd > local.end) {
    sendFenced(context, from.nodeId, message, epochAboveAll(chain, local))
    return
  }
  if (epoch > local.fenceEpoch) raiseFence(context, local, epoch, null)
  local.recoverer = from.nodeId
  local.recoveryEpoch = epoch
  learnProducers(context, local, producers)
  const taken = takeBatches(context, local, batches, 'recovery')
  if (taken !== 'different') learnCommit(context, local, message.commit)
  if (taken === 'gap') sendRecoveryAck(context, local, true)
  else if (taken === 'held') sendRecoveryAck(context, local, false)
  else if (typeof taken === 'object') postpone(context, from, { ...message, batches: taken.rest })
}

/**
 * Creates a replica for a recovery append. This node is a spare that is not yet a replica of the segment, so it must
 * receive all batches from the base offset.
 */
function openForRecovery(context: StepContext, from: Peer, message: MessageOf<'recoveryAppend'>): LocalSegment | null {
  const { partition, segment, segmentBase, epoch, batches, producers } = message
  const absence = classifyMissingReplica(context.chain, partition, segment, epoch)
  if (absence.kind === 'over') sendFenced(context, from.nodeId, message, absence.epoch)
  if (absence.kind === 'over' || absence.kind === 'unclear') return null
  if (batches.length > 0 && batches[0]!.base !== segmentBase) {
    send(context, from.nodeId, 'control', { type: 'recoveryAck', segment, epoch, end: segmentBase, isGap: true })
    return null
  }
  return openLocal(context, partition, segment, segmentBase, 0, producers)
}

// ── durable writes

/**
 * Called when the journal is durable up to `write`. Sends the acknowledgements and fence replies that waited for that.
 * Returns the completed writes, for the caller to handle seals, drops and repairs.
 */
export function onDurable(context: StepContext, write: number): readonly PendingWrite[] {
  const { chain } = context
  // Ignore a completion that is older than the last one, or that belongs to an earlier incarnation.
  const isNew = write > chain.durableWrite && write < chain.nextWrite
  if (!isNew) return none
  chain.durableWrite = write
  const done = takeDurableWrites(chain, write)
  for (const each of done) {
    const local = chain.segments.get(each.segment)
    if (local === undefined || each.write < local.openedBy) continue
    if (each.kind === 'seal') local.isSealDurable = true
    if (each.kind === 'fence') local.durableFence = Math.max(local.durableFence, each.epoch)
    if (!('end' in each)) continue
    const end = Math.min(each.end, local.end) as Offset
    if (end > local.syncedEnd) local.syncedEnd = end
    if (end > local.durableEnd) local.durableEnd = end
  }
  for (const each of done) {
    const local = chain.segments.get(each.segment)
    if (local === undefined || each.write < local.openedBy) continue
    // Acks are cumulative, so only the last one is sent.
    if (each.kind === 'append') {
      const isKnown = each.end <= local.earlyEnd && local.writer !== chain.self.nodeId
      if (each.end === local.syncedEnd && !isKnown) sendAck(context, local)
    } else if (each.kind === 'recovery' && each.end === local.syncedEnd) sendRecoveryAck(context, local, false)
    else if (each.kind === 'fence' && each.to !== null) sendFenceReply(context, local, each.to, each.epoch, each.end)
  }
  return done
}

const none: readonly PendingWrite[] = []

/** Removes and returns the pending writes up to `write`. Usually that is all of them. */
function takeDurableWrites(chain: Chain, write: number): readonly PendingWrite[] {
  const { pending } = chain
  const last = pending.at(-1)
  if (last === undefined) return none
  if (last.write <= write) {
    chain.pending = []
    return pending
  }
  let count = 0
  while (pending[count]!.write <= write) count++
  return pending.splice(0, count)
}

/**
 * Acknowledges batches that reached the disk before writes that were queued earlier. With `flush: relaxed` a batch is
 * acknowledged before its sync. After an unclean shutdown such a replica therefore reports itself as dirty (R8).
 */
export function onWrittenEarly(context: StepContext, segment: SegmentId, end: Offset, isSynced: boolean): void {
  const local = context.chain.segments.get(segment)
  if (local === undefined || local.isClosed || end <= local.durableEnd || end > local.end) return
  if (!isSynced && !prepareUnsyncedAck(context, local)) return
  local.durableEnd = end
  local.earlyEnd = end
  if (isSynced) local.syncedEnd = end
  sendAck(context, local)
}

/** Returns whether the replica may acknowledge before its sync now. Marks it as relaxed in the journal if necessary. */
function prepareUnsyncedAck(context: StepContext, local: LocalSegment): boolean {
  const { chain } = context
  const segment = segmentRecord(chain, local.partition, local.id)
  if (segment === undefined || !mayAckUnsynced(segment)) return false
  // Transactional batches must be synced first. A lost record would be missing from a committed transaction. A lost
  // marker would leave its transaction open, or give it the outcome of the producer's next one.
  if (local.syncedEnd < local.transactionalEnd) return false
  if (segment.replicas.length === 1) return true
  if (stateOf(chain, local.partition).record?.config.flush !== 'relaxed') return false
  return (local.relaxedBy ?? markRelaxed(context, local, true)) <= chain.durableWrite
}

/**
 * Journals whether the replica acknowledges before its sync, and returns the write's number. After a crash the topic's
 * config cannot tell that, because it may have changed. The entry follows all earlier batches, so they are synced
 * before a mark is cleared.
 */
export function markRelaxed(context: StepContext, local: LocalSegment, isRelaxed: boolean): number {
  const { partition, id: segment, base, epoch } = local
  const number = write(context, { kind: 'open', partition, segment, base, epoch, producers: null, isRelaxed })
  local.relaxedBy = isRelaxed ? number : null
  return number
}

function sendAck(context: StepContext, local: LocalSegment): void {
  if (local.writer === null) return
  const { id, epoch, durableEnd } = local
  send(context, local.writer, 'data', { type: 'ack', segment: id, epoch, end: durableEnd })
}

function sendRecoveryAck(context: StepContext, local: LocalSegment, isGap: boolean): void {
  const { id, recoverer, recoveryEpoch, syncedEnd, end, durableFence } = local
  if (recoverer === null || recoveryEpoch > durableFence) return
  const reached = isGap ? end : syncedEnd
  send(context, recoverer, 'control', { type: 'recoveryAck', segment: id, epoch: recoveryEpoch, end: reached, isGap })
}

function sendFenceReply(context: StepContext, local: LocalSegment, to: NodeId, epoch: number, end: Offset): void {
  const { id, commit } = local
  const standing: ReplicaCondition = local.standing
  send(context, to, 'control', { type: 'fenceReply', segment: id, epoch, standing, end, commit })
}

// ── refusals

interface SegmentAndEpoch {
  readonly segment: SegmentId
  readonly epoch: number
}

function sendFenced(context: StepContext, to: NodeId, { segment, epoch }: SegmentAndEpoch, fenceEpoch: number): void {
  send(context, to, 'control', { type: 'fenced', segment, epoch, fenceEpoch })
}

function sendUnfit(context: StepContext, to: NodeId, { segment, epoch }: SegmentAndEpoch, reason: Unfit): void {
  send(context, to, 'control', { type: 'unfit', segment, epoch, reason })
}

function sendUnfitReply(context: StepContext, to: NodeId, fence: MessageOf<'fence'>, standing: Unfit): void {
  const { segment, epoch, segmentBase } = fence
  send(context, to, 'control', { type: 'fenceReply', segment, epoch, standing, end: segmentBase, commit: segmentBase })
}

function sendGap(context: StepContext, local: LocalSegment, to: NodeId): void {
  send(context, to, 'data', { type: 'gap', segment: local.id, epoch: local.epoch, end: local.end })
}
