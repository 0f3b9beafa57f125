/** How many replicas partitions get, and on which nodes: what clients ask for, held against the nodes that there are. */
import type { NodeId } from '../../base/ids.ts'
import { hasStorageRole, stayingStorageCount } from '../../cluster/eligibility.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import type { Assignments, Storage } from '../../engine/api/storage.ts'

/** Nobody asked for it: as many as there are nodes, up to this. */
const factorDefaultMax = 3

/** The nodes that may hold replicas, up or not. */
export const storageNodeCount = (storage: Pick<Storage, 'nodes'>): number =>
  storage.nodes().filter(hasStorageRole).length

/** Of topics made without one. Nodes that are down count: their copies follow when they are back. Draining ones do not. */
export function replicationFactorDefault({
  configs,
  storage,
}: {
  readonly configs: BrokerConfigs
  readonly storage: Storage
}): number {
  const isSet = configs.given.has('default.replication.factor')
  return isSet
    ? configs.settings.replicationFactorDefault
    : Math.min(factorDefaultMax, stayingStorageCount(storage.nodes()))
}

/** Why there cannot be so many replicas, in Kafka's words; null when there can. */
export function factorProblem(storage: Storage, factor: number): string | null {
  if (factor < 1) return 'Replication factor must be larger than 0, or -1 to use the default value.'
  const nodes = storageNodeCount(storage)
  if (factor <= nodes) return null
  const which = nodes === storage.nodes().length ? 'broker(s)' : 'node(s) with the storage role'
  const why = `The target replication factor of ${factor} cannot be reached because only ${nodes} ${which} are registered.`
  return `Unable to replicate the partition ${factor} time(s): ${why}`
}

/** Why an internal topic would not keep so few replicas; null when it would, and for other topics. */
export function fewReplicasProblem(storage: Storage, name: string, replicationFactor: number): string | null {
  const due = storage.health?.replicasDue({ name, replicationFactor }) ?? 0
  if (due === 0) return null
  const config = name === offsetsTopicName ? 'offsets.topic' : 'transaction.state.log'
  return `The brokers keep ${due} replicas of ${name}, by ${config}.replication.factor. A drain lowers that automatically.`
}

/** What is wrong with the nodes that a partition shall lie on, to go on a sentence; null when nothing is. */
export function assignmentProblem(storage: Storage, nodeIds: readonly number[]): string | null {
  if (nodeIds.length === 0) return 'is empty.'
  if (new Set(nodeIds).size !== nodeIds.length) return 'names a node twice.'
  const broker = storage.nodes().find(node => !hasStorageRole(node) && nodeIds.includes(node.nodeId))
  if (broker !== undefined) return `names node ${broker.nodeId}, which lacks the storage role.`
  const known = new Set<number>(storage.nodes().map(({ nodeId }) => nodeId))
  const unknown = nodeIds.filter(id => !known.has(id))
  if (unknown.includes(sharedBrokerId))
    return `names broker ${sharedBrokerId}, which stands for all brokers behind a shared address; use the ids of the nodes: ${[...known].join(', ')}.`
  return unknown.length === 0 ? null : 'names a node that does not exist.'
}

/** Numbers that were found to be nodes. */
export function assignmentsOf(asked: readonly { readonly brokerIds: readonly number[] }[]): Assignments {
  return asked.map(({ brokerIds }) => brokerIds as readonly NodeId[])
}
