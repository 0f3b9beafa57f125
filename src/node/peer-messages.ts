/** What nodes send each other: the cores' messages, and what their drivers add. All of it is lost without harm. */
import type { DiskId, LogIndex, NodeId, TopicId } from '../base/ids.ts'
import type { ChainMessage, Peer } from '../chain/messages.ts'
import type { Outcome } from '../cluster/commands.ts'
import type { BalanceStatus, LoadReport } from '../cluster/control/load-reports.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import type { Message as RaftMessage } from '../raft/messages.ts'

export type PeerMessage =
  | { readonly type: 'raft'; readonly message: RaftMessage }
  | { readonly type: 'chain'; readonly message: ChainMessage }
  /** A command on its way to the Raft leader; passed on once by a node that is not. */
  | {
      readonly type: 'propose'
      readonly requestId: TopicId
      readonly command: Buffer
      readonly origin: NodeId
      readonly hops: number
    }
  /** The leader has applied it. For a node that does not have the log (yet); others see it in their own. */
  | {
      readonly type: 'proposed'
      readonly requestId: TopicId
      readonly outcome: Outcome
      readonly recordedIncarnation: number
    }
  /** `isFull`: the sender waits for room on its disk. `wasFull`: it has some again, and not for long. */
  | {
      readonly type: 'renew'
      readonly incarnation: number
      readonly sentAtMs: number
      readonly isFull: boolean
      readonly wasFull: boolean
      /** It cannot write to the object store, and other nodes can. */
      readonly lacksStore: boolean
      /** Of its disk; 0 where that is not known. */
      readonly totalBytes: number
      readonly freeBytes: number
      /** Once a second. */
      readonly load: LoadReport | null
    }
  /**
   * `knownThrough`: what the leader may have acted on, of the metadata's log; the holder has to know it too. `full` and
   * `wereFull`: all nodes that say so of their disks.
   */
  | {
      readonly type: 'granted'
      readonly incarnation: number
      /** The lease counts from here: the renewal's time, less the age of the leader's last confirmation by a majority. */
      readonly sentAtMs: number
      readonly knownThrough: number
      readonly full: readonly NodeId[]
      readonly wereFull: readonly NodeId[]
      /** All nodes that report `lacksStore`. */
      readonly withoutStore: readonly NodeId[]
      /** In response to a load report. */
      readonly balance: BalanceStatus | null
    }
  /** From the leader's controller to a chain core. */
  | { readonly type: 'order'; readonly incarnation: number; readonly event: ChainOrder }
  /** Asks the leader how far the metadata's log is committed by now; `token` is the asker's. */
  | { readonly type: 'askCommit'; readonly token: number }
  /** Null: the one that was asked does not lead, or cannot tell now. */
  | { readonly type: 'commit'; readonly token: number; readonly index: LogIndex | null }
  /** The sender is about to stop, and hands over what it has: it gets no new work. To everybody. */
  | { readonly type: 'leaving'; readonly incarnation: number }
  /** To the leader: the sender waits until the object store has the metadata up to this value of `Metadata.applied`. */
  | { readonly type: 'askStored'; readonly applied: number }
  /** The object store has that state of the metadata. */
  | { readonly type: 'stored'; readonly era: number; readonly applied: number; readonly nextProducerId: number }
  /** The journal of this disk was durable up to this group: the sender's own disk, or the receiver's as the sender last heard of it. */
  | { readonly type: 'synced'; readonly diskId: DiskId; readonly incarnation: number; readonly group: number }
  /** `sentAtMs`: by the sender's monotonic clock; it comes back in the response. */
  | { readonly type: 'askTime'; readonly sentAtMs: number }
  /** `wallMs`: the sender's own clock. `clusterMs`: the cluster's time as the sender knows it, or -1. */
  | { readonly type: 'time'; readonly sentAtMs: number; readonly wallMs: number; readonly clusterMs: number }

/** Established by the handshake of a connection, so it comes with each message. */
export interface Sender extends Peer {
  readonly clusterId: string
}
