/**
 * InitProducerId: gives an idempotent producer a unique producer id with epoch 0. With a transactional id, the
 * transaction coordinator handles the request and fences the previous producer with that id.
 *
 * Version 3+ may include the producer's current id and epoch. As in Kafka, these matter only for transactional
 * producers. A non-transactional producer gets a new id, so requests sent under the old id cannot interfere.
 */

import { forVersion, ofFailure } from '../../coordinator/transactions/errors-by-version.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { InitProducerIdRequest, InitProducerIdResponse } from '../../wire/messages/init-producer-id.ts'
import { accessRules, clusterResource, permits } from '../access/api-permissions.ts'
import { auditDenial } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'

export const initProducerId = handler({
  api: apis.initProducerId,

  async handle(request: InitProducerIdRequest, context): Promise<InitProducerIdResponse> {
    const { transactionalId, producerId, producerEpoch } = request
    const { principal, deps } = context
    if (transactionalId === '') return failure('INVALID_REQUEST')
    // The producer id and epoch must be given together or not at all.
    const isWhole = (producerId === -1) === (producerEpoch === -1)
    if (transactionalId !== null) {
      return isWhole ? initTransactional(transactionalId, request, context) : failure('INVALID_REQUEST')
    }
    // A principal that may write to any topic may also use idempotence (KIP-679).
    const { access } = deps
    const isAllowed =
      permits(access, principal, accessRules.initProducerId, clusterResource) ||
      access.checkAny?.(principal, accessRules.produce) === true
    if (!isAllowed) auditDenial(context, accessRules.initProducerId, clusterResource)
    if (!isAllowed) return failure(accessRules.initProducerId.refusal)
    if (!isWhole) return failure('INVALID_REQUEST')
    return { errorCode: kafkaErrors.NONE, producerId: await deps.producerIds.next(), producerEpoch: 0 }
  },

  failed: (_request, error) => failure(ofFailure(error)),
})

async function initTransactional(
  transactionalId: string,
  { transactionTimeoutMs: timeoutMs, producerId, producerEpoch }: InitProducerIdRequest,
  context: RequestContext,
): Promise<InitProducerIdResponse> {
  const { principal, deps, version } = context
  const rule = accessRules.endTxn
  if (!deps.access.check(principal, rule, transactionalId)) return failure(rule.refusal)
  const present = producerId === -1 ? null : { producerId, producerEpoch }
  const { error, ...identity } = await deps.transactions.init({ transactionalId, timeoutMs, present }, context)
  return { errorCode: kafkaErrors[forVersion(error, version >= 4)], ...identity }
}

function failure(error: KafkaErrorName): InitProducerIdResponse {
  return { errorCode: kafkaErrors[error], producerId: -1, producerEpoch: -1 }
}
