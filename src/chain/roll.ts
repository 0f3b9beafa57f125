/**
 * A roll: a live writer seals its segment, and the next one opens. A planned roll waits until the batches in flight are
 * committed; a roll that drops a lost replica does not wait. If this node also writes the next segment, uncommitted
 * batches are carried over to it with the same offsets.
 *
 *     writing ──placement──► draining ──committed──► frozen ──metadata──► the next segment's writer
 *                 └─(replica lost)────────────────────┘ └─refused──► placing ──placement──► frozen
 *
 * With `flush: relaxed`, a writer also waits in `placing`, with its end fixed, until a replica has synced the segment.
 *
 * A frozen writer has fixed the segment's end and proposed the seal. It never unfreezes: the proposal may be applied at
 * any time, even after a refusal if the request was sent twice. Only the metadata shows the outcome.
 */
import type { NodeId, Offset, SegmentId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { type ProducerState, withLoss } from '../log/producers/producers.ts'
import { isCompleting, uncommittedBytes } from './backpressure.ts'
import type { ChainCommand, ChainEvent, ProposalOutcome } from './events.ts'
import type { Batch, MessageOf, Peer } from './messages.ts'
import { learnEpoch, learnProducers, openLocal, segmentRecord, stateOf } from './replica.ts'
import { requestPlacement, rollWithoutLost } from './roll-requests.ts'
import {
  isDiskless,
  isGivenUp,
  isUploaded,
  leaderEpochsPerGeneration,
  type Partition,
  type PartitionId,
  type Placement,
  predecessor,
  type Segment,
  writesToCache,
} from './segment.ts'
import { onRecover } from './segment-recovery.ts'
import { probe, probeLost, sendCarried } from './sending.ts'
import {
  type Chain,
  type Entry,
  halt,
  hasNoRemoteReplicas,
  isDue,
  ownReplica,
  type Progress,
  propose,
  proposeAgain,
  type Roll,
  refuse,
  type StepContext,
  send,
  type Writer,
} from './state.ts'
import { later, type SegmentFacts } from './storage.ts'
import {
  appendBuffered,
  appendHere,
  isCutOff,
  isFrozen,
  notEnoughReplicasError,
  releaseBufferedBytes,
} from './writer.ts'

// ── ending a segment

/**
 * Starts or continues a roll, given the writer and replicas of the next segment (`next`). `next` is null if there are
 * not enough live nodes.
 */
export function onPlacement(
  context: StepContext,
  writer: Writer,
  { reason, next, isUrgent = false }: Pick<Extract<ChainEvent, { type: 'placement' }>, 'reason' | 'next' | 'isUrgent'>,
): void {
  if (writer.phase === 'stopped' || writer.phase === 'frozen') return
  context.chain.watched.add(writer.segment)
  if (next === null) {
    writer.place ??= { reason, avoid: [], askedMs: context.chain.pacedMs }
    refuseForShortness(context, writer)
    return
  }
  writer.place = null
  if (writer.phase === 'placing') writer.roll = { ...(writer.roll as Roll), next }
  else {
    // A repeated order to roll does not restart the timers of the wait for in-flight batches to commit.
    const { startedMs, advancedMs } = (writer.phase === 'draining' && writer.roll) || {
      startedMs: context.chain.pacedMs,
      advancedMs: context.chain.pacedMs,
    }
    writer.roll = { reason, next, startedMs, advancedMs, isUrgent, end: null, proposal: null }
    if (reason !== 'replica lost' && writer.phase === 'writing') writer.phase = 'draining'
  }
  resumeRoll(context, writer)
}

/**
 * Handles a lack of nodes for the next segment. Refuses the buffered acks=all batches, and also the appended ones if
 * the remaining replicas cannot commit them.
 */
function refuseForShortness(context: StepContext, writer: Writer): void {
  for (const produce of writer.buffer.splice(0)) {
    if (produce.acks === 'all') {
      releaseBufferedBytes(context.chain, writer, produce.batch.bytes)
      refuse(
        context,
        produce.token,
        notEnoughReplicasError(context.chain, writer, produce.token, 'NOT_ENOUGH_REPLICAS'),
        true,
      )
    } else writer.buffer.push(produce)
  }
  const live = writer.replicas.filter(({ state }) => state === 'live').length
  if (live >= writer.ackQuorum || writer.storedEnd !== null) return
  for (const entry of writer.entries) {
    if (entry.acks !== 'all') continue
    refuseEntry(
      context,
      entry,
      notEnoughReplicasError(context.chain, writer, entry.token, 'NOT_ENOUGH_REPLICAS_AFTER_APPEND'),
    )
  }
}

function refuseEntry(
  context: StepContext,
  entry: Entry,
  error: 'NOT_ENOUGH_REPLICAS_AFTER_APPEND' | 'NOT_LEADER_OR_FOLLOWER',
): void {
  if (!entry.isAnswered) refuse(context, entry.token, error, false)
  entry.isAnswered = true
  for (const retry of entry.retries ?? []) if (!retry.isAnswered) refuse(context, retry.token, error, false)
  entry.retries = null
}

/**
 * Advances a roll as far as possible. A planned roll fixes the segment's end and proposes the seal once everything is
 * committed, or after a timeout. If an earlier proposal was refused, the roll keeps that end and proposes it with the
 * new placement.
 */
export function resumeRoll(context: StepContext, writer: Writer): void {
  const { roll } = writer
  if (roll === null || roll.next === null) return
  if (writer.phase === 'placing') sealAndOpen(context, writer, roll, roll.next, roll.end as Offset)
  else if (!isFrozen(writer) && isDrained(context.chain, writer, roll))
    sealAndOpen(context, writer, roll, roll.next, writer.commit)
}

/**
 * Whether the roll may fix the segment's end now. Uncommitted batches are written again to the next segment. On slow
 * disks that could be nearly the whole segment, so the next one would fill just as fast, and the disks would do little
 * but rewrite. At least half is therefore committed first, so that a batch is written at most twice on average.
 *
 * A full segment waits for all commits, or it would end short of its size limit. If commits stop advancing altogether,
 * a replica counts as lost, and the next segment opens without it.
 */
function isDrained(chain: Chain, writer: Writer, { reason, next, isUrgent, startedMs, advancedMs }: Roll): boolean {
  if (reason === 'replica lost' || isUrgent) return true
  if (writer.commit === writer.next) return !(writer.isFull && isCompleting(chain, writer))
  // Keep waiting for the uncommitted batches. The next diskless segment would wait for the same object store, and
  // upload them a second time.
  if (writer.storedEnd !== null && stateOf(chain, writer.partition).record?.config.flush === 'store') return false
  const { drainMs, replicaTimeoutMs, resendMs } = chain.settings
  // Wait less if this node's disk is full: its replica cannot advance, and other nodes have free space.
  const hasAll = writer.isCache || ownReplica(chain, writer).durableEnd >= writer.next
  const stillMsMax = chain.full.includes(chain.self.nodeId) && !hasAll ? resendMs : replicaTimeoutMs
  const isCarriedOver = next?.writer === chain.self.nodeId && !writer.isFull
  const isEnough = isCarriedOver && writer.commit > writer.base && uncommittedBytes(writer) * 2 <= writer.bytes
  return isDue(chain, startedMs, drainMs) && (isEnough || isDue(chain, advancedMs, stillMsMax))
}

function sealAndOpen(context: StepContext, writer: Writer, roll: Roll, next: Placement, end: Offset): void {
  const { partition, segment, epoch } = writer
  const { reason } = roll
  // With `flush: relaxed`, a sole replica must be synced up to `end` before the seal. After a crash, no other node
  // could supply what it lost.
  if (hasNoRemoteReplicas(writer) && !writer.isCache && ownReplica(context.chain, writer).syncedEnd < end) return
  // If the storage cannot end the segment at this offset, do not propose the seal yet. The writer continues and can
  // seal at a later offset.
  if (!context.storage.mayEnd(segment, end)) return
  if (mayBeUnsynced(context.chain, writer, end)) {
    // Dirty replicas take no appends, so only a recovery can make a quorum of them complete again.
    const isStuck = writer.replicas.filter(({ state }) => state !== 'unfit').length < writer.ackQuorum
    if (isStuck) onRecover(context, { type: 'recover', partition, segment, next, spares: [] })
    if (isStuck || !hasSyncedReplica(context.chain, writer, end)) {
      writer.phase = 'placing'
      writer.place = null
      roll.end = end
      return
    }
  }
  const facts = factsOf(context, writer, end)
  if (facts === null) return
  const holders = writer.storedEnd === null ? writer.replicas.filter(one => isComplete(one, end)) : [context.chain.self]
  const complete = holders.map(({ nodeId }) => nodeId)
  const command: ChainCommand = { do: 'sealAndOpen', partition, segment, epoch, end, ...facts, complete, reason, next }
  writer.phase = 'frozen'
  writer.place = null
  ownReplica(context.chain, writer).proposed = { end, checksum: facts.checksum }
  writer.roll = { ...roll, end, proposal: propose(context, command) }
}

const isComplete = ({ state, durableEnd }: Progress, end: Offset) => state !== 'unfit' && durableEnd >= end

const mayBeUnsynced = (chain: Chain, { replicas, base, segment, partition }: Writer, end: Offset): boolean =>
  replicas.length > 1 && end > base && segment <= stateOf(chain, partition).relaxedThrough

/**
 * Whether a complete replica is synced up to `end`. A sealed end never changes, so one complete replica must survive a
 * power loss of all nodes. The others are repaired from it.
 */
function hasSyncedReplica(chain: Chain, writer: Writer, end: Offset): boolean {
  const isSynced = (nodeId: NodeId) =>
    nodeId === chain.self.nodeId ? ownReplica(chain, writer).syncedEnd >= end : nodeId === writer.roll?.syncedNode
  return writer.replicas.some(one => isComplete(one, end) && isSynced(one.nodeId))
}

/**
 * Asks the other replicas, at growing intervals, for a summary up to the roll's end. A replica responds only once it
 * has synced that far. The probe reveals one that has crashed, and so never will.
 */
function askWhoSynced(context: StepContext, writer: Writer, { end, startedMs }: Roll): void {
  const { chain } = context
  const { segment, epoch, askedMs } = writer
  if (end === null || !mayBeUnsynced(chain, writer, end) || hasSyncedReplica(chain, writer, end)) return
  if (!isDue(chain, askedMs, Math.min(askedMs - startedMs, chain.settings.resendMs))) return
  writer.askedMs = chain.pacedMs
  for (const progress of writer.replicas) {
    if (progress.nodeId === chain.self.nodeId || progress.state === 'unfit') continue
    probe(context, writer, progress)
    send(context, progress.nodeId, 'control', { type: 'summary', segment, epoch, end })
  }
}

export function onReplicaSynced(context: StepContext, from: Peer, message: MessageOf<'summaryReply'>): void {
  const writer = context.chain.writers.get(message.segment)
  if (writer?.epoch !== message.epoch || writer.roll?.end !== message.end) return
  writer.roll.syncedNode = from.nodeId
  resumeRoll(context, writer)
}

/**
 * Returns the size, maximum timestamp and checksum of the segment up to `end`, or null if they are not available yet.
 */
function factsOf(context: StepContext, writer: Writer, end: Offset): SegmentFacts | null {
  if (end === writer.base) return { bytes: 0, maxTimestamp: -1, checksum: 0 }
  const facts = context.storage.summary(writer.segment, end)
  if (facts === later) return null
  if (facts === null) halt(context, `the writer's own copy of segment ${writer.segment} does not reach ${end}`)
  return facts
}

export function onSealOutcome({ chain }: StepContext, writer: Writer, outcome: ProposalOutcome): void {
  const { roll } = writer
  if (writer.phase !== 'frozen' || roll === null || roll.proposal === null) return
  // If done, the metadata will show the seal. If unknown, the proposal is retried after a timeout.
  if (outcome.kind !== 'refused') return
  // The seal was refused: either a recovery has begun, which the metadata will show, or the next segment's placement is
  // stale. Request a new placement after a delay, because an immediate request would spin if no placement helps.
  writer.phase = 'placing'
  writer.roll = { ...roll, next: null, proposal: null }
  writer.place = { reason: roll.reason, avoid: [], askedMs: chain.pacedMs }
}

// ── the outcome in the metadata

/** The state that a writer carries over from one of its segments to the next. */
export interface Carried {
  /** Batches that were appended after the sealed segment's end. */
  readonly batches: readonly Batch[]
  readonly entries: readonly Entry[]
  readonly buffer: Writer['buffer']
  /** The producer state, if the sealed segment was empty. Otherwise null, and it is read from the sealed replica. */
  readonly producers: readonly ProducerState[] | null
}

/**
 * Ends a writer whose segment is no longer open. Its pending batches are carried over only if the metadata shows that
 * its own seal opened the next segment: at exactly the proposed end, under the same leader epoch. Otherwise all pending
 * produces fail, and the appended ones may be in the log.
 */
export function endWriting(context: StepContext, writer: Writer, record: Partition): Carried | null {
  const { chain } = context
  const carried = isOwnRoll(chain, writer, record) ? carry(context, writer) : null
  if (carried === null) stopWriting(context, writer)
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

function carry(context: StepContext, writer: Writer): Carried | null {
  const end = (writer.roll as Roll).end as Offset
  const batches: Batch[] = []
  let from = end
  while (from < writer.next) {
    const read = context.storage.read(writer.segment, from, context.chain.settings.appendBytesMax)
    if (read === later || read[0]?.base !== from) {
      halt(context, `the writer's own copy of segment ${writer.segment} has no batch at ${from}`)
      return null
    }
    batches.push(...read)
    from = read.at(-1)!.end
  }
  const entries = writer.entries.slice(writer.committed)
  invariant(batches.length === entries.length, 'a writer knows every batch that is not committed')
  const producers = end === writer.base ? ownReplica(context.chain, writer).producersAtBase : null
  return { batches, entries, buffer: writer.buffer, producers }
}

/**
 * Stops a writer and fails its pending produces, because it was fenced, its segment is being recovered, or the
 * partition was deleted.
 */
export function stopWriting(context: StepContext, writer: Writer): void {
  if (writer.phase === 'stopped') return
  writer.phase = 'stopped'
  endAsking(context, writer)
  refuseWaiting(context, writer)
  writer.entries.length = 0
  writer.committed = 0
  writer.local = 0
  writer.buffer.length = 0
  releaseBufferedBytes(context.chain, writer, writer.bufferBytes)
  writer.place = null
  writer.roll = null
}

/** Fails pending produces. Appended batches may be in the log; buffered ones certainly are not. */
export function refuseWaiting(context: StepContext, { entries, buffer }: Pick<Carried, 'entries' | 'buffer'>): void {
  for (const entry of entries) refuseEntry(context, entry, 'NOT_LEADER_OR_FOLLOWER')
  for (const { token } of buffer) refuse(context, token, 'NOT_LEADER_OR_FOLLOWER', true)
}

/**
 * Fails pending produces, so that clients look for another leader. Appended batches stay in the segment, because the
 * roll may still succeed and carry them over to the next one.
 */
function sendAway(context: StepContext, writer: Writer): void {
  refuseWaiting(context, writer)
  writer.buffer.length = 0
  releaseBufferedBytes(context.chain, writer, writer.bufferBytes)
}

/**
 * Stops the writer when a higher epoch has fenced it. A writer whose own seal is in progress waits for the metadata
 * instead, which shows the real outcome.
 */
export function onWriterFenced(context: StepContext, segment: SegmentId, epoch: number, fenceEpoch: number): void {
  const writer = context.chain.writers.get(segment)
  if (writer === undefined || writer.epoch !== epoch || fenceEpoch <= epoch) return
  if (writer.phase !== 'frozen') stopWriting(context, writer)
}

// ── beginning a segment

/**
 * Starts writing `segment`, which the metadata assigns to this node. `producers` is the producer state at its base, or
 * null if that must be requested from other nodes. The caller has checked that this node has no replica of the segment
 * yet, which would mean that a recovery has already fenced it.
 */
export function beginWriting(
  context: StepContext,
  partition: PartitionId,
  segment: Segment,
  isLeaseBound: boolean,
  producers: readonly ProducerState[] | null,
  carried: Carried | null,
): void {
  const { chain } = context
  const { id, base, writeEpoch } = segment
  const writer = addWriter(chain, partition, segment, isLeaseBound, { end: base, bytes: 0 })
  const known = producers === null ? null : atBase(context, writer, producers)
  if (hasNoRemoteReplicas(writer) && !writer.isCache) writer.carriedEnd = carried?.batches.at(-1)?.end ?? null
  const local = openLocal(
    context,
    partition,
    id,
    base,
    writer.carriedEnd === null ? writeEpoch : 0,
    known,
    writer.isCache,
  )
  learnEpoch(local, segment)
  local.writer = chain.self.nodeId
  if (carried !== null) takeOver(context, writer, carried)
  if (producers !== null) startWriting(context, writer)
  const isCut = writer.replicas.some(({ state }) => state !== 'live')
  if (isCut && writer.place === null) rollWithoutLost(context, writer)
}

/**
 * Returns the producer state for the segment's base. After the cluster was restored to an older state, the log may lack
 * batches that producers had sent. These producers may then continue with a sequence gap, as after any data loss.
 */
function atBase(
  { chain }: StepContext,
  { partition, before, leaderEpoch, base }: Writer,
  producers: readonly ProducerState[],
): readonly ProducerState[] {
  const last = before === null ? undefined : segmentRecord(chain, partition, before)
  if (last === undefined || leaderEpoch - last.leaderEpoch < leaderEpochsPerGeneration) return producers
  return producers.map(state => withLoss(state, base))
}

/** Creates the writer's state. `held` is the committed prefix of the segment that every replica already has. */
export function addWriter(
  chain: Chain,
  partition: PartitionId,
  segment: Segment,
  isLeaseBound: boolean,
  held: { readonly end: Offset; readonly bytes: number },
): Writer {
  const { id, base, writeEpoch, leaderEpoch, ackQuorum } = segment
  const { record } = stateOf(chain, partition)
  const replicas = isDiskless(segment) ? [] : segment.replicas
  const writer: Writer = {
    partition,
    segment: id,
    base,
    epoch: writeEpoch,
    leaderEpoch,
    ackQuorum,
    isCache: writesToCache(segment) || isDiskless(segment),
    storedEnd: isDiskless(segment) ? held.end : null,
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
    carriedEnd: null,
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

/**
 * Appends the batches carried over from the previous segment, with their existing offsets. Their sequence numbers were
 * already validated.
 */
function takeOver(context: StepContext, writer: Writer, { batches, entries, buffer }: Carried): void {
  const local = ownReplica(context.chain, writer)
  for (const [i, batch] of batches.entries()) {
    const { token, acks, isAnswered, retries } = entries[i]!
    const entry = appendHere(context, writer, local, batch, token, acks)
    entry.isAnswered = isAnswered
    entry.retries = retries
  }
  sendCarried(context, writer, batches)
  for (const produce of buffer) {
    writer.buffer.push(produce)
    writer.bufferBytes += produce.batch.bytes
  }
}

/** Starts accepting batches, now that the producer state is known and sequence numbers can be validated. */
export function startWriting(context: StepContext, writer: Writer): void {
  if (writer.phase !== 'starting') return
  writer.phase = 'writing'
  endAsking(context, writer)
  appendBuffered(context, writer)
  // If the writer is not a replica itself, send the producer state to the replicas now. One of them compacts the
  // partition, and needs that state even if no batch arrives.
  const record = segmentRecord(context.chain, writer.partition, writer.segment)
  if (record === undefined || !writesToCache(record) || writer.next > writer.base) return
  for (const progress of writer.replicas) if (progress.state === 'live') probe(context, writer, progress)
}

function endAsking({ chain }: StepContext, { before, segment }: Writer): void {
  if (before !== null && chain.asking.get(before) === segment) chain.asking.delete(before)
}

/**
 * Requests the producer state at the end of the previous segment. Nothing is appended until sequence numbers can be
 * validated.
 */
export function askProducers(context: StepContext, writer: Writer): void {
  const { chain } = context
  const known = writer.before === null ? undefined : segmentRecord(chain, writer.partition, writer.before)
  // A forced recovery may have shortened the previous segment since, which loses the producer state at this segment's
  // base.
  const before = known?.sealReason === 'forced recovery' && known.end !== writer.base ? undefined : known
  writer.askedMs = chain.pacedMs
  if (before !== undefined) chain.asking.set(before.id, writer.segment)
  if (before === undefined || isGivenUp(before) || isOnlyInStore(before)) {
    // Retention may have deleted the previous segment meanwhile, or an operator may have given it up. Its producer
    // state is then lost.
    const isGone = before === undefined || isGivenUp(before)
    const producers = isGone ? [] : context.storage.producersInStore?.(writer.partition, before.id)
    if (producers === later) return
    learnProducers(context, ownReplica(chain, writer), producers ?? [])
    startWriting(context, writer)
    return
  }
  // Request the producer state from every node with a complete replica. That may include this node, which may have to
  // load the state from disk.
  for (const nodeId of before.complete ?? []) {
    send(context, nodeId, 'control', { type: 'producers', segment: before.id })
  }
}

/** Resumes a starting writer once the producer state has been loaded from tiered storage. */
export function producersLoaded(context: StepContext, segment: SegmentId): void {
  const { asking, writers } = context.chain
  const writer = writers.get(asking.get(segment) as SegmentId)
  const before = writer && segmentRecord(context.chain, writer.partition, segment)
  if (writer?.phase === 'starting' && before !== undefined && isOnlyInStore(before)) askProducers(context, writer)
}

/** After a loss, an uploaded segment may still list replicas, of which none is complete. */
const isOnlyInStore = (segment: Segment) => isUploaded(segment) && segment.complete?.length === 0

export function onProducersReply(context: StepContext, { segment, end, producers }: MessageOf<'producersReply'>): void {
  const { asking, writers } = context.chain
  const writer = writers.get(asking.get(segment) as SegmentId)
  if (writer?.phase !== 'starting' || writer.before !== segment || end !== writer.base) return
  // If the reply has no producer state, the other replicas may lack it too, so rebuild it from the segment's batches.
  // If the rebuild is not finished yet, its result is used when the retried request gets a reply.
  const known = producers ?? context.storage.producersRebuilt?.(writer.partition, segment) ?? null
  if (known === null || known === later) return
  learnProducers(context, ownReplica(context.chain, writer), atBase(context, writer, known))
  startWriting(context, writer)
}

// ── timeouts

export function watchRoll(context: StepContext, writer: Writer): void {
  const { chain } = context
  const { place, roll } = writer
  if (writer.phase === 'stopped') return
  const wasCutOff = writer.isCutOff
  writer.isCutOff = isCutOff(chain, writer)
  if (writer.isCutOff && !wasCutOff) sendAway(context, writer)
  if (writer.phase === 'starting' && isDue(chain, writer.askedMs, chain.settings.resendMs))
    askProducers(context, writer)
  if (writer.phase === 'placing' && roll !== null) askWhoSynced(context, writer, roll)
  if (roll?.proposal != null) proposeAgain(context, roll.proposal)
  else if (place !== null && isDue(chain, place.askedMs, chain.settings.placeRetryMs)) {
    writer.place = null
    requestPlacement(context, writer, place.reason)
    probeLost(context, writer)
  }
  resumeRoll(context, writer)
}
