/** Computes and describes the replicas that one partition lacks, over its open and sealed segments. */
import type { NodeId } from '../../base/ids.ts'
import { lacksReplicas, type UnreadableRange } from '../../cluster/redundancy.ts'
import { nodesText } from '../../wire/internal/cluster-findings.ts'
import type { PartitionApi } from '../api/storage.ts'

/** The replicas that a partition should have but lacks. */
export interface Lack {
  /** Nodes whose replicas are incomplete, gone or down. */
  readonly missing: readonly NodeId[]
  /**
   * The number of missing replicas without an assigned node: `unplacedOpen` for the open segment, and `unplaced` for
   * any segment.
   */
  readonly unplacedOpen: number
  readonly unplaced: number
}

export const nothing: Lack = { missing: [], unplacedOpen: 0, unplaced: 0 }

export function lackOf(partition: PartitionApi, wanted: number, down: ReadonlySet<NodeId>): Lack {
  if (!lacksReplicas(partition.redundancy, wanted)) return nothing
  const { acknowledging, lacking, unplaced, unreadable } = partition.redundancy
  // No node can catch up with an open segment that is lost.
  if (unreadable.at(-1)?.end === null) return { missing: [...lacking.keys()], unplacedOpen: 0, unplaced }
  // If the open segment has all its replicas, the partition's other replica nodes are not behind: a reassignment is
  // adding or removing them, or another node replaces them.
  const replicas = acknowledging.length >= wanted ? acknowledging : partition.replicas
  const leaving = partition.move?.removing ?? []
  const behind = replicas.filter(nodeId => !acknowledging.includes(nodeId) && !leaving.includes(nodeId))
  const placeless = Math.max(wanted - acknowledging.length - behind.length, 0)
  // Attribute the remaining missing replicas to nodes that are down. Each may return or be replaced by another node.
  const gone = [...down].filter(nodeId => !replicas.includes(nodeId)).slice(0, placeless)
  const unplacedOpen = placeless - gone.length
  const missing = [...new Set([...behind, ...gone, ...lacking.keys()])]
  return { missing, unplacedOpen, unplaced: Math.max(unplacedOpen, unplaced) }
}

/**
 * Describes the partition's missing replicas for the operator. Returns an empty string if none is missing and the
 * partition has a leader.
 */
export function whyLacking(partition: PartitionApi, wanted: number, lack: Lack, down: ReadonlySet<NodeId>): string {
  const { unreadable } = partition.redundancy
  const dead = lack.missing.filter(nodeId => down.has(nodeId))
  const behind = lack.missing.filter(nodeId => !down.has(nodeId))
  const lost = unreadable.filter(isLostRange)
  const offline = partition.leader < 0 ? [] : unreadable.filter(range => !isLostRange(range))
  const parts = [
    // A recovery may still find the beginning of an open segment on a disk that has rejoined.
    ...(lost.length > 0 ? [`${rangesText(lost)} ${lost.at(-1)?.end === null ? 'may be' : 'are'} lost`] : []),
    ...(offline.length > 0 ? [`${rangesText(offline)} are on no node that is up`] : []),
    ...(partition.leader < 0 ? ['it has no leader'] : []),
    ...(dead.length > 0 ? [`${nodesText(dead)} ${dead.length === 1 ? 'is' : 'are'} down`] : []),
    ...(behind.length > 0 ? [`${nodesText(behind)} ${behind.length === 1 ? 'is' : 'are'} catching up`] : []),
  ]
  if (lack.unplaced > 0) parts.push(`${wanted - lack.unplaced} of ${wanted} replicas have a node`)
  return parts.join(', ')
}

export const isLostRange = ({ holders }: UnreadableRange) => holders.length === 0

export function offsetsText({ base, end }: Pick<UnreadableRange, 'base' | 'end'>): string {
  return end === null ? `offsets from ${base} on` : `offsets ${base} to ${end - 1}`
}

function rangesText(ranges: readonly UnreadableRange[]): string {
  const some = ranges.slice(0, 2).map(offsetsText)
  return (ranges.length > 2 ? [...some, `${ranges.length - 2} more ranges`] : some).join(' and ')
}
