/**
 * ConsumerGroupDescribe: describes consumer groups, each with its own result. A group that is listed twice is described
 * once. A group of another type gets GROUP_ID_NOT_FOUND, which makes clients fall back to DescribeGroups.
 */
import { consumerKind } from '../../coordinator/groups/consumer/kind.ts'
import { type DescribedConsumerGroup, describe } from '../../coordinator/groups/consumer/requests.ts'
import { isRefused, type Refused, refusal } from '../../coordinator/groups/model/membership.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  ConsumerGroupDescribeRequest,
  ConsumerGroupDescribeResponse,
} from '../../wire/messages/consumer-group-describe.ts'
import { accessRules, authorizedOperations, topicRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { mapPaced } from '../request/paced.ts'

export const consumerGroupDescribe = handler({
  api: apis.consumerGroupDescribe,

  handle: async (request: ConsumerGroupDescribeRequest, context): Promise<ConsumerGroupDescribeResponse> => ({
    groups: await mapPaced(context, new Set(request.groupIds), groupId => describeOne(groupId, request, context)),
  }),

  failed: (request: ConsumerGroupDescribeRequest, error): ConsumerGroupDescribeResponse => ({
    groups: request.groupIds.map(groupId => refused(groupId, refusal(error))),
  }),
})

async function describeOne(
  groupId: string,
  request: ConsumerGroupDescribeRequest,
  { principal, deps }: RequestContext,
): Promise<DescribedConsumerGroup> {
  const rule = accessRules.consumerGroupDescribe
  if (!deps.access.check(principal, rule, groupId)) return refused(groupId, refusal(rule.refusal))
  if (groupId === '') return refused(groupId, refusal('INVALID_GROUP_ID'))
  const group = await deps.groups.read(consumerKind, groupId, describe)
  if (isRefused(group)) return refused(groupId, group)
  const assigned = group.members.flatMap(member => [member.assignment, member.targetAssignment])
  const topics = new Set(assigned.flatMap(({ topicPartitions }) => topicPartitions.map(({ topicName }) => topicName)))
  if (![...topics].every(topic => deps.access.check(principal, topicRules.describe, topic))) {
    const message = 'The group is assigned topics that the client is not authorized to describe.'
    return refused(groupId, refusal(topicRules.describe.refusal, message))
  }
  if (!request.includeAuthorizedOperations) return group
  return { ...group, authorizedOperations: authorizedOperations(deps.access, principal, 'group', groupId) }
}

function refused(groupId: string, { error, message }: Refused): DescribedConsumerGroup {
  const nothing = { groupState: '', groupEpoch: 0, assignmentEpoch: 0, assignorName: '', members: [] }
  return { errorCode: kafkaErrors[error], errorMessage: message, groupId, ...nothing }
}
