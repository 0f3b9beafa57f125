/**
 * EndTxn: commits or aborts a transaction. The response is sent once the decision is durable; the markers are written
 * to the partitions afterwards.
 *
 * Version 5+ bumps the producer epoch with every transaction (`transaction.version` 2), and returns the epoch for the
 * next one.
 */

import { forVersion, ofFailure } from '../../coordinator/transactions/errors-by-version.ts'
import { transactionApis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { EndTxnRequest, EndTxnResponse } from '../../wire/messages/end-txn.ts'
import { accessRules } from '../access/api-permissions.ts'
import { handler } from '../request/handler.ts'

export const endTxn = handler({
  api: transactionApis.endTxn,

  async handle(request: EndTxnRequest, context): Promise<EndTxnResponse> {
    const { deps, principal, version } = context
    const { transactionalId, producerId, producerEpoch, committed } = request
    const rule = accessRules.endTxn
    if (!deps.access.check(principal, rule, transactionalId)) return failure(rule.refusal)
    if (transactionalId === '') return failure('INVALID_REQUEST')
    const identity = { producerId, producerEpoch }
    const asked = { transactionalId, ...identity, isCommit: committed, raisesEpoch: version >= 5 }
    const { error, ...next } = await deps.transactions.end(asked, context)
    return { errorCode: kafkaErrors[forVersion(error, version >= 2)], ...next }
  },

  failed: (_request: EndTxnRequest, error) => failure(ofFailure(error)),
})

function failure(error: KafkaErrorName): EndTxnResponse {
  return { errorCode: kafkaErrors[error] }
}
