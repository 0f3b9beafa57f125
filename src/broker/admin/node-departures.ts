/**
 * Drains, undrains or removes a node, or declares it lost: checks the ACL, changes the node's state and logs the
 * change. Shared by UnregisterBroker and the command line's own request.
 */

import type { DepartureRequest, NodeRemovalResult } from '../../engine/api/departures.ts'
import { clusterAdvice } from '../access/acl-authorizer.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { audit } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'

const events = {
  draining: 'node draining',
  active: 'node undrained',
  lost: 'node lost',
  removed: 'node removed',
} as const

export async function changeNode(context: RequestContext, request: DepartureRequest): Promise<NodeRemovalResult> {
  const { access, storage } = context.deps
  const rule = accessRules.unregisterBroker
  if (!access.check(context.principal, rule, clusterResource)) {
    return {
      error: rule.refusal,
      message: clusterAdvice(access, context.principal, 'this needs the ALTER operation on the cluster'),
      isChanged: false,
    }
  }
  const { departures } = storage.health
  const result = await departures.change(request)
  const state = departures.stateOf(request.nodeId)
  if (result.isChanged && state !== 'unknown') audit(context, { event: events[state], broker: request.nodeId })
  return result
}
