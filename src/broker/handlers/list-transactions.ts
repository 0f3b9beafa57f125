/**
 * ListTransactions: lists the transactions that this node coordinates. State filters that Kafka does not define match
 * nothing, and are reported as unknown.
 *
 * Version 1+ can filter by duration, and 2+ by a pattern for the transactional id.
 */
import { namePattern } from '../../base/pattern.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { ListTransactionsRequest, ListTransactionsResponse } from '../../wire/messages/list-transactions.ts'
import { accessRules, permits } from '../access/api-permissions.ts'
import { handler } from '../request/handler.ts'
import { listCollector } from '../request/long-lists.ts'

const states: ReadonlySet<string> = new Set([
  'Empty',
  'Ongoing',
  'PrepareCommit',
  'PrepareAbort',
  'CompleteCommit',
  'CompleteAbort',
  'PrepareEpochFence',
  'Dead',
])

export const listTransactions = handler({
  api: apis.listTransactions,

  async handle(request: ListTransactionsRequest, context): Promise<ListTransactionsResponse> {
    const { deps, principal } = context
    const { stateFilters, producerIdFilters, durationFilter, transactionalIdPattern } = request
    const pattern =
      transactionalIdPattern === null || transactionalIdPattern === '' ? null : namePattern(transactionalIdPattern)
    if (pattern?.ok === false) return response('INVALID_REGULAR_EXPRESSION')
    const unknown = [...new Set(stateFilters)].filter(state => !states.has(state))
    const filter = { states: stateFilters, producerIds: producerIdFilters, durationMs: durationFilter, pattern }
    const { prepare, add, rows } = listCollector(context, [apis.listTransactions, 'transactionStates'])
    const error = await deps.transactions.forEach(filter, prepare, found => {
      if (permits(deps.access, principal, accessRules.describeTransactions, found.transactionalId)) add(found)
    })
    return { ...response(error, unknown), transactionStates: rows() }
  },

  failed: (_request: ListTransactionsRequest, error) => response(error),
})

function response(error: KafkaErrorName, unknownStateFilters: readonly string[] = []): ListTransactionsResponse {
  return { errorCode: kafkaErrors[error], unknownStateFilters, transactionStates: [] }
}
