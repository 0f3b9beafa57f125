/**
 * DeleteGroups: deletes groups without members, together with all their offsets. Each group has its own result, and
 * appears once even if it is listed twice.
 */

import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { DeleteGroupsRequest, DeleteGroupsResponse } from '../../wire/messages/delete-groups.ts'
import { accessRules } from '../access/api-permissions.ts'
import { auditResult } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { mapPaced } from '../request/paced.ts'

export const deleteGroups = handler({
  api: apis.deleteGroups,

  async handle(request: DeleteGroupsRequest, context): Promise<DeleteGroupsResponse> {
    const results = await mapPaced(context, new Set(request.groupsNames), async groupId => ({
      groupId,
      errorCode: kafkaErrors[await deleteGroup(groupId, context)],
    }))
    return { results }
  },

  failed: (request: DeleteGroupsRequest, error): DeleteGroupsResponse => ({
    results: request.groupsNames.map(groupId => ({ groupId, errorCode: kafkaErrors[error] })),
  }),
})

async function deleteGroup(groupId: string, context: RequestContext): Promise<KafkaErrorName> {
  const { principal, deps } = context
  const rule = accessRules.deleteGroups
  if (!deps.access.check(principal, rule, groupId)) return rule.refusal
  const { error, offsets = 0 } = await deps.queueStorage.deleteGroup(groupId)
  auditResult(context, { event: 'group deleted', group: groupId, offsets }, error)
  return error
}
