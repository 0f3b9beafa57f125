/**
 * ConsumerGroupHeartbeat: the single membership request of a consumer group (KIP-848). It needs READ on the group and
 * DESCRIBE on the subscribed topics. In version 0 the coordinator chooses a new member's id.
 */
import { consumerKind } from '../../coordinator/groups/consumer/kind.ts'
import type { ConsumerGroup } from '../../coordinator/groups/consumer/protocol.ts'
import { heartbeat, heartbeatRefusal } from '../../coordinator/groups/consumer/requests.ts'
import { joinEpoch } from '../../coordinator/groups/heartbeat/protocol.ts'
import { isInternalGroup } from '../../coordinator/groups/model/internal-groups.ts'
import { isRefused, type Refused, refusal } from '../../coordinator/groups/model/membership.ts'
import { groupConfigOf } from '../../engine/api/group-configs.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  ConsumerGroupHeartbeatRequest,
  ConsumerGroupHeartbeatResponse,
} from '../../wire/messages/consumer-group-heartbeat.ts'
import { accessRules, permits, topicRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'

const repeatedBytesMax = 4096

export const consumerGroupHeartbeat = handler({
  api: apis.consumerGroupHeartbeat,

  async handle(request: ConsumerGroupHeartbeatRequest, context): Promise<ConsumerGroupHeartbeatResponse> {
    const needsId = context.version === 0 && request.memberEpoch === joinEpoch && request.memberId === ''
    const memberId = needsId ? context.deps.groups.newMemberId() : request.memberId
    const response = await respond({ ...request, memberId }, context)
    return isRefused(response) ? refused(response) : response
  },

  failed: (_request, error): ConsumerGroupHeartbeatResponse => refused(refusal(error)),
})

async function respond(
  request: ConsumerGroupHeartbeatRequest,
  { principal, deps, clientId, connection }: RequestContext,
): Promise<ConsumerGroupHeartbeatResponse | Refused> {
  const { groupId, memberEpoch, subscribedTopicNames } = request
  const rule = accessRules.consumerGroupHeartbeat
  if (!deps.access.check(principal, rule, groupId)) return refusal(rule.refusal)
  const mayDescribe = (topic: string) => permits(deps.access, principal, topicRules.describe, topic)
  if (subscribedTopicNames?.some(topic => !deps.access.check(principal, topicRules.describe, topic)))
    return refusal(topicRules.describe.refusal)
  const invalid = heartbeatRefusal(request, groupConfigOf(deps, groupId).consumer)
  if (invalid !== null) return invalid
  if (isInternalGroup(groupId)) return refusal('INVALID_REQUEST', `The group ${groupId} belongs to the broker.`)

  const joins = memberEpoch === joinEpoch
  const bytes = (subscribedTopicNames ?? []).reduce((sum, { length }) => sum + length, request.memberId.length)
  const sender = { clientId: clientId ?? '', clientHost: connection.clientHost, principal, mayDescribe }
  return deps.groups.ask<ConsumerGroup, ConsumerGroupHeartbeatResponse>(consumerKind, {
    groupId,
    creates: joins,
    // Some clients repeat their subscription in every heartbeat. A small subscription is not charged to the
    // coordinator's memory limit again, so those clients stay members when memory is short.
    bytes: joins || bytes > repeatedBytesMax ? bytes : 0,
    run: (group, step, pending) => heartbeat(group, step, pending, request, sender),
  })
}

function refused({ error, message }: Refused): ConsumerGroupHeartbeatResponse {
  return { errorCode: kafkaErrors[error], errorMessage: message }
}
