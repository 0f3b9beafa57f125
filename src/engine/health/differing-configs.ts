/**
 * Warns of configs in which the nodes differ, because a client can choose the node with the weakest rule. The note shows
 * no value, because health needs no right to read configs.
 */
import type { NodeId } from '../../base/ids.ts'
import type { SharedConfig } from '../../config/shared-configs.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'

const effects: Readonly<Record<string, string>> = {
  'tidelog.audit.topic.enable': 'the audit topic lacks the events of some nodes',
  'tidelog.audit.retention.ms': 'the node that started last decides how long the audit topic keeps events',
}

/** `hasUsers` is true if the cluster has a user, and so every node enforces ACLs. */
export function differingConfigNotes(
  nodes: readonly (readonly [NodeId, readonly SharedConfig[]])[],
  hasUsers: boolean,
): ClusterNote[] {
  const all = nodes
    .toSorted(([a], [b]) => a - b)
    .flatMap(([nodeId, configs]) => configs.map(one => ({ nodeId, ...one })))
    .filter(({ name }) => !hasUsers || name !== 'authorizer.class.name')
  return [...Map.groupBy(all, ({ name }) => name)].flatMap(([name, ofName]) => {
    const [first, ...others] = [...Map.groupBy(ofName, ({ value }) => value).values()].map(
      same => `${same.length === 1 ? 'node' : 'nodes'} ${same.map(({ nodeId }) => nodeId).join(', ')}`,
    )
    if (others.length === 0) return []
    const fact = `${name} has one value on ${[first, ...others].join(' and another on ')}`
    const effect = effects[name] ?? "a client's access depends on the node that it connects to"
    return { code: 'CONFIGS_DIFFER', message: `${fact}, so ${effect}: start all nodes with the same value` }
  })
}
