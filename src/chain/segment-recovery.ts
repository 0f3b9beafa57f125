/**
 * Recovers and seals a segment whose writer has failed, on the controller's order. If the recovering node has a replica
 * itself, it treats that one like the others, through messages to itself.
 *
 *     beginning ──epoch──► fencing ──fence quorum──► copying ──quorum has the tail──► completing ──metadata──► over
 *                             ▲                                                          │
 *                             └───────────── a replica has restarted ────────────────────┘
 *
 * The segment ends at the longest clean replica (one that has lost nothing that it acknowledged). Every committed
 * record was acknowledged by an acknowledgement quorum, and every fence quorum includes one of those replicas, which
 * acknowledged the record before it was fenced. Keeping records beyond the commit offset is safe, because no producer
 * got a definite error for them.
 *
 * With `flush: relaxed`, crashes may leave too few clean replicas. The segment then ends at the longest of all its
 * replicas, once each has replied undamaged from its recorded disk. No disk can have a later record.
 *
 * A crash at any point is harmless: another recovery starts with a higher epoch, and replicas obey the highest one.
 */
import type { Offset, SegmentId } from '../base/ids.ts'
import type { ChainCommand, ChainEvent, ProposalOutcome } from './events.ts'
import type { Batch, ChainMessage, MessageOf, Peer, ReplicaCondition } from './messages.ts'
import { stateOf } from './replica.ts'
import {
  fenceQuorumOf,
  isReplica,
  mayLackCommitted,
  type Partition,
  partitionKey,
  type Replica,
  unsealed,
} from './segment.ts'
import {
  type CopyTarget,
  halt,
  isDue,
  type PartitionState,
  propose,
  proposeAgain,
  type SegmentRecovery,
  type StepContext,
  send,
} from './state.ts'
import { later } from './storage.ts'

export function onRecover(context: StepContext, order: Extract<ChainEvent, { type: 'recover' }>): void {
  const { chain } = context
  const { partition, next, spares } = order
  const state = chain.partitions.get(partitionKey(partition))
  const segment = state?.record == null ? null : unsealed(state.record)
  if (state?.record == null || segment === null || segment.id !== order.segment) return
  const known = chain.recoveries.get(segment.id)
  if (known !== undefined) {
    known.next = next
    known.spares = spares
    return
  }
  const { id, base, ackQuorum, replicas, writeEpoch } = segment
  const recoverer = chain.self.nodeId
  state.recovering = id
  chain.recoveries.set(id, {
    partition,
    segment: id,
    base,
    ackQuorum,
    fenceQuorum: fenceQuorumOf(segment),
    replicas,
    next,
    spares,
    isUncleanAllowed: replicas.length === 1 && state.record.config.uncleanSeal,
    phase: 'beginning',
    epoch: 0,
    proposal: propose(context, { do: 'beginRecovery', partition, segment: id, epoch: writeEpoch, recoverer }),
    replies: new Map(),
    commit: base,
    fencingSinceMs: 0,
    sentMs: 0,
    progressMs: 0,
    end: base,
    targets: new Map(),
  })
}

export function onRecoveryOutcome(context: StepContext, recovery: SegmentRecovery, outcome: ProposalOutcome): void {
  if (outcome.kind === 'unknown') return
  if (recovery.phase === 'beginning') {
    if (outcome.kind === 'refused') endRecovery(context, recovery)
    else begun(context, recovery, outcome.value)
    return
  }
  if (recovery.phase !== 'completing') return
  recovery.proposal = null
  if (outcome.kind === 'done') recovery.phase = 'done'
  // The metadata refused `completeRecovery`, because a replica has restarted or the next segment's placement is stale.
  // Fence the replicas again. If another node has taken over, a metadata update will end this recovery.
  else startFencing(context, recovery)
}

function begun(context: StepContext, recovery: SegmentRecovery, epoch: number): void {
  recovery.epoch = epoch
  recovery.proposal = null
  const { record } = stateOf(context.chain, recovery.partition)
  if (record !== null && isOver(recovery, record)) {
    endRecovery(context, recovery)
    return
  }
  startFencing(context, recovery)
  sendFences(context, recovery)
}

function endRecovery({ chain }: StepContext, recovery: SegmentRecovery): void {
  chain.recoveries.delete(recovery.segment)
  const state = stateOf(chain, recovery.partition)
  if (state.recovering === recovery.segment) state.recovering = null
}

/** Ends the local recovery if the metadata shows a seal, or a recovery that began later. */
export function noteRecovered(context: StepContext, state: PartitionState, record: Partition): void {
  const recovery = state.recovering === null ? undefined : context.chain.recoveries.get(state.recovering)
  if (recovery !== undefined && isOver(recovery, record)) endRecovery(context, recovery)
}

function isOver(recovery: SegmentRecovery, record: Partition): boolean {
  const segment = unsealed(record)
  if (segment?.id !== recovery.segment) return true
  // The replicas of an unsealed segment change only in a forced recovery, which keeps one of them or names a disk that has rejoined.
  if (!recovery.replicas.every(replica => isReplica(segment, replica))) return true
  return recovery.epoch > 0 && (segment.recoveryEpoch ?? 0) > recovery.epoch
}

/** Ends this recovery, because a replica has been fenced by a later one. */
export function onRecovererFenced(context: StepContext, message: MessageOf<'fenced'>): void {
  const recovery = context.chain.recoveries.get(message.segment)
  if (recovery === undefined || recovery.epoch !== message.epoch || message.fenceEpoch <= recovery.epoch) return
  endRecovery(context, recovery)
}

// ── fencing

function startFencing({ chain }: StepContext, recovery: SegmentRecovery): void {
  recovery.phase = 'fencing'
  recovery.replies.clear()
  recovery.targets.clear()
  recovery.fencingSinceMs = chain.pacedMs
  recovery.sentMs = chain.pacedMs
}

function sendFences(context: StepContext, recovery: SegmentRecovery): void {
  const { partition, segment, base, epoch, replicas, replies } = recovery
  recovery.sentMs = context.chain.pacedMs
  for (const { nodeId } of replicas) {
    if (replies.has(nodeId)) continue
    send(context, nodeId, 'control', { type: 'fence', partition, segment, segmentBase: base, epoch })
  }
}

export function onFenceReply(context: StepContext, from: Peer, message: MessageOf<'fenceReply'>): void {
  const recovery = context.chain.recoveries.get(message.segment)
  if (recovery === undefined || recovery.epoch !== message.epoch) return
  const recorded = recovery.replicas.find(({ nodeId }) => nodeId === from.nodeId)
  if (recorded === undefined || message.end < recovery.base) return
  // CLEAN: the reply comes from the same disk that acknowledged the appends, and that disk has lost none of them.
  const isClean = vouches(recovery, message.standing) && recorded.diskId === from.diskId
  const isDirty = message.standing === 'dirty'
  const isUndamaged = isClean || (message.standing === 'dirty' && recorded.diskId === from.diskId)
  if (isUndamaged) recovery.commit = Math.max(recovery.commit, message.commit) as Offset
  recovery.replies.set(from.nodeId, { replica: replicaOf(from), isClean, isDirty, isUndamaged, end: message.end })
  if (recovery.phase === 'fencing') decide(context, recovery, false)
  else if (isUndamaged && recovery.phase === 'copying') addLate(context, recovery, from, message.end)
  checkCommit(context, recovery)
}

/**
 * Whether a replica's fence reply counts towards the quorum. That of a dirty replica, which may have lost data, does
 * not, because others may still have the data. A sole replica counts even if dirty, because no more data can ever be
 * found.
 */
function vouches({ replicas }: SegmentRecovery, standing: ReplicaCondition): boolean {
  return standing === 'clean' || (standing === 'dirty' && replicas.length === 1)
}

const replicaOf = ({ nodeId, diskId, incarnation }: Peer): Replica => ({ nodeId, diskId, incarnation })

/**
 * Chooses the segment's end once a fence quorum has replied, or else every replica. `isLate` means that the wait for
 * the remaining replicas has expired.
 */
function decide(context: StepContext, recovery: SegmentRecovery, isLate: boolean): void {
  const { replies, replicas, base } = recovery
  const undamaged = [...replies.values()].filter(({ isUndamaged }) => isUndamaged)
  const hasQuorum = hasFenceQuorum(recovery)
  if (!hasQuorum && undamaged.length < replicas.length) return
  if (replies.size < replicas.length && !isLate) return
  // MAX: the end of the longest clean replica, which has every record that was ever committed. Without a fence
  // quorum, that of the longest replica, which has every record that was ever synced.
  const counted = undamaged.filter(({ isClean }) => isClean || !hasQuorum)
  recovery.end = counted.reduce<number>((end, reply) => Math.max(end, reply.end), base) as Offset
  recovery.phase = 'copying'
  recovery.progressMs = context.chain.pacedMs
  checkCommit(context, recovery)
  for (const { replica, end } of undamaged) addTarget(recovery, replica, end)
  copy(context, recovery)
}

const hasFenceQuorum = ({ replies, fenceQuorum }: SegmentRecovery): boolean =>
  [...replies.values()].filter(({ isClean }) => isClean).length >= fenceQuorum

/**
 * Halts the node if the end that the recovery chose is below a known commit offset. A sole replica with `uncleanSeal`
 * is exempt: it can come back with committed records after its segment was sealed without them. So is an end that
 * dirty replicas decided.
 */
function checkCommit(context: StepContext, recovery: SegmentRecovery): void {
  const { phase, commit, end, partition, segment, isUncleanAllowed } = recovery
  if (phase === 'fencing' || isUncleanAllowed || commit <= end || !hasFenceQuorum(recovery)) return
  const { record } = stateOf(context.chain, partition)
  const open = record === null ? null : unsealed(record)
  if (record !== null && open !== null && mayLackCommitted(record, open)) return
  halt(context, `the recovery of segment ${segment} finds its end at ${end}, but ${commit} was committed`)
}

function addTarget({ targets }: SegmentRecovery, replica: Replica, durableEnd: Offset): void {
  targets.set(replica.nodeId, { replica, durableEnd, askedMs: -1, isUnfit: false })
}

function addLate(context: StepContext, recovery: SegmentRecovery, from: Peer, end: Offset): void {
  const known = recovery.targets.get(from.nodeId)
  if (known === undefined) addTarget(recovery, replicaOf(from), end)
  else if (known.replica.incarnation !== from.incarnation) known.replica = replicaOf(from)
  copy(context, recovery)
}

// ── copying the tail

/**
 * Copies the segment's missing last batches to replicas, until an acknowledgement quorum holds everything below the
 * chosen end.
 */
function copy(context: StepContext, recovery: SegmentRecovery): void {
  if (recovery.phase !== 'copying' || context.chain.halted !== null) return
  const holders = holdersOf(recovery)
  // An empty segment needs no copying; it is replaced in place.
  const isEmpty = recovery.end === recovery.base
  // TAIL: sealing commits all records of the segment, so a quorum must hold them first.
  if (isEmpty || holders.length >= recovery.ackQuorum) {
    complete(context, recovery, holders)
    return
  }
  addSpares(recovery)
  for (const target of recovery.targets.values()) {
    if (target.durableEnd < recovery.end && !target.isUnfit && target.askedMs < 0) feed(context, recovery, target)
  }
}

const holdersOf = ({ targets, end }: SegmentRecovery): readonly CopyTarget[] =>
  [...targets.values()].filter(({ durableEnd, isUnfit }) => durableEnd >= end && !isUnfit)

/** Adds spare nodes as copy targets if too few usable replicas are left. */
function addSpares(recovery: SegmentRecovery): void {
  const fit = [...recovery.targets.values()].filter(({ isUnfit }) => !isUnfit).length
  if (fit >= recovery.ackQuorum) return
  for (const spare of recovery.spares) {
    // A node whose disk was replaced can serve as a spare for the replica that was on its old disk.
    const isReplica = recovery.replicas.some(({ nodeId, diskId }) => nodeId === spare.nodeId && diskId === spare.diskId)
    if (!isReplica && !recovery.targets.has(spare.nodeId)) addTarget(recovery, spare, recovery.base)
  }
}

/**
 * Sends the next part of the tail to a target: from the local replica if that is complete, otherwise by reading from
 * another replica first.
 */
function feed(context: StepContext, recovery: SegmentRecovery, target: CopyTarget): void {
  const { chain, storage } = context
  const { segment, epoch, targets, end } = recovery
  const from = target.durableEnd
  const bytesMax = chain.settings.appendBytesMax
  target.askedMs = chain.pacedMs
  const own = targets.get(chain.self.nodeId)
  if (own !== undefined && own.durableEnd >= end) {
    const read = storage.read(segment, from, bytesMax)
    if (read === later) target.askedMs = -1
    else sendTail(context, recovery, target, read, chain.segments.get(segment)?.producersAtBase ?? null)
    return
  }
  for (const holder of holdersOf(recovery)) {
    send(context, holder.replica.nodeId, 'control', { type: 'read', segment, epoch, from, bytesMax })
  }
}

function sendTail(
  context: StepContext,
  recovery: SegmentRecovery,
  target: CopyTarget,
  read: readonly Batch[],
  producers: Extract<ChainMessage, { type: 'recoveryAppend' }>['producers'],
): void {
  const { partition, segment, base, epoch, end, commit } = recovery
  const batches = read.filter(batch => batch.end <= end)
  if (batches.length === 0 || batches[0]!.base !== target.durableEnd) return
  send(context, target.replica.nodeId, 'control', {
    type: 'recoveryAppend',
    partition,
    segment,
    segmentBase: base,
    epoch,
    commit: Math.min(commit, end) as Offset,
    batches,
    producers: target.durableEnd === base ? producers : null,
  })
}

/** Resumes a recovery once the storage has loaded the data needed to copy the tail or to complete. */
export function resumeRecovery(context: StepContext, segment: SegmentId): void {
  const recovery = context.chain.recoveries.get(segment)
  if (recovery !== undefined) copy(context, recovery)
}

export function onTailRead(context: StepContext, message: MessageOf<'readReply'>): void {
  const recovery = context.chain.recoveries.get(message.segment)
  if (recovery === undefined || recovery.epoch !== message.epoch || recovery.phase !== 'copying') return
  for (const target of recovery.targets.values()) {
    if (target.askedMs < 0 || target.durableEnd !== message.from || target.durableEnd >= recovery.end) continue
    sendTail(context, recovery, target, message.batches, message.producers)
  }
}

export function onRecoveryAck(context: StepContext, from: Peer, message: MessageOf<'recoveryAck'>): void {
  const recovery = context.chain.recoveries.get(message.segment)
  if (recovery === undefined || recovery.epoch !== message.epoch || recovery.phase !== 'copying') return
  const target = recovery.targets.get(from.nodeId)
  if (target === undefined || target.replica.diskId !== from.diskId) return
  target.replica = replicaOf(from)
  if (message.isGap ? message.end < target.durableEnd : message.end > target.durableEnd) {
    target.durableEnd = message.end
    target.askedMs = -1
    recovery.progressMs = context.chain.pacedMs
  }
  copy(context, recovery)
}

export function onTargetUnfit(context: StepContext, from: Peer, message: MessageOf<'unfit'>): void {
  const recovery = context.chain.recoveries.get(message.segment)
  const target = recovery?.targets.get(from.nodeId)
  if (recovery === undefined || target === undefined || recovery.epoch !== message.epoch) return
  target.isUnfit = true
  copy(context, recovery)
}

// ── completing

function complete(context: StepContext, recovery: SegmentRecovery, holders: readonly CopyTarget[]): void {
  const { chain, storage } = context
  const { segment, epoch, base, end } = recovery
  if (end === base) {
    proposeCompletion(context, recovery, holders, { bytes: 0, maxTimestamp: -1, checksum: 0 })
    return
  }
  const own = holders.some(({ replica }) => replica.nodeId === chain.self.nodeId)
  const facts = own ? storage.summary(segment, end) : null
  if (facts !== null && facts !== later) {
    const local = chain.segments.get(segment)
    // Remember the checksum. The metadata will have the same one, so sealing the local replica need not reread it,
    // which would delay the next segment's writer that waits for the producer state.
    if (local !== undefined) local.proposed = { end, checksum: facts.checksum }
    proposeCompletion(context, recovery, holders, facts)
    return
  }
  recovery.sentMs = chain.pacedMs
  for (const { replica } of holders) {
    if (replica.nodeId !== chain.self.nodeId)
      send(context, replica.nodeId, 'control', { type: 'summary', segment, epoch, end })
  }
}

export function onSummaryReply(context: StepContext, message: MessageOf<'summaryReply'>): void {
  const recovery = context.chain.recoveries.get(message.segment)
  if (recovery === undefined || recovery.epoch !== message.epoch || recovery.phase !== 'copying') return
  const holders = holdersOf(recovery)
  if (message.end !== recovery.end || holders.length < recovery.ackQuorum) return
  const { bytes, maxTimestamp, checksum } = message
  proposeCompletion(context, recovery, holders, { bytes, maxTimestamp, checksum })
}

function proposeCompletion(
  context: StepContext,
  recovery: SegmentRecovery,
  holders: readonly CopyTarget[],
  facts: { readonly bytes: number; readonly maxTimestamp: number; readonly checksum: number },
): void {
  const { partition, segment, epoch, end, next } = recovery
  const { bytes, maxTimestamp, checksum } = facts
  const command: ChainCommand = {
    do: 'completeRecovery',
    partition,
    segment,
    epoch,
    end,
    bytes,
    maxTimestamp,
    checksum,
    complete: holders.map(({ replica }) => replica),
    next,
    ...(mayBeCut(recovery) && { isCut: true }),
  }
  recovery.phase = 'completing'
  recovery.proposal = propose(context, command)
}

/**
 * Whether the chosen end may drop records that consumers have read. A dirty sole replica may lack such records, so it
 * does not count here, although it counts towards the fence quorum.
 */
const mayBeCut = ({ replies, fenceQuorum, end }: SegmentRecovery): boolean =>
  [...replies.values()].filter(one => one.isClean && !one.isDirty && one.end <= end).length < fenceQuorum

// ── timeouts

/**
 * The nodes' backups are from different times, so after a restore only one replica may have some acknowledged records.
 * For the first minute a recovery therefore waits longer for all fence replies, but less than the three seconds after
 * which the controller replaces the recovering node.
 */
const afterRestore = { forMs: 60_000, fenceWaitMs: 2000 }

export function watchRecovery(context: StepContext, recovery: SegmentRecovery): void {
  const { chain } = context
  const { uncleanWaitMs, resendMs } = chain.settings
  const { fenceWaitMs } = chain.isRestored && chain.pacedMs < afterRestore.forMs ? afterRestore : chain.settings
  if (recovery.proposal !== null) proposeAgain(context, recovery.proposal)
  if (recovery.phase === 'fencing') {
    if (isDue(chain, recovery.fencingSinceMs, fenceWaitMs)) decide(context, recovery, true)
    if (recovery.phase === 'fencing' && isDue(chain, recovery.sentMs, resendMs)) sendFences(context, recovery)
    if (recovery.phase === 'fencing' && mayGiveUp(recovery) && isDue(chain, recovery.fencingSinceMs, uncleanWaitMs))
      giveUp(context, recovery)
  } else if (recovery.phase === 'copying') watchCopying(context, recovery)
}

function watchCopying(context: StepContext, recovery: SegmentRecovery): void {
  const { chain } = context
  const { resendMs, replicaTimeoutMs } = chain.settings
  if (isDue(chain, recovery.progressMs, replicaTimeoutMs)) {
    // Copying has stalled. The replica with the last batches may be gone for good, so fence again. Any fence quorum
    // that replies now gives a safe end, though possibly a lower one.
    startFencing(context, recovery)
    sendFences(context, recovery)
  } else if (isDue(chain, recovery.sentMs, resendMs)) {
    recovery.sentMs = chain.pacedMs
    for (const target of recovery.targets.values()) target.askedMs = -1
    copy(context, recovery)
  }
}

/**
 * Whether the only replica's node has replied from another disk, which has none of the records. Silence is not enough,
 * because a node that restarts comes back with all of them.
 */
function mayGiveUp({ isUncleanAllowed, replicas, replies, base }: SegmentRecovery): boolean {
  const isEmptyDisk = ({ nodeId, diskId }: Replica) => {
    const reply = replies.get(nodeId)
    return reply !== undefined && reply.replica.diskId !== diskId && reply.end === base
  }
  return isUncleanAllowed && replicas.every(isEmptyDisk)
}

/** Seals the segment as empty. With `uncleanSeal`, the topic prefers that to waiting for an operator. */
function giveUp(context: StepContext, recovery: SegmentRecovery): void {
  recovery.end = recovery.base
  proposeCompletion(context, recovery, [], { bytes: 0, maxTimestamp: -1, checksum: 0 })
}
