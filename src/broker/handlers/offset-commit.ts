/**
 * OffsetCommit: commits a group's offsets, each partition with its own result. Nothing is committed for partitions that
 * do not exist.
 *
 * In versions 2 to 4 the request sets the retention time of the offsets; in later versions the broker does. Version 10+
 * identifies topics by id.
 */

import type { OffsetToCommit } from '../../coordinator/groups/model/requests.ts'
import { apis } from '../../wire/api-keys.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { OffsetCommitRequest, OffsetCommitResponse } from '../../wire/messages/offset-commit.ts'
import { accessRules, topicRules } from '../access/api-permissions.ts'
import { answered, auditOutsideCommit, commitItems, outcomesOf, topicsOf } from '../request/commit-results.ts'
import type { RequestContext } from '../request/context.ts'
import { findTopic } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'

export const offsetCommit = handler({
  api: apis.offsetCommit,

  topicsOf,

  async handle(request: OffsetCommitRequest, context): Promise<OffsetCommitResponse> {
    const { principal, deps, version } = context
    const rule = accessRules.offsetCommit
    if (!deps.access.check(principal, rule, request.groupId)) return answered(request, () => rule.refusal)
    const items = request.topics.flatMap(({ name, topicId, partitions }) =>
      commitItems(findTopic(context, topicRules.read, version >= 10, name, topicId), partitions),
    )
    return answered(request, await outcomesOf(items, offsets => commit(request, offsets, context)))
  },

  failed: (request: OffsetCommitRequest, error): OffsetCommitResponse => answered(request, () => error),
})

async function commit(
  request: OffsetCommitRequest,
  offsets: readonly OffsetToCommit[],
  context: RequestContext,
): Promise<readonly KafkaErrorName[]> {
  const { version, deps } = context
  const { errors } = await deps.groups.commit({
    groupId: request.groupId,
    generation: request.generationIdOrMemberEpoch,
    memberId: request.memberId,
    instanceId: request.groupInstanceId,
    offsets,
    retentionMs: request.retentionTimeMs,
    predatesMemberEpochs: version < 9,
  })
  if (request.generationIdOrMemberEpoch < 0) auditOutsideCommit(context, request.groupId, offsets, errors)
  return errors.map(error => inTermsOf(version, error))
}

function inTermsOf(version: number, error: KafkaErrorName): KafkaErrorName {
  // For a commit with a generation to a group that does not exist, clients before version 9 understand only
  // ILLEGAL_GENERATION.
  if (error === 'GROUP_ID_NOT_FOUND' && version < 9) return 'ILLEGAL_GENERATION'
  if (error === 'UNKNOWN_TOPIC_OR_PARTITION' && version >= 10) return 'UNKNOWN_TOPIC_ID'
  return error
}
