/**
 * The routes that show and change topics, groups and queues. A client can preview a trim or an offset reset with a GET,
 * and then send the response as the body of the POST that makes the change.
 */

import { array, boolean, integer, map, object, oneOf, string } from '../../../base/json-schema.ts'
import type { OpenRule } from '../../../broker/access/api-permissions.ts'
import type { RequestContext } from '../../../broker/request/context.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import { deleteGroup, previewReset, resetGroup } from '../../../services/gateway/admin/group-changes.ts'
import { groupConfigs } from '../../../services/gateway/admin/group-configs.ts'
import { previewRetention } from '../../../services/gateway/admin/retention-preview.ts'
import {
  createIfCurrent,
  deleteSeenTopic,
  growTopic,
  previewTrim,
  trimTopic,
} from '../../../services/gateway/admin/topic-changes.ts'
import { changeConfigs, describeConfigs } from '../../../services/gateway/admin/topic-configs.ts'
import type { ConfigChange, Cut, Move } from '../../../services/gateway/admin/types.ts'
import * as schemas from '../../../services/gateway/admin/types.ts'
import type { Gateway } from '../../../services/gateway/gateway.ts'
import type { SeenTopic } from '../../../services/gateway/requests.ts'
import { parsePageCursor } from '../../../services/queues/model/api.ts'
import { scheduleList } from '../../../services/queues/schedules/types.ts'
import { shownHistory, shownJob } from '../../../services/queues/shown-job.ts'
import { endStates, listedStates } from '../../../wire/queue-operations.ts'
import { pageQuery } from '../paging.ts'
import { integerIn, parametersIn } from '../query.ts'
import { type ReadCall, type Reply, type Routes, read, type WriteCall } from '../route.ts'
import type { CallerView } from '../subject.ts'
import { listIn, objectIn, textIn, wrongField } from '../writes/fields.ts'
import { indexesIn, partitionsMax, resultOf, targetIn, targetNames, textOrNullIn, wholeIn } from './asked.ts'
import {
  describeGroup,
  describeTopic,
  groupKinds,
  groupOrders,
  lagDepsOf,
  listGroups,
  listPartitions,
  listSchedules,
  listTopics,
  topicOrders,
} from './summaries.ts'

const rule: OpenRule = { open: 'the ACLs of each topic and group are checked' }
const quotas = ['request_percentage'] as const
const trimTargets = ['latest', 'time', 'offset'] as const
const configsMax = 100
const int16Max = 2 ** 15 - 1
const int32Max = 2 ** 31 - 1

const nothing = object({})
const topicId = string("The topic's id. The change is refused with 409 if the topic was deleted and created again.")

const window = {
  skip: { ...integer('The number of entries before the page.'), minimum: 0, default: 0 },
  limit: { ...pageQuery.limit, maximum: 1_000, default: 100 },
}
const jobPageQuery = { ...pageQuery, limit: { ...pageQuery.limit, maximum: 500, default: 50 } }
const contains = string('Only names that contain this text, in any case.')
const recent = boolean('For polling: where there are many groups, their figures may be up to 30 seconds old.')
const sortedBy = (names: readonly string[]) => oneOf(names, 'A minus sorts downwards. Unknown figures come last.')

const targetQuery = (names: readonly string[]) => ({
  to: oneOf(names),
  value: integer('A time in ms since 1970, an offset, or the number of records to shift by.'),
  partitions: string('Numbers, separated by commas. All when left out.'),
})

export const topicRoutes: Routes = {
  'GET /api/v1/summaries/topics': read({
    id: 'listTopicSummaries',
    summary: 'Topics with their size, rates, last write, groups and lag',
    description: 'Only the topics and groups that the client may describe are listed or counted.',
    query: { contains, internal: boolean('Include internal topics.'), sort: sortedBy(topicOrders), recent, ...window },
    response: schemas.topicSummaries,
    rule,
    run: (seen, { query }) => listTopics(seen, query),
  }),
  'GET /api/v1/summaries/topics/:name': read({
    id: 'getTopicSummary',
    summary: "A topic's summary, and what the client may do with it",
    description: 'Needs Describe on the topic.',
    query: { recent },
    response: schemas.topicDetails,
    rule,
    run: (seen, { params, query }) => describeTopic(seen, params.name, query),
  }),
  'POST /api/v1/topics': {
    id: 'createTopic',
    summary: 'Create a topic',
    description: 'Needs Create on the topic or the cluster. 409 if the topic exists.',
    body: object({ name: string() }, { partitions: integer(), replicationFactor: integer(), configs: map(string()) }),
    status: 201,
    response: object({ name: string(), id: string() }),
    action: 'create topic',
    quotas,
    run: create,
  },
  'DELETE /api/v1/topics/:name': {
    id: 'deleteTopic',
    summary: 'Delete a topic',
    description: 'Needs Delete on the topic.',
    body: object({}, { id: topicId }),
    response: nothing,
    action: 'delete topic',
    quotas,
    run: removeTopic,
  },
  'GET /api/v1/topics/:name/partitions': read({
    id: 'listPartitions',
    summary: "A topic's partitions, as their leaders report them",
    description: 'Needs Describe on the topic.',
    query: window,
    response: schemas.partitionSummaries,
    rule,
    run: (seen, { params, query }) => listPartitions(seen, params.name, query),
  }),
  'POST /api/v1/topics/:name/partitions': {
    id: 'addPartitions',
    summary: 'Add partitions to a topic',
    description: 'Needs Alter on the topic.',
    body: object({ count: integer('The new number of partitions.') }, { id: topicId }),
    response: nothing,
    action: 'add partitions',
    quotas,
    run: grow,
  },
  'GET /api/v1/topics/:name/configs': read({
    id: 'getTopicConfigs',
    summary: "A topic's configs, with their source and help",
    description: 'Needs DescribeConfigs on the topic.',
    response: schemas.topicConfigs,
    rule,
    run: (seen, { params }) => carryOut(seen.gateway(), context => describeConfigs(context, params.name)),
  }),
  'PATCH /api/v1/topics/:name/configs': {
    id: 'changeTopicConfigs',
    summary: 'Set or reset configs of a topic',
    description:
      'Needs AlterConfigs on the topic. All changes are applied, or none: 409 if a `from` is no longer true.',
    body: object({ changes: array(schemas.configChange) }, { id: topicId }),
    response: nothing,
    action: 'configure topic',
    quotas,
    run: configure,
  },
  'GET /api/v1/topics/:name/retention': read({
    id: 'previewRetention',
    summary: 'Count the records that other retention limits would delete',
    description: 'Needs Describe on the topic.',
    query: { ms: integer('As retention.ms; -1 for no limit.'), bytes: integer('As retention.bytes; -1 for no limit.') },
    requiredQuery: ['ms', 'bytes'],
    response: schemas.retentionPreview,
    rule,
    run: showRetention,
  }),
  'GET /api/v1/topics/:name/trim': read({
    id: 'previewTrim',
    summary: 'Preview the deletion of old records',
    description: 'Needs Describe on the topic. The response is the body for the trim.',
    query: targetQuery(trimTargets),
    requiredQuery: ['to'],
    response: schemas.trimPreview,
    rule,
    run: showTrim,
  }),
  'POST /api/v1/topics/:name/trim': {
    id: 'trimTopic',
    summary: 'Delete the records before given offsets',
    description: 'Needs Delete on the topic.',
    body: object({ partitions: array(object(schemas.cut, schemas.range)) }, { id: topicId }),
    response: nothing,
    action: 'trim topic',
    quotas,
    run: trim,
  },
  'GET /api/v1/summaries/groups': read({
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
    rule,
    run: (seen, { query }) => listGroups(seen, query),
  }),
  'GET /api/v1/summaries/groups/:name': read({
    id: 'getGroupSummary',
    summary: "A group's members and its position in each partition",
    description: 'Needs Describe on the group, and shows the topics that the client may describe.',
    response: schemas.groupDetails,
    rule,
    run: (seen, { params }) => describeGroup(seen, params.name),
  }),
  'GET /api/v1/groups/:name/configs': read({
    id: 'getGroupConfigs',
    summary: "A group's configs, which include a queue's settings",
    description: 'Needs DescribeConfigs on the group. As in Kafka, the group need not exist.',
    response: schemas.groupConfigs,
    rule,
    run: (seen, { params }) => carryOut(seen.gateway(), context => groupConfigs(context, params.name)),
  }),
  'DELETE /api/v1/groups/:name': {
    id: 'deleteGroup',
    summary: 'Delete a group or queue',
    description: 'Needs Delete on the group. 409 while it has members.',
    body: nothing,
    response: nothing,
    action: 'delete group',
    quotas,
    run: removeGroup,
  },
  'GET /api/v1/groups/:name/reset': read({
    id: 'previewReset',
    summary: "Preview a reset of a group's positions",
    description: 'Needs Describe on the group and the topics. The response is the body for the reset.',
    query: {
      ...targetQuery(targetNames),
      topic: string('When left out, all partitions of the topics of the group.'),
    },
    requiredQuery: ['to'],
    response: schemas.resetPreview,
    rule,
    run: showReset,
  }),
  'POST /api/v1/groups/:name/reset': {
    id: 'resetGroup',
    summary: "Move a group's positions",
    description:
      'Needs Read on the group and the topics. 409 while the group has members, or if a `from` is no longer true.',
    body: object({ moves: array(object(schemas.move, schemas.range)) }, { members: integer('Ignored.') }),
    response: nothing,
    action: 'reset group',
    quotas,
    run: reset,
  },
  'GET /api/v1/groups/:name/dead': read({
    id: 'listDeadJobs',
    summary: 'The dead jobs of a queue that have not been retried',
    description:
      'Needs Describe on the group and Read on its dead-letter topic. A page may be empty and still have a `next`.',
    query: jobPageQuery,
    response: schemas.deadJobs,
    rule,
    showsRecords: true,
    run: showDead,
  }),
  'GET /api/v1/groups/:name/jobs': read({
    id: 'listJobs',
    summary: 'The jobs of a queue in one state, with excerpts',
    description: 'Needs Describe on the group and Read on the topic. A page may be short and still have a `next`.',
    query: { topic: string(), state: oneOf(listedStates), ...jobPageQuery },
    requiredQuery: ['topic', 'state'],
    response: schemas.listedJobs,
    rule,
    showsRecords: true,
    run: showJobs,
  }),
  'GET /api/v1/groups/:name/job': read({
    id: 'showJob',
    summary: 'A job by its id, with the first bytes of its key and value',
    description: 'Needs Describe on the group and Read on the topic. It also finds a dead job that can be retried.',
    query: { topic: string(), id: string() },
    requiredQuery: ['topic', 'id'],
    response: schemas.jobById,
    rule,
    showsRecords: true,
    run: showJob,
  }),
  'GET /api/v1/groups/:name/history': read({
    id: 'listHistory',
    summary: 'The jobs of a queue that have ended, newest first, with excerpts',
    description: 'Needs Describe on the group and Read on the topic. A page may be short and still have a `next`.',
    query: { topic: string(), state: oneOf(endStates), ...jobPageQuery },
    requiredQuery: ['topic'],
    response: schemas.jobHistory,
    rule,
    showsRecords: true,
    run: showHistory,
  }),
  'GET /api/v1/summaries/schedules': read({
    id: 'listScheduleSummaries',
    summary: 'Schedules, by topic and name',
    description: 'Only those of the topics that the client may describe are listed or counted.',
    query: { contains, topic: string('Only the schedules of this topic.'), ...window },
    response: scheduleList,
    rule,
    run: (seen, { query }) => listSchedules(seen, query),
  }),
}

function carryOut<T extends object>(gateway: Gateway, work: (context: RequestContext) => Promise<Done<T>>) {
  return resultOf<T>(gateway.withContext('admin', work))
}

function showRetention(seen: CallerView, call: ReadCall) {
  const query = parametersIn(call.query, ['ms', 'bytes'])
  // Kafka's limits reach 2^63, far beyond any record's age or any log's size.
  const limitIn = (name: 'ms' | 'bytes') =>
    /^\d{16,19}$/.test(query[name] ?? '') ? -1 : integerIn(query[name], name, -1)
  const rules = { retentionMs: limitIn('ms'), retentionBytes: limitIn('bytes') }
  return carryOut(seen.gateway(), context => previewRetention(context, lagDepsOf(seen), call.params.name, rules))
}

function showTrim(seen: CallerView, call: ReadCall) {
  const query = parametersIn(call.query, ['to', 'value', 'partitions'])
  const wanted = { target: targetIn(query, trimTargets), indexes: indexesIn(query.partitions) }
  return carryOut(seen.gateway(), context => previewTrim(context, call.params.name, wanted))
}

function showReset(seen: CallerView, call: ReadCall) {
  const query = parametersIn(call.query, ['to', 'value', 'topic', 'partitions'])
  const asked = { target: targetIn(query, targetNames), topic: query.topic, indexes: indexesIn(query.partitions) }
  if (asked.indexes !== undefined && asked.topic === undefined) throw wrongField('partitions', 'needs a topic')
  return carryOut(seen.gateway(), context => previewReset(context, lagDepsOf(seen), call.params.name, asked))
}

function jobPageIn({ limit = '50', after }: { readonly limit?: string; readonly after?: string }) {
  const resumeAt = after === undefined ? null : parsePageCursor(after)
  if (after !== undefined && resumeAt === null) throw wrongField('after', 'must be the `next` of the previous page')
  return { limit: integerIn(limit, 'limit', 1, 500), resumeAt }
}

function showJobs(seen: CallerView, call: ReadCall) {
  const query = parametersIn(call.query, ['topic', 'state', 'limit', 'after'])
  const state = listedStates.find(known => known === query.state)
  if (state === undefined) throw wrongField('state', `must be one of ${listedStates.join(', ')}`)
  const page = { state, ...jobPageIn(query) }
  return resultOf(seen.queues().list(call.params.name, textIn(query.topic, 'topic'), page))
}

function showJob(seen: CallerView, call: ReadCall) {
  const { topic, id } = parametersIn(call.query, ['topic', 'id'])
  return resultOf(shownJob(seen.queues(), call.params.name, { topic: textIn(topic, 'topic'), id: textIn(id, 'id') }))
}

function showHistory(seen: CallerView, call: ReadCall) {
  const { topic, limit = '50', after, ...query } = parametersIn(call.query, ['topic', 'state', 'limit', 'after'])
  const state = endStates.find(known => known === query.state)
  if (state !== query.state) throw wrongField('state', `must be ${endStates.join(' or ')}`)
  const asked = { topic: textIn(topic, 'topic'), state, limit: integerIn(limit, 'limit', 1, 500), after }
  return resultOf(shownHistory(seen.queues(), call.params.name, asked))
}

function showDead(seen: CallerView, call: ReadCall) {
  const page = jobPageIn(parametersIn(call.query, ['limit', 'after']))
  return resultOf(seen.queues().deadJobs(call.params.name, page))
}

async function create({ gateway, body }: WriteCall): Promise<Reply> {
  const given = objectIn(body, 'the body', ['name', 'partitions', 'replicationFactor', 'configs'])
  const { partitions, replicationFactor: factor } = given
  const configs = given.configs ?? {}
  const asked = {
    name: textIn(given.name, 'name'),
    partitions: partitions == null ? undefined : wholeIn(partitions, 'partitions', 1, int32Max),
    replicationFactor: factor == null ? undefined : wholeIn(factor, 'replicationFactor', 1, int16Max),
    configs: Object.entries(objectIn(configs, 'configs', Object.keys(configs).slice(0, configsMax))).map(
      ([name, value]) => ({ name, value: textIn(value, `the config ${name.slice(0, 100)}`) }),
    ),
  }
  const { id } = await carryOut(gateway, context => createIfCurrent(context, asked))
  return { status: 201, body: { name: asked.name, id }, logged: { topic: asked.name } }
}

function topicIn(name: string, id: unknown): SeenTopic {
  return { name, id: id === undefined ? undefined : textIn(id, 'id') }
}

async function removeTopic({ gateway, name, body }: WriteCall): Promise<Reply> {
  const topic = topicIn(name, objectIn(body ?? {}, 'the body', ['id']).id)
  return { status: 200, body: await carryOut(gateway, context => deleteSeenTopic(context, topic)) }
}

async function grow({ gateway, name, body }: WriteCall): Promise<Reply> {
  const given = objectIn(body, 'the body', ['id', 'count'])
  const topic = topicIn(name, given.id)
  const count = wholeIn(given.count, 'count', 1, int32Max)
  await carryOut(gateway, context => growTopic(context, topic, count))
  return { status: 200, body: {}, logged: { partitions: count } }
}

async function configure({ gateway, name, body }: WriteCall): Promise<Reply> {
  const given = objectIn(body, 'the body', ['id', 'changes'])
  const topic = topicIn(name, given.id)
  const changes = listIn(given.changes, 'changes', configsMax).map((one, i): ConfigChange => {
    const at = `changes[${i}]`
    const { name, from, to } = objectIn(one, at, ['name', 'from', 'to'])
    return {
      name: textIn(name, `${at}.name`),
      from: textOrNullIn(from, `${at}.from`),
      to: textOrNullIn(to, `${at}.to`),
    }
  })
  await carryOut(gateway, context => changeConfigs(context, topic, changes))
  return { status: 200, body: {}, logged: { configs: changes.map(change => change.name.slice(0, 100)) } }
}

async function trim({ gateway, name, body }: WriteCall): Promise<Reply> {
  const given = objectIn(body, 'the body', ['id', 'partitions'])
  const topic = topicIn(name, given.id)
  const cuts = listIn(given.partitions, 'partitions', partitionsMax).map((one, i): Cut => {
    const at = `partitions[${i}]`
    const { partition, before } = objectIn(one, at, ['partition', 'before', 'start', 'end'])
    return { partition: wholeIn(partition, `${at}.partition`, 0), before: wholeIn(before, `${at}.before`, 0) }
  })
  await carryOut(gateway, context => trimTopic(context, topic, cuts))
  return { status: 200, body: {}, logged: { partitions: cuts.length } }
}

async function reset({ gateway, seen, name, body }: WriteCall): Promise<Reply> {
  const moves = listIn(objectIn(body, 'the body', ['moves', 'members']).moves, 'moves', partitionsMax).map(moveIn)
  const deps = lagDepsOf(seen())
  await carryOut(gateway, context => resetGroup(context, deps, name, moves))
  return { status: 200, body: {}, logged: { positions: moves.length } }
}

function moveIn(given: unknown, index: number): Move {
  const at = `moves[${index}]`
  const move = objectIn(given, at, ['topic', 'topicId', 'partition', 'from', 'to', 'start', 'end'])
  return {
    topic: textIn(move.topic, `${at}.topic`),
    topicId: textIn(move.topicId, `${at}.topicId`),
    partition: wholeIn(move.partition, `${at}.partition`, 0),
    from: move.from === null ? null : wholeIn(move.from, `${at}.from`, -Number.MAX_SAFE_INTEGER),
    to: wholeIn(move.to, `${at}.to`, 0),
  }
}

async function removeGroup({ gateway, name, body }: WriteCall): Promise<Reply> {
  objectIn(body ?? {}, 'the body', [])
  return { status: 200, body: await carryOut(gateway, context => deleteGroup(context, name)) }
}
