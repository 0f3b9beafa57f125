/** The rows of the console's topic and group lists, and the summary at the top of each topic's or group's page. */

import type { AssembledBroker } from '../../../assembly/broker.ts'
import {
  accessRules,
  clusterResource,
  clusterRule,
  permits,
  topicRules,
} from '../../../broker/access/api-permissions.ts'
import { accessRefusal, resourceTypes } from '../../../broker/admin/config-resources.ts'
import { whyNotTrimmed } from '../../../broker/handlers/delete-records.ts'
import type { RequestContext } from '../../../broker/request/context.ts'
import { isLinked } from '../../../config/topic-link.ts'
import type { ListedGroup } from '../../../coordinator/groups/model/requests.ts'
import { groupConfigOf } from '../../../engine/api/group-configs.ts'
import type { Topic } from '../../../engine/api/storage.ts'
import { Turns } from '../../../io/turns.ts'
import { extentsOf, sizeOf, summaryOf } from '../../../services/gateway/admin/extents.ts'
import { GroupLagCache } from '../../../services/gateway/admin/group-lag-cache.ts'
import { groupLags, groupPositions, type LagDeps } from '../../../services/gateway/admin/group-lags.ts'
import type {
  GroupDetails,
  GroupLag,
  GroupSummaries,
  PartitionSummaries,
  TopicDetails,
  TopicSummaries,
  TopicSummary,
} from '../../../services/gateway/admin/types.ts'
import { measuredGroups } from '../../../services/gateway/measured-groups.ts'
import { done } from '../../../services/gateway/requests.ts'
import { linkSummaryOf } from '../../../services/links/summary.ts'
import type { ScheduleList } from '../../../services/queues/schedules/types.ts'
import { known, type TableFigures } from '../../../services/tables/figures.ts'
import { keyOfCaller } from '../../auth/caller.ts'
import type { Query } from '../paging.ts'
import { HttpProblem } from '../problem.ts'
import { choiceIn, flagIn, parametersIn } from '../query.ts'
import type { CallerView } from '../subject.ts'
import { resultOf, windowIn, within } from './asked.ts'

export const topicOrders = bothWays([
  'name',
  'partitions',
  'bytes',
  'records',
  'recordsInPerSecond',
  'bytesInPerSecond',
  'bytesOutPerSecond',
  'lastWriteMs',
  'lag',
])
export const groupOrders = bothWays(['name', 'members', 'lag', 'lagSeconds'])
export const groupKinds = ['all', 'consumers', 'queues'] as const

/** The most groups named in a topic's row, and the most topics named in a group's row. */
const namedInRowMax = 3

export function lagDepsOf(seen: CallerView): LagDeps {
  return { overview: seen.see(), queues: seen.queues(), clock: seen.clock, node: seen.engine() }
}

export async function listTopics(seen: CallerView, given: Query): Promise<TopicSummaries> {
  const query = parametersIn(given, ['contains', 'internal', 'sort', 'recent', 'skip', 'limit'])
  const window = windowIn(query)
  const order = choiceIn(query.sort, 'sort', topicOrders)
  const withInternal = flagIn(query.internal, 'internal')
  const matches = matcherOf(query.contains)
  const all = seen
    .see()
    .topics()
    .filter(({ name, internal }) => (withInternal || !internal) && matches(name))
  // When sorting by name, only the topics on the page need to be summarized.
  const isByName = order === 'name' || order === '-name'
  const { rows, groupsComplete } = await summarize(
    seen,
    isByName ? within(byName(all, order), window) : all,
    flagIn(query.recent, 'recent'),
  )
  const topics = isByName ? rows : within(rows.sort(byFigure(order)), window)
  const facts = await fromContext(seen, ({ deps: { access, configs }, principal }) => ({
    mayCreate:
      permits(access, principal, clusterRule('CREATE'), clusterResource) ||
      (access.checkAny?.(principal, accessRules.createTopics) ?? true),
    hasStore: configs.hasStore,
  }))
  return { topics, total: all.length, groupsComplete, ...facts }
}

export async function describeTopic(seen: CallerView, name: string, query: Query): Promise<TopicDetails> {
  const acceptsRecent = flagIn(parametersIn(query, ['recent']).recent, 'recent')
  const topic = await topicOf(seen, name)
  const { rows, groupsComplete } = await summarize(seen, [topic], acceptsRecent)
  const gateway = seen.gateway()
  const [link] = await seen.broker().links.describe([topic])
  const table = (await seen.broker().tableReports.of([topic])).get(topic.id)
  const isCopy = isLinked(topic.settings)
  const may = {
    produce: !topic.internal && !isCopy && gateway.permits(accessRules.produce, name),
    addPartitions: !isCopy && gateway.permits(accessRules.createPartitions, name),
    delete: gateway.permits(accessRules.deleteTopics, name),
  }
  return {
    ...(rows[0] as TopicSummary),
    groupsComplete,
    may,
    trimmable: whyNotTrimmed(topic) === null,
    ...(link && { link: linkSummaryOf(link) }),
    ...(table && { table: tableSummaryOf(table) }),
  }
}

const tableSummaryOf = ({ rows, bytes, lag, behindMs, errorRows, missedOffsets, problem }: TableFigures) => ({
  rows: known(rows),
  bytes: known(bytes),
  lag: known(lag),
  behindMs: known(behindMs),
  errorRows: known(errorRows),
  missedOffsets: known(missedOffsets),
  problem,
})

export async function listPartitions(seen: CallerView, name: string, query: Query): Promise<PartitionSummaries> {
  const window = windowIn(parametersIn(query, ['skip', 'limit']))
  const { partitions, settings, replicationFactor } = await topicOf(seen, name)
  const page = within(partitions, window)
  const extents = await extentsOf(lagDepsOf(seen), page)
  return {
    partitions: page.map(partition => summaryOf(partition, extents)),
    replicationFactor: settings.flush === 'store' ? null : replicationFactor,
    total: partitions.length,
  }
}

export async function listGroups(seen: CallerView, given: Query): Promise<GroupSummaries> {
  const query = parametersIn(given, ['contains', 'kind', 'topic', 'sort', 'recent', 'skip', 'limit'])
  const window = windowIn(query)
  const order = choiceIn(query.sort, 'sort', groupOrders)
  const kind = choiceIn(query.kind, 'kind', groupKinds)
  const matches = matcherOf(query.contains)
  const { isComplete, groups } = await seen.see().allGroups()
  const all = groups.filter(
    ({ groupId, type }) => matches(groupId) && (kind === 'all' || (type === 'share') === (kind === 'queues')),
  )
  const { topic } = query
  const acceptsRecent = flagIn(query.recent, 'recent')
  const isByName = order === 'name' || order === '-name'
  if (topic === undefined && isByName) {
    const page = await lagsOf(seen, within(byName(all, order), window), acceptsRecent)
    return { groups: await groupRows(seen, page), total: all.length, complete: isComplete }
  }
  const { measured, rest } = measuredGroups(all)
  const lags = await lagsOf(seen, measured, acceptsRecent)
  const matching = topic === undefined ? lags : lags.flatMap(group => inTopic(group, topic) ?? [])
  const rows = isByName ? byName(matching, order) : matching.sort(byGroupFigure(order))
  const complete = isComplete && rest.length === 0 && (topic === undefined || lags.every(isReported))
  // The groups that were not measured come last. Only those on this page are measured now.
  const ordered = topic === undefined ? [...rows, ...rest] : rows
  const page = within<GroupLag | ListedGroup>(ordered, window)
  const unmeasured = page.filter(one => 'groupId' in one)
  const shown = [...page.filter(one => 'id' in one), ...(await lagsOf(seen, unmeasured, acceptsRecent))]
  return { groups: await groupRows(seen, shown), total: ordered.length, complete }
}

export async function describeGroup(seen: CallerView, id: string): Promise<GroupDetails> {
  const group = await groupPositions(lagDepsOf(seen), id)
  if (group === 'LOADING')
    throw new HttpProblem(
      'NOT_READY',
      "the group's coordinator is loading or does not respond",
      'try again in a moment',
    )
  if (group === null)
    throw new HttpProblem('UNKNOWN_GROUP', `there is no group '${id.slice(0, 250)}'`, '/api/v1/groups lists them all')
  const gateway = seen.gateway()
  const { letters, isPaused, pause } = await fromContext(seen, context => ({
    letters: groupConfigOf(context.deps, id).share.deadLetters,
    isPaused: isPausedQueue(context, group),
    pause: accessRefusal(context, resourceTypes.group, id, 'ALTER_CONFIGS') === null,
  }))
  const isShown =
    group.type === 'share' &&
    letters !== null &&
    (letters.isOwn || gateway.permits(accessRules.metadata, letters.topic))
  const may = {
    read: gateway.permits(accessRules.offsetCommit, id),
    readTopic: group.topics.some(({ topic }) => gateway.permits(topicRules.read, topic)),
    pause,
    seeLetters: letters !== null && gateway.topic(letters.topic).error === 'NONE',
    delete: gateway.permits(accessRules.deleteGroups, id),
  }
  return { ...group, deadLetterTopic: isShown ? letters.topic : null, isPaused, may }
}

export async function listSchedules(seen: CallerView, given: Query): Promise<ScheduleList> {
  const query = parametersIn(given, ['contains', 'topic', 'skip', 'limit'])
  const window = windowIn(query)
  const matches = matcherOf(query.contains)
  const gateway = seen.gateway()
  const all = (await resultOf(gateway.schedules.list(query.topic))).schedules.filter(({ name }) => matches(name))
  const mayRemove = (topic: string) => gateway.permits(accessRules.produce, topic)
  return { schedules: within(all, window).map(one => ({ ...one, mayRemove: mayRemove(one.topic) })), total: all.length }
}

async function summarize(seen: CallerView, topics: readonly Topic[], acceptsRecent: boolean) {
  const deps = lagDepsOf(seen)
  const partitions = topics.flatMap(topic => topic.partitions)
  const [extents, activity, { readers, groupsComplete }] = await Promise.all([
    extentsOf(deps, partitions),
    seen.broker().activity.ofTopics(topics),
    readersOf(seen, acceptsRecent),
  ])
  const rows: TopicSummary[] = []
  const turns = new Turns(seen.clock)
  for (const topic of topics) {
    const reading = readers.get(topic.name) ?? []
    const groups = reading.map(({ id, lag, lagSeconds }) => ({ id, lag, lagSeconds }))
    groups.sort(byFigure<'lag'>('-lag'))
    const size = sizeOf(topic, extents)
    // The group that reads a partition without a leader may be the one that is furthest behind.
    const isUnknown = size.unavailable > 0 && groups.some(({ lag }) => lag === null)
    const { lag = null, lagSeconds = null } = (isUnknown ? undefined : groups[0]) ?? {}
    const rates = activity.get(topic.id) ?? noActivity
    const named = groups.slice(0, namedInRowMax)
    const recordsWithoutCommit = reading.reduce<number | null>(
      (most, { recordsWithoutCommit: one }) => (most === null || one === null ? null : Math.max(most, one)),
      0,
    )
    rows.push({ ...size, ...rates, groups: named, groupCount: groups.length, lag, lagSeconds, recordsWithoutCommit })
    if (turns.isOver(topic.partitions.length)) await turns.next()
  }
  return { rows, groupsComplete }
}

const noActivity = { recordsInPerSecond: null, bytesInPerSecond: null, bytesOutPerSecond: null, lastWriteMs: null }

/** The consumer groups and their lag, by topic. */
async function readersOf(seen: CallerView, acceptsRecent: boolean) {
  const { isComplete, groups } = await seen.see().allGroups()
  const { measured, rest } = measuredGroups(groups)
  const lags = await lagsOf(seen, measured, acceptsRecent)
  const pairs = lags.flatMap(({ id, topics }) => topics.map(one => ({ id, ...one })))
  return {
    readers: Map.groupBy(pairs, ({ topic }) => topic),
    groupsComplete: isComplete && rest.length === 0 && lags.every(isReported),
  }
}

const recentLags = new WeakMap<AssembledBroker, GroupLagCache>()

function lagsOf(seen: CallerView, listed: readonly ListedGroup[], acceptsRecent: boolean): Promise<GroupLag[]> {
  const deps = lagDepsOf(seen)
  const recent = recentLags.get(seen.broker()) ?? new GroupLagCache()
  recentLags.set(seen.broker(), recent)
  return recent.of({
    caller: keyOfCaller(seen.caller),
    listed,
    maySee: topic => deps.overview.topic(topic) !== null,
    acceptsRecent,
    nowMs: seen.clock.monotonicMs(),
    ask: groups => groupLags(deps, groups),
  })
}

const isReported = ({ members }: GroupLag) => members !== null

/** Restricts a group's lag to one topic. Returns null if the group does not read that topic. */
function inTopic(group: GroupLag, name: string): GroupLag | null {
  const one = group.topics.find(({ topic }) => topic === name)
  if (one === undefined) return null
  const { topic: _, ...lag } = one
  return { ...group, topics: [one], ...lag }
}

async function groupRows(seen: CallerView, groups: readonly GroupLag[]): Promise<GroupSummaries['groups']> {
  const rowOf = (context: RequestContext, group: GroupLag) => {
    const topics = group.topics.toSorted(byFigure<'lag'>('-lag')).slice(0, namedInRowMax)
    return { ...group, topics, topicCount: group.topics.length, isPaused: isPausedQueue(context, group) }
  }
  return (await fromContext(seen, context => ({ rows: groups.map(group => rowOf(context, group)) }))).rows
}

/** Read from the metadata, so that a queue can be resumed while one of its leaders does not respond. */
const isPausedQueue = ({ deps }: RequestContext, { id, type }: Pick<GroupLag, 'id' | 'type'>) =>
  type === 'share' && groupConfigOf(deps, id).share.isPaused

/** Each sort key, and its descending form with a leading minus. */
function bothWays<const Name extends string>(names: readonly Name[]): readonly (Name | `-${Name}`)[] {
  return names.flatMap(name => [name, `-${name}` as const])
}

const byName = <T>(ascending: readonly T[], order: 'name' | '-name') =>
  order === 'name' ? ascending : ascending.toReversed()

/** A comparator for a numeric field. Null values sort last in both directions. */
function byFigure<Name extends string>(order: Name | `-${Name}`) {
  const [name, sign] = order.startsWith('-') ? [order.slice(1) as Name, -1] : [order as Name, 1]
  return ({ [name]: a }: Record<Name, number | null>, { [name]: b }: Record<Name, number | null>) =>
    a === null || b === null ? Number(a === null) - Number(b === null) : sign * (a - b)
}

/** Records without a commit count as lag here, so that a stuck group is not listed behind those that keep up. */
function byGroupFigure(order: Exclude<(typeof groupOrders)[number], 'name' | '-name'>) {
  const compare = byFigure<'members' | 'lag' | 'lagSeconds'>(order)
  const figuresOf = ({ members, lag, lagSeconds, recordsWithoutCommit: more }: GroupLag) => ({
    members,
    lag: more ? (lag ?? 0) + more : lag,
    lagSeconds,
  })
  return (a: GroupLag, b: GroupLag) => compare(figuresOf(a), figuresOf(b))
}

function matcherOf(contains = ''): (name: string) => boolean {
  const wanted = contains.toLowerCase()
  return name => name.toLowerCase().includes(wanted)
}

/** Looks up a topic by name, even one that another node has just created. */
async function topicOf(seen: CallerView, name: string): Promise<Topic> {
  return (await resultOf(seen.gateway().find(name))).topic
}

function fromContext<T extends object>(seen: CallerView, read: (context: RequestContext) => T) {
  return resultOf<T>(seen.gateway().withContext('describe', async context => ({ ...done, ...read(context) })))
}
