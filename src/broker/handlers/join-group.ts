/**
 * JoinGroup: the response waits until all members have joined or the rebalance timeout expires, which may take minutes.
 * Later responses on the same connection wait that long too, so clients use a dedicated connection.
 *
 * In version 0 the rebalance timeout equals the session timeout. Version 4+ first sends a new member its id (KIP-394).
 * Before version 7 the protocol name is never null. Version 9+ can tell the leader to skip the assignment (KIP-814).
 */

import { isInternalGroup } from '../../coordinator/groups/model/internal-groups.ts'
import type { JoinRequest, JoinResult } from '../../coordinator/groups/model/requests.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { JoinGroupRequest, JoinGroupResponse } from '../../wire/messages/join-group.ts'
import { accessRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'

export const joinGroup = handler({
  api: apis.joinGroup,

  async handle(request: JoinGroupRequest, context): Promise<JoinGroupResponse> {
    const { principal, version, deps } = context
    const { groupId, memberId } = request
    const rule = accessRules.joinGroup
    if (!deps.access.check(principal, rule, groupId)) return refused(rule.refusal, '', version)
    if (groupId === '' || isInternalGroup(groupId)) return refused('INVALID_GROUP_ID', memberId, version)
    return answered(await deps.groups.join(joinOf(request, context)), version)
  },

  failed: (_request, error, { version }): JoinGroupResponse => refused(error, '', version),
})

function joinOf(request: JoinGroupRequest, { version, clientId, connection }: RequestContext): JoinRequest {
  const { sessionTimeoutMs, rebalanceTimeoutMs, groupInstanceId, ...rest } = request
  return {
    ...rest,
    instanceId: groupInstanceId,
    clientId: clientId ?? '',
    clientHost: connection.clientHost,
    sessionTimeoutMs,
    rebalanceTimeoutMs: version === 0 ? sessionTimeoutMs : rebalanceTimeoutMs,
    requiresKnownMember: version >= 4,
    supportsSkippingAssignment: version >= 9,
  }
}

function answered(response: JoinResult, version: number): JoinGroupResponse {
  return {
    errorCode: kafkaErrors[response.error],
    generationId: response.generation,
    protocolType: response.protocolType,
    protocolName: protocolName(response.protocol, version),
    leader: response.leader,
    skipAssignment: response.skipAssignment,
    memberId: response.memberId,
    members: response.members.map(({ memberId, instanceId, metadata }) => ({
      memberId,
      groupInstanceId: instanceId,
      metadata,
    })),
  }
}

function refused(error: KafkaErrorName, memberId: string, version: number): JoinGroupResponse {
  return {
    errorCode: kafkaErrors[error],
    protocolName: protocolName(null, version),
    leader: '',
    memberId,
    members: [],
  }
}

function protocolName(name: string | null, version: number): string | null {
  return version < 7 ? (name ?? '') : name
}
