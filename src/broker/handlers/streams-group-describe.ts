/**
 * StreamsGroupDescribe: describes streams groups, each with its own result. A group that is listed twice is described
 * once. It needs DESCRIBE on the group and on the topics of its topology.
 */
import { isRefused, type Refused, refusal } from '../../coordinator/groups/model/membership.ts'
import { type DescribedStreamsGroup, describe } from '../../coordinator/groups/streams/describe.ts'
import { streamsKind } from '../../coordinator/groups/streams/kind.ts'
import { topicsOf } from '../../coordinator/groups/streams/topology.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  type StreamsGroupDescribeRequest,
  type StreamsGroupDescribeResponse,
  topologyDescriptionStatuses,
} from '../../wire/messages/streams-group-describe.ts'
import { accessRules, authorizedOperations, topicRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { mapPaced } from '../request/paced.ts'

export const streamsGroupDescribe = handler({
  api: apis.streamsGroupDescribe,

  handle: async (request: StreamsGroupDescribeRequest, context): Promise<StreamsGroupDescribeResponse> => ({
    groups: await mapPaced(context, new Set(request.groupIds), groupId => describeOne(groupId, request, context)),
  }),

  failed: (request: StreamsGroupDescribeRequest, error): StreamsGroupDescribeResponse => ({
    groups: request.groupIds.map(groupId => refused(groupId, refusal(error))),
  }),
})

async function describeOne(
  groupId: string,
  request: StreamsGroupDescribeRequest,
  { principal, deps }: RequestContext,
): Promise<DescribedStreamsGroup> {
  const rule = accessRules.streamsGroupDescribe
  if (!deps.access.check(principal, rule, groupId)) return refused(groupId, refusal(rule.refusal))
  if (groupId === '') return refused(groupId, refusal('INVALID_GROUP_ID'))
  const group = await deps.groups.read(streamsKind, groupId, describe)
  if (isRefused(group)) return refused(groupId, group)
  const topics = topicsOf(group.topology?.subtopologies ?? [])
  if (!topics.every(topic => deps.access.check(principal, topicRules.describe, topic))) {
    const message = 'The group uses topics that the client is not authorized to describe.'
    return refused(groupId, refusal(topicRules.describe.refusal, message))
  }
  // As Kafka without a plug-in, the broker stores no description.
  const status = request.includeTopologyDescription ? 'NOT_STORED' : 'NOT_REQUESTED'
  const described = { ...group, topologyDescriptionStatus: topologyDescriptionStatuses[status] }
  if (!request.includeAuthorizedOperations) return described
  return { ...described, authorizedOperations: authorizedOperations(deps.access, principal, 'group', groupId) }
}

function refused(groupId: string, { error, message }: Refused): DescribedStreamsGroup {
  return { errorCode: kafkaErrors[error], errorMessage: message, groupId, members: [] }
}
