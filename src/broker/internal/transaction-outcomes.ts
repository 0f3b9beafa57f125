/**
 * Handles two questions from partition leaders to transaction coordinators: which transactions left open by a restore
 * were committed, and which open transactions the coordinator knows.
 */

import type { TransactionCoordinator } from '../../coordinator/transactions/coordinator.ts'
import { outcomesApi } from '../../coordinator/transactions/dangling-transactions.ts'
import { fatesApi } from '../../coordinator/transactions/hanging-transactions.ts'
import { type Handler, internalHandler } from '../request/handler.ts'

export function fatesHandler(transactions: Pick<TransactionCoordinator, 'fatesOf'>): Handler {
  return internalHandler(
    fatesApi,
    ({ logs, open }) => {
      const fates = transactions.fatesOf(logs, open)
      return fates === null ? { errorCode: -1, fates: [] } : { errorCode: 0, fates }
    },
    () => ({ errorCode: -1 }),
  )
}

export function outcomesHandler(transactions: Pick<TransactionCoordinator, 'areCommitted' | 'areOngoing'>): Handler {
  return internalHandler(
    outcomesApi,
    async ({ logs, left }) => {
      const areCommitted = await transactions.areCommitted(logs, left)
      if (areCommitted === null) return { errorCode: -1, areCommitted: [] }
      return { errorCode: 0, areCommitted, areOngoing: transactions.areOngoing(left) }
    },
    () => ({ errorCode: -1 }),
  )
}
