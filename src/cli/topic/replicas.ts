/** `topic config --replication-factor` and `--unassign`. The brokers choose the nodes, and create and remove the replicas. */

import { exitCodes } from '../../base/errors.ts'
import { keepsFactor, replicateTopicApi } from '../../broker/internal/messages.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { allNodes } from '../client/all-nodes.ts'
import { withBroker } from '../client/broker-connection.ts'
import type { ClusterConnection, TopicFacts } from '../client/connection.ts'
import { attempt, CliError } from '../terminal/failure.ts'
import { counted, note, printable } from '../terminal/output.ts'

const acceptMsMax = 30_000

type Placed = Pick<TopicFacts['partitions'][number], 'partition' | 'replicas'>

interface ReplicaChange {
  /** The new replication factor, or null to keep the current one. */
  readonly count: number | null
  readonly unassigns: boolean
}

const exitCodeOf: Readonly<Record<string, number>> = {
  CLUSTER_AUTHORIZATION_FAILED: exitCodes.denied,
  UNKNOWN_TOPIC_OR_PARTITION: exitCodes.notFound,
}

export async function replicateTopic(
  cluster: ClusterConnection,
  topic: TopicFacts,
  change: ReplicaChange,
): Promise<void> {
  const { name, partitions } = topic
  const { count, unassigns } = change
  const known = await allNodes(cluster.addresses)
  const all = known?.nodes
  const storing = all?.filter(({ role }) => role !== 'broker').map(({ nodeId }) => nodeId)
  const nodes = storing ?? (await attempt('list the brokers', () => cluster.nodeIds()))
  // If all brokers share one advertised address, Metadata lists a single broker, so the number of nodes is unknown.
  const isShared = known === null && nodes.includes(sharedBrokerId)
  if (count !== null && count > nodes.length && !isShared) {
    const there = nodes.length === 1 ? 'there is one node' : `there are ${nodes.length} nodes`
    throw new CliError(
      exitCodes.runtime,
      `topic ${name} cannot have ${count} replicas: ${there}${nodes.length < (all?.length ?? 0) ? ' with the storage role' : ''}`,
    )
  }
  // Skip tidelog's own request if the broker did not list its nodes: that broker lacks tidelog's APIs or has denied
  // this user.
  const response = known === null && !unassigns && !isShared ? null : await ask(cluster, name, change)
  const error = response === null ? 'UNSUPPORTED_VERSION' : kafkaErrorName(response.errorCode)
  if (
    error === 'UNSUPPORTED_VERSION' &&
    count !== null &&
    !unassigns &&
    !isShared &&
    (known === null || response !== null)
  )
    return assignReplicas(cluster, topic, nodes, count)
  if (response === null || error !== 'NONE') {
    const silent = `${cluster.name} did not respond: it is not tidelog, is an older release, or has stopped`
    const why = response === null ? silent : printable(response.errorMessage ?? error)
    throw new CliError(exitCodeOf[error] ?? exitCodes.runtime, `cannot change the replicas of topic ${name}: ${why}`)
  }
  const { hasChanged, assigned } = response
  if (count !== null) note(hasChanged ? changedText(name, count, partitions.length) : unchangedText(name, count))
  const some = counted(assigned, 'partition')
  if (assigned === 0) {
    if (unassigns) note(`topic ${name}: no partition is assigned to nodes`)
  } else if (hasChanged || unassigns) {
    note(`topic ${name}: removed the assignments of ${some}; the cluster now chooses their nodes`)
  } else note(`topic ${name}: the assignments of ${some} remain; --unassign lets the cluster balance them`)
}

/**
 * Sends the replica change to the first broker that responds, or returns null if none does. The request is idempotent,
 * so trying several addresses is safe.
 */
async function ask({ addresses }: ClusterConnection, name: string, { count, unassigns }: ReplicaChange) {
  const request = { name, replicationFactor: count ?? keepsFactor, unassigns }
  for (const address of addresses) {
    const asking = withBroker(address, broker => broker.ask(replicateTopicApi, 0, request), acceptMsMax)
    const response = await asking.catch(() => null)
    if (response !== null) return response
  }
  return null
}

/** Apache Kafka and older tidelog releases can change the replication factor only through a partition reassignment. */
async function assignReplicas(
  cluster: ClusterConnection,
  { name, partitions }: TopicFacts,
  nodes: readonly number[],
  count: number,
): Promise<void> {
  const moves = placeReplicas(partitions, nodes, count)
  if (moves.length === 0) return note(unchangedText(name, count))
  const wanted = moves.map(({ partition, replicas }) => ({ partitionIndex: partition, replicas }))
  await attempt(`change the replicas of topic ${name}`, () =>
    cluster.call(apis.alterPartitionReassignments, { timeoutMs: acceptMsMax, topics: [{ name, partitions: wanted }] }),
  )
  note(changedText(name, count, moves.length))
  note(
    `topic ${name}: these partitions are now assigned to fixed nodes; --unassign frees them once all nodes run this release`,
  )
}

const replicasText = (count: number) => (count === 1 ? 'one replica' : `${count} replicas`)

const unchangedText = (name: string, count: number) =>
  `topic ${name}: every partition has ${replicasText(count)} already`

const changedText = (name: string, count: number, partitions: number) =>
  `topic ${name}: ${replicasText(count)} of ${counted(partitions, 'partition')}; the brokers move the data in the background`

/**
 * Computes assignments with `count` replicas, and returns those that change. Existing replicas are kept where possible,
 * leaders first. New replicas go to the nodes that have the fewest replicas of this topic.
 */
export function placeReplicas(partitions: readonly Placed[], nodes: readonly number[], count: number): Placed[] {
  const load = new Map(nodes.map(node => [node, 0]))
  const add = (node: number) => load.set(node, (load.get(node) ?? 0) + 1)
  const kept = partitions.map(({ partition, replicas }) => ({ partition, replicas: replicas.slice(0, count) }))
  for (const { replicas } of kept) for (const node of replicas) add(node)
  const changed: Placed[] = []
  for (const [i, { partition, replicas }] of kept.entries()) {
    while (replicas.length < count) {
      const free = nodes.filter(node => !replicas.includes(node))
      const least = Math.min(...free.map(node => load.get(node) as number))
      const node = free.find(each => load.get(each) === least) as number
      replicas.push(node)
      add(node)
    }
    if (replicas.length !== partitions[i]?.replicas.length) changed.push({ partition, replicas })
  }
  return changed
}
