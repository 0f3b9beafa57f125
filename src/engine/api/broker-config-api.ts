/**
 * Reads and changes dynamic broker configs for request handlers. The configs are part of the cluster metadata, so every
 * node has the configs of all nodes.
 */

import type { NodeId } from '../../base/ids.ts'
import { clusterWide, noBrokerConfigs, type StoredBrokerConfigs } from '../../cluster/broker-configs.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import { type DynamicConfigs, noDynamicConfigs } from '../../config/configs.ts'
import type { MetadataApi } from './metadata-api.ts'

export class BrokerConfigApi {
  readonly #metadata: MetadataApi
  readonly #known = new Map<NodeId, DynamicConfigs>()

  constructor(metadata: MetadataApi) {
    this.#metadata = metadata
  }

  /** The configs according to this node's metadata, which may lag. */
  get stored(): StoredBrokerConfigs {
    return this.#metadata.current?.brokerConfigs ?? noBrokerConfigs
  }

  /** A node's dynamic configs. Returns the same object until they change. */
  of(nodeId: NodeId): DynamicConfigs {
    const before = this.#known.get(nodeId) ?? noDynamicConfigs
    const now = dynamicConfigsOf(this.stored, nodeId)
    if (now.node === before.node && now.cluster === before.cluster) return before
    this.#known.set(nodeId, now)
    return now
  }

  /**
   * Replaces the dynamic configs of a scope (one node, or the cluster-wide default), if the stored configs are still at
   * `version`. When this resolves, the new configs are durable and applied on this node.
   */
  change(scope: number, version: number, configs: ReadonlyMap<string, string>): Promise<Outcome> {
    const list = [...configs].map(([name, value]) => ({ name, value }))
    return this.#metadata.propose({ do: 'configureBrokers', scope, version, configs: list })
  }
}

export function dynamicConfigsOf({ scopes }: StoredBrokerConfigs, nodeId: NodeId): DynamicConfigs {
  const { node, cluster } = noDynamicConfigs
  return { node: scopes.get(nodeId) ?? node, cluster: scopes.get(clusterWide) ?? cluster }
}
