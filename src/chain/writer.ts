/**
 * The writer of an open segment: gives offsets, sends to the replicas, counts what is durable where, commits and answers. Its
 * own copy is one of the replicas, or a cache copy, and goes through the same code (`replica.ts`); sealing and opening are in `roll.ts`.
 *
 *     produce ──► append to the own copy and to the others ──► acks ──► commit ──► answers, readers
 */
import type { NodeId, Offset, SegmentId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { checkBatch } from '../log/producers.ts'
import {
  earnCredit,
  isFullFor,
  isStuck,
  mayAppend,
  mayHold,
  type Sized,
  spendCredit,
  uncommittedBytes,
} from './backpressure.ts'
import type { Acks, ChainEvent, NewBatch, ProduceError } from './events.ts'
import type { Batch, MessageOf, Peer } from './messages.ts'
import { learnCommit, sequenced, stateOf, takeBatch } from './replica.ts'
import { type PartitionId, partitionKey, type SealReason } from './segment.ts'
import {
  type Chain,
  type Entry,
  halt,
  isAlone,
  isDue,
  type LocalSegment,
  type Produce,
  type Progress,
  refuse,
  send,
  type Turn,
  type Writer,
} from './state.ts'
import { later } from './store.ts'

/** Within its lease a node may be sure that nobody has taken over from it, as far as clocks can be trusted. */
export const hasLease = (chain: Chain): boolean => chain.nowMs < chain.leaseUntilMs

// ── produce

export function onProduce(turn: Turn, event: Extract<ChainEvent, { type: 'produce' }>): void {
  const { chain } = turn
  const { token, batch, acks } = event
  const state = chain.partitions.get(partitionKey(event.partition))
  const writer = state?.writing == null ? undefined : chain.writers.get(state.writing)
  if (state === undefined || state.record === null) {
    refuse(turn, token, 'UNKNOWN_TOPIC_OR_PARTITION', true)
    return
  }
  if (writer === undefined || writer.phase === 'stopped') {
    refuse(turn, token, 'NOT_LEADER_OR_FOLLOWER', true)
    return
  }
  const { isShort } = state
  const error = whyNot(chain, writer, event, isShort)
  if (error !== null) refuse(turn, token, error, true)
  else if (isNext(writer) && mayAppend(turn, writer, isShort, batch)) append(turn, writer, event)
  else hold(turn, writer, { token, batch, acks })
}

const isNext = ({ phase, buffer }: Writer) => phase === 'writing' && buffer.length === 0

/**
 * Whether a batch would be refused only because the writer is busy: then its caller should keep it and ask again. False where too few
 * replicas are left, so that requests which need no other node do not queue behind batches that cannot be committed.
 */
export function mustWait(view: Pick<Turn, 'chain' | 'store'>, partition: PartitionId, batch: Sized): boolean {
  const { chain } = view
  const state = chain.partitions.get(partitionKey(partition))
  const writer = state?.writing == null ? undefined : chain.writers.get(state.writing)
  if (state === undefined || writer === undefined || writer.phase === 'stopped') return false
  if (mayHold(view, writer, batch.bytes)) return false
  if (isNext(writer) && mayAppend(view, writer, state.isShort, batch)) return false
  if (state.isShort || isCutOff(chain, writer)) return false
  if (writer.storedEnd !== null) return true
  let live = 0
  for (const progress of writer.replicas) if (progress.state === 'live') live += 1
  return live >= writer.ackQuorum
}

function whyNot(chain: Chain, writer: Writer, { token, acks }: Produce, isShort: boolean): ProduceError | null {
  // Only the writer vouches for these; for acks=all the fence is enough.
  if ((acks !== 'all' || writer.isLeaseBound) && !hasLease(chain)) return 'NOT_LEADER_OR_FOLLOWER'
  const isWanting = (acks === 'all' && isShort) || isCutOff(chain, writer)
  return isWanting ? shortError(chain, writer, token, 'NOT_ENOUGH_REPLICAS') : null
}

/**
 * It waits for what the metadata says of its seal, and its lease is over: somebody else may have written for long. What it does not
 * have to answer yet it should not keep.
 */
export function isCutOff(chain: Chain, writer: Writer): boolean {
  return isFrozen(writer) && chain.leaseUntilMs > 0 && !hasLease(chain)
}

/**
 * Short of replicas and without a lease, another one may well be the writer: the client is to look for it. But where too few can be
 * reached to go on, nobody here knows whether they are dead, and there is no other: every second one is told what is wrong.
 */
export function shortError<Error extends ProduceError>(
  { nowMs, leaseUntilMs, self, peers }: Chain,
  { replicas, ackQuorum }: Writer,
  token: number,
  error: Error,
): Error | 'NOT_LEADER_OR_FOLLOWER' {
  if (nowMs < leaseUntilMs) return error
  const reached = replicas.filter(({ nodeId }) => nodeId === self.nodeId || peers.get(nodeId)?.isDown !== true)
  return reached.length < ackQuorum && token % 2 === 0 ? error : 'NOT_LEADER_OR_FOLLOWER'
}

/** Keeps a batch until it may be appended. */
function hold(turn: Turn, writer: Writer, produce: Produce): void {
  const { chain } = turn
  const { bytes, limits } = produce.batch
  if (!mayHold(turn, writer, bytes)) {
    refuse(turn, produce.token, 'THROTTLED', true)
    return
  }
  if (isNext(writer) && isFullFor(writer, bytes, limits)) endFull(turn, writer)
  writer.buffer.push(produce)
  writer.bufferBytes += bytes
  chain.heldBytes += bytes
  chain.watched.add(writer.segment)
}

/** The segment has reached a limit of its topic. */
function endFull(turn: Turn, writer: Writer): void {
  writer.isFull = true
  if (writer.place === null) askPlace(turn, writer, 'size')
}

/** So much is no longer held. */
export function letGo(chain: Chain, writer: Writer, bytes: number): void {
  writer.bufferBytes -= bytes
  chain.heldBytes -= bytes
}

/** What waited for commits goes on. */
export function resumeProduces(turn: Turn, writer: Writer | undefined): void {
  if (writer?.phase === 'writing' && writer.buffer.length > 0) takeUp(turn, writer)
}

/** Takes up what was held, in its order and as far as it may go; the reasons to refuse it may have come meanwhile. */
export function takeUp(turn: Turn, writer: Writer): void {
  const { buffer } = writer
  const { isShort } = stateOf(turn.chain, writer.partition)
  const refused: Refused = new Map()
  let count = 0
  for (const produce of buffer) {
    const { token, batch } = produce
    if (isFullFor(writer, batch.bytes, batch.limits)) endFull(turn, writer)
    if (!mayAppend(turn, writer, isShort, batch)) break
    count += 1
    letGo(turn.chain, writer, batch.bytes)
    const reason =
      (refused.size > 0 ? refused.get(orderKey(batch)) : undefined) ?? whyNot(turn.chain, writer, produce, isShort)
    const error = reason === null ? append(turn, writer, produce) : refuse(turn, token, reason, true)
    if (error !== null) noteRefused(refused, batch, error)
  }
  buffer.splice(0, count)
  if (refused.size > 0) refuseBehind(turn, writer, refused)
}

type Refused = Map<string | null, ProduceError>

/** Whose batches have an order among each other: those of an idempotent producer, else those of a connection. Markers have none. */
function orderKey({ producerId, producerEpoch, baseSequence, sender }: NewBatch): string | null {
  if (baseSequence >= 0) return `${producerId} ${producerEpoch}`
  return sender === undefined ? null : `${sender}`
}

function noteRefused(refused: Refused, batch: NewBatch, error: ProduceError): void {
  const key = orderKey(batch)
  if (key !== null) refused.set(key, error)
}

/**
 * What a producer sent behind a batch that is refused is refused with it: that batch comes again, and its place would be taken where nobody
 * knows the producer.
 */
function refuseBehind(turn: Turn, writer: Writer, refused: Refused): void {
  for (const produce of writer.buffer.splice(0)) {
    const error = refused.get(orderKey(produce.batch))
    if (error === undefined) writer.buffer.push(produce)
    else {
      letGo(turn.chain, writer, produce.batch.bytes)
      refuse(turn, produce.token, error, true)
    }
  }
}

/** Returns with which error it was refused, if it was. */
function append(turn: Turn, writer: Writer, { token, batch, acks }: Produce): ProduceError | null {
  const { settings } = turn.chain
  invariant(batch.records > 0, 'a batch has records')
  const local = ownCopy(turn.chain, writer)
  const base = writer.next
  const placed = placedBatch(batch, base)
  const isFirst = batch.isOfOwnEpoch === true && local.producers?.has(batch.producerId) === false
  if (isFirst && batch.baseSequence > 0) return refuse(turn, token, 'OUT_OF_ORDER_SEQUENCE_NUMBER', true)
  const verdict =
    local.producers === null ? null : checkBatch(local.producers, sequenced(placed), placed.transaction ?? null)
  if (verdict?.kind === 'refuse') return refuse(turn, token, verdict.error, true)
  if (verdict?.kind === 'duplicate') {
    answerDuplicate(turn, writer, { base: verdict.of.base, end: verdict.of.end, token, acks })
    return null
  }
  const isFull = writer.bytes + batch.bytes > settings.segmentBytesMax && writer.next > writer.base
  const uncommitted = uncommittedBytes(writer)
  const isBehind = uncommitted > 0 && uncommitted + batch.bytes > settings.uncommittedBytesMax
  if (isFull || isBehind) return refuse(turn, token, 'THROTTLED', true)
  if (!mayStick(turn, writer, batch.bytes)) return refuse(turn, token, 'NOT_ENOUGH_REPLICAS', true)
  if (!isAlone(writer)) turn.chain.uncommittedBytes += batch.bytes
  appendHere(turn, writer, local, placed, token, acks)
  sendBatch(turn, writer, local, placed)
  spendCredit(writer, batch.bytes)
  if (isFullFor(writer, 1, batch.limits)) endFull(turn, writer)
  const isLarge = writer.bytes >= settings.rollBytes || writer.next - writer.base >= settings.rollRecords
  if (isLarge && writer.place === null) askPlace(turn, writer, 'size')
  return null
}

/**
 * Only with acks=1 does anything come while too few replicas answer. It stays in memory until they are back, however long that is, and other
 * partitions need that memory, too. One batch may always come.
 */
function mayStick({ chain, store }: Turn, writer: Writer, bytes: number): boolean {
  if (!isStuck(chain, writer)) return true
  const stuckBytes = chain.stuckBytes + bytes
  if (chain.stuckBytes > 0 && stuckBytes > store.stuckBytesMax) return false
  chain.stuckBytes = stuckBytes
  return true
}

function placedBatch(batch: NewBatch, base: Offset): Batch {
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
    payload: batch.payload,
  }
}

/** Writes the batch to the own copy, and notes who waits for it. The others are sent it by the caller. */
export function appendHere(
  turn: Turn,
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
  if (!isAlone(writer) || writer.isLeaseBound) turn.chain.watched.add(writer.segment)
  takeBatch(turn, local, batch, 'append')
  return entry
}

export const ownCopy = (chain: Chain, writer: Writer): LocalSegment =>
  chain.segments.get(writer.segment) as LocalSegment

/** A retry of what is in flight is answered with it, in the end. */
function answerDuplicate(
  turn: Turn,
  writer: Writer,
  retry: { readonly base: Offset; readonly end: Offset; readonly token: number; readonly acks: Acks },
): void {
  const { base, end, token, acks } = retry
  const at = indexBehind(writer.entries, end) - 1
  const entry = writer.entries[at]
  if (acks === 0) return
  const isDone = end <= writer.commit || (acks === 1 && at < writer.local && entry !== undefined)
  if (isDone || entry === undefined) answer(turn, writer, token, base)
  else {
    entry.retries ??= []
    entry.retries.push({ token, acks, isAnswered: false })
  }
}

// ── to the replicas

function sendBatch(turn: Turn, writer: Writer, local: LocalSegment, batch: Batch): void {
  const { chain } = turn
  let shared: MessageOf<'append'> | null = null
  for (const progress of writer.replicas) {
    if (progress.nodeId === chain.self.nodeId) {
      progress.sentEnd = batch.end
      if (progress.durableEnd === batch.base) progress.progressMs = chain.pacedMs
      continue
    }
    if (progress.state !== 'live') continue
    if (progress.durableEnd === batch.base) progress.progressMs = chain.pacedMs
    // What does not fit into the window, or comes behind such, is read back when there is room.
    if (progress.sentEnd !== batch.base || isWindowFull(chain, progress)) continue
    if (progress.hasAnswered) shared ??= appendMessage(writer, local, [batch], true)
    const message = progress.hasAnswered ? shared : null
    sendAppend(turn, writer, progress, message ?? appendMessage(writer, local, [batch], false))
  }
}

/** Of a segment that begins with what the one before did not commit: the same as one by one, in as few messages as may be. */
export function sendCarried(turn: Turn, writer: Writer, batches: readonly Batch[]): void {
  const { chain } = turn
  const local = ownCopy(chain, writer)
  for (const progress of writer.replicas) {
    const isSelf = progress.nodeId === chain.self.nodeId
    if (isSelf) progress.sentEnd = writer.next
    let rest = batches
    while (!isSelf && progress.state === 'live' && rest.length > 0 && !isWindowFull(chain, progress)) {
      const count = countWithin(rest, chain.settings.appendBytesMax)
      sendAppend(turn, writer, progress, appendMessage(writer, local, rest.slice(0, count), progress.hasAnswered))
      rest = rest.slice(count)
    }
  }
}

/** How many fit into so many bytes; at least one. */
function countWithin(batches: readonly Batch[], bytesMax: number): number {
  let bytes = 0
  const first = batches.findIndex(batch => {
    bytes += batch.bytes
    return bytes > bytesMax
  })
  return first < 0 ? batches.length : Math.max(1, first)
}

/** After a loss one message at a time, so that nothing can overtake it, until what was in doubt is acknowledged. */
function isWindowFull({ settings }: Chain, progress: Progress): boolean {
  const { durableEnd, resentEnd, sentEnd, sentBytes, durableBytes } = progress
  if (durableEnd < resentEnd) return sentEnd > durableEnd
  return sentBytes - durableBytes >= settings.inflightBytesMax
}

function appendMessage(
  writer: Writer,
  local: LocalSegment,
  batches: readonly Batch[],
  hasAnswered: boolean,
): MessageOf<'append'> {
  // A replica may have answered a probe that was sent before the producers were known.
  const hasProducers = hasAnswered && batches[0]?.base !== writer.base
  return {
    type: 'append',
    partition: writer.partition,
    segment: writer.segment,
    epoch: writer.epoch,
    segmentBase: writer.base,
    batches,
    commit: writer.commit,
    producers: hasProducers ? null : local.producersAtBase,
  }
}

function sendAppend(turn: Turn, writer: Writer, progress: Progress, message: MessageOf<'append'>): void {
  for (const batch of message.batches) {
    progress.sentEnd = batch.end
    progress.sentBytes += batch.bytes
  }
  progress.toldCommit = writer.commit
  send(turn, progress.nodeId, 'data', message)
}

/** Sends what the replica has not been sent, as far as its window goes. */
export function pump(turn: Turn, writer: Writer, progress: Progress): void {
  const { chain, store } = turn
  if (progress.state !== 'live' || progress.nodeId === chain.self.nodeId) return
  const local = ownCopy(chain, writer)
  while (progress.sentEnd < writer.next && !isWindowFull(chain, progress)) {
    const batches = store.read(writer.segment, progress.sentEnd, chain.settings.appendBytesMax)
    // What was written in this very step is not in the store yet; the next ack or tick comes back to it.
    if (batches === later || batches.length === 0) return
    if (batches[0]!.base !== progress.sentEnd) {
      halt(turn, `the writer's own copy of segment ${writer.segment} has no batch at ${progress.sentEnd}`)
      return
    }
    sendAppend(turn, writer, progress, appendMessage(writer, local, batches, progress.hasAnswered))
  }
}

/** Goes back to what the replica has acknowledged. */
function sendAgain(turn: Turn, writer: Writer, progress: Progress, from: Offset): void {
  progress.resentMs = turn.chain.pacedMs
  progress.resentEnd = Math.max(progress.resentEnd, progress.sentEnd) as Offset
  progress.sentEnd = from
  progress.sentBytes = progress.durableBytes
  pump(turn, writer, progress)
}

// ── from the replicas

export function onAck(turn: Turn, from: Peer, message: MessageOf<'ack'>): void {
  const { chain } = turn
  const writer = chain.writers.get(message.segment)
  const progress = writer && progressOf(writer, from)
  if (writer === undefined || progress === undefined || !isCurrent(writer, message.epoch)) return
  if (message.end > writer.next || message.end < writer.base) return
  progress.hasAnswered = true
  if (message.end <= progress.durableEnd) {
    revive(turn, writer, progress)
    // Said twice: it misses something, perhaps the commit offset.
    if (writer.commit > writer.base && from.nodeId !== chain.self.nodeId) tellCommit(turn, writer, progress)
    return
  }
  progress.durableEnd = message.end
  progress.progressMs = chain.pacedMs
  const { durableBytes } = progress
  countDurable(writer, progress)
  earnCredit(chain, writer, progress, progress.durableBytes - durableBytes)
  if (progress.sentEnd < message.end) {
    progress.sentEnd = message.end
    progress.sentBytes = progress.durableBytes
  }
  revive(turn, writer, progress)
  settle(turn, writer)
  pump(turn, writer, progress)
}

export function onJournaled(turn: Turn, segment: SegmentId, end: Offset): void {
  const writer = turn.chain.writers.get(segment)
  if (writer?.storedEnd == null || writer.phase === 'stopped' || end <= writer.storedEnd) return
  invariant(end <= writer.next, 'a journal has only what was appended')
  writer.storedEnd = end
  settle(turn, writer)
}

function tellCommit(turn: Turn, { segment, epoch, commit }: Writer, progress: Progress): void {
  progress.toldCommit = commit
  send(turn, progress.nodeId, 'data', { type: 'commits', commits: [{ segment, epoch, commit }] })
}

const isCurrent = (writer: Writer, epoch: number) => writer.epoch === epoch && writer.phase !== 'stopped'

/** Another disk under the same node id is another replica. */
function progressOf(writer: Writer, from: Peer): Progress | undefined {
  return writer.replicas.find(({ nodeId, diskId }) => nodeId === from.nodeId && diskId === from.diskId)
}

export function onGap(turn: Turn, from: Peer, message: MessageOf<'gap'>): void {
  const { chain } = turn
  const writer = chain.writers.get(message.segment)
  const progress = writer && progressOf(writer, from)
  if (writer === undefined || progress === undefined || !isCurrent(writer, message.epoch)) return
  // Below what it has acknowledged: an old message. At what it was sent already: each of several in flight says the same.
  if (message.end < progress.durableEnd || message.end >= progress.sentEnd) return
  // Where messages overtake each other, each that comes early is answered by a gap. To go back for each would send more and more:
  // once is enough, until what was sent then is acknowledged.
  const isOnItsWay =
    progress.durableEnd < progress.resentEnd && !isDue(chain, progress.resentMs, chain.settings.resendMs)
  if (progress.state === 'lost') revive(turn, writer, progress)
  else if (!isOnItsWay) sendAgain(turn, writer, progress, message.end)
}

export function onUnfit(turn: Turn, from: Peer, message: MessageOf<'unfit'>): void {
  const writer = turn.chain.writers.get(message.segment)
  const progress = writer?.replicas.find(({ nodeId }) => nodeId === from.nodeId)
  if (writer === undefined || progress === undefined || !isCurrent(writer, message.epoch)) return
  loseReplica(turn, writer, progress, 'unfit')
}

function countDurable(writer: Writer, progress: Progress): void {
  const at = indexBehind(writer.entries, progress.durableEnd) - 1
  const entry = writer.entries[at]
  progress.durableBytes = Math.max(progress.durableBytes, entry?.bytes ?? writer.trimmedBytes)
  progress.durableCount = Math.max(progress.durableCount, entry?.count ?? writer.trimmedCount)
}

/** How many entries end at or below `end`. */
function indexBehind(entries: readonly Entry[], end: Offset): number {
  let low = 0
  let high = entries.length
  while (low < high) {
    const middle = (low + high) >> 1
    if (entries[middle]!.end <= end) low = middle + 1
    else high = middle
  }
  return low
}

// ── commit and answers

/** After an acknowledgement: what is committed now, and who can be answered. */
export function settle(turn: Turn, writer: Writer): void {
  advanceCommit(turn, writer)
  answerLocal(turn, writer)
  trim(writer)
  resumeProduces(turn, writer)
}

function advanceCommit(turn: Turn, writer: Writer): void {
  const { chain } = turn
  // FREEZE: while the own seal is under way, nothing behind its end may be acknowledged.
  if (isFrozen(writer)) return
  if (writer.isLeaseBound && !hasLease(chain)) return
  const commit = writer.storedEnd ?? quorumEnd(writer)
  if (commit <= writer.commit) return
  const before = uncommittedBytes(writer)
  writer.commit = commit
  if (writer.roll !== null) writer.roll.advancedMs = chain.pacedMs
  if (!isAlone(writer)) chain.unpublished.add(writer.segment)
  learnCommit(turn, ownCopy(chain, writer), commit)
  const { entries } = writer
  while (writer.committed < entries.length && entries[writer.committed]!.end <= commit) {
    answerEntry(turn, writer, entries[writer.committed]!, true)
    writer.committed += 1
  }
  if (!isAlone(writer)) chain.uncommittedBytes -= before - uncommittedBytes(writer)
}

export const isFrozen = (writer: Writer): boolean =>
  writer.phase === 'frozen' || writer.phase === 'placing' || writer.phase === 'stopped'

/** The acknowledgement quorum's end: so many replicas have at least this durably. */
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

/** acks=1: this node's disk has it. A cache copy is lost with the process, so then one replica must have it. */
function answerLocal(turn: Turn, writer: Writer): void {
  if (isFrozen(writer)) return
  const { entries } = writer
  const durableEnd = writer.isCache ? longestEnd(writer) : ownCopy(turn.chain, writer).durableEnd
  // Without a lease another writer may have begun, and only a commit still tells the truth.
  const vouches = hasLease(turn.chain)
  while (writer.local < entries.length && entries[writer.local]!.end <= durableEnd) {
    if (vouches) answerEntry(turn, writer, entries[writer.local]!, false)
    writer.local += 1
  }
}

const longestEnd = ({ replicas, base, storedEnd }: Writer): number =>
  storedEnd ?? replicas.reduce<number>((end, { durableEnd }) => Math.max(end, durableEnd), base)

function answerEntry(turn: Turn, writer: Writer, entry: Entry, isCommitted: boolean): void {
  if (!entry.isAnswered && (isCommitted || entry.acks === 1)) {
    entry.isAnswered = true
    answer(turn, writer, entry.token, entry.base)
  }
  if (entry.retries === null) return
  for (const retry of entry.retries) {
    if (retry.isAnswered || !(isCommitted || retry.acks === 1)) continue
    retry.isAnswered = true
    answer(turn, writer, retry.token, entry.base)
  }
}

function answer(turn: Turn, { leaderEpoch }: Writer, token: number, base: Offset): void {
  turn.effects.push({ do: 'answer', token, result: { ok: true, base, leaderEpoch } })
}

/** Forgets entries that are committed, on this disk, and acknowledged by every replica that is followed. */
function trim(writer: Writer): void {
  const { entries, replicas } = writer
  let count = Math.min(writer.committed, writer.local)
  for (const progress of replicas) {
    if (progress.state === 'live') count = Math.min(count, indexBehind(entries, progress.durableEnd))
  }
  // Moving the rest is not worth it for a few.
  if (count === 0 || (count < 32 && count < entries.length)) return
  const last = entries[count - 1]!
  writer.trimmedBytes = last.bytes
  writer.trimmedCount = last.count
  entries.splice(0, count)
  writer.committed -= count
  writer.local -= count
}

// ── replicas that are lost

export function loseReplica(turn: Turn, writer: Writer, progress: Progress, state: 'lost' | 'unfit'): void {
  if (progress.state === state || progress.state === 'unfit') return
  progress.state = state
  if (!isFrozen(writer)) askPlace(turn, writer, 'replica lost')
}

/** It speaks again. What it missed is read from the store, however much that is. */
export function revive(turn: Turn, writer: Writer, progress: Progress): void {
  if (progress.state !== 'lost') return
  progress.state = 'live'
  turn.chain.watched.add(writer.segment)
  progress.progressMs = turn.chain.pacedMs
  progress.durableBytes = Math.max(progress.durableBytes, writer.trimmedBytes)
  progress.durableCount = Math.max(progress.durableCount, writer.trimmedCount)
  if (progress.nodeId !== turn.chain.self.nodeId) sendAgain(turn, writer, progress, progress.durableEnd)
  if (writer.replicas.some(({ state }) => state !== 'live')) return
  stateOf(turn.chain, writer.partition).isShort = false
  if (writer.place?.reason === 'replica lost' && !isFrozen(writer)) writer.place = null
}

/** Nothing is sent to a lost replica; so that it can show that it is back, it is asked now and then. */
export function probeLost(turn: Turn, writer: Writer): void {
  for (const progress of writer.replicas) {
    if (progress.state === 'lost' && progress.nodeId !== turn.chain.self.nodeId) probe(turn, writer, progress)
  }
}

/** Nothing but the commit offset: the answer tells whether the replica is there, and fit. */
export function probe(turn: Turn, writer: Writer, progress: Progress): void {
  const message = appendMessage(writer, ownCopy(turn.chain, writer), [], progress.hasAnswered)
  progress.toldCommit = writer.commit
  send(turn, progress.nodeId, 'data', message)
}

export function askPlace(turn: Turn, writer: Writer, reason: SealReason): void {
  // A node that is unfit for this segment is as good as any for the next.
  const avoid = writer.replicas.filter(({ state }) => state === 'lost').map(({ nodeId }) => nodeId)
  const { place } = writer
  if (place !== null && place.reason === reason && isEqual(place.avoid, avoid)) return
  writer.place = { reason, avoid, askedMs: turn.chain.pacedMs }
  turn.chain.watched.add(writer.segment)
  turn.effects.push({ do: 'place', partition: writer.partition, reason, avoid })
}

const isEqual = (a: readonly NodeId[], b: readonly NodeId[]) =>
  a.length === b.length && a.every((value, i) => value === b[i])

/** Whether a tick may come to something. An only copy waits for nobody but its disk, and no other could do better. */
export function isWaiting(writer: Writer): boolean {
  const { phase, place, roll, replicas, next, commit, isLeaseBound } = writer
  if (phase === 'stopped') return false
  if (phase === 'starting' || place !== null || roll !== null || writer.buffer.length > 0) return true
  if (isAlone(writer)) return isLeaseBound && commit < next
  return commit < next || replicas.some(({ state, durableEnd }) => state === 'live' && durableEnd < next)
}

/** What is long without an answer is sent again, and after a longer time its replica counts as lost. */
export function watchReplicas(turn: Turn, writer: Writer): void {
  const { chain } = turn
  const { settings } = chain
  if (writer.phase === 'stopped' || isAlone(writer)) return
  for (const progress of writer.replicas) {
    if (progress.state !== 'live' || progress.durableEnd >= writer.next) continue
    const isBehind =
      writer.bytes - progress.durableBytes > settings.backlogBytesMax ||
      writer.count - progress.durableCount > settings.backlogBatchesMax
    // Who waits for room will not answer soon.
    const timeoutMs = chain.full.includes(progress.nodeId) ? settings.resendMs : settings.replicaTimeoutMs
    if (isBehind || isDue(chain, progress.progressMs, timeoutMs)) {
      loseReplica(turn, writer, progress, 'lost')
      continue
    }
    if (progress.nodeId === chain.self.nodeId) continue
    const sinceMs = Math.max(progress.progressMs, progress.resentMs)
    if (isDue(chain, sinceMs, settings.resendMs)) sendAgain(turn, writer, progress, progress.durableEnd)
    else pump(turn, writer, progress)
  }
}
