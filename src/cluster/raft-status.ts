/** The state of a Raft group as one member sees it, for display to operators. */
import type { LogIndex, NodeId, Term } from '../base/ids.ts'
import { appliedOf, commitOf, leaderOf, membershipOf, type Raft, termOf } from '../raft/core.ts'
import { isDamaged } from '../raft/damage.ts'
import type { Role } from '../raft/events.ts'
import { lastIndex, lastTerm, termAt } from '../raft/log.ts'
import type { Membership } from '../raft/membership.ts'

export interface RaftStatus {
  readonly term: Term
  /** Null while no leader is known. */
  readonly leader: NodeId | null
  readonly commit: LogIndex
  /** The last index of this member's own log. */
  readonly last: LogIndex
  readonly lastTerm: Term
  readonly membership: Membership
  readonly role: Role
  readonly votedFor: NodeId | null
  /**
   * The members that may lack entries that they have acknowledged (`raft/damage.ts`). Others than this one are known only
   * while there is no leader.
   */
  readonly damaged: readonly NodeId[]
  readonly applied: LogIndex
  /** The last entry that the latest snapshot covers. Null if there is no snapshot yet. */
  readonly snapshot: EntryPlace | null
  /** The last entry that was purged from the log after a snapshot. Null if the log is complete. */
  readonly purged: EntryPlace | null
  /** The index of the entry that set the current membership. Null for the initial membership. */
  readonly membershipIndex: LogIndex | null
  /** The term of an entry in this member's log, or null if the entry has been purged. */
  readonly termOf: (index: LogIndex) => Term | null
  /** On the leader, the last index that each follower is known to have durably. Empty on other members. */
  readonly followers: ReadonlyMap<NodeId, LogIndex>
}

export interface EntryPlace {
  readonly index: LogIndex
  readonly term: Term
}

export function statusOf(raft: Raft, damagedPeers: Iterable<NodeId> = []): RaftStatus {
  return {
    term: termOf(raft),
    leader: leaderOf(raft)?.nodeId ?? null,
    commit: commitOf(raft),
    last: lastIndex(raft.log),
    lastTerm: lastTerm(raft.log),
    membership: membershipOf(raft),
    role: raft.role,
    votedFor: raft.votedFor,
    damaged: isDamaged(raft) ? [raft.self.nodeId, ...damagedPeers] : [...damagedPeers],
    applied: appliedOf(raft),
    snapshot: raft.snapshot === null ? null : { index: raft.snapshot.index, term: raft.snapshot.term },
    purged: raft.log.beforeIndex === 0 ? null : { index: raft.log.beforeIndex, term: raft.log.beforeTerm },
    membershipIndex: raft.memberships.at(-1)?.index || null,
    followers: new Map([...raft.leading.followers].map(([nodeId, { match }]) => [nodeId, match])),
    termOf: index => termAt(raft.log, index),
  }
}
