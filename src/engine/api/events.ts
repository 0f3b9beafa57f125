/**
 * Events about topics, records and groups, for the broker log. An operator who later wonders where data went can see
 * which policy caused a change, and how much data it affected. What clients request is in `broker/audit/events.ts`.
 */
import type { NodeId } from '../../base/ids.ts'
import type { ClusterNote, ClusterProblem } from '../../wire/internal/cluster-findings.ts'

export type BrokerEvent =
  | RetentionEvent
  | ClusterEvent
  | CompactionEvent
  | ReplicaEvent
  /** A table has read a time without an offset in this zone, for the first time. */
  | { readonly event: 'time zone assumed'; readonly topic: string; readonly zone: string }
  /** The state of idempotent producers that were idle for too long was dropped. */
  | {
      readonly event: 'producers expired'
      readonly topic: string
      readonly partition: number
      readonly producers: number
    }
  /**
   * This node had data of a topic that the cluster metadata does not have. `topicId` is the id in its directory names.
   * `offsets` names the ranges that it had of each partition.
   */
  | ({
      readonly event: 'topic unknown'
      readonly topicId: string
      readonly partitions: number
      readonly offsets: string
    } & Amount)
  /** A user got a password for one mechanism, and `mechanism` kept its own. */
  | { readonly event: 'password kept'; readonly user: string; readonly mechanism: string }
  /** A client created the first user of the cluster or of a tenant, which became a super user. */
  | { readonly event: 'user promoted'; readonly user: string }
  | { readonly event: 'group'; readonly group: string; readonly news: GroupNews }
  /**
   * A partition leader ended a transaction that had no marker after a restore (`transaction left open`) or after
   * another data loss (`hanging transaction`).
   */
  | {
      readonly event: 'transaction left open' | 'hanging transaction'
      readonly topic: string
      readonly partition: number
      readonly producerId: number
      readonly outcome: 'commit' | 'abort'
    }
  | { readonly event: 'transaction'; readonly transactionalId: string; readonly news: TransactionNews }

export type ClusterEvent =
  /** `node` is null if this node knows of no controller. */
  | { readonly event: 'controller'; readonly node: NodeId | null }
  | { readonly event: 'node'; readonly node: NodeId; readonly state: 'down' | 'back' | 'joined' }
  /** This node has joined, and the balancer has given it its share of the partitions. */
  | { readonly event: 'share'; readonly node: NodeId; readonly writes: number; readonly partitions: number }
  /** One sentence for each clock that is wrong. Empty when the clocks agree again. */
  | { readonly event: 'clocks'; readonly problems: readonly string[] }
  | ({ readonly event: 'note' } & ClusterNote)
  /** A conflict between the settings of several nodes, which no single node can detect at its start. */
  | ({ readonly event: 'problem' } & ClusterProblem)
  /** No replica of these records is left. `end` is null if the range includes the open segment. */
  | ({ readonly event: 'records lost' } & Offsets)

export interface Offsets {
  readonly topic: string
  readonly partition: number
  readonly start: number
  readonly end: number | null
  readonly bytes: number
}

interface Amount {
  readonly records: number
  readonly bytes: number
}

/** Retention has deleted segments by age or by size. */
export interface RetentionEvent extends Amount {
  readonly event: 'retention'
  readonly topic: string
  readonly partition: number
  readonly segments: number
  /** The new log start offset. */
  readonly start: number
  readonly rule: 'retention.ms' | 'retention.bytes'
}

/** This node's replica of a segment was found corrupt or missing, or its repair has succeeded or failed. */
export type ReplicaEvent = { readonly topic: string; readonly partition: number; readonly segment: number } & (
  | { readonly event: 'replica corrupt' | 'replica not repaired'; readonly why: string }
  | { readonly event: 'replica repaired' }
)

export type CompactionEvent =
  /** Compaction rewrote `segments` sealed segments, dropping the records that newer ones had superseded. */
  | ({
      readonly event: 'compaction'
      readonly topic: string
      readonly partition: number
      readonly segments: number
    } & Amount)
  | { readonly event: 'compaction failed'; readonly topic: string; readonly partition: number; readonly why: string }

/** Group events that help an operator find out later what happened to consumers. */
export type GroupNews =
  | { readonly of: 'joined'; readonly member: MemberName }
  | {
      readonly of: 'gone'
      readonly member: MemberName
      readonly why: MemberRemovalReason
      /** The reason that the client gave, if it left voluntarily. */
      readonly reason: string | null
    }
  | {
      readonly of: 'rebalanced'
      readonly generation: number
      readonly members: number
      readonly protocol: string | null
    }
  | { readonly of: 'refused'; readonly what: 'member' | 'assignment'; readonly why: string }
  /** Committed offsets were beyond the point at which their partitions lost records. */
  | {
      readonly of: 'fell back'
      readonly offsets: readonly {
        readonly topic: string
        readonly partition: number
        readonly from: number
        readonly to: number
      }[]
    }
  /** Offsets have expired. `isEnd` is true if the group was deleted with its last offsets. */
  | { readonly of: 'expired'; readonly offsets: number; readonly isEnd: boolean }

export type MemberRemovalReason =
  | 'left'
  | 'session timeout'
  | 'join timeout'
  | 'sync timeout'
  | 'revocation timeout'
  | 'replaced'
  | 'group full'

export interface MemberName {
  readonly memberId: string
  readonly instanceId: string | null
  readonly clientId: string
  readonly clientHost: string
}

/** Transaction events that help an operator find out later what happened to producers. */
export type TransactionNews =
  | ({ readonly of: 'timed out'; readonly timeoutMs: number } & Producer)
  /** Aborted because another producer started with the same transactional id. */
  | ({ readonly of: 'replaced' } & Producer)
  /** Aborted because its records may have been lost with a disk. */
  | ({ readonly of: 'torn' } & Producer)
  | { readonly of: 'expired' }

interface Producer {
  readonly producerId: number
  readonly producerEpoch: number
}
