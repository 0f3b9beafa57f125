/**
 * The messages that nodes send each other: those of Raft, of partition replication, and of the node itself, such as
 * leases. Any of them may be lost without harm.
 */

import type { DiskId, LogIndex, NodeId, TopicId } from '../base/ids.ts'
import type { ChainMessage, MessageOf, Peer } from '../chain/messages.ts'
import type { Outcome } from '../cluster/commands.ts'
import type { BalanceStatus, LoadReport } from '../cluster/control/load-reports.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import type { Symptom } from '../cluster/control/sickness.ts'
import type { Message as RaftMessage } from '../raft/messages.ts'

export type PeerMessage =
  | { readonly type: 'raft'; readonly message: RaftMessage }
  | { readonly type: 'chain'; readonly message: ChainMessage }
  /** The acknowledgements of several segments after one sync. */
  | { readonly type: 'acks'; readonly acks: readonly Omit<MessageOf<'ack'>, 'type'>[] }
  /** A command for the Raft leader. A node that is not the leader forwards it once. */
  | {
      readonly type: 'propose'
      readonly requestId: TopicId
      readonly command: Buffer
      readonly origin: NodeId
      readonly hops: number
    }
  /**
   * The leader's notice that it has applied a proposed command. It is meant for a proposer that does not have the Raft
   * log (yet); other nodes see the outcome in their own log.
   */
  | {
      readonly type: 'proposed'
      readonly requestId: TopicId
      readonly outcome: Outcome
      readonly recordedIncarnation: number
    }
  /**
   * Renews the sender's lease. `isFull` means that its disk is full. `wasFull` means that it has regained free space
   * only recently.
   */
  | {
      readonly type: 'renew'
      readonly incarnation: number
      readonly sentAtMs: number
      readonly isFull: boolean
      readonly wasFull: boolean
      /** True if the sender cannot write to the object store while other nodes can. */
      readonly lacksStore: boolean
      /** The size and free space of the sender's disk; 0 if unknown. */
      readonly totalBytes: number
      readonly freeBytes: number
      /** Set once a second. */
      readonly load: LoadReport | null
      /** The topics with a missing leader for which the sender's clients have waited since its last renewal. */
      readonly awaited: readonly TopicId[]
      /** What the sender has observed (`conditions/`). */
      readonly slowdown: number
      readonly symptoms: readonly Symptom[]
    }
  /**
   * Grants a lease. `knownThrough` is the metadata log index up to which the leader may have acted; the holder must
   * have applied that much too. `full` and `wereFull` list all nodes that report `isFull` and `wasFull`.
   */
  | {
      readonly type: 'granted'
      readonly incarnation: number
      /**
       * The time from which the lease counts: when the renewal was sent, minus the time since a majority last confirmed
       * the leader.
       */
      readonly sentAtMs: number
      readonly knownThrough: number
      readonly full: readonly NodeId[]
      readonly wereFull: readonly NodeId[]
      /** All nodes that report `lacksStore`. */
      readonly withoutStore: readonly NodeId[]
      /** The controller's balance status, in response to a load report; otherwise null. */
      readonly balance: BalanceStatus | null
      /** The length of the lease; 0 for the default. */
      readonly leaseMs: number
      /** What all nodes have observed. */
      readonly slowdown: number
      readonly symptoms: readonly Symptom[]
    }
  /** An order from the controller to a node: roll, recover or repair a segment. */
  | { readonly type: 'order'; readonly incarnation: number; readonly event: ChainOrder }
  /**
   * Asks the leader for the current commit index of the metadata log. The sender chooses `token`, which the response
   * repeats.
   */
  | { readonly type: 'askCommit'; readonly token: number }
  /** The response to `askCommit`. `index` is null if the responder is not the leader or cannot confirm that now. */
  | { readonly type: 'commit'; readonly token: number; readonly index: LogIndex | null }
  /** Sent to all nodes: the sender is shutting down and handing over its work, so it must get no new work. */
  | { readonly type: 'leaving'; readonly incarnation: number }
  /**
   * To the leader: the sender is waiting for the object store to have the metadata up to this value of
   * `Metadata.applied`.
   */
  | { readonly type: 'askStored'; readonly applied: number }
  /** From the leader: the object store has the metadata up to this value of `Metadata.applied`. */
  | { readonly type: 'stored'; readonly era: number; readonly applied: number; readonly nextProducerId: number }
  /**
   * Reports how far the journal of disk `diskId` was durable, so that a disk rollback can be detected. The disk is
   * either the sender's own, or the receiver's as the receiver last reported it.
   */
  | { readonly type: 'synced'; readonly diskId: DiskId; readonly incarnation: number; readonly group: number }
  /** `sentAtMs` is the sender's monotonic time, which the response repeats. */
  | { readonly type: 'askTime'; readonly sentAtMs: number }
  /**
   * The response to `askTime`. `wallMs` is the sender's own wall clock. `clusterMs` is the cluster's time as the sender
   * knows it, or -1.
   */
  | { readonly type: 'time'; readonly sentAtMs: number; readonly wallMs: number; readonly clusterMs: number }

/** The sender's identity. The connection's handshake establishes it, and it is passed along with each message. */
export interface Sender extends Peer {
  readonly clusterId: string
}

export function singleAcks({ acks }: Extract<PeerMessage, { readonly type: 'acks' }>): PeerMessage[] {
  return acks.map(({ segment, epoch, end }) => ({ type: 'chain', message: { type: 'ack', segment, epoch, end } }))
}
