/**
 * The request behind `tidelog store sweep`. It returns the results of the sweep that deletes orphaned objects from the
 * object store, and with `goOn` resumes a sweep that has stopped. Only the controller sweeps and has these results.
 */

import type { Sweeping } from '../../engine/api/services.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { audit } from '../request/audit.ts'
import { type Handler, internalHandler } from '../request/handler.ts'
import { sweepStoreApi } from './messages.ts'

export function sweepHandler(sweeping: () => Sweeping | null): Handler {
  return internalHandler(
    sweepStoreApi,
    async ({ goOn }, context) => {
      const { principal, deps } = context
      const isAllowed = deps.access.check(principal, accessRules.updateFeatures, clusterResource)
      if (!isAllowed) return failureOf(sweepStoreApi, 'CLUSTER_AUTHORIZATION_FAILED')
      const sweeper = sweeping()
      if (sweeper === null) return failureOf(sweepStoreApi, 'NONE')
      const { isLeader, figures } = sweeper
      if (goOn && isLeader) {
        sweeper.goOn()
        audit(context, { event: 'sweep resumed' })
      }
      return { errorCode: 0, hasStore: true, isLeader, ...figures, examples: [...figures.examples] }
    },
    () => ({ errorCode: -1 }),
  )
}
