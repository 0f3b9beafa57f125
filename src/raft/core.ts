/**
 * The Raft core: `step(raft, event)` advances one member by one event and returns the effects to perform. The core has
 * no clock, I/O or randomness. The driver provides those, and `events.ts` describes its contract.
 *
 * See also `election.ts` (elections), `replication.ts` and `follower.ts` (log replication at the leader and the
 * follower), `progress.ts` (the leader's view of a follower), `reads.ts`, `membership.ts`, `snapshot-sender.ts` and
 * `snapshot-receiver.ts`, `step-context.ts` (ordering of writes and messages), `damage.ts` (members with a corrupt
 * disk), `generations.ts` (recovery after losing the majority) and `newest-backup.ts` (the election after a restore).
 */
import type { LogIndex, NodeId, Term } from '../base/ids.ts'
import { invariant, unreachable } from '../base/invariant.ts'
import { skipForgottenTerms } from './damage.ts'
import { onApplied } from './divergence.ts'
import {
  campaign,
  countOwnVote,
  mayCampaign,
  onElectionTimeout,
  onPreVote,
  onPreVoteReply,
  onVote,
  onVoteReply,
  preCampaign,
} from './election.ts'
import type { Effect, RaftEvent, RaftOptions } from './events.ts'
import { acceptLeader, onAppend, onHeartbeat } from './follower.ts'
import { isOfAbandonedHistory, onForget, onRestored, onTakeOver } from './generations.ts'
import { lastIndex, lastTerm, restoredLog } from './log.ts'
import { decodeMembership, isSameMember, type Member, type Membership, reachedByMajority } from './membership.ts'
import { noteMembership } from './membership-history.ts'
import { isValidMessage } from './message-check.ts'
import type { Append, Heartbeat, Message, SnapshotChunk, TimeoutNow } from './messages.ts'
import { tickBackups } from './newest-backup.ts'
import { disconnected } from './progress.ts'
import { onRead, startRound } from './reads.ts'
import {
  advanceCommit,
  onAppendAck,
  onAppendReject,
  onChangeMembership,
  onHeartbeatAck,
  onPropose,
} from './replication.ts'
import { becomeFollower } from './role.ts'
import { onSnapshotChunk, onSnapshotTaken } from './snapshot-receiver.ts'
import { onSnapshotAck } from './snapshot-sender.ts'
import { membershipOf, type Raft } from './state.ts'
import { finishStep, type StepContext, settleWrites, startStep } from './step-context.ts'
import { entryTypes } from './storage.ts'
import { onTransfer, tickTransfer } from './transfer.ts'

export { membershipOf, type Raft } from './state.ts'

/** Creates a member's state at startup from its durable state. It starts as a follower with no known leader. */
export function createRaft({ self, settings, electionTicks, restored, initialMembership }: RaftOptions): Raft {
  const { hardState, snapshot, entries, damage } = restored
  const snapshotIndex = snapshot?.index ?? (0 as LogIndex)
  const raft: Raft = {
    self,
    settings,
    // If this differs from `writes.hardState`, the first step writes it.
    ...skipForgottenTerms(hardState, damage),
    votedDisk: null,
    log: restoredLog(snapshotIndex, snapshot?.term ?? (0 as Term), entries),
    snapshot,
    writes: { last: 0, durable: 0, hardStateWrite: 0, hardState },
    commit: snapshotIndex,
    handedOut: snapshotIndex,
    applied: snapshotIndex,
    restoring: null,
    memberships: [{ index: snapshotIndex, membership: snapshot?.membership ?? initialMembership }],
    role: 'follower',
    leader: null,
    electionElapsed: 0,
    electionTimeout: electionTicks,
    electionDraw: electionTicks,
    electionTicksMin: settings.electionTicks,
    backups: null,
    votes: new Map(),
    damagedThrough: damage?.entriesThrough ?? -1,
    learnerWaits: 0,
    leading: {
      followers: new Map(),
      heartbeatElapsed: 0,
      uncommittedBytes: 0,
      round: 0,
      roundConfirmed: 0,
      reads: [],
      transfer: null,
    },
    proposals: new Map(),
    incoming: null,
    checksums: [],
    expected: null,
  }
  invariant(hardState.term >= lastTerm(raft.log), 'a term is on the disk before its entries')
  for (const { type, index, data } of entries) {
    if (type === entryTypes.membership) noteMembership(raft, index, decodeMembership(data))
  }
  return raft
}

/** Advances the state by one event. The driver must perform the returned effects in order. */
export function step(raft: Raft, event: RaftEvent): Effect[] {
  const { term, role, leader, commit } = raft
  const membership = membershipOf(raft)
  const context = startStep(raft)
  dispatch(context, event)
  invariant(raft.term >= term, 'a term never goes back')
  const leastCommit = event.type === 'forget' ? 0 : commit
  invariant(raft.commit >= leastCommit && raft.commit <= lastIndex(raft.log), 'the commit goes forward, within the log')
  if (raft.role !== role || raft.term !== term || raft.leader?.nodeId !== leader?.nodeId) {
    context.effects.push({ do: 'role', role: raft.role, term: raft.term, leader: raft.leader })
  }
  const latest = raft.memberships.at(-1)!
  if (latest.membership !== membership) context.effects.push({ do: 'membership', ...latest })
  return finishStep(context)
}

function dispatch(context: StepContext, event: RaftEvent) {
  switch (event.type) {
    case 'tick':
      return onTick(context, event.electionTicks, event.electionTicksMin)
    case 'message':
      return onMessage(context, event.message)
    case 'persisted':
      return onPersisted(context, event.write)
    case 'applied':
      return onApplied(context, event.index, event.checksum)
    case 'propose':
      return onPropose(context, [event, ...(event.more ?? [])])
    case 'changeMembership':
      return onChangeMembership(context, event.token, event.change)
    case 'read':
      return onRead(context, event.token)
    case 'transfer':
      return onTransfer(context, event.to)
    case 'campaign':
      return context.raft.role === 'leader' ? undefined : preCampaign(context)
    case 'snapshotTaken':
      return onSnapshotTaken(context, event.index, event.data)
    case 'unreachable':
      return onUnreachable(context.raft, event.nodeId)
    case 'takeOver':
      return onTakeOver(context, event)
    case 'restored':
      return onRestored(context, event)
    case 'forget':
      return onForget(context, event.data)
    default:
      unreachable(event)
  }
}

function onTick(context: StepContext, electionTicks: number, least = context.raft.settings.electionTicks): void {
  const { raft } = context
  invariant(electionTicks >= least, 'election timeouts are drawn from the least one upwards')
  raft.electionDraw = electionTicks
  raft.electionTimeout += least - raft.electionTicksMin
  raft.electionTicksMin = least
  raft.electionElapsed++
  tickBackups(raft)
  if (raft.role === 'leader') tickLeader(context)
  else if (raft.electionElapsed >= raft.electionTimeout) onElectionTimeout(context)
}

function tickLeader(context: StepContext) {
  const { raft } = context
  tickTransfer(context)
  if (raft.electionElapsed >= raft.electionTicksMin) {
    raft.electionElapsed = 0
    if (!isQuorumActive(raft)) return becomeFollower(context, raft.term, null)
  }
  if (++raft.leading.heartbeatElapsed >= raft.settings.heartbeatTicks) startRound(context)
}

/**
 * Whether the leader has heard from a majority since the last check. If not, another leader may have been elected, and
 * this one must step down.
 */
function isQuorumActive(raft: Raft): boolean {
  const { followers } = raft.leading
  const isActive = (nodeId: Member['nodeId']) => nodeId === raft.self.nodeId || followers.get(nodeId)?.isActive === true
  const isQuorum = reachedByMajority(membershipOf(raft), ({ nodeId }) => Number(isActive(nodeId))) === 1
  for (const progress of followers.values()) progress.isActive = false
  return isQuorum
}

function onPersisted(context: StepContext, write: number): void {
  settleWrites(context, write)
  countOwnVote(context)
  advanceCommit(context)
}

/**
 * Handles a broken connection to a member. If that member is the leader, the minimum election timeout counts as
 * elapsed: this member then responds to vote requests, and soon campaigns itself.
 */
function onUnreachable(raft: Raft, nodeId: NodeId): void {
  const progress = raft.leading.followers.get(nodeId)
  if (progress !== undefined) disconnected(progress)
  if (raft.leader?.nodeId !== nodeId) return
  raft.electionElapsed = Math.max(raft.electionElapsed, raft.electionTicksMin)
}

/** Ignores a message unless it is addressed to this node id with this disk id. */
function onMessage(context: StepContext, message: Message) {
  const { self } = context.raft
  if (!isValidMessage(message) || !isSameMember(message.to, self) || message.from.nodeId === self.nodeId) return
  if (isOfAbandonedHistory(context.raft, message)) return
  switch (message.type) {
    case 'preVote':
      return onPreVote(context, message)
    case 'vote':
      return onVote(context, message)
    case 'append':
    case 'heartbeat':
    case 'snapshotChunk':
    case 'timeoutNow':
      return onLeaders(context, message)
    case 'preVoteReply':
    case 'voteReply':
    case 'appendAck':
    case 'appendReject':
    case 'heartbeatAck':
    case 'snapshotAck':
      return onReply(context, message)
    default:
      unreachable(message)
  }
}

function onLeaders(context: StepContext, message: Append | Heartbeat | SnapshotChunk | TimeoutNow) {
  if (!acceptLeader(context, message)) return
  switch (message.type) {
    case 'append':
      return onAppend(context, message)
    case 'heartbeat':
      return onHeartbeat(context, message)
    case 'snapshotChunk':
      return onSnapshotChunk(context, message)
    case 'timeoutNow':
      return mayCampaign(context.raft) ? campaign(context, true) : undefined
    default:
      unreachable(message)
  }
}

type Reply = Exclude<
  Message,
  { readonly type: 'preVote' | 'vote' | 'append' | 'heartbeat' | 'snapshotChunk' | 'timeoutNow' }
>

/**
 * Handles a response. It counts only if it comes from a member and belongs to the term of its request. A response from
 * a non-member does not raise the term either.
 */
function onReply(context: StepContext, message: Reply) {
  const { raft } = context
  const membership: Membership = membershipOf(raft)
  if (!membership.some(seat => isSameMember(seat, message.from))) return
  if (message.type === 'preVoteReply' && (message.isGranted || message.term < raft.term))
    return onPreVoteReply(context, message)
  if (message.term > raft.term) becomeFollower(context, message.term, null)
  if (message.term < raft.term) return
  switch (message.type) {
    case 'preVoteReply':
      return onPreVoteReply(context, message)
    case 'voteReply':
      return onVoteReply(context, message)
    default:
      return onFollowers(context, message)
  }
}

function onFollowers(context: StepContext, message: Exclude<Reply, { readonly type: 'preVoteReply' | 'voteReply' }>) {
  // `followers` is empty unless this member is the leader.
  const progress = context.raft.leading.followers.get(message.from.nodeId)
  if (progress === undefined) return
  progress.isActive = true
  switch (message.type) {
    case 'appendAck':
      return onAppendAck(context, progress, message)
    case 'appendReject':
      return onAppendReject(context, progress, message)
    case 'heartbeatAck':
      return onHeartbeatAck(context, progress, message)
    case 'snapshotAck':
      return onSnapshotAck(context, progress, message)
    default:
      unreachable(message)
  }
}

export function isLeader(raft: Raft): boolean {
  return raft.role === 'leader'
}

export function leaderOf(raft: Raft): Member | null {
  return raft.leader
}

export function termOf(raft: Raft): Term {
  return raft.term
}

export function commitOf(raft: Raft): LogIndex {
  return raft.commit
}

/** The highest index that the state machine has reported as applied. */
export function appliedOf(raft: Raft): LogIndex {
  return raft.applied
}
