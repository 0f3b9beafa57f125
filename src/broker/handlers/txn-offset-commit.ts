/**
 * TxnOffsetCommit: commits a group's offsets in a transaction, each partition with its own result. The offsets are
 * staged, and take effect only if the transaction commits.
 *
 * Version 3+ identifies the group member, so that a stale member is fenced (KIP-447). Version 5+ adds the group's
 * offsets partition to the transaction without a prior AddOffsetsToTxn (KIP-890). Version 6+ names topics by their ids.
 */
import { offsetsTopicName } from '../../config/topic-names.ts'
import type { OffsetToCommit } from '../../coordinator/groups/model/requests.ts'
import { ofFailure } from '../../coordinator/transactions/errors-by-version.ts'
import { transactionApis } from '../../wire/api-keys.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { TxnOffsetCommitRequest, TxnOffsetCommitResponse } from '../../wire/messages/txn-offset-commit.ts'
import { accessRules, topicRules } from '../access/api-permissions.ts'
import { answered, auditOutsideCommit, commitItems, outcomesOf, topicsOf } from '../request/commit-results.ts'
import type { RequestContext } from '../request/context.ts'
import { findTopic } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'

export const txnOffsetCommit = handler({
  api: transactionApis.txnOffsetCommit,

  topicsOf,

  async handle(request: TxnOffsetCommitRequest, context): Promise<TxnOffsetCommitResponse> {
    const { principal, deps } = context
    const own = accessRules.txnOffsetCommit
    if (!deps.access.check(principal, own, request.transactionalId)) return answered(request, () => own.refusal)
    const rule = accessRules.offsetCommit
    if (!deps.access.check(principal, rule, request.groupId)) return answered(request, () => rule.refusal)
    const items = request.topics.flatMap(({ name, topicId, partitions }) =>
      commitItems(findTopic(context, topicRules.read, context.version >= 6, name, topicId), partitions),
    )
    return answered(request, await outcomesOf(items, offsets => stage(request, offsets, context)))
  },

  failed: (request: TxnOffsetCommitRequest, error, { version }): TxnOffsetCommitResponse =>
    answered(request, () => inTermsOf(version, ofFailure(error))),
})

async function stage(
  { transactionalId, producerId, producerEpoch, ...request }: TxnOffsetCommitRequest,
  offsets: readonly OffsetToCommit[],
  context: RequestContext,
): Promise<readonly KafkaErrorName[]> {
  const { version, deps } = context
  const question = { transactionalId, producerId, producerEpoch, topic: offsetsTopicName, adds: version >= 5 }
  const { errors } = await deps.groups.stage(
    {
      groupId: request.groupId,
      generation: request.generationIdOrMemberEpoch,
      memberId: request.memberId,
      instanceId: request.groupInstanceId,
      offsets,
      retentionMs: -1,
      producer: { producerId, producerEpoch },
    },
    partition => deps.verifier.verify({ ...question, partition }),
  )
  if (request.generationIdOrMemberEpoch < 0) auditOutsideCommit(context, request.groupId, offsets, errors)
  return errors.map(error => inTermsOf(version, error))
}

function inTermsOf(version: number, error: KafkaErrorName): KafkaErrorName {
  switch (error) {
    // The transaction coordinator is unreachable. The verifier reports that with an error meant for produce requests,
    // so translate it.
    case 'NOT_ENOUGH_REPLICAS':
      return 'COORDINATOR_NOT_AVAILABLE'
    // The previous transaction has not finished, so the client must retry. Before version 5 it gets
    // COORDINATOR_LOAD_IN_PROGRESS. Producers before Kafka 2.0 treat that as fatal, and get COORDINATOR_NOT_AVAILABLE.
    case 'CONCURRENT_TRANSACTIONS':
    case 'COORDINATOR_LOAD_IN_PROGRESS':
      if (version >= 5) return error
      return version < 2 ? 'COORDINATOR_NOT_AVAILABLE' : 'COORDINATOR_LOAD_IN_PROGRESS'
    case 'TRANSACTION_ABORTABLE':
      return version < 4 ? 'INVALID_TXN_STATE' : error
    case 'GROUP_ID_NOT_FOUND':
    case 'STALE_MEMBER_EPOCH':
      return version < 6 ? 'ILLEGAL_GENERATION' : error
    case 'UNKNOWN_TOPIC_OR_PARTITION':
      return version < 6 ? error : 'UNKNOWN_TOPIC_ID'
    default:
      return error
  }
}
