/**
 * Linearizable reads (Raft's ReadIndex), and the numbered heartbeat broadcasts ("rounds") that they wait for. If a
 * quorum acknowledges a round that began after a read arrived, no other member was leader when the read arrived. A
 * committed entry of the leader's own term proves that the leader knows all earlier commits. None of this depends on
 * clocks.
 */
import type { LogIndex } from '../base/ids.ts'
import { newestChecksum } from './divergence.ts'
import type { RaftSettings, Token } from './events.ts'
import { lastIndex, termAt } from './log.ts'
import { isVoter, reachedByMajority } from './membership.ts'
import { membershipOf, type Raft } from './state.ts'
import { refuseRead, type StepContext, send } from './step-context.ts'

export function onRead(context: StepContext, token: Token) {
  const { leading, role, settings } = context.raft
  if (role !== 'leader') return refuseRead(context, token, 'notLeader')
  if (leading.reads.length >= settings.waitingReadsMax) return refuseRead(context, token, 'overloaded')
  leading.reads.push({ token, round: null, index: 0 as LogIndex })
  admitReads(context)
}

/**
 * Assigns new reads to the next heartbeat round, once the leader has committed an entry of its term. A round that is
 * already in flight does not count, because it began before the read. All reads that arrive meanwhile share the next
 * round.
 */
export function admitReads(context: StepContext): void {
  const { raft } = context
  const { leading } = raft
  if (!hasCommittedInTerm(raft)) return
  const isUnderWay = leading.round > leading.roundConfirmed
  let isAny = false
  for (const read of leading.reads) {
    if (read.round !== null) continue
    read.round = leading.round + 1
    read.index = raft.commit
    isAny = true
  }
  if (isAny && !isUnderWay) startRound(context)
}

/**
 * Whether the leader has committed an entry of its own term. Only then does it know everything that earlier leaders
 * committed.
 */
export function hasCommittedInTerm(raft: Raft): boolean {
  return termAt(raft.log, raft.commit) === raft.term
}

export function startRound(context: StepContext): void {
  const { raft } = context
  const { leading, self, term } = raft
  leading.round++
  leading.heartbeatElapsed = 0
  const applied = newestChecksum(raft)
  const isForAll = leading.round % learnerRounds(raft.settings) === 0
  for (const { member: to, match } of leading.followers.values()) {
    if (!isForAll && match === lastIndex(raft.log) && !isVoter(membershipOf(raft), to)) continue
    // Cap the commit index at the follower's match index. Beyond that, its log may hold entries from another leader.
    const commit = Math.min(raft.commit, match) as LogIndex
    send(context, { type: 'heartbeat', from: self, to, term, commit, round: leading.round, applied })
  }
  confirmRounds(context)
}

/**
 * The number of heartbeat rounds per heartbeat to a caught-up learner. No quorum depends on a learner, so it only needs
 * enough heartbeats not to time out, even if one is late.
 */
function learnerRounds({ sparesLearners, electionTicks, heartbeatTicks }: RaftSettings): number {
  return sparesLearners === true ? Math.max(1, Math.floor(electionTicks / (2 * heartbeatTicks))) : 1
}

/**
 * Releases the reads whose round a quorum has acknowledged, and starts a new round for reads that arrived meanwhile.
 */
export function confirmRounds(context: StepContext): void {
  const { raft } = context
  const { leading, self } = raft
  const confirmed = reachedByMajority(membershipOf(raft), ({ nodeId }) =>
    nodeId === self.nodeId ? leading.round : (leading.followers.get(nodeId)?.round ?? 0),
  )
  if (confirmed <= leading.roundConfirmed) return
  leading.roundConfirmed = confirmed
  let waiting = 0
  for (const read of leading.reads) {
    if (read.round === null || read.round > confirmed) leading.reads[waiting++] = read
    else context.effects.push({ do: 'readReady', token: read.token, index: read.index })
  }
  leading.reads.length = waiting
  if (leading.reads.some(read => read.round !== null && read.round > leading.round)) startRound(context)
}
