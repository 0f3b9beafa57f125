/**
 * Computes the effective `min.insync.replicas`. If neither the topic nor the broker sets it, it is a majority for three
 * or more replicas, and otherwise 1.
 *
 * The node that proposes a topic's replication settings computes the value and puts it in the command. The metadata
 * state machine does not know the default, so nodes of earlier releases apply the same commands with the same result,
 * and obey the value too.
 */

import type { ReplicationConfig } from '../chain/segment.ts'
import { replicationOf } from '../cluster/assignment.ts'
import { storageNodeIds } from '../cluster/eligibility.ts'
import type { Node } from '../node/node.ts'
import type { TopicSettings } from './topic-settings.ts'

export const minInsyncConfig = 'min.insync.replicas'

type Setting = Pick<TopicSettings, 'minInsyncReplicas' | 'isMinInsyncSet'> & Partial<Pick<TopicSettings, 'flush'>>

/**
 * The default `min.insync.replicas`: a majority of the replicas, or 1 for fewer than three. The replica count is capped
 * at `nodes`, including those that are down. Otherwise a cluster that was restored onto fewer nodes could not open any
 * segment.
 */
export function defaultMinInsync(replicas: number, nodes: number): number {
  const possible = Math.min(replicas, nodes)
  return possible < 3 ? 1 : Math.floor(possible / 2) + 1
}

export function minInsyncOf(setting: Setting, replicas: number, nodes: number): number {
  return setting.isMinInsyncSet ? setting.minInsyncReplicas : defaultMinInsync(replicas, nodes)
}

/**
 * The replication settings to store in the metadata. A broker-level `min.insync.replicas` above the majority is not
 * stored: only the request handlers enforce it, so it does not prevent a leader election. A standalone broker treats a
 * topic's own setting the same way, because a restore from a cluster's object store can give it topics with several
 * replicas.
 */
export function replicationFor(
  topic: { readonly configs: ReadonlyMap<string, string>; readonly settings: Setting & Pick<TopicSettings, 'flush'> },
  replicas: number,
  { nodes, isStandalone }: ClusterSize,
): ReplicationConfig {
  const own = replicationOf(replicas, topic.configs)
  // Store the effective `tidelog.flush`, even if it comes from the broker's default: recovery must know that a replica
  // may have acknowledged more than it synced.
  const { flush } = topic.settings
  const replication: ReplicationConfig = flush === 'sync' ? own : { ...own, flush }
  if (isStandalone) return { ...replication, minInsync: 1 }
  if (topic.configs.has(minInsyncConfig)) return replication
  const minInsync = Math.min(minInsyncOf(topic.settings, replicas, nodes), defaultMinInsync(replicas, nodes))
  return { ...replication, minInsync }
}

export interface ClusterSize {
  /** The number of nodes that may hold replicas, whether up or down. */
  readonly nodes: number
  readonly isStandalone: boolean
}

export function clusterSizeOf({ metadata, others }: Pick<Node, 'metadata' | 'others'>): ClusterSize {
  return { nodes: storageNodeIds(metadata.nodes).length, isStandalone: others.length === 0 }
}

/** How many nodes of a cluster may hold replicas, and how many of them could take a new segment. */
export interface Members {
  readonly all: number
  readonly live: () => number
}

export function membersOf({ metadata: { nodes }, isStaying }: Pick<Node, 'metadata' | 'isStaying'>): Members {
  const all = storageNodeIds(nodes)
  return { all: all.length, live: () => all.filter(isStaying).length }
}

/**
 * Returns the `min.insync.replicas` that the open segment fails to meet, so that acks=all must be refused, or null if
 * it is met. If the config is not set explicitly, writes are accepted while enough nodes are live, because the
 * partition is about to roll to a segment with more replicas. Raising the replication factor therefore refuses no
 * write.
 */
export function unmetMinInsync(
  setting: Setting,
  replicas: { readonly wanted: number; readonly open: number },
  nodes: Members,
): number | null {
  if (setting.flush === 'store') return null
  const least = minInsyncOf(setting, replicas.wanted, nodes.all)
  if (replicas.open >= least) return null
  return setting.isMinInsyncSet || nodes.live() < least ? least : null
}
