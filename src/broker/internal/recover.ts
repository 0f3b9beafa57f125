/** Handles the requests defined in `restore/requests.ts`. Recovery requires ALTER on the cluster. */

import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { RecoveryService, RestoreService } from '../../restore/requests.ts'
import { inventoryApi, recoverClusterApi, refusalOf, surveyApi } from '../../restore/requests.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { clusterAdvice } from '../access/acl-authorizer.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { audit } from '../request/audit.ts'
import { peerConnection } from '../request/context.ts'
import { type Handler, handler } from '../request/handler.ts'

export function recoverHandler(recovery: RecoveryService, others: RequestForwarder): Handler {
  return handler({
    api: recoverClusterApi,
    async handle(request, context) {
      const { principal, deps, connection } = context
      if (!deps.access.check(principal, accessRules.updateFeatures, clusterResource)) {
        return refusalOf(
          clusterAdvice(deps.access, principal, `${principal} needs the ALTER operation on the cluster`),
          kafkaErrors.CLUSTER_AUTHORIZATION_FAILED,
        )
      }
      if (others.isStandalone) return refusalOf('this node is not part of a cluster')
      // Recorded first, because a recovery that fails midway has still changed the cluster.
      const { isAccepted, ...plan } = request
      if (isAccepted && connection !== peerConnection) audit(context, { event: 'recovery accepted', ...plan })
      return recovery.recover(request, others, connection === peerConnection)
    },
    failed: (_request, error) => refusalOf(`the request failed (${error}); try again`, kafkaErrors[error]),
  })
}

export function surveyHandler(recovery: RecoveryService): Handler {
  return handler({ api: surveyApi, handle: async request => recovery.survey(request), failed: () => null })
}

export function inventoryHandler(restore: RestoreService): Handler {
  return handler({ api: inventoryApi, handle: request => restore.inventory(request), failed: () => null })
}
