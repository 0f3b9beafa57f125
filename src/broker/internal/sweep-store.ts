/**
 * The request behind `tidelog store sweep`. It returns the results of the sweep that deletes orphaned objects from the
 * object store, and with `goOn` resumes a sweep that has stopped. Only the controller sweeps and has these results.
 */

import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import type { Sweeping } from '../../engine/api/services.ts'
import { array, bool, int16, int32, message, nullableString, string } from '../../wire/messages/schema.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { type Handler, handler } from '../request/handler.ts'

const request = message({ name: 'SweepStoreRequest', ...peerTable('sweepStore'), body: { goOn: bool } })
const response = message({
  name: 'SweepStoreResponse',
  ...peerTable('sweepStore'),
  body: {
    errorCode: int16,
    hasStore: bool,
    isLeader: bool,
    orphans: int32,
    removed: int32,
    /** Why the sweep has stopped deleting, or null. */
    stopped: nullableString,
    /** Examples of the objects that made the sweep stop. */
    examples: array(string),
  },
})
export const sweepStoreApi = peerApi('SweepStore', request, response)

const nothing = { errorCode: 0, hasStore: false, isLeader: false, orphans: 0, removed: 0, stopped: null, examples: [] }
const clusterAuthorizationFailed = 31

export function sweepHandler(sweeping: () => Sweeping | null): Handler {
  return handler({
    api: sweepStoreApi,
    async handle({ goOn }, { principal, deps }) {
      const isAllowed = deps.access.check(principal, accessRules.updateFeatures, clusterResource)
      if (!isAllowed) return { ...nothing, errorCode: clusterAuthorizationFailed }
      const sweeper = sweeping()
      if (sweeper === null) return nothing
      const { isLeader, figures } = sweeper
      if (goOn && isLeader) sweeper.goOn()
      return { errorCode: 0, hasStore: true, isLeader, ...figures, examples: [...figures.examples] }
    },
    failed: () => ({ ...nothing, errorCode: -1 }),
  })
}
