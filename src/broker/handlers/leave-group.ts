/**
 * LeaveGroup: removes members from a group, each with its own result. Before version 3 there is a single member, whose
 * result is the top-level error.
 */

import type { LeaveRequest } from '../../coordinator/groups/model/requests.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { LeaveGroupRequest, LeaveGroupResponse } from '../../wire/messages/leave-group.ts'
import { accessRules } from '../access/api-permissions.ts'
import { auditResult } from '../request/audit.ts'
import { handler } from '../request/handler.ts'

export const leaveGroup = handler({
  api: apis.leaveGroup,

  async handle(request: LeaveGroupRequest, context): Promise<LeaveGroupResponse> {
    const { principal, version, deps } = context
    const { groupId } = request
    const rule = accessRules.leaveGroup
    if (!deps.access.check(principal, rule, groupId)) return refused(rule.refusal)
    if (groupId === '') return refused('INVALID_GROUP_ID')
    const { error, members } = await deps.groups.leave({ groupId, members: leavingOf(request, version) })
    if (version < 3) return refused(error === 'NONE' ? (members[0]?.error ?? 'NONE') : error)
    // Audit removals by an administrator. They name only the instance id, whereas a member sends its member id.
    for (const [i, { memberId, groupInstanceId: instance }] of request.members.entries()) {
      if (memberId === '' && instance !== null)
        auditResult(context, { event: 'member removed', group: groupId, instance }, members[i]?.error ?? error)
    }
    return {
      errorCode: kafkaErrors[error],
      members: members.map(member => ({
        memberId: member.memberId,
        groupInstanceId: member.instanceId,
        errorCode: kafkaErrors[member.error],
      })),
    }
  },

  failed: (_request, error): LeaveGroupResponse => refused(error),
})

function leavingOf({ memberId, members }: LeaveGroupRequest, version: number): LeaveRequest['members'] {
  if (version < 3) return [{ memberId, instanceId: null, reason: null }]
  return members.map(member => ({
    memberId: member.memberId,
    instanceId: member.groupInstanceId,
    reason: member.reason,
  }))
}

function refused(error: KafkaErrorName): LeaveGroupResponse {
  return { errorCode: kafkaErrors[error] }
}
