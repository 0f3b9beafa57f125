/** The OpenAPI description of the routes for topics, groups and queues. */
import type * as T from '../../../broker/gateway/admin/types.ts'
import { groupMembers, nextPage, type Operations, pageQuery } from '../openapi/operation.ts'
import {
  array,
  boolean,
  integer,
  map,
  named,
  nullable,
  number,
  object,
  oneOf,
  type Schema,
  string,
} from '../openapi/schema.ts'
import { targetNames } from './asked.ts'
import { trimTargets } from './routes.ts'
import { groupKinds, groupOrders, topicOrders } from './summaries.ts'

const count = (description?: string) => nullable(integer(description))
const nothing = object({})
const topicId = string("The topic's id. The change is refused with 409 if the topic was deleted and created again.")
const total = integer('How many entries match, on all pages.')
const groupType = oneOf(['classic', 'consumer', 'share', 'streams'])

const lag = {
  lag: count(
    'Records after the committed offsets and the start of the log; of a queue, its unfinished jobs. Null if not known.',
  ),
  lagSeconds: nullable(number('The age of the oldest of them.')),
}

const window = {
  skip: { ...integer('The number of entries before the page.'), minimum: 0, default: 0 },
  limit: { ...pageQuery.limit, maximum: 1_000, default: 100 },
}
const contains = string('Only names that contain this text, in any case.')
const recent = boolean('For polling: where there are many groups, their figures may be up to 30 seconds old.')
const sortedBy = (names: readonly string[]) => oneOf(names, 'A minus sorts downwards. Unknown figures come last.')

const topicFields = {
  name: string(),
  id: string(),
  internal: boolean(),
  partitions: integer(),
  replicationFactor: integer(),
  compacted: boolean(),
  diskless: boolean(),
  tiered: boolean(),
  records: count('The number of offsets. Null while a partition is unavailable.'),
  bytes: count('Of one replica, on disks or in the object store.'),
  unavailable: integer('Partitions whose leader is missing or did not respond.'),
  recordsInPerSecond: nullable(number()),
  bytesInPerSecond: nullable(number()),
  bytesOutPerSecond: nullable(number()),
  lastWriteMs: count(),
  groups: array(object({ id: string(), ...lag }), "The three with the most lag. The topic's lag is that of the first."),
  groupCount: integer(),
  ...lag,
}
const groupsComplete = boolean('False if groups may be missing, because a coordinator did not respond.')

const topicSummaries: Schema<T.TopicSummaries> = object({
  topics: array(named('TopicSummary', object(topicFields))),
  total,
  groupsComplete,
  mayCreate: boolean(),
  hasStore: boolean('Whether the cluster has an object store.'),
})

const topicDetails: Schema<T.TopicDetails> = object({
  ...topicFields,
  groupsComplete,
  may: object({ produce: boolean(), addPartitions: boolean(), delete: boolean() }),
  trimmable: boolean(),
})

const partitionSummaries: Schema<T.PartitionSummaries> = object({
  partitions: array(
    object({
      partition: integer(),
      leader: count(),
      replicas: array(integer()),
      inSyncReplicas: array(integer()),
      start: count('Null if the leader did not respond, like end and bytes.'),
      end: count(),
      bytes: count(),
    }),
  ),
  replicationFactor: count('Null for a diskless topic.'),
  total,
})

const topicConfigs: Schema<T.TopicConfigs> = object({
  editable: boolean('Whether the client may change them.'),
  id: string(),
  configs: array(
    object({
      name: string(),
      value: nullable(string()),
      source: oneOf(
        ['topic', 'node', 'cluster', 'broker', 'default'],
        'node and cluster are dynamic broker configs; broker is what the node was started with.',
      ),
      inherited: nullable(string('The value that holds while the topic has none of its own.')),
      type: oneOf(['boolean', 'short', 'int', 'long', 'double', 'string', 'list']),
      oneOf: nullable(array(string(), 'The allowed values, or of a list the allowed items.')),
      readOnly: boolean(),
      help: string(),
    }),
  ),
})

const configChange: Schema<T.ConfigChange> = object({
  name: string(),
  from: nullable(string("The topic's own value as the client saw it; null if it had none.")),
  to: nullable(string('Null resets the config.')),
})

const range = { start: integer(), end: integer() }
const cut = { partition: integer(), before: integer('Records below this offset are deleted.') }
const trimPreview: Schema<T.TrimPreview> = object({ id: string(), partitions: array(object({ ...cut, ...range })) })

const move = {
  topic: string(),
  topicId: string(),
  partition: integer(),
  from: count('Null where the group has no position.'),
  to: integer(),
}
const resetPreview: Schema<T.ResetPreview> = object({
  moves: array(object({ ...move, ...range })),
  members: integer('A reset is refused unless this is 0.'),
})

const targetQuery = (names: readonly string[]) => ({
  to: oneOf(names),
  value: integer('A time in ms since 1970, an offset, or the number of records to shift by.'),
  partitions: string('Numbers, separated by commas. All when left out.'),
})

const jobs = nullable(
  named(
    'JobCounts',
    object({
      ready: count(),
      locked: count(),
      delayed: count(),
      blocked: count(),
      dead: count(),
      expired: count(),
      deadLettersWaiting: count(),
    }),
  ),
)

const groupSummaries: Schema<T.GroupSummaries> = object({
  groups: array(
    object({
      id: string(),
      type: groupType,
      state: string(),
      members: count('Null if the coordinator did not respond in time.'),
      topics: array(object({ topic: string(), ...lag }), 'The three with the most lag.'),
      topicCount: integer(),
      jobs,
      ...lag,
    }),
  ),
  total,
  complete: groupsComplete,
})

const position: Schema<T.Position> = object({
  partition: integer(),
  start: count(),
  end: count(),
  offset: count('The committed offset; of a queue, the lowest unfinished one.'),
  jobs,
  ...lag,
})

const groupDetails: Schema<T.GroupDetails> = object({
  id: string(),
  type: groupType,
  state: string(),
  protocol: string(),
  members: groupMembers,
  topics: array(object({ topic: string(), positions: array(position), jobs, problem: nullable(string()), ...lag })),
  jobs,
  leftOut: integer('Positions after the first 10,000.'),
  deadLetterTopic: nullable(string()),
  may: object({ read: boolean(), delete: boolean() }),
  ...lag,
})

const excerpt: Schema<T.Excerpt | null> = nullable(
  named(
    'Excerpt',
    object({ text: string(), encoding: oneOf(['utf8', 'hex']), bytes: integer('Of the whole.'), truncated: boolean() }),
    'The first 512 bytes.',
  ),
)

const deadJobs: Schema<T.DeadJobs> = object({
  deadLetterTopic: string(),
  jobs: array(
    object({
      topic: string(),
      partition: integer(),
      offset: integer(),
      diedAtMs: number(),
      deliveries: count(),
      reason: string(),
      key: excerpt,
      value: excerpt,
      letter: object({ partition: integer(), offset: integer() }),
    }),
  ),
  next: nextPage,
})

export const topicOperations: Operations = {
  'GET /api/v1/summaries/topics': {
    id: 'listTopicSummaries',
    summary: 'Topics with their size, rates, last write, groups and lag',
    description: 'Only the topics and groups that the client may describe are listed or counted.',
    query: { contains, internal: boolean('Include internal topics.'), sort: sortedBy(topicOrders), recent, ...window },
    response: topicSummaries,
  },
  'GET /api/v1/summaries/topics/:name': {
    id: 'getTopicSummary',
    summary: "A topic's summary, and what the client may do with it",
    description: 'Needs Describe on the topic.',
    query: { recent },
    response: topicDetails,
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
    response: partitionSummaries,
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
    response: topicConfigs,
  },
  'PATCH /api/v1/topics/:name/configs': {
    id: 'changeTopicConfigs',
    summary: 'Set or reset configs of a topic',
    description:
      'Needs AlterConfigs on the topic. All changes are applied, or none: 409 if a `from` is no longer true.',
    body: object({ changes: array(configChange) }, { id: topicId }),
    response: nothing,
  },
  'GET /api/v1/topics/:name/trim': {
    id: 'previewTrim',
    summary: 'Preview the deletion of old records',
    description: 'Needs Describe on the topic. The response is the body for the trim.',
    query: targetQuery(trimTargets),
    requiredQuery: ['to'],
    response: trimPreview,
  },
  'POST /api/v1/topics/:name/trim': {
    id: 'trimTopic',
    summary: 'Delete the records before given offsets',
    description: 'Needs Delete on the topic.',
    body: object({ partitions: array(object(cut, range)) }, { id: topicId }),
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
    response: groupSummaries,
  },
  'GET /api/v1/summaries/groups/:name': {
    id: 'getGroupSummary',
    summary: "A group's members and its position in each partition",
    description: 'Needs Describe on the group, and shows the topics that the client may describe.',
    response: groupDetails,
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
    response: resetPreview,
  },
  'POST /api/v1/groups/:name/reset': {
    id: 'resetGroup',
    summary: "Move a group's positions",
    description:
      'Needs Read on the group and the topics. 409 while the group has members, or if a `from` is no longer true.',
    body: object({ moves: array(object(move, range)) }, { members: integer('Ignored.') }),
    response: nothing,
  },
  'GET /api/v1/groups/:name/dead': {
    id: 'listDeadJobs',
    summary: 'The dead jobs of a queue that have not been retried',
    description:
      'Needs Describe on the group and Read on its dead-letter topic. A page may be empty and still have a `next`.',
    query: { ...pageQuery, limit: { ...pageQuery.limit, maximum: 500, default: 50 } },
    response: deadJobs,
  },
}
