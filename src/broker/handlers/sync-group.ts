/**
 * SyncGroup: the response waits until the group leader has sent the assignment. Version 5+ must state the protocol type
 * and name.
 */
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { SyncGroupRequest, SyncGroupResponse } from '../../wire/messages/sync-group.ts'
import { accessRules } from '../access/api-permissions.ts'
import { handler } from '../request/handler.ts'

export const syncGroup = handler({
  api: apis.syncGroup,

  async handle(request: SyncGroupRequest, { principal, version, deps }): Promise<SyncGroupResponse> {
    const { groupId, generationId, memberId, groupInstanceId, protocolType, protocolName, assignments } = request
    const rule = accessRules.syncGroup
    const unnamed = protocolType === null || protocolName === null
    if (version >= 5 && unnamed) return refused('INCONSISTENT_GROUP_PROTOCOL')
    if (!deps.access.check(principal, rule, groupId)) return refused(rule.refusal)
    if (groupId === '') return refused('INVALID_GROUP_ID')
    const response = await deps.groups.sync({
      groupId,
      generation: generationId,
      memberId,
      instanceId: groupInstanceId,
      protocolType,
      protocol: protocolName,
      assignments,
    })
    return {
      errorCode: kafkaErrors[response.error],
      protocolType: response.protocolType,
      protocolName: response.protocol,
      assignment: response.assignment,
    }
  },

  failed: (_request, error): SyncGroupResponse => refused(error),
})

function refused(error: KafkaErrorName): SyncGroupResponse {
  return { errorCode: kafkaErrors[error], assignment: Buffer.alloc(0) }
}
