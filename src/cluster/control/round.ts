/**
 * The types that the controller's periodic checks share: its settings, its view of the cluster in one round, and the
 * orders that result.
 */
import type { NodeId } from '../../base/ids.ts'
import type { ChainEvent } from '../../chain/events.ts'
import type { Command } from '../commands.ts'
import type { Metadata } from '../metadata.ts'
import type { LoadByNode } from '../node-load.ts'
import type { Spaces } from './disk-relief.ts'
import type { FreeSpace } from './free-space.ts'
import type { LaneLimits } from './work-queue.ts'

export interface ControllerSettings {
  /** An order or proposal that has had no effect is repeated after this time. */
  readonly repeatMs: number
  /**
   * How long a live node gets to recover a failed writer's segment, counted from the order or from the last recovery
   * that the node has finished. After that, the controller gives the recovery to another node.
   */
  readonly recoveryMs: number
  /** How many partitions of each kind have orders in progress at a time. */
  readonly inProgressMax: LaneLimits
  /** The pause between two attempts to give an open segment more replicas. */
  readonly growPauseMs: number
  /**
   * The pause between two plans of the balancer, and between two rounds of moving writers back to their preferred
   * nodes.
   */
  readonly rotationPauseMs: number
  /** How long nodes have to delete a deleted topic's files before the metadata forgets the topic. */
  readonly purgeMs: number
  /** If a node is down for longer than this, its replicas are recreated on other nodes. */
  readonly absenceMs: number
  /** A voter that is down for longer than this is replaced. */
  readonly voterAbsenceMs: number
  /** An ordered segment copy times out after this plus an allowance for its size, and is then ordered again. */
  readonly repairMs: number
  /**
   * Limits on concurrent segment copies: the bytes per target node (a few large segments may exceed them), the
   * number per target node, and the total number.
   */
  readonly repairBytesPerNodeMax: number
  readonly repairsPerNodeMax: number
  readonly repairsMax: number
  /** How many partitions have their sealed segments audited in one round. */
  readonly auditedMax: number
  /** The default for topics that do not set `tidelog.segment.writer`. */
  readonly segmentWriter: 'sticky' | 'rotate'
  /** Whether leadership is moved back to preferred writers automatically. */
  readonly leadsBack: boolean
}

/** The inputs of one controller round, and the orders that it collects. */
export interface Round extends Spaces {
  readonly metadata: Metadata
  readonly nowMs: number
  readonly wallMs: number
  readonly isLive: (nodeId: NodeId) => boolean
  /** Whether the node is live and not shutting down, so that it may be given new segments. */
  readonly isStaying: (nodeId: NodeId) => boolean
  readonly freeSpaceOf: (nodeId: NodeId) => FreeSpace
  readonly lacksStore?: (nodeId: NodeId) => boolean
  /** Whether the node should not lead (`sickness.ts`). It still gets replicas, unless it is relapsing. */
  readonly isSick: (nodeId: NodeId) => boolean
  readonly isRelapsing?: (nodeId: NodeId) => boolean
  readonly cutPeersOf?: ((nodeId: NodeId) => readonly NodeId[]) | undefined
  /** The factor on timeouts. */
  readonly slowdown: number
  /** The number of storing nodes that are live, are not shutting down, and have free disk space. */
  readonly withRoom: number
  /** Each node's count of led partitions and replicas, from the metadata plus the effect of this round's orders. */
  readonly loads: LoadByNode
  readonly orders: Order[]
}

/**
 * An order that the controller sends to a node's replication state machine (`chain/`): roll, recover or copy a segment.
 */
export type ChainOrder = Extract<ChainEvent, { readonly type: 'placement' | 'recover' | 'repair' }>

export type Order =
  | { readonly do: 'order'; readonly to: NodeId; readonly event: ChainOrder }
  | { readonly do: 'propose'; readonly command: Command }
