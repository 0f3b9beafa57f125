/** Looks up a request's topics and partitions, and chooses the error for those that this node cannot serve. */
import type { TopicId } from '../../base/ids.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { AccessRule } from '../access/api-permissions.ts'
import { softwareOf } from './client-software.ts'
import { ClientZoneView, noRelays } from './client-zone.ts'
import type { RequestContext, ZonedRequester } from './context.ts'
import { replicaLister } from './listed-replicas.ts'
import { sharedListenerOf } from './nodes.ts'

/** The requesting principal and the broker's components. */
type Asker = Pick<RequestContext, 'principal' | 'deps'>

/** Authorizes and looks up a topic, by id if `byId` is set and otherwise by name. */
export function findTopic(
  context: Asker,
  rule: AccessRule,
  byId: boolean,
  name: string,
  id: TopicId,
): Topic | KafkaErrorName {
  const { storage, access } = context.deps
  const topic = byId ? storage.topicById(id) : storage.topicByName(name)
  // An unauthorized client gets the same error whether or not the topic name exists. An unknown topic id needs no such
  // protection, because ids cannot be guessed.
  const known = topic?.name ?? (byId ? null : name)
  if (known !== null && !access.check(context.principal, rule, known)) return rule.refusal
  return topic ?? (byId ? 'UNKNOWN_TOPIC_ID' : 'UNKNOWN_TOPIC_OR_PARTITION')
}

/**
 * Returns the partition if this node leads it, otherwise an error. If the client's leader epoch is older than this
 * node's, the client must refresh its metadata; if it is newer, this node must. As in Apache Kafka, a node that is not
 * a replica does not compare epochs.
 */
export function findPartition(
  context: Pick<Asker, 'deps'>,
  topic: Topic | KafkaErrorName,
  index: number,
  currentLeaderEpoch: number,
): PartitionApi | KafkaErrorName {
  if (typeof topic === 'string') return topic
  const partition = topic.partitions[index]
  if (partition === undefined) return 'UNKNOWN_TOPIC_OR_PARTITION'
  const { nodeId } = context.deps.storage
  const { leader, leaderEpoch } = partition
  const isCurrent = currentLeaderEpoch < 0 || currentLeaderEpoch === leaderEpoch
  if (leader === nodeId && isCurrent) return partition
  if (isCurrent || (leader !== nodeId && !partition.replicas.includes(nodeId))) return 'NOT_LEADER_OR_FOLLOWER'
  return currentLeaderEpoch < leaderEpoch ? 'FENCED_LEADER_EPOCH' : 'UNKNOWN_LEADER_EPOCH'
}

/**
 * Returns a `findPartition` for responses that report an end offset. It first confirms this node's metadata with a
 * quorum, once per request. A leader that was replaced without knowing it would otherwise report an end offset below
 * the one that its successor has reported.
 */
export async function confirmedFinder(
  context: Pick<Asker, 'deps'>,
  asked: readonly { readonly name: string; readonly partitions: readonly number[] }[],
): Promise<PartitionFinder> {
  const { storage } = context.deps
  const isReplaceable = (one?: PartitionApi) => one?.leader === storage.nodeId && !one.isIrreplaceable
  const isNeeded = asked.some(({ name, partitions }) => {
    const topic = storage.topicByName(name)
    return partitions.some(index => isReplaceable(topic?.partitions[index]))
  })
  const isConfirmed = isNeeded && (await storage.catchUp())
  return (topic, index, currentLeaderEpoch) => {
    const partition = findPartition(context, topic, index, currentLeaderEpoch)
    if (typeof partition === 'string') return partition
    return isConfirmed || partition.isIrreplaceable ? partition : 'NOT_LEADER_OR_FOLLOWER'
  }
}

export type PartitionFinder = (
  topic: Topic | KafkaErrorName,
  index: number,
  currentLeaderEpoch: number,
) => PartitionApi | KafkaErrorName

/**
 * Returns a function that describes a partition's leader and replicas for Metadata and DescribeTopicPartitions. Use it
 * for one request only.
 */
export const partitionDescriber = (asker: ZonedRequester) => partitionView(asker).describe

/** With the same list of nodes, two views that have the same `key` describe every partition alike. */
export function partitionView(asker: ZonedRequester) {
  const { deps } = asker
  const isShared = sharedListenerOf(asker) !== null
  const ownZone = ClientZoneView.shownTo(asker)
  const rack = ownZone === null && !isShared ? (deps.relaying?.rackOf(asker) ?? null) : null
  const view = rack === null || rack === noRelays ? ownZone : new ClientZoneView(asker, rack)
  const alive = new Set<number>()
  for (const node of deps.storage.nodes()) if (node.isUp) alive.add(node.nodeId)
  const isGone = (nodeId: number) => !alive.has(nodeId)
  // Without a lease, give Java clients an error so that they refresh their metadata soon. Java's consumer drops a
  // leader whose epoch is older than that of its committed offset, and would then wait five minutes. It keeps a usable
  // leader despite the error, whereas other clients may fail.
  const asksAgain = !deps.storage.isLeased && softwareOf(asker.connection) === 'apache-kafka-java'
  // The view of a zone is not padded, because it must name no node that the client should not use.
  const listsOf = replicaLister(deps.storage, view === null)
  const describe = (partition: PartitionApi) => {
    const { index, leader, leaderEpoch } = partition
    const { replicas, inSyncReplicas } = listsOf(partition)
    const isLed = alive.has(leader)
    const mayBeReplaced = asksAgain && leader === deps.storage.nodeId && !partition.isIrreplaceable
    return {
      errorCode: kafkaErrors[!isLed ? 'LEADER_NOT_AVAILABLE' : mayBeReplaced ? 'REPLICA_NOT_AVAILABLE' : 'NONE'],
      partitionIndex: index,
      leaderId: !isLed ? -1 : isShared ? sharedBrokerId : leader,
      leaderEpoch,
      replicaNodes: replicas,
      isrNodes: inSyncReplicas,
      offlineReplicas: replicas.filter(isGone),
    }
  }
  const key = `${isShared} ${asksAgain}`
  if (view === null) return { key, describe }
  const describeInZone = (partition: PartitionApi) => {
    const plain = describe(partition)
    const relay = view.relayOf(partition)
    if (relay === null) return plain
    // If the client's zone is known only from the `client.rack` of its fetches, keep the real leader. That leader
    // redirects the consumer to the forwarding node in its zone, which is listed here as a follower.
    const nodes = ownZone === null ? [partition.leader, relay] : [relay]
    return { ...plain, leaderId: nodes[0] as number, replicaNodes: nodes, isrNodes: nodes, offlineReplicas: [] }
  }
  return { key: `${key} ${ownZone === null} ${asker.connection.listener} ${view.zone}`, describe: describeInZone }
}
