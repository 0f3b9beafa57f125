/** Heartbeat: keeps a member's session alive, and tells the member whether the group is rebalancing. */
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { HeartbeatRequest, HeartbeatResponse } from '../../wire/messages/heartbeat.ts'
import { accessRules } from '../access/api-permissions.ts'
import { handler } from '../request/handler.ts'

export const heartbeat = handler({
  api: apis.heartbeat,

  async handle(request: HeartbeatRequest, { principal, deps }): Promise<HeartbeatResponse> {
    const { groupId, generationId, memberId, groupInstanceId } = request
    const rule = accessRules.heartbeat
    if (!deps.access.check(principal, rule, groupId)) return answered(rule.refusal)
    if (groupId === '') return answered('INVALID_GROUP_ID')
    const asked = { groupId, generation: generationId, memberId, instanceId: groupInstanceId }
    const { error } = await deps.groups.heartbeat(asked)
    return answered(error)
  },

  failed: (_request, error): HeartbeatResponse => answered(error),
})

function answered(error: KafkaErrorName): HeartbeatResponse {
  return { errorCode: kafkaErrors[error] }
}
