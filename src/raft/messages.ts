/**
 * The messages between the members of a Raft group, as a union in which each kind has exactly its own fields. The peer
 * handshake checks the sender's cluster and process incarnation before a message reaches the core.
 */
import type { LogIndex, Term } from '../base/ids.ts'
import type { Member, Membership } from './membership.ts'
import type { RaftEntry } from './storage.ts'

interface Envelope {
  readonly from: Member
  readonly to: Member
  /** The sender's term. In a pre-vote request and a granted pre-vote, the term that the candidate would campaign in. */
  readonly term: Term
}

/** The checksum of the applied state right after `index`. */
export interface AppliedChecksum {
  readonly index: LogIndex
  readonly checksum: number
}

/**
 * Asks whether the receiver would vote for the sender. It is sent before the term is raised, so a member that cannot
 * win causes no disruption.
 */
export interface PreVote extends Envelope {
  readonly type: 'preVote'
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
  /** The sender may lack entries that it has acknowledged (`damage.ts`). */
  readonly isDamaged?: true
  /** The sender was restored from a backup, and follows the rules of `newest-backup.ts`. */
  readonly choosesBackup?: true
}

interface Answer extends Envelope {
  readonly isGranted: boolean
  /** Set instead of `isGranted` by a damaged member. Its vote counts only if every voter grants one. */
  readonly isConditional?: true
}

export interface PreVoteReply extends Answer {
  readonly type: 'preVoteReply'
}

export interface Vote extends Envelope {
  readonly type: 'vote'
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
  /**
   * True if the leader requested this election to transfer leadership. The receiver then votes even if it is in contact
   * with a leader.
   */
  readonly isTransfer: boolean
}

export interface VoteReply extends Answer {
  readonly type: 'voteReply'
}

export interface Append extends Envelope {
  readonly type: 'append'
  /** The index of the entry that precedes `entries`. The follower must have it. */
  readonly previousIndex: LogIndex
  readonly previousTerm: Term
  readonly entries: readonly RaftEntry[]
  readonly commit: LogIndex
}

/** The follower's log matches the leader's and is durable up to `index`. */
export interface AppendAck extends Envelope {
  readonly type: 'appendAck'
  readonly index: LogIndex
}

/** The follower has no entry at `previousIndex` with the expected term. */
export interface AppendReject extends Envelope {
  readonly type: 'appendReject'
  readonly previousIndex: LogIndex
  /** The highest index at which the follower's log could match the leader's, and the term of its entry there. */
  readonly hintIndex: LogIndex
  readonly hintTerm: Term
}

/**
 * The leader's heartbeat. `commit` never exceeds the index that the follower has acknowledged, because a heartbeat has
 * no previous entry for the consistency check.
 */
export interface Heartbeat extends Envelope {
  readonly type: 'heartbeat'
  readonly commit: LogIndex
  /**
   * The sequence number of this heartbeat broadcast ("round"). An ack confirms that the sender was still leader when
   * the round began, which linearizable reads rely on.
   */
  readonly round: number
  readonly applied: AppliedChecksum | null
}

export interface HeartbeatAck extends Envelope {
  readonly type: 'heartbeatAck'
  readonly round: number
}

/**
 * A chunk of the snapshot at `index`. Chunks are sent in order. The follower responds to an out-of-order chunk with the
 * position that it needs.
 */
export interface SnapshotChunk extends Envelope {
  readonly type: 'snapshotChunk'
  readonly index: LogIndex
  readonly indexTerm: Term
  readonly membership: Membership
  /** The byte position of `data` within the snapshot's `bytesTotal` bytes. */
  readonly position: number
  readonly bytesTotal: number
  /** The checksum of the whole snapshot. */
  readonly checksum: number
  readonly data: Buffer
}

/**
 * The follower has received the snapshot at `index` up to byte `position`. Once the snapshot is installed and durable,
 * it sends an `appendAck` instead.
 */
export interface SnapshotAck extends Envelope {
  readonly type: 'snapshotAck'
  readonly index: LogIndex
  readonly position: number
}

/** Tells the target of a leadership transfer to start an election immediately. */
export interface TimeoutNow extends Envelope {
  readonly type: 'timeoutNow'
}

export type Message =
  | PreVote
  | PreVoteReply
  | Vote
  | VoteReply
  | Append
  | AppendAck
  | AppendReject
  | Heartbeat
  | HeartbeatAck
  | SnapshotChunk
  | SnapshotAck
  | TimeoutNow
