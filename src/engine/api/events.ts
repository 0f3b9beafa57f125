/**
 * What becomes of topics, records and groups, told to whoever keeps the log: an operator who wonders later where something went
 * finds who asked for it, or by which rule it went, and how much it was.
 */
import type { NodeId } from '../../base/ids.ts'
import type { ClusterNote, ClusterProblem } from './cluster-findings.ts'

/** Who asked. */
export interface Asker {
  readonly clientId: string | null
  readonly address: string
}

export type BrokerEvent =
  | (AskedEvent & { readonly by: Asker })
  | RetentionEvent
  | ClusterEvent
  | CompactionEvent
  | ReplicaEvent
  /** Idempotent producers that were silent for too long are forgotten. */
  | {
      readonly event: 'producers expired'
      readonly topic: string
      readonly partition: number
      readonly producers: number
    }
  /** This node had it, and the cluster does not: by the id that its folders have. */
  | ({ readonly event: 'topic unknown'; readonly topicId: string; readonly partitions: number } & Amount)
  | { readonly event: 'group'; readonly group: string; readonly news: GroupNews }
  /** The object store had no end of it. */
  | {
      readonly event: 'transaction left open' | 'hanging transaction'
      readonly topic: string
      readonly partition: number
      readonly producerId: number
      readonly outcome: 'commit' | 'abort'
    }
  | { readonly event: 'transaction'; readonly transactionalId: string; readonly news: TransactionNews }

export type ClusterEvent =
  /** Null: this node knows of none. */
  | { readonly event: 'controller'; readonly node: NodeId | null }
  | { readonly event: 'node'; readonly node: NodeId; readonly state: 'down' | 'back' | 'joined' }
  /** This node has joined, and the balancer has given it its share. */
  | { readonly event: 'share'; readonly node: NodeId; readonly writes: number; readonly partitions: number }
  /** One sentence for each clock that is wrong; none when they agree again. */
  | { readonly event: 'clocks'; readonly problems: readonly string[] }
  | ({ readonly event: 'note' } & ClusterNote)
  /** A mistake in the settings of several nodes, which no start can refuse. */
  | ({ readonly event: 'problem' } & ClusterProblem)
  /** No replica of them is left. An end of null: with the open segment. */
  | ({ readonly event: 'records lost' } & Offsets)

interface Offsets {
  readonly topic: string
  readonly partition: number
  readonly start: number
  readonly end: number | null
  readonly bytes: number
}

/** What somebody asked for, and got. */
export type AskedEvent =
  | { readonly event: 'topic created'; readonly topic: string; readonly partitions: number; readonly configs: Configs }
  | { readonly event: 'topic grown'; readonly topic: string; readonly from: number; readonly partitions: number }
  /** By name what it is now; null for the default. */
  | { readonly event: 'topic configured'; readonly topic: string; readonly configs: Configs }
  | { readonly event: 'group configured'; readonly group: string; readonly configs: Configs }
  /** `broker`: a node's id, or `default` for the whole cluster. */
  | { readonly event: 'broker configured'; readonly broker: string; readonly configs: Configs }
  | ({ readonly event: 'topic deleted'; readonly topic: string; readonly partitions: number } & Amount)
  | {
      readonly event: 'records deleted'
      readonly topic: string
      readonly partition: number
      readonly records: number
      /** Where the partition begins now. */
      readonly start: number
    }
  | ({ readonly event: 'lost records given up' } & Offsets)
  | { readonly event: 'node draining' | 'node undrained' | 'node lost' | 'node removed'; readonly broker: number }
  | { readonly event: 'group deleted'; readonly group: string; readonly offsets: number }
  | { readonly event: 'offsets deleted' | 'offsets reset'; readonly group: string; readonly offsets: number }

type Configs = Readonly<Record<string, string | null>>

interface Amount {
  readonly records: number
  readonly bytes: number
}

/** Segments past their time or their share of the disk are gone. */
export interface RetentionEvent extends Amount {
  readonly event: 'retention'
  readonly topic: string
  readonly partition: number
  readonly segments: number
  /** Where the partition begins now. */
  readonly start: number
  readonly rule: 'retention.ms' | 'retention.bytes'
}

/** This node's replica of a segment is corrupt or missing, and what came of its repair. */
export type ReplicaEvent = { readonly topic: string; readonly partition: number; readonly segment: number } & (
  | { readonly event: 'replica corrupt' | 'replica not repaired'; readonly why: string }
  | { readonly event: 'replica repaired' }
)

export type CompactionEvent =
  /** So many sealed segments were written anew, without records that newer ones had replaced. */
  | ({
      readonly event: 'compaction'
      readonly topic: string
      readonly partition: number
      readonly segments: number
    } & Amount)
  | { readonly event: 'compaction failed'; readonly topic: string; readonly partition: number; readonly why: string }

/** What people may want to know later, who wonder what became of their consumers. */
export type GroupNews =
  | { readonly of: 'joined'; readonly member: MemberName }
  | {
      readonly of: 'gone'
      readonly member: MemberName
      readonly why: Farewell
      /** What the client says, where it left by itself. */
      readonly reason: string | null
    }
  | {
      readonly of: 'rebalanced'
      readonly generation: number
      readonly members: number
      readonly protocol: string | null
    }
  /** Offsets that were kept long enough are gone; with the last of them the group. */
  | { readonly of: 'expired'; readonly offsets: number; readonly isEnd: boolean }

export type Farewell =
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

/** What people may want to know later, who wonder what became of their producers. */
export type TransactionNews =
  | ({ readonly of: 'timed out'; readonly timeoutMs: number } & Producer)
  /** Another producer came with the same transactional id. */
  | ({ readonly of: 'replaced' } & Producer)
  /** Its records may have been lost with a disk. */
  | ({ readonly of: 'torn' } & Producer)
  | { readonly of: 'expired' }

interface Producer {
  readonly producerId: number
  readonly producerEpoch: number
}
