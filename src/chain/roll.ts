/**
 * How a writer ends its segment and the next one begins, while it lives: a roll. A planned one waits until what is in flight is
 * committed; one without a lost replica does not wait. What is not committed then goes into the next segment, with the same
 * offsets, if this node writes that one too.
 *
 *     writing ──placement──► draining ──committed──► frozen ──record──► the next segment's writer
 *                 └─(replica lost)────────────────────┘ └─refused──► placing ──placement──► frozen
 *
 * Once frozen a writer never goes back: what was proposed may be applied at any time, even after a refusal was heard, when its
 * request was sent twice. Only the record tells how it ended.
 */
import type { NodeId, Offset, SegmentId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { type ProducerState, withLoss } from '../log/producers.ts'
import { isCompleting, uncommittedBytes } from './backpressure.ts'
import type { ChainCommand, ChainEvent, ProposalOutcome } from './events.ts'
import type { Batch, MessageOf } from './messages.ts'
import { learnProducers, openLocal, segmentRecord, stateOf } from './replica.ts'
import {
  isGivenUp,
  isReleased,
  isStored,
  leaderEpochsOfLife,
  needsNoReplica,
  type Partition,
  type PartitionId,
  type Placement,
  predecessor,
  type Segment,
  writesToCache,
} from './segment.ts'
import {
  type Chain,
  type Entry,
  halt,
  isAlone,
  isDue,
  type Progress,
  propose,
  proposeAgain,
  type Roll,
  refuse,
  send,
  type Turn,
  type Writer,
} from './state.ts'
import { later, type SegmentFacts } from './store.ts'
import {
  appendHere,
  askPlace,
  isCutOff,
  isFrozen,
  letGo,
  ownCopy,
  probe,
  probeLost,
  sendCarried,
  shortError,
  takeUp,
} from './writer.ts'

// ── ending a segment

/** Where the next segment goes; null: there are not enough live nodes for one. */
export function onPlacement(
  turn: Turn,
  writer: Writer,
  { reason, next, isUrgent = false }: Pick<Extract<ChainEvent, { type: 'placement' }>, 'reason' | 'next' | 'isUrgent'>,
): void {
  if (writer.phase === 'stopped' || writer.phase === 'frozen') return
  turn.chain.watched.add(writer.segment)
  if (next === null) {
    writer.place ??= { reason, avoid: [], askedMs: turn.chain.pacedMs }
    refuseForShortness(turn, writer)
    return
  }
  writer.place = null
  if (writer.phase === 'placing') writer.roll = { ...(writer.roll as Roll), next }
  else {
    // Who orders it again does not have it wait again.
    const { startedMs, advancedMs } = (writer.phase === 'draining' && writer.roll) || {
      startedMs: turn.chain.pacedMs,
      advancedMs: turn.chain.pacedMs,
    }
    writer.roll = { reason, next, startedMs, advancedMs, isUrgent, end: null, proposal: null }
    if (reason !== 'replica lost' && writer.phase === 'writing') writer.phase = 'draining'
  }
  resumeRoll(turn, writer)
}

/** What is not appended yet is refused; so is what cannot be committed by the replicas that are left. */
function refuseForShortness(turn: Turn, writer: Writer): void {
  for (const produce of writer.buffer.splice(0)) {
    if (produce.acks === 'all') {
      letGo(turn.chain, writer, produce.batch.bytes)
      refuse(turn, produce.token, shortError(turn.chain, writer, produce.token, 'NOT_ENOUGH_REPLICAS'), true)
    } else writer.buffer.push(produce)
  }
  const live = writer.replicas.filter(({ state }) => state === 'live').length
  if (live >= writer.ackQuorum || writer.storedEnd !== null) return
  for (const entry of writer.entries) {
    if (entry.acks !== 'all') continue
    refuseEntry(turn, entry, shortError(turn.chain, writer, entry.token, 'NOT_ENOUGH_REPLICAS_AFTER_APPEND'))
  }
}

function refuseEntry(
  turn: Turn,
  entry: Entry,
  error: 'NOT_ENOUGH_REPLICAS_AFTER_APPEND' | 'NOT_LEADER_OR_FOLLOWER',
): void {
  if (!entry.isAnswered) refuse(turn, entry.token, error, false)
  entry.isAnswered = true
  for (const retry of entry.retries ?? []) if (!retry.isAnswered) refuse(turn, retry.token, error, false)
  entry.retries = null
}

/**
 * Goes on with a roll as soon as it can. A planned one freezes when everything is committed, or when it has waited long enough for
 * that; one that is frozen already has its end, and needs a placement.
 */
export function resumeRoll(turn: Turn, writer: Writer): void {
  const { roll } = writer
  if (roll === null || roll.next === null) return
  if (writer.phase === 'placing') sealAndOpen(turn, writer, roll, roll.next, roll.end as Offset)
  else if (!isFrozen(writer) && isDrained(turn.chain, writer, roll))
    sealAndOpen(turn, writer, roll, roll.next, writer.commit)
}

/**
 * What is not committed is written again, to the next segment. Where disks are slow that could be nearly all of it: the next one would be as
 * full, end as soon, and disks would do little else. So at least half is committed first, and nothing is written more than twice on average.
 * A full segment waits for all of it, or it would end short of its limit. But where nothing gets on at all a replica is lost, and the next segment does without it.
 */
function isDrained(chain: Chain, writer: Writer, { reason, next, isUrgent, startedMs, advancedMs }: Roll): boolean {
  if (reason === 'replica lost' || isUrgent) return true
  if (writer.commit === writer.next) return !(writer.isFull && isCompleting(chain, writer))
  // Another stored segment would wait for the same object store, and put these batches a second time.
  if (writer.storedEnd !== null && stateOf(chain, writer.partition).record?.config.flush === 'store') return false
  const { drainMs, replicaTimeoutMs, resendMs } = chain.settings
  // Where this node's disk is full nothing more comes there, and others have room.
  const hasAll = writer.isCache || ownCopy(chain, writer).durableEnd >= writer.next
  const stillMsMax = chain.full.includes(chain.self.nodeId) && !hasAll ? resendMs : replicaTimeoutMs
  const isCarriedOver = next?.writer === chain.self.nodeId && !writer.isFull
  const isEnough = isCarriedOver && writer.commit > writer.base && uncommittedBytes(writer) * 2 <= writer.bytes
  return isDue(chain, startedMs, drainMs) && (isEnough || isDue(chain, advancedMs, stillMsMax))
}

function sealAndOpen(turn: Turn, writer: Writer, roll: Roll, next: Placement, end: Offset): void {
  const { partition, segment, epoch } = writer
  const { reason } = roll
  // flush: relaxed. What the record says of an only copy must outlive a crash: nobody else could give what it lacks.
  if (isAlone(writer) && !writer.isCache && ownCopy(turn.chain, writer).syncedEnd < end) return
  // Not frozen yet, it goes on and may end further behind.
  if (!turn.store.mayEnd(segment, end)) return
  const facts = factsOf(turn, writer, end)
  if (facts === null) return
  const holders = writer.storedEnd === null ? writer.replicas.filter(one => isComplete(one, end)) : [turn.chain.self]
  const complete = holders.map(({ nodeId }) => nodeId)
  const command: ChainCommand = { do: 'sealAndOpen', partition, segment, epoch, end, ...facts, complete, reason, next }
  writer.phase = 'frozen'
  writer.place = null
  ownCopy(turn.chain, writer).proposed = { end, checksum: facts.checksum }
  writer.roll = { ...roll, end, proposal: propose(turn, command) }
}

const isComplete = ({ state, durableEnd }: Progress, end: Offset) => state !== 'unfit' && durableEnd >= end

/** Null: not yet. */
function factsOf(turn: Turn, writer: Writer, end: Offset): SegmentFacts | null {
  if (end === writer.base) return { bytes: 0, maxTimestamp: -1, checksum: 0 }
  const facts = turn.store.summary(writer.segment, end)
  if (facts === later) return null
  if (facts === null) halt(turn, `the writer's own copy of segment ${writer.segment} does not reach ${end}`)
  return facts
}

export function onSealOutcome({ chain }: Turn, writer: Writer, outcome: ProposalOutcome): void {
  const { roll } = writer
  if (writer.phase !== 'frozen' || roll === null || roll.proposal === null) return
  // Done: the record will show it. Unknown: asked again in time.
  if (outcome.kind !== 'refused') return
  // Somebody recovers the segment, as the record will show; or the placement is stale, and another one may do. That is asked for
  // in time: at once would be a loop where no placement helps.
  writer.phase = 'placing'
  writer.roll = { ...roll, next: null, proposal: null }
  writer.place = { reason: roll.reason, avoid: [], askedMs: chain.pacedMs }
}

// ── the record tells how it ended

/** What goes from one segment of this writer to its next. */
export interface Carried {
  /** Appended, and not in the sealed segment. */
  readonly batches: readonly Batch[]
  readonly entries: readonly Entry[]
  readonly buffer: Writer['buffer']
  /** Known where the sealed segment was empty; else its own copy tells. */
  readonly producers: readonly ProducerState[] | null
}

/**
 * The segment is not this writer's to write any more. What it held is carried over only if the record shows that its own seal
 * made the next segment: it follows at the very end that was proposed, under the same leader epoch. Else everything is
 * answered: what was appended may be in the log.
 */
export function endWriting(turn: Turn, writer: Writer, record: Partition): Carried | null {
  const { chain } = turn
  const carried = isOwnRoll(chain, writer, record) ? carry(turn, writer) : null
  if (carried === null) stopWriting(turn, writer)
  chain.writers.delete(writer.segment)
  chain.unpublished.delete(writer.segment)
  return carried
}

function isOwnRoll(chain: Chain, writer: Writer, record: Partition): boolean {
  const end = writer.roll?.end ?? null
  const next = record.chain.at(-1)
  if (!(writer.phase === 'frozen' || writer.phase === 'placing') || end === null || next === undefined) return false
  const before = record.chain.at(-2)
  const isNext = end === writer.base ? before?.id !== writer.segment : before?.id === writer.segment
  const { nodeId, incarnation } = chain.self
  const isMine = next.state === 'open' && next.writer === nodeId && next.writerIncarnation === incarnation
  return isMine && isNext && next.base === end && next.leaderEpoch === writer.leaderEpoch
}

function carry(turn: Turn, writer: Writer): Carried | null {
  const end = (writer.roll as Roll).end as Offset
  const batches: Batch[] = []
  let from = end
  while (from < writer.next) {
    const read = turn.store.read(writer.segment, from, turn.chain.settings.appendBytesMax)
    if (read === later || read[0]?.base !== from) {
      halt(turn, `the writer's own copy of segment ${writer.segment} has no batch at ${from}`)
      return null
    }
    batches.push(...read)
    from = read.at(-1)!.end
  }
  const entries = writer.entries.slice(writer.committed)
  invariant(batches.length === entries.length, 'a writer knows every batch that is not committed')
  const producers = end === writer.base ? ownCopy(turn.chain, writer).producersAtBase : null
  return { batches, entries, buffer: writer.buffer, producers }
}

/** Fenced, recovered by another, or the partition is gone. */
export function stopWriting(turn: Turn, writer: Writer): void {
  if (writer.phase === 'stopped') return
  writer.phase = 'stopped'
  endAsking(turn, writer)
  refuseWaiting(turn, writer)
  writer.entries.length = 0
  writer.committed = 0
  writer.local = 0
  writer.buffer.length = 0
  letGo(turn.chain, writer, writer.bufferBytes)
  writer.place = null
  writer.roll = null
}

/** What was appended may be in the log, what was only held is not. */
export function refuseWaiting(turn: Turn, { entries, buffer }: Pick<Carried, 'entries' | 'buffer'>): void {
  for (const entry of entries) refuseEntry(turn, entry, 'NOT_LEADER_OR_FOLLOWER')
  for (const { token } of buffer) refuse(turn, token, 'NOT_LEADER_OR_FOLLOWER', true)
}

/** The clients look for another writer. What was appended stays: the seal may still come about, and then it is carried over. */
function sendAway(turn: Turn, writer: Writer): void {
  refuseWaiting(turn, writer)
  writer.buffer.length = 0
  letGo(turn.chain, writer, writer.bufferBytes)
}

/** Another epoch stands above this writer's; while its own seal is under way the record tells more than this. */
export function onWriterFenced(turn: Turn, segment: SegmentId, epoch: number, fenceEpoch: number): void {
  const writer = turn.chain.writers.get(segment)
  if (writer === undefined || writer.epoch !== epoch || fenceEpoch <= epoch) return
  if (writer.phase !== 'frozen') stopWriting(turn, writer)
}

// ── beginning a segment

/**
 * The record says that this node writes `segment`. `producers`: at its base; null: others are asked for them. The caller has made
 * sure that there is no copy yet: one that a fence has made belongs to a recovery.
 */
export function beginWriting(
  turn: Turn,
  partition: PartitionId,
  segment: Segment,
  isLeaseBound: boolean,
  producers: readonly ProducerState[] | null,
  carried: Carried | null,
): void {
  const { chain } = turn
  const { id, base, writeEpoch } = segment
  const writer = addWriter(chain, partition, segment, isLeaseBound, { end: base, bytes: 0 })
  const known = producers === null ? null : atBase(turn, writer, producers)
  const local = openLocal(turn, partition, id, base, writeEpoch, known, writer.isCache)
  local.writer = chain.self.nodeId
  if (carried !== null) takeOver(turn, writer, carried)
  if (producers !== null) startWriting(turn, writer)
  const isCut = writer.replicas.some(({ state }) => state !== 'live')
  if (isCut && writer.place === null) askPlace(turn, writer, 'replica lost')
}

/** A new life lacks what producers have sent to the one before: they go on with a gap, as after any loss. */
function atBase(
  { chain }: Turn,
  { partition, before, leaderEpoch, base }: Writer,
  producers: readonly ProducerState[],
): readonly ProducerState[] {
  const last = before === null ? undefined : segmentRecord(chain, partition, before)
  if (last === undefined || leaderEpoch - last.leaderEpoch < leaderEpochsOfLife) return producers
  return producers.map(state => withLoss(state, base))
}

/** `held`: what every replica has of the segment already, committed. */
export function addWriter(
  chain: Chain,
  partition: PartitionId,
  segment: Segment,
  isLeaseBound: boolean,
  held: { readonly end: Offset; readonly bytes: number },
): Writer {
  const { id, base, writeEpoch, leaderEpoch, ackQuorum } = segment
  const { record } = stateOf(chain, partition)
  const replicas = isStored(segment) ? [] : segment.replicas
  const writer: Writer = {
    partition,
    segment: id,
    base,
    epoch: writeEpoch,
    leaderEpoch,
    ackQuorum,
    isCache: writesToCache(segment) || isStored(segment),
    storedEnd: isStored(segment) ? held.end : null,
    isLeaseBound,
    phase: 'starting',
    next: held.end,
    commit: held.end,
    bytes: held.bytes,
    count: 0,
    replicas: replicas.map(({ nodeId, diskId }) => progressOf(chain, nodeId, diskId, held)),
    entries: [],
    trimmedBytes: held.bytes,
    trimmedCount: 0,
    committed: 0,
    local: 0,
    buffer: [],
    bufferBytes: 0,
    isCutOff: false,
    isFull: false,
    place: null,
    roll: null,
    before: (record && predecessor(record, id)?.id) ?? null,
    askedMs: chain.pacedMs,
  }
  chain.writers.set(id, writer)
  chain.watched.add(id)
  return writer
}

function progressOf(
  chain: Chain,
  nodeId: NodeId,
  diskId: Progress['diskId'],
  { end, bytes }: { readonly end: Offset; readonly bytes: number },
): Progress {
  const isDown = chain.peers.get(nodeId)?.isDown === true
  return {
    nodeId,
    diskId,
    state: isDown ? 'lost' : 'live',
    durableEnd: end,
    durableBytes: bytes,
    durableCount: 0,
    sentEnd: end,
    sentBytes: bytes,
    creditBytes: 0,
    progressMs: chain.pacedMs,
    resentMs: chain.pacedMs,
    resentEnd: end,
    hasAnswered: false,
    toldCommit: end,
  }
}

/** What was appended behind the seal goes on with the offsets that it has; its sequences were judged then. */
function takeOver(turn: Turn, writer: Writer, { batches, entries, buffer }: Carried): void {
  const local = ownCopy(turn.chain, writer)
  for (const [i, batch] of batches.entries()) {
    const { token, acks, isAnswered, retries } = entries[i]!
    const entry = appendHere(turn, writer, local, batch, token, acks)
    entry.isAnswered = isAnswered
    entry.retries = retries
  }
  sendCarried(turn, writer, batches)
  for (const produce of buffer) {
    writer.buffer.push(produce)
    writer.bufferBytes += produce.batch.bytes
  }
}

/** The producers' state is known: sequences can be judged. */
export function startWriting(turn: Turn, writer: Writer): void {
  if (writer.phase !== 'starting') return
  writer.phase = 'writing'
  endAsking(turn, writer)
  takeUp(turn, writer)
  // One of the replicas compacts the partition, and needs the producers for that even if no batch comes.
  const record = segmentRecord(turn.chain, writer.partition, writer.segment)
  if (record === undefined || !writesToCache(record) || writer.next > writer.base) return
  for (const progress of writer.replicas) if (progress.state === 'live') probe(turn, writer, progress)
}

function endAsking({ chain }: Turn, { before, segment }: Writer): void {
  if (before !== null && chain.asking.get(before) === segment) chain.asking.delete(before)
}

/** Nothing is appended before the sequences of producers can be judged. */
export function askProducers(turn: Turn, writer: Writer): void {
  const { chain } = turn
  const known = writer.before === null ? undefined : segmentRecord(chain, writer.partition, writer.before)
  // Its end may have been given up since, and the producers' state there with it.
  const before = known?.sealReason === 'forced recovery' && known.end !== writer.base ? undefined : known
  writer.askedMs = chain.pacedMs
  if (before !== undefined) chain.asking.set(before.id, writer.segment)
  if (before === undefined || needsNoReplica(before)) {
    // Retention may have taken it meanwhile, or an operator given it up, with what it knew of producers.
    const isGone = before === undefined || isGivenUp(before)
    const producers = isGone ? [] : turn.store.producersInArchive?.(writer.partition, before.id)
    if (producers === later) return
    learnProducers(turn, ownCopy(chain, writer), producers ?? [])
    startWriting(turn, writer)
    return
  }
  // This node, too: it may have to fetch what it knows.
  for (const nodeId of before.complete ?? []) {
    send(turn, nodeId, 'control', { type: 'producers', segment: before.id })
  }
}

/** The archive has said what it knows of them. */
export function producersLoaded(turn: Turn, segment: SegmentId): void {
  const { asking, writers } = turn.chain
  const writer = writers.get(asking.get(segment) as SegmentId)
  const before = writer && segmentRecord(turn.chain, writer.partition, segment)
  if (writer?.phase === 'starting' && before !== undefined && isReleased(before)) askProducers(turn, writer)
}

export function onProducersReply(turn: Turn, { segment, end, producers }: MessageOf<'producersReply'>): void {
  const { asking, writers } = turn.chain
  const writer = writers.get(asking.get(segment) as SegmentId)
  if (writer?.phase !== 'starting' || writer.before !== segment || end !== writer.base) return
  // The other replicas may not know them either. What is rebuilt meanwhile is taken with a reply to the next round of questions.
  const known = producers ?? turn.store.producersRebuilt?.(writer.partition, segment) ?? null
  if (known === null || known === later) return
  learnProducers(turn, ownCopy(turn.chain, writer), atBase(turn, writer, known))
  startWriting(turn, writer)
}

// ── time

export function watchRoll(turn: Turn, writer: Writer): void {
  const { chain } = turn
  const { place, roll } = writer
  if (writer.phase === 'stopped') return
  const wasCutOff = writer.isCutOff
  writer.isCutOff = isCutOff(chain, writer)
  if (writer.isCutOff && !wasCutOff) sendAway(turn, writer)
  if (writer.phase === 'starting' && isDue(chain, writer.askedMs, chain.settings.resendMs)) askProducers(turn, writer)
  if (roll?.proposal != null) proposeAgain(turn, roll.proposal)
  else if (place !== null && isDue(chain, place.askedMs, chain.settings.placeRetryMs)) {
    writer.place = null
    askPlace(turn, writer, place.reason)
    probeLost(turn, writer)
  }
  resumeRoll(turn, writer)
}
