/**
 * Handles two questions from partition leaders to transaction coordinators: which transactions left open by a restore
 * were committed, and which open transactions the coordinator knows.
 */

import type { TransactionCoordinator } from '../../coordinator/transactions/coordinator.ts'
import { outcomesApi } from '../../coordinator/transactions/dangling-transactions.ts'
import { fatesApi } from '../../coordinator/transactions/hanging-transactions.ts'
import { type Handler, handler } from '../request/handler.ts'

export function fatesHandler(transactions: Pick<TransactionCoordinator, 'fatesOf'>): Handler {
  return handler({
    api: fatesApi,
    handle({ logs, open }) {
      const fates = transactions.fatesOf(logs, open)
      return fates === null ? { errorCode: -1, fates: [] } : { errorCode: 0, fates }
    },
    failed: () => ({ errorCode: -1, fates: [] }),
  })
}

export function outcomesHandler(transactions: Pick<TransactionCoordinator, 'areCommitted'>): Handler {
  return handler({
    api: outcomesApi,
    async handle({ logs, left }) {
      const areCommitted = await transactions.areCommitted(logs, left)
      return areCommitted === null ? { errorCode: -1, areCommitted: [] } : { errorCode: 0, areCommitted }
    },
    failed: () => ({ errorCode: -1, areCommitted: [] }),
  })
}
