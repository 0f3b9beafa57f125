/** The routes for the console's overview, segment chain and cluster screens. */

import { integer, object, string } from '../../../base/json-schema.ts'
import { accessRules } from '../../../broker/access/api-permissions.ts'
import { pageQuery } from '../paging.ts'
import { type Routes, read } from '../route.ts'
import { chainBounds, describeChain } from './chain.ts'
import { changeDrain, describeNodes, previewDrain } from './nodes.ts'
import { describeHealth, describeHistory, describeListeners } from './overview.ts'
import { clusterRule } from './selection.ts'
import { describeStoreCost } from './store-cost.ts'
import { describeTimeline } from './timeline.ts'
import * as schemas from './types.ts'

const ownTopicsRule = { open: 'it covers the topics and groups that the caller may describe' }
const ownTopics = 'Covers the topics and groups that the caller may describe.'
const topic = string('Only this topic. By default, all but the internal ones.')
const describesCluster = 'Needs DESCRIBE on the cluster.'

export const clusterRoutes: Routes = {
  'GET /api/v1/health': read({
    id: 'getHealth',
    summary: 'Health in words',
    description: ownTopics,
    response: schemas.health,
    rule: ownTopicsRule,
    run: describeHealth,
  }),
  'GET /api/v1/history': read({
    id: 'getHistory',
    summary: 'Rates and lag of the last hour',
    description: ownTopics,
    query: { topic },
    response: schemas.history,
    rule: ownTopicsRule,
    run: describeHistory,
  }),
  'GET /api/v1/chain': read({
    id: 'getChain',
    summary: 'Partitions with their newest segments',
    description: `${ownTopics} A page has at most ${chainBounds.pageSegmentsMax} segments.`,
    query: {
      topic,
      match: string('Only topics whose name contains this, in any case.'),
      partition: integer('Only partitions with this number.'),
      limit: { ...pageQuery.limit, maximum: chainBounds.limitMax, default: chainBounds.limit },
      segments: {
        ...integer('Of each partition.'),
        minimum: 1,
        maximum: chainBounds.segmentsMax,
        default: chainBounds.segments,
      },
      after: pageQuery.after,
    },
    response: schemas.chain,
    rule: ownTopicsRule,
    run: describeChain,
  }),
  'GET /api/v1/timeline': read({
    id: 'getTimeline',
    summary: 'Rolls, failovers and changes of nodes',
    description: `${ownTopics} Events of nodes need DESCRIBE on the cluster.`,
    query: { topic },
    response: schemas.timeline,
    rule: ownTopicsRule,
    run: describeTimeline,
  }),
  'GET /api/v1/listeners': read({
    id: 'getListeners',
    summary: 'How clients connect to this node, and whether its reports are current',
    response: schemas.listeners,
    rule: { open: 'every client needs to know how to connect' },
    run: describeListeners,
  }),
  'GET /api/v1/cluster/nodes': read({
    id: 'getNodeFacts',
    summary: 'Disk, memory and rates of each node',
    description: describesCluster,
    response: schemas.nodes,
    rule: clusterRule,
    run: describeNodes,
  }),
  'GET /api/v1/cluster/store-cost': read({
    id: 'getStoreCost',
    summary: 'What the object store costs in 30 days',
    description: `${describesCluster} \`cost\` is null without an object store.`,
    response: schemas.storeCost,
    rule: clusterRule,
    run: describeStoreCost,
  }),
  'GET /api/v1/cluster/nodes/:id/drain': read({
    id: 'previewDrain',
    summary: 'Whether a node can be drained',
    description: 'Needs ALTER on the cluster.',
    response: schemas.drainPreview,
    // The preview needs the same permission as the drain itself, because the reason for refusing a drain may name
    // topics.
    rule: accessRules.unregisterBroker,
    run: previewDrain,
  }),
  'PUT /api/v1/cluster/nodes/:id/drain': {
    id: 'drainNode',
    summary: 'Begin to drain a node',
    description: 'Needs ALTER on the cluster. `drains` of `/api/v1/cluster` has the progress.',
    body: object({}),
    response: schemas.drainChange,
    action: 'drain node',
    quotas: ['request_percentage'],
    run: call => changeDrain('drain', call),
  },
  'DELETE /api/v1/cluster/nodes/:id/drain': {
    id: 'undrainNode',
    summary: 'Cancel the drain of a node',
    description: 'Needs ALTER on the cluster.',
    body: object({}),
    response: schemas.drainChange,
    action: 'undrain node',
    quotas: ['request_percentage'],
    run: call => changeDrain('undrain', call),
  },
}
