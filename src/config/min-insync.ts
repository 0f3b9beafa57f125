/**
 * What min.insync.replicas comes to. Where neither the topic nor the broker sets it, it is a majority of three replicas and more, and 1 of
 * fewer.
 *
 * The value is worked out by whoever proposes a topic's replication, and travels in the command. The metadata's state machine knows nothing of
 * the default, so nodes of earlier releases apply the same commands to the same state, and obey the value too.
 */

import type { ReplicationConfig } from '../chain/segment.ts'
import { storageNodeIds } from '../cluster/eligibility.ts'
import { replicationOf } from '../cluster/replication.ts'
import type { Node } from '../node/node.ts'
import type { TopicSettings } from './topic-settings.ts'

export const minInsyncConfig = 'min.insync.replicas'

type Setting = Pick<TopicSettings, 'minInsyncReplicas' | 'isMinInsyncSet'> & Partial<Pick<TopicSettings, 'flush'>>

/** `nodes`: in the cluster, up or not. One that was restored onto fewer nodes than a topic has replicas could else open no segment. */
export function defaultMinInsync(replicas: number, nodes: number): number {
  const possible = Math.min(replicas, nodes)
  return possible < 3 ? 1 : Math.floor(possible / 2) + 1
}

export function minInsyncOf(setting: Setting, replicas: number, nodes: number): number {
  return setting.isMinInsyncSet ? setting.minInsyncReplicas : defaultMinInsync(replicas, nodes)
}

/**
 * What the metadata is told. A broker's setting above the majority is checked where requests come in, and keeps no leader from being elected.
 * So is a topic's own setting on a standalone node, which has topics with more replicas when it was restored from the store of a cluster.
 */
export function replicationFor(
  topic: { readonly configs: ReadonlyMap<string, string>; readonly settings: Setting & Pick<TopicSettings, 'flush'> },
  replicas: number,
  { nodes, isStandalone }: ClusterSize,
): ReplicationConfig {
  const own = replicationOf(replicas, topic.configs)
  // The broker's default counts too: recovery must know that a replica may have acknowledged more than it synced.
  const { flush } = topic.settings
  const replication: ReplicationConfig = flush === 'sync' ? own : { ...own, flush }
  if (isStandalone) return { ...replication, minInsync: 1 }
  if (topic.configs.has(minInsyncConfig)) return replication
  const minInsync = Math.min(minInsyncOf(topic.settings, replicas, nodes), defaultMinInsync(replicas, nodes))
  return { ...replication, minInsync }
}

export interface ClusterSize {
  /** Those that may hold replicas, up or not. */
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
 * The min.insync.replicas for which acks=all is refused with so many replicas; null where it is not. The default refuses nothing while there are
 * nodes enough for the next segment, which is then on its way: so raising the replication factor refuses no write.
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
