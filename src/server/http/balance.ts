/** Formats the node loads and partition moves of the controller's load balancer for `/api/v1/cluster`. */
import type { BalanceStatus } from '../../cluster/control/load-reports.ts'
import type { Topic } from '../../engine/api/storage.ts'

/** A node's produce and fetch byte rates. Null if the controller has sent no recent report. */
export function loadOf(balance: BalanceStatus | null, nodeId: number) {
  if (balance === null) return null
  const { bytesIn = 0, bytesOut = 0 } = balance.loads.find(load => load.nodeId === nodeId) ?? {}
  return { bytesInPerSecond: bytesIn, bytesOutPerSecond: bytesOut }
}

/** The partition moves in progress, limited to `topics`: those that the caller may describe. */
export function movesOf(balance: BalanceStatus | null, topics: readonly Pick<Topic, 'id' | 'name'>[]) {
  if (balance === null || balance.moves.length === 0) return []
  const names = new Map(topics.map(({ id, name }) => [id, name]))
  return balance.moves.flatMap(({ partition: { topicId, index }, from, to }) => {
    const topic = names.get(topicId)
    return topic === undefined ? [] : [{ topic, partition: index, from, to }]
  })
}
