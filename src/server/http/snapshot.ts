/**
 * The data for one metrics scrape. It is gathered in small steps, so that requests are served in between.
 *
 * At most `tidelog.metrics.series.max` series belong to individual groups and partitions. Groups come first, because no
 * other node reports them, then queues, then topics. Each kind is taken in name order, with internal topics last.
 * Anything beyond the limit is counted as left out, but is still part of the totals.
 *
 * In a cluster, each node reports the partitions that it leads and the groups that it coordinates, so sums over all
 * nodes are correct.
 */

import { hasBrokerRole } from '../../cluster/eligibility.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'
import { viewCluster } from '../../engine/health/cluster-view.ts'
import type { Tiering } from '../../engine/tiering/tiering.ts'
import { Turns } from '../../io/turns.ts'
import { type ExtentDeps, extentsOf } from '../../services/gateway/admin/extents.ts'
import { partitionsWithoutCommit, recordsIn } from '../../services/gateway/admin/without-commit.ts'
import type { GroupView } from '../../services/gateway/group-view.ts'
import { measuredGroups } from '../../services/gateway/measured-groups.ts'
import type { BrokerOverview } from '../../services/gateway/overview.ts'
import { labelText } from './metric.ts'
import { gatherQueues } from './queue-snapshot.ts'
import type { ReportedTopic, Snapshot, TieringTotals } from './snapshot-types.ts'
import type { NodeAccess } from './subject.ts'

/**
 * The most record timestamps that one scrape looks up to compute lag in seconds. Each lookup costs at most one disk
 * read, and the results are cached.
 */
export const lookupsMax = 200

/** The approximate number of metric series that one partition, topic, group or committed offset adds to a scrape. */
export const linesOfOne = { partition: 8, topic: 5, group: 3, offset: 3 }

type Partition = Topic['partitions'][number]

export async function takeSnapshot(subject: NodeAccess): Promise<Snapshot> {
  const engine = subject.engine()
  const [disk] = await engine.logDirs()
  await engine.health.countReplicas()
  const turns = new Turns(subject.clock)
  const all = engine.topics()
  const overview = subject.broker().ownOverview()
  const { seriesMax, hasTopic } = overview.shownMetrics
  const { linesLeft, measured, rest, ...groups } = await gatherGroups(overview, turns)
  const shareGroups = measured.flatMap(({ type, groupId }) => (type === 'share' ? groupId : []))
  const queues = await gatherQueues(subject, shareGroups, linesLeft)
  const brokers = await brokersReportedBy(engine, overview)
  const isToldHere = toldBy(engine, brokers !== null)
  const wanted = all.filter(({ name }) => hasTopic(name)).flatMap(topic => reportedTopicOf(topic, isToldHere) ?? [])
  const topics = topicsWithinLimit(wanted, linesLeft - queues.lines)
  return {
    subject,
    requests: subject.broker().requests,
    figures: engine.figures(),
    nodeId: engine.nodeId,
    cluster: viewCluster(engine, all, 0),
    brokers,
    disk: disk ?? null,
    topicCount: all.length,
    partitionCount: countPartitions(all),
    storedBytes: await storedBytesOf(all, turns),
    tiering: engine.tiering,
    storeUse: engine.tiering && subject.broker().activity.storeUse,
    diskless: engine.diskless?.figures ?? null,
    tieringTotals:
      engine.tiering === null
        ? null
        : await tieringTotalsOf(engine.tiering, all, isToldHere, subject.clock.nowMs(), turns),
    storePrices: overview.storePrices,
    topics,
    partitions: topics.flatMap(({ name: topic, partitions }) =>
      partitions.map(of => ({ labels: labelText({ topic, partition: of.index }), of })),
    ),
    offsets: groups.groups.flatMap(({ described: { groupId: consumergroup }, offsets }) =>
      offsets.map(of => ({ labels: labelText({ consumergroup, topic: of.topic, partition: of.partition }), of })),
    ),
    ...groups,
    withoutCommit: await gatherWithoutCommit({ overview, node: engine }, groups.groups, turns),
    queues,
    seriesMax,
    leftOut: {
      ...groups.leftOut,
      queues: queues.leftOut + rest.filter(({ type }) => type === 'share').length,
      partitions: countPartitions(wanted) - countPartitions(topics),
    },
  }
}

/**
 * Counts the brokers that are up, if this node reports for the cluster. The controller does. Among the nodes that have
 * none and reach each other, the one with the lowest id counts just those, so that no broker is counted twice.
 */
async function brokersReportedBy(storage: Storage, overview: BrokerOverview): Promise<number | null> {
  const self = storage.nodeId
  const { leaderId } = storage.quorum()
  const brokers = storage.nodes().filter(hasBrokerRole)
  if (leaderId >= 0) return leaderId === self ? brokers.filter(({ isUp }) => isUp).length : null
  const others = await overview.nodesWithoutController()
  if (others.some(nodeId => nodeId < self)) return null
  return brokers.filter(({ nodeId }) => nodeId === self || others.includes(nodeId)).length
}

/** Selects the partitions that this node reports: its own, and those without a leader if it reports for the cluster. */
function toldBy({ nodeId }: Storage, isForCluster: boolean): (partition: Partition) => boolean {
  return ({ leader }) => leader === nodeId || (leader < 0 && isForCluster)
}

export function reportedTopicOf(
  { name, internal, partitions }: Pick<Topic, 'name' | 'internal' | 'partitions'>,
  isToldHere: (partition: Partition) => boolean,
): ReportedTopic | null {
  const told = partitions.filter(isToldHere)
  const traffic = { recordsIn: 0, bytesIn: 0, bytesOut: 0 }
  for (const one of partitions) {
    traffic.recordsIn += one.traffic.recordsIn
    traffic.bytesIn += one.traffic.bytesIn
    traffic.bytesOut += one.traffic.bytesOut
  }
  if (told.length === 0 && traffic.bytesIn + traffic.bytesOut === 0) return null
  return { name, internal, partitions: told, count: told[0] === partitions[0] ? partitions.length : null, traffic }
}

/**
 * Selects the topics that fit into `linesMax`. A topic is included whole or not at all, and internal topics come last.
 */
export function topicsWithinLimit<T extends Pick<Topic, 'internal' | 'partitions'>>(
  topics: readonly T[],
  linesMax: number,
): readonly T[] {
  const inOrder = [...topics.filter(({ internal }) => !internal), ...topics.filter(({ internal }) => internal)]
  let left = linesMax
  return inOrder.filter(({ partitions }) => {
    const lines = linesOfOne.topic + partitions.length * linesOfOne.partition
    const fits = lines <= left
    if (fits) left -= lines
    return fits
  })
}

function countPartitions(topics: readonly Pick<Topic, 'partitions'>[]): number {
  return topics.reduce((sum, { partitions }) => sum + partitions.length, 0)
}

async function storedBytesOf(topics: readonly Topic[], turns: Turns): Promise<number> {
  let bytes = 0
  for (const { partitions } of topics) {
    for (const { storedBytes } of partitions) {
      bytes += storedBytes
      if (turns.isOver()) await turns.next()
    }
  }
  return bytes
}

async function tieringTotalsOf(
  tiering: Tiering,
  topics: readonly Topic[],
  isToldHere: (partition: Partition) => boolean,
  nowMs: number,
  turns: Turns,
): Promise<TieringTotals> {
  let bytes = 0
  let waitingBytes = 0
  let sinceMs = nowMs
  for (const { settings, partitions } of topics) {
    for (const partition of partitions) {
      if (turns.isOver()) await turns.next()
      if (!isToldHere(partition)) continue
      const share = tiering.shareOf(partition)
      bytes += share.uploadedBytes
      if (!settings.isTiered || share.waitingSinceMs === null) continue
      waitingBytes += share.waitingBytes
      sinceMs = Math.min(sinceMs, share.waitingSinceMs)
    }
  }
  tiering.noteRoom(bytes)
  return { bytes, waitingBytes, waitingSeconds: (nowMs - sinceMs) / 1000 }
}

async function gatherWithoutCommit(deps: ExtentDeps, groups: readonly GroupView[], turns: Turns) {
  const found: { labels: string; partitions: readonly Partition[] }[] = []
  const asked = new Set<Partition>()
  for (const group of groups) {
    for (const [topic, partitions] of partitionsWithoutCommit(deps.overview, group)) {
      found.push({ labels: labelText({ consumergroup: group.described.groupId, topic }), partitions })
      for (const partition of partitions) asked.add(partition)
    }
    if (turns.isOver(1 + group.offsets.length)) await turns.next()
  }
  const extents = await extentsOf(deps, [...asked])
  // A partition whose leader does not respond must not silence the alert for the others.
  const known = (partitions: readonly Partition[]) => partitions.filter(one => extents.has(one))
  return found
    .map(({ labels, partitions }) => ({ labels, of: recordsIn(known(partitions), extents) ?? 0 }))
    .filter(({ of }) => of > 0)
}

async function gatherGroups(overview: BrokerOverview, turns: Turns) {
  const { seriesMax, hasGroup } = overview.shownMetrics
  const listed = (await overview.groups()).groups
  const groups: GroupView[] = []
  const lookups = { left: lookupsMax }
  const { measured, rest } = measuredGroups(listed.filter(group => hasGroup(group.groupId)))
  const leftOut = { groups: rest.length, offsets: 0 }
  let linesLeft = seriesMax
  for (const { groupId } of measured) {
    const offsetsMax = Math.floor((linesLeft - linesOfOne.group) / linesOfOne.offset)
    if (offsetsMax <= 0) {
      leftOut.groups++
      continue
    }
    const group = await overview.group(groupId, { offsetsMax, lookups })
    if (group === null || group === 'LOADING') continue
    groups.push(group)
    linesLeft -= linesOfOne.group + group.offsets.length * linesOfOne.offset
    leftOut.offsets += group.leftOut
    if (turns.isOver(linesOfOne.group + group.offsets.length)) await turns.next()
  }
  return { listed, measured, rest, groups, leftOut, linesLeft }
}
