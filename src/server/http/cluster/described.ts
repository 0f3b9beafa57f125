/** The OpenAPI description of the routes in `routes.ts`. */
import { integer, object, string } from '../../../base/json-schema.ts'
import { type Operations, pageQuery } from '../openapi/operation.ts'
import { chainBounds } from './chain.ts'
import * as schemas from './types.ts'

const ownTopics = 'Covers the topics and groups that the caller may describe.'
const topic = string('Only this topic. By default, all but the internal ones.')
const describesCluster = 'Needs DESCRIBE on the cluster.'

export const clusterOperations: Operations = {
  'GET /api/v1/health': {
    id: 'getHealth',
    summary: 'Health in words',
    description: ownTopics,
    response: schemas.health,
  },
  'GET /api/v1/history': {
    id: 'getHistory',
    summary: 'Rates and lag of the last hour',
    description: ownTopics,
    query: { topic },
    response: schemas.history,
  },
  'GET /api/v1/chain': {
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
  },
  'GET /api/v1/timeline': {
    id: 'getTimeline',
    summary: 'Rolls, failovers and changes of nodes',
    description: `${ownTopics} Events of nodes need DESCRIBE on the cluster.`,
    query: { topic },
    response: schemas.timeline,
  },
  'GET /api/v1/listeners': {
    id: 'getListeners',
    summary: 'How Kafka clients connect to this node',
    response: schemas.listeners,
  },
  'GET /api/v1/cluster/nodes': {
    id: 'getNodeFacts',
    summary: 'Disk, memory and rates of each node',
    description: describesCluster,
    response: schemas.nodes,
  },
  'GET /api/v1/cluster/store-cost': {
    id: 'getStoreCost',
    summary: 'What the object store costs in 30 days',
    description: `${describesCluster} \`cost\` is null without an object store.`,
    response: schemas.storeCost,
  },
  'GET /api/v1/cluster/nodes/:id/drain': {
    id: 'previewDrain',
    summary: 'Whether a node can be drained',
    description: 'Needs ALTER on the cluster.',
    response: schemas.drainPreview,
  },
  'PUT /api/v1/cluster/nodes/:id/drain': {
    id: 'drainNode',
    summary: 'Begin to drain a node',
    description: 'Needs ALTER on the cluster. `drains` of `/api/v1/cluster` has the progress.',
    body: object({}),
    response: schemas.drainChange,
  },
  'DELETE /api/v1/cluster/nodes/:id/drain': {
    id: 'undrainNode',
    summary: 'Cancel the drain of a node',
    description: 'Needs ALTER on the cluster.',
    body: object({}),
    response: schemas.drainChange,
  },
}
