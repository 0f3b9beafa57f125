/**
 * Recognises a client that names the wrong group of a topic. Mostly that is a producer which leaves the group out, and
 * so gets the topic's name, while the workers have another. A queue of that name would never be worked, and its
 * controls would do nothing to the real one.
 */

import { accessRules, topicRules } from '../../broker/access/api-permissions.ts'
import type { BrokerDeps } from '../../broker/request/context.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import type { Done, Refused } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { describeGroup } from '../gateway/group-view.ts'
import { refuse } from '../gateway/outcomes.ts'
import type { LastError } from './model/api.ts'
import type { QueueTotals } from './model/counts.ts'

const listMsMax = 1_500
const groupsAtOnce = 32
const namedMax = 5
const unsure: Refused = {
  error: 'COORDINATOR_NOT_AVAILABLE',
  message: 'A group coordinator does not respond; try again.',
}

const isUnknown = (error: KafkaErrorName) => !['NONE', 'GROUP_ID_NOT_FOUND', 'INVALID_GROUP_ID'].includes(error)

/**
 * Refuses a group that is no queue of the topic, if the caller may describe another that is. The group with the topic's
 * name counts as a queue only when it has a setting or has had a worker, because a producer may have created it before
 * the real queue existed.
 */
export async function refuseWrongGroup(
  caller: Gateway,
  deps: BrokerDeps,
  groupId: string,
  topicName: string,
): Promise<Refused | null> {
  const topic = deps.storage.topicByName(topicName)
  const { groupConfigs } = deps.storage
  const maySee = caller.permits(accessRules.describeGroups, groupId) && caller.permits(topicRules.describe, topicName)
  if (topic === undefined || !maySee) return null
  const isDefault = groupId === topicName
  if (isDefault && (groupConfigs.isConfigured(groupId) || topic.settings.keptFor.includes(groupId))) return null
  const { error, queues, isUnused } = await deps.queueStorage.summaries(groupId)
  if (isUnknown(error)) return unsure
  if (queues.some(({ topicId }) => topicId === topic.id) && !(isDefault && isUnused === true)) return null
  const isOther = (id: string) => id !== groupId && caller.permits(accessRules.describeGroups, id)
  const { found, isComplete } = await someGroupsOf(deps, topic, isOther)
  if (found.length === 0) return isComplete ? null : unsure
  const names = `${found.slice(0, namedMax).join(', ')}${found.length > namedMax ? ' and more' : ''}`
  const what = `The topic ${topicName} has the queue${found.length === 1 ? '' : 's'} ${names}.`
  const message = `${what} No worker of the group ${groupId} has used it. Give the same group as the workers do.`
  return { error: 'GROUP_ID_NOT_FOUND', message }
}

/** For a request that names no topic: refuses a group that does not exist, or is the wrong one for the topic of its name. */
export async function refuseMissingGroup(caller: Gateway, deps: BrokerDeps, groupId: string): Promise<Refused | null> {
  if (!caller.permits(accessRules.describeGroups, groupId)) return null
  const { error, queues } = await deps.queueStorage.summaries(groupId)
  if (isUnknown(error)) return unsure
  const namesake = deps.storage.topicByName(groupId)
  if (namesake !== undefined && queues.every(({ topicId }) => topicId === namesake.id)) {
    const wrong = await refuseWrongGroup(caller, deps, groupId, groupId)
    if (wrong !== null) return wrong
  }
  return error === 'NONE' ? null : { error, message: `There is no queue ${groupId}. Open it first.` }
}

/**
 * Checks that `groupId` can be used for a queue. Refuses an existing group that is not a share group, and fails if
 * the group's type cannot be determined. The check is skipped if the caller may not describe the group.
 */
export function checkQueueGroup(gateway: Gateway, groupId: string): Promise<Done> {
  return gateway.withContext<Done>('checkQueueGroup', async context => {
    if (!gateway.permits(accessRules.describeGroups, groupId)) return { error: 'NONE' }
    const { error, type = 'classic' } = await describeGroup(context, groupId)
    if (error !== 'NONE' && error !== 'GROUP_ID_NOT_FOUND') return refuse(error, groupId)
    if (error !== 'NONE' || type === 'share') return { error: 'NONE' }
    const kind = type === 'classic' ? 'classic consumer' : type
    const message = `${groupId} is a ${kind} group, not a queue. Give the queue another group.`
    return { error: 'GROUP_ID_NOT_FOUND', message }
  })
}

/** Searches the share groups until it has enough for a message. No index leads from a topic to its groups. */
async function someGroupsOf(deps: BrokerDeps, topic: Topic, isWanted: (groupId: string) => boolean) {
  const lists = await shareGroupsByNode(deps)
  const ids = [...new Set(lists.flatMap(list => list ?? []))].filter(isWanted).sort()
  const found: string[] = []
  let isSilent = false
  for (let at = 0; at < ids.length && found.length <= namedMax && !isSilent; at += groupsAtOnce) {
    const asking = ids
      .slice(at, at + groupsAtOnce)
      .map(async id => ({ id, ...(await deps.queueStorage.summaries(id)) }))
    for (const { id, error, queues } of await Promise.all(asking)) {
      if (queues.some(({ topicId }) => topicId === topic.id)) found.push(id)
      isSilent ||= isUnknown(error)
    }
  }
  return { found, isComplete: !isSilent && !lists.includes(null) }
}

/** Null stands for a coordinator that is missing, silent or still loading. */
function shareGroupsByNode({ storage, groups, forwarder }: BrokerDeps): Promise<(string[] | null)[]> {
  const leaders = new Set(storage.topicByName(offsetsTopicName)?.partitions.map(({ leader }) => leader))
  const asking = [...leaders].map(async nodeId => {
    if (nodeId === storage.nodeId) {
      const listed = await groups.list()
      return listed.error === 'NONE' ? listed.groups.flatMap(one => (one.type === 'share' ? one.groupId : [])) : null
    }
    const body = { statesFilter: [], typesFilter: ['share'] }
    const listed = nodeId < 0 ? null : await forwarder.askNode(nodeId, apis.listGroups, body, listMsMax)
    return listed?.errorCode === kafkaErrors.NONE ? listed.groups.map(({ groupId }) => groupId) : null
  })
  return Promise.all(asking)
}

export type QueueInfo = QueueTotals & { readonly hasBegun: boolean; readonly lastError: LastError | null }
