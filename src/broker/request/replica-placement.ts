/**
 * Chooses the default replication factor, and validates requested replication factors and replica assignments against
 * the cluster's nodes.
 */
import type { NodeId } from '../../base/ids.ts'
import { transactionTopicName } from '../../cluster/commands.ts'
import { hasStorageRole, stayingStorageCount } from '../../cluster/eligibility.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import type { Assignments, Storage } from '../../engine/api/storage.ts'

/** If no default is configured, the replication factor is the number of nodes, up to this value. */
const factorDefaultMax = 3

/** Number of nodes that may hold replicas, whether or not they are up. */
export const storageNodeCount = (storage: Pick<Storage, 'nodes'>): number =>
  storage.nodes().filter(hasStorageRole).length

/**
 * Returns the replication factor for topics created without one. Nodes that are down count, because their replicas are
 * created when they return. Draining nodes do not count.
 */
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

/** Validates a replication factor. Returns Kafka's error message, or null if it is valid. */
export function factorProblem(storage: Storage, factor: number): string | null {
  if (factor < 1) return 'Replication factor must be larger than 0, or -1 to use the default value.'
  const nodes = storageNodeCount(storage)
  if (factor <= nodes) return null
  const which = nodes === storage.nodes().length ? 'broker(s)' : 'node(s) with the storage role'
  const why = `The target replication factor of ${factor} cannot be reached because only ${nodes} ${which} are registered.`
  return `Unable to replicate the partition ${factor} time(s): ${why}`
}

/**
 * Returns an error message if the replication factor is below the one configured for this internal topic. Null if the
 * factor is sufficient, and for other topics.
 */
export function fewReplicasProblem(storage: Storage, name: string, replicationFactor: number): string | null {
  const due = storage.health.replicasDue({ name, replicationFactor })
  if (due === 0) return null
  const config = name === transactionTopicName ? 'transaction.state.log' : 'offsets.topic'
  return `The brokers keep ${due} replicas of ${name}, by ${config}.replication.factor. A drain lowers that automatically.`
}

/**
 * Validates a partition's replica assignment. Returns the end of an error sentence, such as "is empty.", or null if it
 * is valid.
 */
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

/** Converts validated broker ids to `Assignments`. */
export function assignmentsOf(asked: readonly { readonly brokerIds: readonly number[] }[]): Assignments {
  return asked.map(({ brokerIds }) => brokerIds as readonly NodeId[])
}
