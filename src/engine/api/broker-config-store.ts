/** Dynamic broker configs, as handlers read and change them. They are metadata, so every node has those of all nodes. */
import type { NodeId } from '../../base/ids.ts'
import { clusterWide, noBrokerConfigs, type StoredBrokerConfigs } from '../../cluster/broker-configs.ts'
import { type Command, dynamicConfigs } from '../../cluster/commands.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import { type DynamicConfigs, noDynamicConfigs } from '../../config/configs.ts'
import { outdatedNodes } from './propose-at-level.ts'

export interface BrokerConfigStoreParts {
  /** Null while the disk is recovered. */
  readonly metadata: () => Metadata | null
  /** Raises the feature level first. */
  readonly propose: (command: Command) => Promise<Outcome>
}

export class BrokerConfigStore {
  /** Group configs are read and changed through the same. */
  readonly parts: BrokerConfigStoreParts
  readonly #known = new Map<NodeId, DynamicConfigs>()

  constructor(parts: BrokerConfigStoreParts) {
    this.parts = parts
  }

  /** As far as this node's metadata has come. */
  get stored(): StoredBrokerConfigs {
    return this.parts.metadata()?.brokerConfigs ?? noBrokerConfigs
  }

  /** The same object until they change. */
  of(nodeId: NodeId): DynamicConfigs {
    const before = this.#known.get(nodeId) ?? noDynamicConfigs
    const now = dynamicConfigsOf(this.stored, nodeId)
    if (now.node === before.node && now.cluster === before.cluster) return before
    this.#known.set(nodeId, now)
    return now
  }

  /** Members that run a release without dynamic broker configs. */
  get outdatedNodes(): readonly NodeId[] {
    const metadata = this.parts.metadata()
    return metadata === null ? [] : outdatedNodes(metadata, dynamicConfigs)
  }

  /** Replaces the configs of a scope if `stored` is still at that version. They are durable, and known to this node, when it resolves. */
  change(scope: number, version: number, configs: ReadonlyMap<string, string>): Promise<Outcome> {
    const list = [...configs].map(([name, value]) => ({ name, value }))
    return this.parts.propose({ do: 'configureBrokers', scope, version, configs: list })
  }
}

export function dynamicConfigsOf({ scopes }: StoredBrokerConfigs, nodeId: NodeId): DynamicConfigs {
  const { node, cluster } = noDynamicConfigs
  return { node: scopes.get(nodeId) ?? node, cluster: scopes.get(clusterWide) ?? cluster }
}
