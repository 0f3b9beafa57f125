/** The interface for draining and removing nodes, used by request handlers and the health report. */

import { bytesText } from '../../base/bytes-text.ts'
import { counted } from '../../base/counted.ts'
import type { NodeId } from '../../base/ids.ts'
import { namesText } from '../../wire/internal/cluster-findings.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'

/** Something that blocks or slows a drain. */
export interface Obstacle {
  /** A stable, machine-readable code. */
  readonly code: 'TOO_FEW_NODES' | 'NO_TARGET' | 'NO_SOURCE' | 'THROTTLED' | 'NO_LEADER' | 'JOURNAL' | 'VOTING'
  readonly message: string
  readonly topics: readonly string[]
}

/** The drain progress of a node that is draining or lost. */
export interface Drain {
  readonly nodeId: NodeId
  readonly state: 'draining' | 'lost'
  /** The number of partitions that the node leads. */
  readonly leads: number
  /** The number of open segments that the node writes or has a replica of. */
  readonly openSegments: number
  /** Sealed segments that need more replicas on other nodes, and their bytes. */
  readonly segmentsToCopy: number
  readonly bytesToCopy: number
  /** The bytes of the node's segments that are fully uploaded to the object store. The drain does not wait for them. */
  readonly bytesInStore: number
  readonly obstacles: readonly Obstacle[]
  readonly isRemovable: boolean
}

export const departureActions = ['describe', 'drain', 'undrain', 'remove', 'remove dead'] as const

export interface DepartureRequest {
  readonly nodeId: NodeId
  readonly action: (typeof departureActions)[number]
  readonly acceptsDataLoss?: boolean
}

export interface NodeRemovalResult {
  readonly error: KafkaErrorName
  readonly message: string | null
  /** Whether the request changed the node's state. */
  readonly isChanged: boolean
}

export interface DepartureService {
  /** The progress of all nodes that are draining or lost. */
  drains(): readonly Drain[]
  /** Returns `unknown` for a node that was never in the cluster. */
  stateOf(nodeId: NodeId): 'active' | 'draining' | 'lost' | 'removed' | 'unknown'
  /** Drains, undrains, removes or describes a node. Every request is idempotent. */
  change(request: DepartureRequest): Promise<NodeRemovalResult>
}

/** Describes a drain in one line. */
export function drainText(drain: Drain): string {
  const { nodeId, state, leads, openSegments, segmentsToCopy, bytesToCopy, bytesInStore, obstacles } = drain
  const inStore = bytesInStore > 0 ? [`${bytesText(bytesInStore)} in the object store`] : []
  if (drain.isRemovable) {
    return `node ${nodeId} is ${state === 'lost' ? 'lost' : 'drained'}: tidelog cluster remove ${nodeId} removes it`
  }
  const parts = [
    leads === 0 ? 'it leads nothing' : `it leads ${counted(leads, 'partition')}`,
    ...(openSegments > leads ? [`${counted(openSegments, 'open segment')} to roll`] : []),
    ...(segmentsToCopy > 0 ? [`${bytesText(bytesToCopy)} to copy`] : []),
    ...inStore,
  ]
  const whys = obstacles.map(({ message, topics }) => `; ${message}${namesText(topics, topics.length)}`)
  return `node ${nodeId} is ${state}: ${parts.join(', ')}${whys.join('')}`
}
