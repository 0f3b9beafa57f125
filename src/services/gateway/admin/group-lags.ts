/**
 * Positions and lag of groups of every type. Only resources that the caller may describe are shown or counted. If a
 * partition's leader does not respond, every sum that includes the partition is unknown.
 */

import { forEachConcurrently } from '../../../base/concurrently.ts'
import type { LookupBudget } from '../../../broker/records/record-timestamp-cache.ts'
import type { DescribedGroup, ListedGroup } from '../../../coordinator/groups/model/requests.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import type { PartitionApi } from '../../../engine/api/storage.ts'
import type { Clock } from '../../../io/clock.ts'
import { nextTurn } from '../../../io/turns.ts'
import { within } from '../../../io/waits.ts'
import { consumerAssignment } from '../../../wire/groups/consumer-protocol.ts'
import type { DescribedQueue, Scrape } from '../../queues/model/api.ts'
import { type ShownCounts, type ShownQueue, shownQueues } from '../../queues/model/counts.ts'
import type { GroupView } from '../group-view.ts'
import { lagIn } from '../lag.ts'
import { type ExtentDeps, type Extents, extentsOf, sumOf } from './extents.ts'
import { queueLag, totalLag, unknownLag } from './total-lag.ts'
import type { ConsumerLag, GroupDetails, GroupLag, JobCounts, Lag, Member, Position, TopicPositions } from './types.ts'
import { type ByTopic, partitionsWithoutCommit, recordsIn } from './without-commit.ts'

export interface LagDeps extends ExtentDeps {
  readonly queues: { describe(groupId: string, topic?: string, scrape?: Scrape): Promise<Done<DescribedQueue>> }
  readonly clock: Clock
}

/** A group's state as reported by its coordinator and, for a queue, by the partition leaders. */
interface Reported {
  readonly view: GroupView
  readonly members: readonly Member[]
  readonly queues: readonly ShownQueue[]
  /** Whether the queue also has topics that the caller may not describe. */
  readonly hasHiddenTopics: boolean
  /** The partitions in which the group has a position, those that are assigned to a member, and `withoutCommit`. */
  readonly partitions: ByTopic
  readonly withoutCommit: ByTopic
}

export const positionsMax = 10_000
/**
 * Maximum number of record timestamp lookups per call, for all groups together. Each may read from disk; the results
 * are cached.
 */
const lookupsMax = 500
const groupsAtOnce = 16
const groupsPerPause = 50
/** Time limit for querying the groups' coordinators. Groups without a response by then are shown with unknown lag. */
const listMsMax = 3_000
const leaderWaitMs = 1_500
const unknownTotals: ConsumerLag = { ...unknownLag, recordsWithoutCommit: null }

/** Returns each group's lag, in the order of `listed`. */
export async function groupLags(deps: LagDeps, listed: readonly ListedGroup[]): Promise<GroupLag[]> {
  const reports = new Map<string, Reported>()
  const lookups = { left: lookupsMax }
  let isOver = false
  const asking = forEachConcurrently(groupsAtOnce, listed.entries(), async ([i, { groupId }]) => {
    if (isOver) return
    if (i % groupsPerPause >= groupsPerPause - groupsAtOnce) await nextTurn(deps.clock)
    const reported = await report(deps, groupId, lookups)
    if (!isOver && reported !== null && reported !== 'LOADING') reports.set(groupId, reported)
  })
  const asked = asking.then(() => 'asked')
  await within(deps.clock, listMsMax, asked)
  isOver = true
  const extents = await extentsOf(deps, [...new Set([...reports.values()].flatMap(partitionsOf))])
  return listed.map(({ groupId: id, type, state }) => {
    const reported = reports.get(id)
    if (reported === undefined) return { id, type, state, members: null, topics: [], jobs: null, ...unknownTotals }
    const topics = positionsOf(reported, extents)
    return {
      id,
      type,
      state,
      members: reported.members.length,
      topics: topics.map(({ positions: _positions, jobs: _jobs, problem: _problem, ...lag }) => lag),
      ...groupTotalsOf(reported, topics),
    }
  })
}

/** Returns a group's members and positions. Null if the group does not exist or the caller may not describe it. */
export async function groupPositions(
  deps: LagDeps,
  id: string,
): Promise<Omit<GroupDetails, 'may' | 'deadLetterTopic' | 'isPaused'> | 'LOADING' | null> {
  const reported = await report(deps, id, { left: lookupsMax })
  if (reported === null || reported === 'LOADING') return reported
  const { view, members } = reported
  const { type = 'classic', state, protocol } = view.described
  const topics = positionsOf(reported, await extentsOf(deps, partitionsOf(reported)))
  return { id, type, state, protocol, members, topics, leftOut: view.leftOut, ...groupTotalsOf(reported, topics) }
}

async function report(deps: LagDeps, groupId: string, lookups: LookupBudget): Promise<Reported | 'LOADING' | null> {
  const { overview } = deps
  const view = await overview.group(groupId, { offsetsMax: positionsMax, lookups })
  if (view === null || view === 'LOADING') return view
  const isQueue = view.described.type === 'share'
  const counted = isQueue ? await deps.queues.describe(groupId, undefined, { waitMs: leaderWaitMs }) : null
  if (counted !== null && counted.error !== 'NONE') return counted.error === 'GROUP_ID_NOT_FOUND' ? null : 'LOADING'
  const members = membersOf(deps, view.described)
  const assigned = members
    .flatMap(({ assignment }) => assignment ?? [])
    .flatMap(({ topic, partitions }) => partitions.map(partition => ({ topic, partition })))
  const byTopic = Map.groupBy([...view.offsets, ...(counted?.partitions ?? []), ...assigned], ({ topic }) => topic)
  const withoutCommit = partitionsWithoutCommit(overview, view)
  const partitions = new Map<string, readonly PartitionApi[]>()
  for (const name of [...byTopic.keys()].sort()) {
    const indexes = new Set(byTopic.get(name)?.map(({ partition }) => partition))
    for (const { index } of withoutCommit.get(name) ?? []) indexes.add(index)
    const used = overview.topic(name)?.partitions.filter(({ index }) => indexes.has(index)) ?? []
    if (used.length > 0) partitions.set(name, used)
  }
  const queues = shownQueues(counted?.partitions ?? [])
  return { view, members, queues, hasHiddenTopics: counted?.hasHiddenTopics === true, partitions, withoutCommit }
}

function membersOf({ overview }: LagDeps, { type = 'classic', protocolType, members }: DescribedGroup): Member[] {
  const hasAssignments = type !== 'classic' || protocolType === 'consumer'
  return members.map(({ memberId: id, instanceId, clientId, clientHost, assignment: bytes, isStopped }) => {
    const assignment = hasAssignments ? consumerAssignment(bytes) : null
    const visible = assignment?.filter(({ topic }) => overview.topic(topic) !== null) ?? null
    return {
      id,
      instanceId,
      clientId,
      clientHost: clientHost.replace(/^\//, ''),
      assignment: visible,
      ...(isStopped && { stopped: true }),
    }
  })
}

const partitionsOf = ({ partitions }: Reported) => [...partitions.values()].flat()

function positionsOf({ view, queues, partitions, withoutCommit }: Reported, extents: Extents): TopicPositions[] {
  const committed = Map.groupBy(view.offsets, ({ topic }) => topic)
  const queueOf = new Map(queues.map(queue => [queue.topic, queue]))
  return Array.from(partitions, ([topic, used]) => {
    const queue = queueOf.get(topic)
    const offsets = new Map(committed.get(topic)?.map(one => [one.partition, one]))
    const lacking = new Set(withoutCommit.get(topic))
    const positions = used.map((log): Position => {
      const extent = extents.get(log)
      const place = {
        partition: log.index,
        start: extent?.logStartOffset ?? null,
        end: extent?.highWatermark ?? null,
        recordsWithoutCommit: lacking.has(log) ? recordsIn([log], extents) : 0,
      }
      const counts = queue?.partitions[log.index]
      if (counts !== undefined)
        return { ...place, offset: counts.startOffset, jobs: jobsOf([counts]), ...queueLag(counts) }
      const { offset = null, lagSeconds = null } = offsets.get(log.index) ?? {}
      if (offset === null || extent === undefined) return { ...place, offset, jobs: null, ...unknownLag }
      // Unlike in Kafka's tools, deleted records do not count: the group will never get them.
      const lag = lagIn(extent, offset, 'withoutDeleted')
      return { ...place, offset, jobs: null, lag, lagSeconds: lag === 0 ? 0 : lagSeconds }
    })
    const problem = queue?.deadLetterProblem ?? queue?.partitions.find(one => one.problem !== null)?.problem ?? null
    // As in Kafka's tools, a partition without a committed offset adds nothing: the consumer may start at either end.
    const counted = positions.filter(({ offset, jobs }) => offset !== null || jobs !== null)
    const jobs = queue === undefined ? null : jobsOf([queue])
    const recordsWithoutCommit = view.leftOut > 0 ? null : recordsIn([...lacking], extents)
    return { topic, positions, jobs, problem, ...totalLag(counted), recordsWithoutCommit }
  })
}

function groupTotalsOf(
  { view, queues, hasHiddenTopics }: Reported,
  topics: readonly TopicPositions[],
): Pick<GroupLag, 'jobs' | keyof ConsumerLag> {
  const jobs = view.described.type === 'share' ? jobsOf(queues, hasHiddenTopics) : null
  if (view.leftOut > 0 || hasHiddenTopics) return { jobs, ...unknownTotals }
  return { jobs, ...lagOver(topics), recordsWithoutCommit: sumOf(topics.map(one => one.recordsWithoutCommit)) }
}

function lagOver(topics: readonly TopicPositions[]): Lag {
  return totalLag(
    topics.filter(({ positions, jobs }) => jobs !== null || positions.some(({ offset }) => offset !== null)),
  )
}

function jobsOf(all: readonly ShownCounts[], isPartial = false): JobCounts {
  const sum = (name: keyof JobCounts) => (isPartial ? null : sumOf(all.map(counts => counts[name])))
  return {
    ready: sum('ready'),
    locked: sum('locked'),
    delayed: sum('delayed'),
    blocked: sum('blocked'),
    completed: sum('completed'),
    dead: sum('dead'),
    expired: sum('expired'),
    deadLettersWaiting: sum('deadLettersWaiting'),
  }
}
