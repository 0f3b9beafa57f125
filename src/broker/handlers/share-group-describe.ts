/**
 * ShareGroupDescribe: returns the state and members of share groups. A group that is listed twice is described once. A
 * whole group is refused if the client may not describe one of its assigned topics.
 */
import { isRefused, type Refused, refusal } from '../../coordinator/groups/model/membership.ts'
import { assignorName } from '../../coordinator/groups/share/members.ts'
import { shareKind } from '../../coordinator/groups/share/share-group.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { operationsNotAsked } from '../../wire/messages/metadata.ts'
import type { ShareGroupDescribeResponse } from '../../wire/messages/share-group-describe.ts'
import { accessRules, authorizedOperations, topicRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { mapPaced } from '../request/paced.ts'

type DescribedGroup = ShareGroupDescribeResponse['groups'][number]

export const shareGroupDescribe = handler({
  api: apis.shareGroupDescribe,

  async handle({ groupIds, includeAuthorizedOperations }, context): Promise<ShareGroupDescribeResponse> {
    const groups = await mapPaced(context, new Set(groupIds), groupId =>
      describe(groupId, includeAuthorizedOperations, context),
    )
    return { groups }
  },

  failed: ({ groupIds }, error) => ({ groups: groupIds.map(groupId => refused(groupId, refusal(error))) }),
})

async function describe(groupId: string, withOperations: boolean, context: RequestContext): Promise<DescribedGroup> {
  const { principal, deps } = context
  const rule = accessRules.shareGroupDescribe
  if (!deps.access.check(principal, rule, groupId)) return refused(groupId, refusal(rule.refusal))
  if (groupId === '') return refused(groupId, refusal('INVALID_GROUP_ID'))
  const group = await deps.groups.read(shareKind, groupId, ({ state, members }) => ({
    groupState: state,
    groupEpoch: members.epoch,
    assignmentEpoch: members.targetEpoch,
    members: members.protocol.describe(members),
  }))
  if (isRefused(group)) return refused(groupId, group)
  const topics = group.members.flatMap(({ assignment }) => assignment.topicPartitions.map(({ topicName }) => topicName))
  if (![...new Set(topics)].every(topic => deps.access.check(principal, topicRules.describe, topic))) {
    const message = 'The group consumes topics that the client may not describe.'
    return refused(groupId, refusal(topicRules.describe.refusal, message))
  }
  const operations = withOperations
    ? authorizedOperations(deps.access, principal, 'group', groupId)
    : operationsNotAsked
  return { errorCode: kafkaErrors.NONE, groupId, assignorName, authorizedOperations: operations, ...group }
}

function refused(groupId: string, { error, message }: Refused): DescribedGroup {
  return { errorCode: kafkaErrors[error], errorMessage: message, groupId }
}
