/**
 * The writer of an open segment. It assigns offsets, tracks what each replica has made durable, advances the commit
 * offset and responds to producers. Its local data is either one of the replicas or a cache copy, and uses the same
 * code as any replica (`replica.ts`). `sending.ts` sends its batches to the replicas, and `roll.ts` seals and opens.
 *
 *     produce ──► append locally and on the other replicas ──► acks ──► commit ──► responses, consumers
 */
import type { Offset, SegmentId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { checkBatch, withoutCopied } from '../log/producers/producers.ts'
import {
  type BatchSize,
  earnCredit,
  isFullFor,
  isStuck,
  mayAppend,
  mayHold,
  spendCredit,
  uncommittedBytes,
} from './backpressure.ts'
import type { Acks, ChainEvent, NewBatch, ProduceError } from './events.ts'
import type { Batch, MessageOf, Peer } from './messages.ts'
import { learnCommit, stateOf, takeBatch } from './replica.ts'
import { requestPlacement, rollWithoutLost, startWaitingRoll } from './roll-requests.ts'
import { type PartitionId, partitionKey } from './segment.ts'
import { pump, sendAgain, sendBatch, tellCommit } from './sending.ts'
import {
  type Chain,
  type Entry,
  hasNoRemoteReplicas,
  isDue,
  type LocalSegment,
  ownReplica,
  type Produce,
  type Progress,
  refuse,
  type StepContext,
  type Writer,
  write,
} from './state.ts'

/** Whether this node's lease is valid. If so, no other node has taken over from it, as far as clocks can be trusted. */
export const hasLease = (chain: Chain): boolean => chain.nowMs < chain.leaseUntilMs

// ── produce

export function onProduce(context: StepContext, event: Extract<ChainEvent, { type: 'produce' }>): void {
  const { chain } = context
  const { token, batch, acks } = event
  const state = chain.partitions.get(partitionKey(event.partition))
  const writer = state?.writing == null ? undefined : chain.writers.get(state.writing)
  if (state === undefined || state.record === null) {
    refuse(context, token, 'UNKNOWN_TOPIC_OR_PARTITION', true)
    return
  }
  if (writer === undefined || writer.phase === 'stopped') {
    refuse(context, token, 'NOT_LEADER_OR_FOLLOWER', true)
    return
  }
  const { isShort } = state
  // If a roll starts now, the batch waits for the next segment's placement, which decides whether enough replicas are
  // left.
  const startsRoll = chain.waitingRolls.size > 0 && startWaitingRoll(context, writer)
  const error = refusalReason(chain, writer, event, isShort)
  if (error !== null) refuse(context, token, error, true)
  else if (!startsRoll && isWritingUnbuffered(writer) && mayAppend(context, writer, isShort, batch))
    append(context, writer, event)
  else bufferProduce(context, writer, { token, batch, acks })
}

const isWritingUnbuffered = ({ phase, buffer }: Writer) => phase === 'writing' && buffer.length === 0

/**
 * Whether a batch would be refused only because the writer is busy, in which case the caller should keep it and retry.
 * False if too few replicas are left, so that requests which need no other node do not queue behind batches that cannot
 * be committed.
 */
export function mustWait(
  view: Pick<StepContext, 'chain' | 'storage'>,
  partition: PartitionId,
  batch: BatchSize,
): boolean {
  const { chain } = view
  const state = chain.partitions.get(partitionKey(partition))
  const writer = state?.writing == null ? undefined : chain.writers.get(state.writing)
  if (state === undefined || writer === undefined || writer.phase === 'stopped') return false
  if (mayHold(view, writer, batch.bytes)) return false
  if (isWritingUnbuffered(writer) && mayAppend(view, writer, state.isShort, batch)) return false
  if (state.isShort || isCutOff(chain, writer)) return false
  if (writer.storedEnd !== null) return true
  let live = 0
  for (const progress of writer.replicas) if (progress.state === 'live') live += 1
  return live >= writer.ackQuorum
}

function refusalReason(chain: Chain, writer: Writer, { token, acks }: Produce, isShort: boolean): ProduceError | null {
  // acks=0 and acks=1 rely on the writer alone, and so does a writer that no other node can fence. These need a valid
  // lease. Otherwise, for acks=all, fencing is enough.
  if ((acks !== 'all' || writer.isLeaseBound) && !hasLease(chain)) return 'NOT_LEADER_OR_FOLLOWER'
  const lacksReplicas = (acks === 'all' && isShort) || isCutOff(chain, writer)
  return lacksReplicas ? notEnoughReplicasError(chain, writer, token, 'NOT_ENOUGH_REPLICAS') : null
}

/**
 * Whether this node's lease has expired while the writer is sealing its segment. Another node may have been the writer
 * for a long time, so this one should fail pending produces instead of holding them.
 */
export function isCutOff(chain: Chain, writer: Writer): boolean {
  return isFrozen(writer) && chain.leaseUntilMs > 0 && !hasLease(chain)
}

/**
 * Chooses the error for a lack of replicas. Without a lease, another node may be the leader, so NOT_LEADER_OR_FOLLOWER
 * sends the client to look for it. But if too few replicas are reachable, they may all be dead, leaving no other
 * leader. This node cannot know which, so requests then alternate between that error and `error`.
 */
export function notEnoughReplicasError<Error extends ProduceError>(
  { nowMs, leaseUntilMs, self, peers }: Chain,
  { replicas, ackQuorum }: Writer,
  token: number,
  error: Error,
): Error | 'NOT_LEADER_OR_FOLLOWER' {
  if (nowMs < leaseUntilMs) return error
  const reached = replicas.filter(({ nodeId }) => nodeId === self.nodeId || peers.get(nodeId)?.isDown !== true)
  return reached.length < ackQuorum && token % 2 === 0 ? error : 'NOT_LEADER_OR_FOLLOWER'
}

/** Buffers a batch until it may be appended, or refuses it if the buffer is full. */
function bufferProduce(context: StepContext, writer: Writer, produce: Produce): void {
  const { chain } = context
  const { bytes, limits } = produce.batch
  if (!mayHold(context, writer, bytes)) {
    refuse(context, produce.token, 'THROTTLED', true)
    return
  }
  if (isWritingUnbuffered(writer) && isFullFor(writer, bytes, limits)) rollFullSegment(context, writer)
  writer.buffer.push(produce)
  writer.bufferBytes += bytes
  chain.heldBytes += bytes
  chain.watched.add(writer.segment)
}

/** Marks the segment as having reached a limit of its topic, and starts a roll. */
function rollFullSegment(context: StepContext, writer: Writer): void {
  writer.isFull = true
  if (writer.place === null) requestPlacement(context, writer, 'size')
}

/** Subtracts `bytes` from the writer's and the node's counts of buffered bytes. */
export function releaseBufferedBytes(chain: Chain, writer: Writer, bytes: number): void {
  writer.bufferBytes -= bytes
  chain.heldBytes -= bytes
}

/** Appends the buffered batches that were waiting for earlier batches to commit. */
export function resumeProduces(context: StepContext, writer: Writer | undefined): void {
  if (writer?.phase === 'writing' && writer.buffer.length > 0) appendBuffered(context, writer)
}

/**
 * Appends buffered batches in order, as far as backpressure allows. Each is checked again, because a reason to refuse
 * it may have arisen meanwhile.
 */
export function appendBuffered(context: StepContext, writer: Writer): void {
  const { buffer } = writer
  const { isShort } = stateOf(context.chain, writer.partition)
  const refused: RefusalsByOrderKey = new Map()
  let count = 0
  for (const produce of buffer) {
    const { token, batch } = produce
    if (isFullFor(writer, batch.bytes, batch.limits)) rollFullSegment(context, writer)
    if (!mayAppend(context, writer, isShort, batch)) break
    count += 1
    releaseBufferedBytes(context.chain, writer, batch.bytes)
    const reason =
      (refused.size > 0 ? refused.get(orderKey(batch)) : undefined) ??
      refusalReason(context.chain, writer, produce, isShort)
    const error = reason === null ? append(context, writer, produce) : refuse(context, token, reason, true)
    if (error !== null) noteRefused(refused, batch, error)
  }
  buffer.splice(0, count)
  if (refused.size > 0) refuseLaterBatches(context, writer, refused)
}

type RefusalsByOrderKey = Map<string | null, ProduceError>

/**
 * Returns the key of the batches that must keep their order: the idempotent producer, or else the connection. Null for
 * transaction markers, which have no order.
 */
function orderKey({ producerId, producerEpoch, baseSequence, sender }: NewBatch): string | null {
  if (baseSequence >= 0) return `${producerId} ${producerEpoch}`
  return sender === undefined ? null : `${sender}`
}

function noteRefused(refused: RefusalsByOrderKey, batch: NewBatch, error: ProduceError): void {
  const key = orderKey(batch)
  // An out-of-order batch may be a late duplicate, so its error does not extend to the producer's next batch.
  if (key !== null && error !== 'OUT_OF_ORDER_SEQUENCE_NUMBER') refused.set(key, error)
}

/**
 * Refuses the buffered batches that follow a refused batch of the same producer. The producer will retry the refused
 * batch, and if the partition has no state for that producer, a later batch could overtake the retry.
 */
function refuseLaterBatches(context: StepContext, writer: Writer, refused: RefusalsByOrderKey): void {
  for (const produce of writer.buffer.splice(0)) {
    const error = refused.get(orderKey(produce.batch))
    if (error === undefined) writer.buffer.push(produce)
    else {
      releaseBufferedBytes(context.chain, writer, produce.batch.bytes)
      refuse(context, produce.token, error, true)
    }
  }
}

/** Appends a batch. Returns the error if it was refused, otherwise null. */
function append(context: StepContext, writer: Writer, { token, batch, acks }: Produce): ProduceError | null {
  const { settings } = context.chain
  invariant(batch.records > 0, 'a batch has records')
  const local = ownReplica(context.chain, writer)
  const base = writer.next
  const placed = batchAtOffset(batch, base)
  const { link } = batch
  let { producers } = local
  if (link !== undefined) {
    if ('base' in link && link.base !== base) return refuse(context, token, 'OUT_OF_ORDER_SEQUENCE_NUMBER', true)
    producers = 'base' in link || producers === null ? null : withoutCopied(producers, batch.producerId, link.copiedEnd)
  }
  const isFirst = batch.isOfOwnEpoch === true && producers?.has(batch.producerId) === false
  if (isFirst && batch.baseSequence > 0) return refuse(context, token, 'OUT_OF_ORDER_SEQUENCE_NUMBER', true)
  const verdict =
    producers === null ? null : checkBatch(producers, placed, placed.transaction ?? null, batch.fingerprint)
  if (verdict?.kind === 'refuse') return refuse(context, token, verdict.error, true)
  if (verdict?.kind === 'duplicate') {
    respondToDuplicate(context, writer, { base: verdict.of.base, end: verdict.of.end, token, acks })
    return null
  }
  const isFull = writer.bytes + batch.bytes > settings.segmentBytesMax && writer.next > writer.base
  const uncommitted = uncommittedBytes(writer)
  const isBehind = uncommitted > 0 && uncommitted + batch.bytes > settings.uncommittedBytesMax
  if (isFull || isBehind) return refuse(context, token, 'THROTTLED', true)
  if (!tryReserveStuckBytes(context, writer, batch.bytes)) return refuse(context, token, 'NOT_ENOUGH_REPLICAS', true)
  if (!hasNoRemoteReplicas(writer)) context.chain.uncommittedBytes += batch.bytes
  appendHere(context, writer, local, placed, token, acks)
  sendBatch(context, writer, local, placed)
  spendCredit(writer, batch.bytes)
  if (isFullFor(writer, 1, batch.limits)) rollFullSegment(context, writer)
  const isLarge = writer.bytes >= settings.rollBytes || writer.next - writer.base >= settings.rollRecords
  if (isLarge && writer.place === null) requestPlacement(context, writer, 'size')
  return null
}

/**
 * Returns whether a batch may be appended, and counts its bytes as stuck if too few replicas respond. Only acks=1
 * allows such appends. They are limited because they stay in memory until the replicas return, however long that takes,
 * and other partitions need that memory too. One batch is always allowed.
 */
function tryReserveStuckBytes({ chain, storage }: StepContext, writer: Writer, bytes: number): boolean {
  if (!isStuck(chain, writer)) return true
  const stuckBytes = chain.stuckBytes + bytes
  if (chain.stuckBytes > 0 && stuckBytes > storage.stuckBytesMax) return false
  chain.stuckBytes = stuckBytes
  return true
}

function batchAtOffset(batch: NewBatch, base: Offset): Batch {
  return {
    base,
    end: (base + batch.records) as Offset,
    bytes: batch.bytes,
    crc: batch.crc,
    maxTimestamp: batch.maxTimestamp,
    producerId: batch.producerId,
    producerEpoch: batch.producerEpoch,
    baseSequence: batch.baseSequence,
    transaction: batch.transaction ?? null,
    origin: batch.origin,
    payload: batch.payload,
  }
}

/**
 * Writes the batch to the local replica, and records the produce that waits for it. The caller sends it to the other
 * replicas.
 */
export function appendHere(
  context: StepContext,
  writer: Writer,
  local: LocalSegment,
  batch: Batch,
  token: number,
  acks: Acks,
): Entry {
  writer.next = batch.end
  writer.bytes += batch.bytes
  writer.count += 1
  const { bytes, count } = writer
  const entry: Entry = {
    base: batch.base,
    end: batch.end,
    bytes,
    count,
    token,
    acks,
    isAnswered: acks === 0,
    retries: null,
  }
  writer.entries.push(entry)
  if (!hasNoRemoteReplicas(writer) || writer.isLeaseBound) context.chain.watched.add(writer.segment)
  takeBatch(context, local, batch, 'append')
  return entry
}

/**
 * Handles a producer's retry of a batch that is already appended. If the original is still in flight, both get their
 * responses at the same time.
 */
function respondToDuplicate(
  context: StepContext,
  writer: Writer,
  retry: { readonly base: Offset; readonly end: Offset; readonly token: number; readonly acks: Acks },
): void {
  const { base, end, token, acks } = retry
  const at = countEntriesUpTo(writer.entries, end) - 1
  const entry = writer.entries[at]
  if (acks === 0) return
  const isDone = end <= writer.commit || (acks === 1 && at < writer.local && entry !== undefined)
  if (isDone || entry === undefined) respondWithOffset(context, writer, token, base)
  else {
    entry.retries ??= []
    entry.retries.push({ token, acks, isAnswered: false })
  }
}

// ── from the replicas

export function onAck(context: StepContext, from: Peer, message: MessageOf<'ack'>): void {
  const { chain } = context
  const writer = chain.writers.get(message.segment)
  const progress = writer && progressOf(writer, from)
  if (writer === undefined || progress === undefined || !isActiveInEpoch(writer, message.epoch)) return
  if (message.end > writer.next || message.end < writer.base) return
  progress.hasAnswered = true
  if (message.end <= progress.durableEnd) {
    revive(context, writer, progress)
    // A repeated ack means that the replica is waiting for something, probably the commit offset.
    if (writer.commit > writer.base && from.nodeId !== chain.self.nodeId) tellCommit(context, writer, progress)
    return
  }
  progress.durableEnd = message.end
  progress.progressMs = chain.pacedMs
  const { durableBytes } = progress
  updateDurableCounts(writer, progress)
  earnCredit(chain, writer, progress, progress.durableBytes - durableBytes)
  if (progress.sentEnd < message.end) {
    progress.sentEnd = message.end
    progress.sentBytes = progress.durableBytes
  }
  revive(context, writer, progress)
  settle(context, writer)
  pump(context, writer, progress)
}

export function onStoredInDisklessJournal(context: StepContext, segment: SegmentId, end: Offset): void {
  const writer = context.chain.writers.get(segment)
  if (writer?.storedEnd == null || writer.phase === 'stopped' || end <= writer.storedEnd) return
  invariant(end <= writer.next, 'a journal has only what was appended')
  writer.storedEnd = end
  settle(context, writer)
}

const isActiveInEpoch = (writer: Writer, epoch: number) => writer.epoch === epoch && writer.phase !== 'stopped'

/** Finds the sender's progress by node and disk. The same node with another disk is not the same replica. */
function progressOf(writer: Writer, from: Peer): Progress | undefined {
  return writer.replicas.find(({ nodeId, diskId }) => nodeId === from.nodeId && diskId === from.diskId)
}

export function onGap(context: StepContext, from: Peer, message: MessageOf<'gap'>): void {
  const { chain } = context
  const writer = chain.writers.get(message.segment)
  const progress = writer && progressOf(writer, from)
  if (writer === undefined || progress === undefined || !isActiveInEpoch(writer, message.epoch)) return
  // Ignore a gap report below the replica's acknowledged end, which is stale. Also ignore one at or after `sentEnd`:
  // several appends in flight each cause a report of the same gap.
  if (message.end < progress.durableEnd || message.end >= progress.sentEnd) return
  // If messages are reordered, each early one causes a gap report. Resending for each would multiply the traffic, so
  // resend only once until that range is acknowledged or `resendMs` has passed.
  const isOnItsWay =
    progress.durableEnd < progress.resentEnd && !isDue(chain, progress.resentMs, chain.settings.resendMs)
  if (progress.state === 'lost') revive(context, writer, progress)
  else if (!isOnItsWay) sendAgain(context, writer, progress, message.end)
}

export function onUnfit(context: StepContext, from: Peer, message: MessageOf<'unfit'>): void {
  const writer = context.chain.writers.get(message.segment)
  const progress = writer?.replicas.find(({ nodeId }) => nodeId === from.nodeId)
  if (writer === undefined || progress === undefined || !isActiveInEpoch(writer, message.epoch)) return
  loseReplica(context, writer, progress, 'unfit')
}

function updateDurableCounts(writer: Writer, progress: Progress): void {
  const at = countEntriesUpTo(writer.entries, progress.durableEnd) - 1
  const entry = writer.entries[at]
  progress.durableBytes = Math.max(progress.durableBytes, entry?.bytes ?? writer.trimmedBytes)
  progress.durableCount = Math.max(progress.durableCount, entry?.count ?? writer.trimmedCount)
}

/** Returns the number of entries that end at or below `end`. */
function countEntriesUpTo(entries: readonly Entry[], end: Offset): number {
  let low = 0
  let high = entries.length
  while (low < high) {
    const middle = (low + high) >> 1
    if (entries[middle]!.end <= end) low = middle + 1
    else high = middle
  }
  return low
}

// ── commits and responses

/** Called after an acknowledgement. Advances the commit offset, responds to producers and resumes buffered batches. */
export function settle(context: StepContext, writer: Writer): void {
  advanceCommit(context, writer)
  respondToAcksOne(context, writer)
  trimEntries(writer)
  resumeProduces(context, writer)
}

function advanceCommit(context: StepContext, writer: Writer): void {
  const { chain } = context
  // FREEZE: while the writer's own seal is in progress, no record after the proposed end may be acknowledged.
  if (isFrozen(writer)) return
  if (writer.isLeaseBound && !hasLease(chain)) return
  const commit = writer.storedEnd ?? quorumEnd(writer)
  if (commit <= writer.commit) return
  const before = uncommittedBytes(writer)
  writer.commit = commit
  if (writer.carriedEnd !== null && commit >= writer.carriedEnd) {
    const { partition, segment, base, epoch } = writer
    writer.carriedEnd = null
    write(context, { kind: 'open', partition, segment, base, epoch, producers: null })
  }
  if (writer.roll !== null) writer.roll.advancedMs = chain.pacedMs
  if (!hasNoRemoteReplicas(writer)) chain.unpublished.add(writer.segment)
  learnCommit(context, ownReplica(chain, writer), commit)
  const { entries } = writer
  while (writer.committed < entries.length && entries[writer.committed]!.end <= commit) {
    respondToEntry(context, writer, entries[writer.committed]!, true)
    writer.committed += 1
  }
  if (!hasNoRemoteReplicas(writer)) chain.uncommittedBytes -= before - uncommittedBytes(writer)
}

/** Whether the writer may acknowledge no more records, because it is sealing its segment or has stopped. */
export const isFrozen = (writer: Writer): boolean =>
  writer.phase === 'frozen' || writer.phase === 'placing' || writer.phase === 'stopped'

/** Returns the highest offset that an acknowledgement quorum of replicas has made durable. */
function quorumEnd({ replicas, ackQuorum, base }: Writer): Offset {
  let best = base
  for (const { durableEnd } of replicas) {
    if (durableEnd <= best) continue
    let count = 0
    for (const other of replicas) if (other.durableEnd >= durableEnd) count += 1
    if (count >= ackQuorum) best = durableEnd
  }
  return best
}

/**
 * Responds to acks=1 produces once this node's disk has the batch. If this node is not a replica, its cache copy would
 * not survive a crash, so one replica must have the batch instead.
 */
function respondToAcksOne(context: StepContext, writer: Writer): void {
  if (isFrozen(writer)) return
  const { entries } = writer
  const durableEnd = writer.isCache ? longestEnd(writer) : ownReplica(context.chain, writer).durableEnd
  // Without a lease another writer may have started, so only a commit proves that the batch is in the log.
  const mayRespond = hasLease(context.chain)
  while (writer.local < entries.length && entries[writer.local]!.end <= durableEnd) {
    if (mayRespond) respondToEntry(context, writer, entries[writer.local]!, false)
    writer.local += 1
  }
}

/** The highest end offset that any replica, or the journal in the object store, has made durable. */
const longestEnd = ({ replicas, base, storedEnd }: Writer): number =>
  storedEnd ?? replicas.reduce<number>((end, { durableEnd }) => Math.max(end, durableEnd), base)

function respondToEntry(context: StepContext, writer: Writer, entry: Entry, isCommitted: boolean): void {
  if (!entry.isAnswered && (isCommitted || entry.acks === 1)) {
    entry.isAnswered = true
    respondWithOffset(context, writer, entry.token, entry.base)
  }
  if (entry.retries === null) return
  for (const retry of entry.retries) {
    if (retry.isAnswered || !(isCommitted || retry.acks === 1)) continue
    retry.isAnswered = true
    respondWithOffset(context, writer, retry.token, entry.base)
  }
}

function respondWithOffset(context: StepContext, { leaderEpoch }: Writer, token: number, base: Offset): void {
  context.effects.push({ do: 'answer', token, result: { ok: true, base, leaderEpoch } })
}

/** Stops tracking the batches that are committed, on this node's disk, and acknowledged by every live replica. */
function trimEntries(writer: Writer): void {
  const { entries, replicas } = writer
  let count = Math.min(writer.committed, writer.local)
  for (const progress of replicas) {
    if (progress.state === 'live') count = Math.min(count, countEntriesUpTo(entries, progress.durableEnd))
  }
  // Removing only a few entries is not worth shifting the rest of the array.
  if (count === 0 || (count < 32 && count < entries.length)) return
  const last = entries[count - 1]!
  writer.trimmedBytes = last.bytes
  writer.trimmedCount = last.count
  entries.splice(0, count)
  writer.committed -= count
  writer.local -= count
}

// ── lost replicas

export function loseReplica(context: StepContext, writer: Writer, progress: Progress, state: 'lost' | 'unfit'): void {
  if (progress.state === state || progress.state === 'unfit') return
  progress.state = state
  if (!isFrozen(writer)) rollWithoutLost(context, writer)
}

/**
 * Marks a lost replica as live again after it has responded. The batches that it missed are read from the storage,
 * however many there are.
 */
export function revive(context: StepContext, writer: Writer, progress: Progress): void {
  if (progress.state !== 'lost') return
  progress.state = 'live'
  context.chain.watched.add(writer.segment)
  progress.progressMs = context.chain.pacedMs
  progress.durableBytes = Math.max(progress.durableBytes, writer.trimmedBytes)
  progress.durableCount = Math.max(progress.durableCount, writer.trimmedCount)
  if (progress.nodeId !== context.chain.self.nodeId) sendAgain(context, writer, progress, progress.durableEnd)
  if (writer.replicas.some(({ state }) => state !== 'live')) return
  stateOf(context.chain, writer.partition).isShort = false
  if (writer.place?.reason === 'replica lost' && !isFrozen(writer)) writer.place = null
}
