/** The OpenAPI description of the routes for topics, groups and queues. */
import { array, boolean, integer, map, object, oneOf, string } from '../../../base/json-schema.ts'
import * as schemas from '../../../broker/gateway/admin/types.ts'
import { type Operations, pageQuery } from '../openapi/operation.ts'
import { targetNames } from './asked.ts'
import { trimTargets } from './routes.ts'
import { groupKinds, groupOrders, topicOrders } from './summaries.ts'

const nothing = object({})
const topicId = string("The topic's id. The change is refused with 409 if the topic was deleted and created again.")

const window = {
  skip: { ...integer('The number of entries before the page.'), minimum: 0, default: 0 },
  limit: { ...pageQuery.limit, maximum: 1_000, default: 100 },
}
const contains = string('Only names that contain this text, in any case.')
const recent = boolean('For polling: where there are many groups, their figures may be up to 30 seconds old.')
const sortedBy = (names: readonly string[]) => oneOf(names, 'A minus sorts downwards. Unknown figures come last.')

const targetQuery = (names: readonly string[]) => ({
  to: oneOf(names),
  value: integer('A time in ms since 1970, an offset, or the number of records to shift by.'),
  partitions: string('Numbers, separated by commas. All when left out.'),
})

export const topicOperations: Operations = {
  'GET /api/v1/summaries/topics': {
    id: 'listTopicSummaries',
    summary: 'Topics with their size, rates, last write, groups and lag',
    description: 'Only the topics and groups that the client may describe are listed or counted.',
    query: { contains, internal: boolean('Include internal topics.'), sort: sortedBy(topicOrders), recent, ...window },
    response: schemas.topicSummaries,
  },
  'GET /api/v1/summaries/topics/:name': {
    id: 'getTopicSummary',
    summary: "A topic's summary, and what the client may do with it",
    description: 'Needs Describe on the topic.',
    query: { recent },
    response: schemas.topicDetails,
  },
  'POST /api/v1/topics': {
    id: 'createTopic',
    summary: 'Create a topic',
    description: 'Needs Create on the topic or the cluster. 409 if the topic exists.',
    body: object({ name: string() }, { partitions: integer(), replicationFactor: integer(), configs: map(string()) }),
    status: 201,
    response: object({ name: string(), id: string() }),
  },
  'DELETE /api/v1/topics/:name': {
    id: 'deleteTopic',
    summary: 'Delete a topic',
    description: 'Needs Delete on the topic.',
    body: object({}, { id: topicId }),
    response: nothing,
  },
  'GET /api/v1/topics/:name/partitions': {
    id: 'listPartitions',
    summary: "A topic's partitions, as their leaders report them",
    description: 'Needs Describe on the topic.',
    query: window,
    response: schemas.partitionSummaries,
  },
  'POST /api/v1/topics/:name/partitions': {
    id: 'addPartitions',
    summary: 'Add partitions to a topic',
    description: 'Needs Alter on the topic.',
    body: object({ count: integer('The new number of partitions.') }, { id: topicId }),
    response: nothing,
  },
  'GET /api/v1/topics/:name/configs': {
    id: 'getTopicConfigs',
    summary: "A topic's configs, with their source and help",
    description: 'Needs DescribeConfigs on the topic.',
    response: schemas.topicConfigs,
  },
  'PATCH /api/v1/topics/:name/configs': {
    id: 'changeTopicConfigs',
    summary: 'Set or reset configs of a topic',
    description:
      'Needs AlterConfigs on the topic. All changes are applied, or none: 409 if a `from` is no longer true.',
    body: object({ changes: array(schemas.configChange) }, { id: topicId }),
    response: nothing,
  },
  'GET /api/v1/topics/:name/trim': {
    id: 'previewTrim',
    summary: 'Preview the deletion of old records',
    description: 'Needs Describe on the topic. The response is the body for the trim.',
    query: targetQuery(trimTargets),
    requiredQuery: ['to'],
    response: schemas.trimPreview,
  },
  'POST /api/v1/topics/:name/trim': {
    id: 'trimTopic',
    summary: 'Delete the records before given offsets',
    description: 'Needs Delete on the topic.',
    body: object({ partitions: array(object(schemas.cut, schemas.range)) }, { id: topicId }),
    response: nothing,
  },
  'GET /api/v1/summaries/groups': {
    id: 'listGroupSummaries',
    summary: 'Groups and queues with their lag',
    description: 'Only the groups and topics that the client may describe are listed or counted.',
    query: {
      contains,
      kind: oneOf(groupKinds),
      topic: string('Only the groups that read this topic, with their lag in it.'),
      sort: sortedBy(groupOrders),
      recent,
      ...window,
    },
    response: schemas.groupSummaries,
  },
  'GET /api/v1/summaries/groups/:name': {
    id: 'getGroupSummary',
    summary: "A group's members and its position in each partition",
    description: 'Needs Describe on the group, and shows the topics that the client may describe.',
    response: schemas.groupDetails,
  },
  'DELETE /api/v1/groups/:name': {
    id: 'deleteGroup',
    summary: 'Delete a group or queue',
    description: 'Needs Delete on the group. 409 while it has members.',
    body: nothing,
    response: nothing,
  },
  'GET /api/v1/groups/:name/reset': {
    id: 'previewReset',
    summary: "Preview a reset of a group's positions",
    description: 'Needs Describe on the group and the topics. The response is the body for the reset.',
    query: {
      ...targetQuery(targetNames),
      topic: string('When left out, all partitions in which the group has a position.'),
    },
    requiredQuery: ['to'],
    response: schemas.resetPreview,
  },
  'POST /api/v1/groups/:name/reset': {
    id: 'resetGroup',
    summary: "Move a group's positions",
    description:
      'Needs Read on the group and the topics. 409 while the group has members, or if a `from` is no longer true.',
    body: object({ moves: array(object(schemas.move, schemas.range)) }, { members: integer('Ignored.') }),
    response: nothing,
  },
  'GET /api/v1/groups/:name/dead': {
    id: 'listDeadJobs',
    summary: 'The dead jobs of a queue that have not been retried',
    description:
      'Needs Describe on the group and Read on its dead-letter topic. A page may be empty and still have a `next`.',
    query: { ...pageQuery, limit: { ...pageQuery.limit, maximum: 500, default: 50 } },
    response: schemas.deadJobs,
  },
}
