/** What the controller's jobs share in one round: its settings, its view of the cluster, and the orders that result. */
import type { NodeId } from '../../base/ids.ts'
import type { ChainEvent } from '../../chain/events.ts'
import type { Command } from '../commands.ts'
import type { Metadata } from '../metadata.ts'
import type { LoadByNode } from '../node-load.ts'
import type { Spaces } from './disk-relief.ts'
import type { Room } from './room.ts'

export interface ControllerSettings {
  /** An order or proposal that has shown no effect is given again after this. */
  readonly repeatMs: number
  /** A recovery by a node that lives is left to it for so long, then given to another. */
  readonly recoveryMs: number
  /** Between two attempts to give an open segment more copies. */
  readonly growPauseMs: number
  /** Between two plans of the balancer, and between two returns of writers to their preferred nodes. */
  readonly rotationPauseMs: number
  /** How long the nodes have for the files of a deleted topic before it is forgotten. */
  readonly purgeMs: number
  /** A node that is down for longer than this is not waited for: its copies are made elsewhere. */
  readonly absenceMs: number
  /** A voter that is down for longer than this is replaced. */
  readonly voterAbsenceMs: number
  /** A copy that was ordered is given up after this and the time that its bytes may take, and ordered again. */
  readonly repairMs: number
  /** Copies on their way to one node at a time: by bytes (a single larger one still goes, alone) and by number; and in all. */
  readonly repairBytesPerNodeMax: number
  readonly repairsPerNodeMax: number
  readonly repairsMax: number
  /** Partitions whose sealed segments are looked at in one round. */
  readonly auditedMax: number
  /** Of topics that do not say it themselves. */
  readonly segmentWriter: 'sticky' | 'rotate'
  /** Whether preferred writers are given back what others write. */
  readonly leadsBack: boolean
}

/** What a round sees. */
export interface Round extends Spaces {
  readonly metadata: Metadata
  readonly nowMs: number
  readonly wallMs: number
  readonly isLive: (nodeId: NodeId) => boolean
  /** Lives, and is not about to stop: it may be given something new. */
  readonly isStaying: (nodeId: NodeId) => boolean
  readonly roomOf: (nodeId: NodeId) => Room
  readonly lacksStore?: (nodeId: NodeId) => boolean
  /** How many nodes stay and have room now. */
  readonly withRoom: number
  /** The metadata's, with what was ordered in this round. */
  readonly loads: LoadByNode
  readonly orders: Order[]
}

/** What a node's chain core is told by the leader. */
export type ChainOrder = Extract<ChainEvent, { readonly type: 'placement' | 'recover' | 'repair' }>

export type Order =
  | { readonly do: 'order'; readonly to: NodeId; readonly event: ChainOrder }
  | { readonly do: 'propose'; readonly command: Command }
