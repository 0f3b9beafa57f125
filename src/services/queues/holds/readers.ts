/** Finds the groups that read a topic. No index leads from a topic to its groups, so all coordinators are asked. */
import type { NodeId, TopicId } from '../../../base/ids.ts'
import { offsetsTopicName } from '../../../config/topic-names.ts'
import type { GroupCoordinator } from '../../../coordinator/groups/coordinator.ts'
import { newFeature } from '../../../engine/api/features.ts'
import type { RequestForwarder } from '../../../engine/api/forward.ts'
import type { Storage } from '../../../engine/api/storage.ts'
import { nodeApi } from '../../../wire/internal/peer-api.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { array, type Body, bool, int16, int32, string, struct, uuid } from '../../../wire/messages/schema.ts'

export const queueHolds = newFeature('Queues that keep their jobs by default')

/** `led` are the partitions of the offsets topic for which the node must respond. */
export const findReadersApi = nodeApi(
  20_290,
  'FindTopicReaders',
  { topicId: uuid, asksForConsumers: bool, led: array(struct({ index: int32, leaderEpoch: int32 })) },
  { errorCode: int16, shareGroups: array(string), hasConsumers: bool },
)

export interface ReadersDeps {
  readonly storage: Storage
  readonly groups: GroupCoordinator
  readonly forwarder: RequestForwarder
}

type Readers = Omit<Body<typeof findReadersApi.response>, 'errorCode'>

const waitMs = 10_000
const unknown = { errorCode: kafkaErrors.COORDINATOR_NOT_AVAILABLE, shareGroups: [], hasConsumers: false }

/** Null unless every coordinator has responded. */
export async function findReaders(
  deps: ReadersDeps,
  topicId: TopicId,
  asksForConsumers: boolean,
): Promise<Readers | null> {
  const { storage, forwarder } = deps
  if (!storage.features.isSupported(queueHolds) || !(await storage.catchUp())) return null
  const byLeader = Map.groupBy(storage.topicByName(offsetsTopicName)?.partitions ?? [], ({ leader }) => leader)
  const asking = Array.from(byLeader, ([nodeId, partitions]) => {
    const led = partitions.map(({ index, leaderEpoch }) => ({ index, leaderEpoch }))
    const request = { topicId, asksForConsumers, led }
    if (nodeId === storage.nodeId) return readersHere(deps, request)
    return nodeId < 0 ? null : forwarder.askNode(nodeId as NodeId, findReadersApi, request, waitMs)
  })
  const responses = (await Promise.all(asking)).map(response => response ?? unknown)
  if (responses.some(({ errorCode }) => errorCode !== kafkaErrors.NONE)) return null
  return {
    shareGroups: responses.flatMap(({ shareGroups }) => shareGroups),
    hasConsumers: responses.some(({ hasConsumers }) => hasConsumers),
  }
}

export async function readersHere(
  { storage, groups }: ReadersDeps,
  { topicId, asksForConsumers, led }: Body<typeof findReadersApi.request>,
): Promise<Body<typeof findReadersApi.response>> {
  const leadsAll = () =>
    led.every(({ index, leaderEpoch }) => {
      const partition = storage.topicByName(offsetsTopicName)?.partitions[index]
      return partition?.leader === storage.nodeId && partition.leaderEpoch === leaderEpoch
    })
  const name = storage.topicById(topicId)?.name
  if (name === undefined || !leadsAll()) return unknown
  const listed = await groups.list()
  if (listed.error !== 'NONE') return unknown
  const shareGroups = Array.from(groups.watchedQueues()).flatMap(([groupId, queues]) =>
    queues.some(queue => queue.topicId === topicId) ? groupId : [],
  )
  let hasConsumers = false
  for (const { groupId, type } of asksForConsumers ? listed.groups : []) {
    if (hasConsumers || type === 'share') continue
    const found = await groups.firstOffsets(groupId, topic => topic === name, 1)
    if (typeof found === 'string') return unknown
    hasConsumers = found.offsets.length > 0
  }
  return leadsAll() ? { errorCode: kafkaErrors.NONE, shareGroups, hasConsumers } : unknown
}
