/**
 * AddOffsetsToTxn: a transaction is about to commit a group's offsets, so the group's partition of `__consumer_offsets`
 * is added to the transaction.
 */

import { offsetsTopicName } from '../../config/topic-names.ts'
import { forVersion, ofFailure } from '../../coordinator/transactions/errors-by-version.ts'
import { transactionApis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { AddOffsetsToTxnRequest, AddOffsetsToTxnResponse } from '../../wire/messages/add-offsets-to-txn.ts'
import { accessRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'

export const addOffsetsToTxn = handler({
  api: transactionApis.addOffsetsToTxn,

  async handle(request: AddOffsetsToTxnRequest, context): Promise<AddOffsetsToTxnResponse> {
    return { errorCode: kafkaErrors[forVersion(await add(request, context), context.version >= 2)] }
  },

  failed: (_request: AddOffsetsToTxnRequest, error) => ({ errorCode: kafkaErrors[ofFailure(error)] }),
})

async function add(request: AddOffsetsToTxnRequest, context: RequestContext): Promise<KafkaErrorName> {
  const { deps, principal } = context
  const { transactionalId, producerId, producerEpoch, groupId } = request
  const rule = accessRules.endTxn
  if (!deps.access.check(principal, rule, transactionalId)) return rule.refusal
  if (!deps.access.check(principal, accessRules.offsetCommit, groupId)) return accessRules.offsetCommit.refusal
  if (transactionalId === '') return 'INVALID_REQUEST'
  const partition = await deps.groups.partitionOf(groupId)
  if (partition === null) return 'COORDINATOR_NOT_AVAILABLE'
  const partitions = [{ topic: offsetsTopicName, partition }]
  const asked = { transactionalId, producerId, producerEpoch, partitions, verifyOnly: false, version: 0 }
  const { errors } = await deps.transactions.addPartitions(asked, context)
  return errors[0] as KafkaErrorName
}
