/** The routes that show and change topics, groups and queues. A preview is a GET, and its response is what the change takes. */
import type { OpenRule } from '../../../broker/access/api-permissions.ts'
import { deadJobs } from '../../../broker/gateway/admin/dead-jobs.ts'
import { deleteGroup, previewReset, resetGroup } from '../../../broker/gateway/admin/group-changes.ts'
import {
  createIfCurrent,
  deleteSeenTopic,
  growTopic,
  previewTrim,
  trimTopic,
} from '../../../broker/gateway/admin/topic-changes.ts'
import { changeConfigs, describeConfigs } from '../../../broker/gateway/admin/topic-configs.ts'
import type { ConfigChange, Cut, Move } from '../../../broker/gateway/admin/types.ts'
import type { Door } from '../../../broker/gateway/gateway.ts'
import type { Done } from '../../../broker/gateway/outcomes.ts'
import type { SeenTopic } from '../../../broker/gateway/requests.ts'
import type { RequestContext } from '../../../broker/request/context.ts'
import { integerIn, parametersIn } from '../query.ts'
import type { ReadCall, ReadRoutes } from '../read-route.ts'
import type { Seen } from '../subject.ts'
import { listIn, objectIn, textIn, wrongField } from '../writes/fields.ts'
import type { Reply, WriteCall, WriteRoutes } from '../writes/route.ts'
import { indexesIn, partitionsMax, resultOf, targetIn, targetNames, textOrNullIn, wholeIn } from './asked.ts'
import { describeGroup, describeTopic, lagPartsOf, listGroups, listPartitions, listTopics } from './summaries.ts'

const rule: OpenRule = { open: 'the ACLs of each topic and group are checked' }
const quotas = ['request_percentage'] as const

export const reads: ReadRoutes = {
  '/api/v1/summaries/topics': { rule, run: (seen, { query }) => listTopics(seen, query) },
  '/api/v1/summaries/topics/:name': { rule, run: (seen, { params, query }) => describeTopic(seen, params.name, query) },
  '/api/v1/topics/:name/partitions': {
    rule,
    run: (seen, { params, query }) => listPartitions(seen, params.name, query),
  },
  '/api/v1/topics/:name/configs': {
    rule,
    run: (seen, { params }) => carryOut(seen.gateway(), context => describeConfigs(context, params.name)),
  },
  '/api/v1/topics/:name/trim': { rule, run: showTrim },
  '/api/v1/summaries/groups': { rule, run: (seen, { query }) => listGroups(seen, query) },
  '/api/v1/summaries/groups/:name': { rule, run: (seen, { params }) => describeGroup(seen, params.name) },
  '/api/v1/groups/:name/reset': { rule, run: showReset },
  '/api/v1/groups/:name/dead': { rule, showsRecords: true, run: showDead },
}

export const writes: WriteRoutes = {
  'POST /api/v1/topics': { action: 'create topic', quotas, run: create },
  'DELETE /api/v1/topics/:name': { action: 'delete topic', quotas, run: removeTopic },
  'POST /api/v1/topics/:name/partitions': { action: 'add partitions', quotas, run: grow },
  'PATCH /api/v1/topics/:name/configs': { action: 'configure topic', quotas, run: configure },
  'POST /api/v1/topics/:name/trim': { action: 'trim topic', quotas, run: trim },
  'POST /api/v1/groups/:name/reset': { action: 'reset group', quotas, run: reset },
  'DELETE /api/v1/groups/:name': { action: 'delete group', quotas, run: removeGroup },
}

export const trimTargets = ['latest', 'time', 'offset'] as const
const configsMax = 100
const int16Max = 2 ** 15 - 1
const int32Max = 2 ** 31 - 1

function carryOut<T extends object>(gateway: Door, work: (context: RequestContext) => Promise<Done<T>>) {
  return resultOf<T>(gateway.withContext('admin', work))
}

function showTrim(seen: Seen, call: ReadCall) {
  const query = parametersIn(call.query, ['to', 'value', 'partitions'])
  const wanted = { target: targetIn(query, trimTargets), indexes: indexesIn(query.partitions) }
  return carryOut(seen.gateway(), context => previewTrim(context, call.params.name, wanted))
}

function showReset(seen: Seen, call: ReadCall) {
  const query = parametersIn(call.query, ['to', 'value', 'topic', 'partitions'])
  const asked = { target: targetIn(query, targetNames), topic: query.topic, indexes: indexesIn(query.partitions) }
  if (asked.indexes !== undefined && asked.topic === undefined) throw wrongField('partitions', 'needs a topic')
  return carryOut(seen.gateway(), context => previewReset(context, lagPartsOf(seen), call.params.name, asked))
}

function showDead(seen: Seen, call: ReadCall) {
  const { limit = '50', after } = parametersIn(call.query, ['limit', 'after'])
  const place = after === undefined ? undefined : /^(\d{1,9})-(\d{1,15})$/.exec(after)
  if (place === null) throw wrongField('after', 'must be the `next` of the previous page')
  const resumeAt = place === undefined ? null : { partition: Number(place[1]), offset: Number(place[2]) }
  const page = { limit: integerIn(limit, 'limit', 1, 500), resumeAt }
  const gateway = seen.gateway()
  return carryOut(gateway, context => deadJobs(context, gateway, call.params.name, page))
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
  const [topic, count] = [topicIn(name, given.id), wholeIn(given.count, 'count', 1, int32Max)]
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
  const parts = lagPartsOf(seen())
  await carryOut(gateway, context => resetGroup(context, parts, name, moves))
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
