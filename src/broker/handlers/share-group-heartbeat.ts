/** ShareGroupHeartbeat: a member joins a share group, stays or leaves. It needs READ on the group and DESCRIBE on the topics it names. */
import { joinEpoch, leaveEpoch } from '../../coordinator/groups/heartbeat/protocol.ts'
import { isRefused, type Refused, refusal } from '../../coordinator/groups/model/membership.ts'
import { type Assigned, heartbeatOf } from '../../coordinator/groups/share/members.ts'
import { invalidGroupId } from '../../coordinator/groups/share/routing/coordinated-queues.ts'
import { type ShareGroup, shareKind } from '../../coordinator/groups/share/share-group.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  ShareGroupHeartbeatRequest,
  ShareGroupHeartbeatResponse,
} from '../../wire/messages/share-group-heartbeat.ts'
import { accessRules, topicRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'

/** Kafka's limit on a member id: the length of a UUID as text. */
const memberIdLengthMax = 36

export const shareGroupHeartbeat = handler({
  api: apis.shareGroupHeartbeat,

  // Wait for the subscribed topics' metadata on a join, so that the first response can assign a topic that was just
  // created through another node.
  topicsOf: ({ memberEpoch, subscribedTopicNames }) =>
    memberEpoch === joinEpoch ? (subscribedTopicNames ?? []).map(name => ({ name })) : [],

  async handle(request, context): Promise<ShareGroupHeartbeatResponse> {
    const outcome = await heartbeat(request, context)
    if (isRefused(outcome)) return refused(outcome)
    return { errorCode: kafkaErrors.NONE, memberId: request.memberId, ...outcome }
  },

  failed: (_request, error) => refused(refusal(error)),
})

async function heartbeat(request: ShareGroupHeartbeatRequest, context: RequestContext): Promise<Assigned | Refused> {
  const { principal, deps, clientId, connection } = context
  const { groupId, memberEpoch, subscribedTopicNames } = request
  const rule = accessRules.shareGroupHeartbeat
  if (!deps.access.check(principal, rule, groupId)) return refusal(rule.refusal)
  const mayDescribe = (topic: string) => deps.access.check(principal, topicRules.describe, topic)
  if (subscribedTopicNames?.every(mayDescribe) === false) return refusal(topicRules.describe.refusal)
  const problem = problemOf(request)
  if (problem !== null) return refusal('INVALID_REQUEST', problem)

  const joins = memberEpoch === joinEpoch
  const beat = heartbeatOf(request, { clientId: clientId ?? '', clientHost: connection.clientHost })
  return deps.groups.ask<ShareGroup, Assigned>(shareKind, {
    groupId,
    creates: joins,
    bytes: joins ? (subscribedTopicNames ?? []).reduce((sum, { length }) => sum + length, memberIdLengthMax) : 0,
    run: ({ members }, step, pending) => members.heartbeat(step, pending, beat),
  })
}

function problemOf(request: ShareGroupHeartbeatRequest): string | null {
  const { groupId, memberId, memberEpoch, rackId, subscribedTopicNames } = request
  for (const [field, text] of Object.entries({ MemberId: memberId, GroupId: groupId, RackId: rackId }))
    if (text?.trim() === '') return `${field} must not be empty.`
  if (memberId.length > memberIdLengthMax) return `MemberId may have ${memberIdLengthMax} characters at most.`
  if (memberEpoch < leaveEpoch) return `MemberEpoch must be at least ${leaveEpoch}.`
  if (memberEpoch === joinEpoch && !subscribedTopicNames?.length)
    return 'A member that joins must subscribe to a topic.'
  return invalidGroupId(groupId)?.message ?? null
}

function refused({ error, message }: Refused): ShareGroupHeartbeatResponse {
  return { errorCode: kafkaErrors[error], errorMessage: message }
}
