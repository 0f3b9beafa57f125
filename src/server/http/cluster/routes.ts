/** The routes behind the console's overview, chain and cluster screens. */
import { accessRules } from '../../../broker/access/api-permissions.ts'
import type { ReadRoutes } from '../read-route.ts'
import type { WriteRoutes } from '../writes/route.ts'
import { describeChain } from './chain.ts'
import { changeDrain, describeNodes, previewDrain } from './nodes.ts'
import { describeHealth, describeHistory, describeListeners } from './overview.ts'
import { clusterRule } from './selection.ts'
import { describeStoreCost } from './store-cost.ts'
import { describeTimeline } from './timeline.ts'

const ownTopics = { open: 'it covers the topics and groups that the caller may describe' }

export const reads: ReadRoutes = {
  '/api/v1/health': { rule: ownTopics, run: describeHealth },
  '/api/v1/history': { rule: ownTopics, run: describeHistory },
  '/api/v1/chain': { rule: ownTopics, run: describeChain },
  '/api/v1/timeline': { rule: ownTopics, run: describeTimeline },
  '/api/v1/listeners': {
    rule: { open: 'every client needs to know how to connect' },
    run: describeListeners,
  },
  '/api/v1/cluster/nodes': { rule: clusterRule, run: describeNodes },
  // Its refusal names topics, as that of the drain does.
  '/api/v1/cluster/nodes/:id/drain': { rule: accessRules.unregisterBroker, run: previewDrain },
  '/api/v1/cluster/store-cost': { rule: clusterRule, run: describeStoreCost },
}

export const writes: WriteRoutes = {
  'PUT /api/v1/cluster/nodes/:id/drain': {
    action: 'drain node',
    quotas: ['request_percentage'],
    run: call => changeDrain('drain', call),
  },
  'DELETE /api/v1/cluster/nodes/:id/drain': {
    action: 'undrain node',
    quotas: ['request_percentage'],
    run: call => changeDrain('undrain', call),
  },
}
