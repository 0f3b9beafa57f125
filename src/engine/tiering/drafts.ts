/**
 * Deletes the half-written objects that a killed process has left in a folder. They may hold deleted records, and no
 * list shows them to the sweep. Every node does this, whoever owns the store, because no reader ever needs them.
 */
import { isStoreError, type ObjectStore } from '../../io/object-store.ts'
import type { TieringDeps, TieringTask } from './deps.ts'

export function draftRemoval(deps: TieringDeps, storeOf: () => ObjectStore | undefined): TieringTask {
  let lastFailure: string | null = null
  return {
    name: 'the removal of unfinished objects',
    async check() {
      try {
        await deps.lifetime.within(async () => storeOf()?.removeDrafts?.(deps.settings.sweepRoundMs))
        lastFailure = null
      } catch (error) {
        if (!isStoreError(error)) throw error
        // Other requests report a store that is unavailable.
        if (error.code === 'STORE_DENIED' && error.message !== lastFailure)
          deps.report({ event: 'archive problem', what: error.message })
        lastFailure = error.message
      }
    },
  }
}
