/**
 * DescribeGroups: returns the state and members of groups, each with its own result. A group that is listed twice is
 * described once, because its description can be a thousand times larger than its name. From version 6, an unknown
 * group gets GROUP_ID_NOT_FOUND; earlier versions report it as Dead without an error.
 */

import type { DescribedGroup } from '../../coordinator/groups/model/requests.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { DescribeGroupsRequest, DescribeGroupsResponse } from '../../wire/messages/describe-groups.ts'
import { operationsNotAsked } from '../../wire/messages/metadata.ts'
import { accessRules, authorizedOperations } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { mapPaced } from '../request/paced.ts'

type GroupResponse = DescribeGroupsResponse['groups'][number]

export const describeGroups = handler({
  api: apis.describeGroups,

  handle: async (request: DescribeGroupsRequest, context): Promise<DescribeGroupsResponse> => ({
    groups: await mapPaced(context, new Set(request.groups), groupId => describe(groupId, request, context)),
  }),

  failed: (request: DescribeGroupsRequest, error): DescribeGroupsResponse => ({
    groups: request.groups.map(groupId => refused(groupId, error)),
  }),
})

async function describe(
  groupId: string,
  request: DescribeGroupsRequest,
  context: RequestContext,
): Promise<GroupResponse> {
  const { principal, version, deps } = context
  const rule = accessRules.describeGroups
  if (!deps.access.check(principal, rule, groupId)) return refused(groupId, rule.refusal)
  const described = await deps.groups.describe(groupId)
  const response = answered(described, version)
  const operations =
    request.includeAuthorizedOperations && response.errorCode === kafkaErrors.NONE
      ? authorizedOperations(deps.access, principal, 'group', groupId)
      : operationsNotAsked
  return { ...response, authorizedOperations: operations }
}

function answered(group: DescribedGroup, version: number): GroupResponse {
  const isDead = version < 6 && group.error === 'GROUP_ID_NOT_FOUND'
  return {
    errorCode: kafkaErrors[isDead ? 'NONE' : group.error],
    ...(version < 6 ? {} : { errorMessage: group.message }),
    groupId: group.groupId,
    groupState: group.state,
    protocolType: group.protocolType,
    protocolData: group.protocol,
    members: group.members.map(member => ({
      memberId: member.memberId,
      groupInstanceId: member.instanceId,
      clientId: member.clientId,
      clientHost: member.clientHost,
      memberMetadata: member.metadata,
      memberAssignment: member.assignment,
    })),
  }
}

function refused(groupId: string, error: KafkaErrorName): GroupResponse {
  return { errorCode: kafkaErrors[error], groupId, groupState: '', protocolType: '', protocolData: '', members: [] }
}
