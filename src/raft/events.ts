/**
 * The interface of the Raft core: its inputs (`RaftEvent`) and its outputs (`Effect`). `step(raft, event)` turns an
 * event into effects. Nothing else goes in or out.
 *
 * The driver's part of the contract:
 *
 * - Effects are performed in the order in which they are returned, also across steps.
 * - `persist` and `saveSnapshot` are numbered by `write` (1, 2, 3 …) and become durable in that order. The driver then
 *   feeds `persisted` with the write's number. One such event may cover several writes and may arrive late, but never
 *   arrives after a crash.
 * - A `send` with `after` is held back until that write is durable. Any other `send` goes out at once. Messages may be
 *   lost, duplicated or reordered.
 * - The driver feeds one tick for each clock tick during which the node was running, and none for the time that it
 *   stalled. Otherwise the node would mistake its own stall for silence of the others, and a leader would step down or
 *   revoke all leases.
 * - After a crash the driver creates a new core from the durable state (`RaftOptions`). Any prefix of the writes is a
 *   valid state.
 */
import type { LogIndex, NodeId, Term } from '../base/ids.ts'
import type { Member, Membership, MembershipChange } from './membership.ts'
import type { Message } from './messages.ts'
import type { HardState, RaftEntry } from './storage.ts'

/** The sequence number of a write within one instance of the core: 1, 2, 3 … */
export type Write = number

/**
 * The driver's id for a proposal, a membership change or a read. The core only returns it in effects. It must be unique
 * among pending requests.
 */
export type Token = number

/** The whole applied state at `index`, and the membership at that index. */
export interface Snapshot {
  readonly index: LogIndex
  readonly term: Term
  readonly membership: Membership
  readonly data: Buffer
  /** CRC-32C of `data`. */
  readonly checksum: number
}

/** The limits and timeouts of one core. Times are in ticks. */
export interface RaftSettings {
  /**
   * The minimum election timeout. A leader that was heard within this time is presumed alive. Random timeouts are drawn
   * from [this, twice this).
   */
  readonly electionTicks: number
  /** The leader's heartbeat interval. Must be well below `electionTicks`. */
  readonly heartbeatTicks: number
  /** If true, a learner that has all entries gets only two heartbeats per `electionTicks`. */
  readonly sparesLearners?: boolean
  /**
   * Limits on the appends in flight to one follower, by count and by bytes. At either limit the leader waits for an
   * ack.
   */
  readonly inflightMessagesMax: number
  readonly inflightBytesMax: number
  /** The maximum size of the entries in one append. A single larger entry is sent alone. */
  readonly appendBytesMax: number
  /** The maximum size of a leader's uncommitted entries. At the limit, proposals are refused as `overloaded`. */
  readonly uncommittedBytesMax: number
  readonly snapshotChunkBytes: number
  /** How many entries below a snapshot's index are kept, so that a slightly lagging follower needs no snapshot. */
  readonly trailingEntries: number
  /** The most reads that may wait for a heartbeat round. At the limit, reads are refused as `overloaded`. */
  readonly waitingReadsMax: number
}

/** What corruption may have taken from a member's disk (`damage.ts`). The driver keeps this across restarts. */
export interface Damage {
  /** The member may have forgotten that it was in any term up to this one, and how it voted there. */
  readonly votesThrough: number
  /** It may have forgotten entries of any term up to this one. -1 if its log is whole. */
  readonly entriesThrough: number
}

export interface RaftOptions {
  readonly self: Member
  readonly settings: RaftSettings
  /** The first election timeout. The driver draws it at random, like the timeouts in `tick` events. */
  readonly electionTicks: number
  /** This member's durable state. `entries` start right after the snapshot, or at index 1. */
  readonly restored: {
    readonly hardState: HardState
    readonly snapshot: Snapshot | null
    readonly entries: readonly RaftEntry[]
    readonly damage?: Damage
  }
  /**
   * The membership to use if neither the snapshot nor the log has one. All founding voters of a new cluster start with
   * the same value. A node that will join a cluster starts with an empty membership, and never campaigns until it
   * learns that it is a member.
   */
  readonly initialMembership: Membership
}

export interface Proposal {
  readonly token: Token
  readonly data: Buffer
}

export type RaftEvent =
  /**
   * A clock tick. `electionTicks` is a new random timeout, used if the election timer is reset before the next tick.
   * `electionTicksMin` replaces the shortest timeout of the settings.
   */
  | { readonly type: 'tick'; readonly electionTicks: number; readonly electionTicksMin?: number }
  | { readonly type: 'message'; readonly message: Message }
  /** All writes up to this one are durable. */
  | { readonly type: 'persisted'; readonly write: Write }
  /**
   * The state machine has applied everything up to `index`. `checksum` is the checksum of its state right after
   * `index`, or null if none was computed. For checksums to be comparable, all members must compute them at the same
   * indexes: at every index, or at every multiple of some number.
   */
  | { readonly type: 'applied'; readonly index: LogIndex; readonly checksum: number | null }
  /** The proposals in `more` share one write and one message with the first. Each has an entry and a result of its own. */
  | ({ readonly type: 'propose'; readonly more?: readonly Proposal[] } & Proposal)
  | { readonly type: 'changeMembership'; readonly token: Token; readonly change: MembershipChange }
  | { readonly type: 'read'; readonly token: Token }
  /**
   * Asks the leader to transfer leadership to a voter. Proposals are refused until the transfer completes, or is
   * abandoned after an election timeout.
   */
  | { readonly type: 'transfer'; readonly to: NodeId }
  /** Starts an election without waiting for the timer. Used for a sole voter, and in tests. */
  | { readonly type: 'campaign' }
  /**
   * A snapshot of the state machine right after `index`, which it has applied. The core responds with `saveSnapshot`.
   */
  | { readonly type: 'snapshotTaken'; readonly index: LogIndex; readonly data: Buffer }
  /** The connection to a member broke. Messages in flight to it are probably lost. */
  | { readonly type: 'unreachable'; readonly nodeId: NodeId }
  /**
   * Disaster recovery after the majority is permanently lost. This member appends `command` to its log and continues
   * with the given membership (`generations.ts`).
   */
  | { readonly type: 'takeOver'; readonly command: Buffer; readonly membership: Membership }
  /**
   * The disk was restored from a backup. This event must precede all others. For `waitTicks`, the member waits for the
   * other members and for `nodeIds` (`newest-backup.ts`).
   */
  | { readonly type: 'restored'; readonly waitTicks: number; readonly nodeIds: readonly NodeId[] }
  /**
   * Discards the log, because the cluster has continued with a different history after disaster recovery. `data` is the
   * state machine's initial state. The core responds with `restore`.
   */
  | { readonly type: 'forget'; readonly data: Buffer }

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader'

/** Why a proposal, a membership change or a read was refused. The request had no effect and may be retried. */
export type RefusalReason =
  /** This member is not the leader. Retry at the leader, if the refusal names one. */
  | 'notLeader'
  /** The limit on uncommitted bytes or on waiting reads is reached. */
  | 'overloaded'
  /** A leadership transfer is in progress. */
  | 'transferring'
  /** The leader has not committed an entry of its own term yet. */
  | 'notReady'
  /** Another membership change is not committed yet. */
  | 'changePending'
  /**
   * The change is invalid for the current membership: it adds an existing member, names an unknown one, or removes the
   * last voter.
   */
  | 'impossible'
  /** The learner lags too far behind to be made a voter. */
  | 'notCaughtUp'

export type Effect =
  /**
   * Write the hard state first, then the entries. If the first entry's index is already in the log, the write replaces
   * all entries from that index on. `truncateFrom` is then that index, and otherwise null.
   */
  | {
      readonly do: 'persist'
      readonly write: Write
      readonly hardState: HardState | null
      readonly truncateFrom: LogIndex | null
      readonly entries: readonly RaftEntry[]
    }
  /**
   * Persist a snapshot. If `replacesLog` is true, it came from the leader and invalidates all durable entries, both
   * below and above its index. Otherwise it was taken locally, and entries above it stay. `hardState` is the term and
   * vote as of this write, so that one file can replace all earlier writes.
   */
  | {
      readonly do: 'saveSnapshot'
      readonly write: Write
      readonly snapshot: Snapshot
      readonly hardState: HardState
      readonly replacesLog: boolean
    }
  | { readonly do: 'send'; readonly message: Message; readonly after: Write | null }
  /**
   * Apply these entries, which are committed and locally durable. Each index is delivered once and in order, including
   * no-ops and membership changes.
   */
  | { readonly do: 'apply'; readonly entries: readonly RaftEntry[] }
  /**
   * Replace the state machine's state with this snapshot, which is locally durable. The next entry to apply is the one
   * after the snapshot.
   */
  | { readonly do: 'restore'; readonly snapshot: Snapshot }
  /**
   * The proposal or membership change is in the leader's log. It is committed once `apply` delivers an entry with this
   * index and term.
   */
  | { readonly do: 'accepted'; readonly token: Token; readonly index: LogIndex; readonly term: Term }
  | { readonly do: 'refused'; readonly token: Token; readonly reason: RefusalReason; readonly leader: Member | null }
  /**
   * An accepted proposal will not appear in `apply` on this member: its entry was overwritten or replaced by a
   * snapshot. The outcome is unknown, because the proposal may have been committed or may still be. Proposing it again
   * is safe only because the state machine deduplicates by request id.
   */
  | { readonly do: 'dropped'; readonly token: Token }
  /** A linearizable read may be served from any state that has applied `index`. */
  | { readonly do: 'readReady'; readonly token: Token; readonly index: LogIndex }
  | {
      readonly do: 'readRefused'
      readonly token: Token
      readonly reason: RefusalReason
      readonly leader: Member | null
    }
  /** The role, the term or the known leader has changed. */
  | { readonly do: 'role'; readonly role: Role; readonly term: Term; readonly leader: Member | null }
  /**
   * The membership has changed. `index` is the log entry that sets it, or 0 for the initial membership. A log
   * truncation may undo the change.
   */
  | { readonly do: 'membership'; readonly membership: Membership; readonly index: LogIndex }
  /** This node's applied state differs from the leader's. The node must stop before it serves any further request. */
  | { readonly do: 'diverged'; readonly index: LogIndex; readonly expected: number; readonly actual: number }
