/** `topic config --replication-factor`: says on which nodes the copies of each partition are to lie. The brokers make and remove them. */
import { exitCodes } from '../../base/errors.ts'
import { allNodes } from '../client/all-nodes.ts'
import type { Cluster, TopicFacts } from '../client/connection.ts'
import { attempt, CliError } from '../terminal/failure.ts'
import { counted, note } from '../terminal/output.ts'

const acceptMsMax = 30_000

type Placed = Pick<TopicFacts['partitions'][number], 'partition' | 'replicas'>

export async function replicateTopic(cluster: Cluster, { name, partitions }: TopicFacts, count: number): Promise<void> {
  const all = (await allNodes(cluster.addresses))?.nodes
  const storing = all?.filter(({ role }) => role !== 'broker').map(({ nodeId }) => nodeId)
  const nodes = storing ?? (await attempt('list the brokers', () => cluster.nodeIds()))
  if (count > nodes.length) {
    const there = nodes.length === 1 ? 'there is one node' : `there are ${nodes.length} nodes`
    throw new CliError(
      exitCodes.runtime,
      `topic ${name} cannot have ${count} replicas: ${there}${nodes.length < (all?.length ?? 0) ? ' with the storage role' : ''}`,
    )
  }
  const moves = placeCopies(partitions, nodes, count)
  const copies = count === 1 ? 'one replica' : `${count} replicas`
  if (moves.length === 0) return note(`topic ${name}: every partition has ${copies} already`)
  const wanted = moves.map(({ partition, replicas }) => ({ partitionIndex: partition, replicas }))
  await attempt(`change the replicas of topic ${name}`, () =>
    cluster.call('AlterPartitionReassignments', null, acceptMsMax, true, [{ name, partitions: wanted }]),
  )
  note(`topic ${name}: ${copies} of ${counted(moves.length, 'partition')}; the brokers move the data in the background`)
}

/** Who has a copy keeps it where that goes, leaders before others; new ones go to the nodes that have the fewest of the topic. */
export function placeCopies(partitions: readonly Placed[], nodes: readonly number[], count: number): Placed[] {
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
