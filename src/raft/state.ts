/**
 * The state of one Raft member. It is plain data, so that the model checker can clone and compare it. Only `step`
 * changes it.
 */
import type { DiskId, LogIndex, NodeId, Term } from '../base/ids.ts'
import type { RaftSettings, Role, Snapshot, Token, Write } from './events.ts'
import type { Log } from './log.ts'
import type { Member, Membership } from './membership.ts'
import type { AppliedChecksum } from './messages.ts'
import type { Progress } from './progress.ts'
import type { HardState } from './storage.ts'

export interface Raft {
  readonly self: Member
  readonly settings: RaftSettings

  // The term and the vote. A message that depends on them is sent only once they are durable (`step-context.ts`).
  term: Term
  votedFor: NodeId | null
  /**
   * The disk id of the candidate that this member voted for. Only the node id is persisted, so this is null after a
   * restart. The member then refuses a repeated vote in that term even to the same node, whose disk may have been
   * replaced.
   */
  votedDisk: DiskId | null
  readonly log: Log
  snapshot: Snapshot | null
  readonly writes: Writes

  /**
   * The commit index. Entries up to it are in every future leader's log. It never decreases while the process runs,
   * except when disaster recovery discards the log (`forget`).
   */
  commit: LogIndex
  /**
   * The highest index passed to the state machine, by `apply` or `restore`. It is at most `commit` and at most
   * `log.durable`.
   */
  handedOut: LogIndex
  /** The highest index that the state machine has reported as applied. It is at most `handedOut`. */
  applied: LogIndex
  /** A snapshot from the leader that is not durable yet. Nothing is applied until it is. */
  restoring: { readonly snapshot: Snapshot; write: Write } | null
  /**
   * The memberships in the log, oldest first. The first is the snapshot's or the initial one, and the last is in
   * effect.
   */
  readonly memberships: MembershipAt[]

  role: Role
  /** The leader of `term`, or null if unknown. */
  leader: Member | null
  /**
   * Ticks since the election timer was reset by hearing from the leader, granting a vote or campaigning. At the leader,
   * ticks since the last quorum check.
   */
  electionElapsed: number
  electionTimeout: number
  /** The random election timeout that came with the last tick. */
  electionDraw: number
  /** The shortest election timeout: `settings.electionTicks`, or more in a slow cluster. */
  electionTicksMin: number
  /** Null unless this member was restored from a backup (`newest-backup.ts`). */
  backups: AwaitedBackups | null
  /** For a pre-candidate or a candidate: the votes received so far. */
  readonly votes: Map<NodeId, boolean | 'conditional'>
  /** The member is damaged while its log has no entry of a later term than this (`damage.ts`). -1 if it never was. */
  readonly damagedThrough: number
  /** The pre-votes in a row that damaged voters would have decided, but in which a learner was silent. */
  learnerWaits: number
  readonly leading: LeaderState

  /** Proposals accepted by this member whose entries have not been passed to the state machine yet. */
  readonly proposals: Map<LogIndex, Token>
  /** The snapshot that is being received from the leader, chunk by chunk. */
  incoming: IncomingSnapshot | null
  /** Checksums of the newest applied states, oldest first. */
  readonly checksums: AppliedChecksum[]
  /** The leader's checksum of a state that is not applied here yet. */
  expected: AppliedChecksum | null
}

export interface AwaitedBackups {
  /** The first term of the new generation. */
  readonly term: Term
  /** How long after its start a member waits for the others. */
  readonly periodTicks: number
  ticksLeft: number
  /** The nodes that have, or may have, a newer log. */
  awaited: NodeId[]
  /** The nodes that have shown a newer log. */
  readonly newer: NodeId[]
}

export interface Writes {
  /** The number of the last write issued to the driver. */
  last: Write
  /** All writes up to this one are durable. */
  durable: Write
  /** The write that carries the latest hard state. */
  hardStateWrite: Write
  hardState: HardState
}

export interface MembershipAt {
  readonly index: LogIndex
  readonly membership: Membership
}

/** State that only a leader has. It is empty in the other roles. */
export interface LeaderState {
  /** Every other member, by node id. */
  readonly followers: Map<NodeId, Progress>
  heartbeatElapsed: number
  uncommittedBytes: number
  /** The number of the last heartbeat round sent. It never decreases, so an ack identifies exactly one round. */
  round: number
  /** The latest round that a quorum has acknowledged. */
  roundConfirmed: number
  readonly reads: WaitingRead[]
  transfer: { readonly to: NodeId; elapsed: number } | null
}

export interface WaitingRead {
  readonly token: Token
  /**
   * The heartbeat round that a quorum must acknowledge before the read is served. Null while the leader has not
   * committed an entry of its own term.
   */
  round: number | null
  index: LogIndex
}

export interface IncomingSnapshot {
  readonly index: LogIndex
  readonly indexTerm: Term
  readonly membership: Membership
  readonly bytesTotal: number
  readonly checksum: number
  readonly chunks: Buffer[]
  position: number
}

export function membershipOf(raft: Raft): Membership {
  return raft.memberships.at(-1)!.membership
}
