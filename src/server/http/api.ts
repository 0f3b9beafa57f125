/** `/api/v1`: topics, groups and the node as read-only JSON. docs/http.md guarantees the response formats. */

import { topicIdText } from '../../base/ids.ts'
import { accessRules } from '../../broker/access/api-permissions.ts'
import { clientAddressesOf, hostSeen } from '../../cluster/metadata.ts'
import { nearestName } from '../../config/nearest-name.ts'
import type { PartitionApi, SegmentFacts, Topic } from '../../engine/api/storage.ts'
import { viewCurrentCluster } from '../../engine/health/cluster-view.ts'
import { survivalOf } from '../../engine/health/survival.ts'
import { Turns } from '../../io/turns.ts'
import { addressText } from '../../platform/sockets/address.ts'
import { type ExtentDeps, extentsOf } from '../../services/gateway/admin/extents.ts'
import { queueLag, totalLag, unknownLag } from '../../services/gateway/admin/total-lag.ts'
import { partitionsWithoutCommit, recordsIn } from '../../services/gateway/admin/without-commit.ts'
import type { GroupView } from '../../services/gateway/group-view.ts'
import { isKnown, type PartitionView, unknownUnless } from '../../services/gateway/leader-offsets.ts'
import { shownQueues } from '../../services/queues/model/counts.ts'
import { consumerAssignment } from '../../wire/groups/consumer-protocol.ts'
import { loadOf, movesOf } from './balance.ts'
import { pageByName, pageByNumber, parsePageParams } from './paging.ts'
import { HttpProblem } from './problem.ts'
import type { ReadCall } from './route.ts'
import type { CallerView } from './subject.ts'

const segmentsMax = 1_000
/**
 * Limits for one group's response: the committed offsets listed, and the timestamp lookups made to compute lag in
 * seconds.
 */
const groupBounds = { offsetsMax: 10_000, lookupsMax: 500 }
/** The most names that an unknown name is compared with, for a "did you mean" hint. */
const candidatesMax = 500

export async function listTopics({ see, engine, clock }: CallerView, { query }: ReadCall) {
  const ask = parsePageParams(query)
  const overview = see()
  const { items, next } = pageByName(overview.topics(), ({ name }) => name, ask)
  const views = (await overview.partitions(items.flatMap(({ partitions }) => partitions))).values()
  const topics = []
  const turns = new Turns(clock)
  for (const topic of items) {
    const partitions = topic.partitions.map(partition => views.next().value ?? partition)
    topics.push({
      ...headOf(topic),
      partitions: partitions.length,
      replicationFactor: replicationOf(topic),
      records: sumOf(partitions, ({ highWatermark, logStartOffset }) => highWatermark - logStartOffset),
      bytes: sumOf(partitions, ({ storedBytes }) => storedBytes),
      ...flagOf(engine, topic, partitions),
    })
    if (turns.isOver(partitions.length)) await turns.next()
  }
  return { topics, next }
}

export async function describeTopic({ see, engine }: CallerView, { params, query }: ReadCall) {
  const topic = topicOf(see, params.name)
  const { items, next } = pageByNumber(topic.partitions, parsePageParams(query))
  const overview = see()
  const configs = overview.configsOf(topic)
  return {
    ...headOf(topic),
    replicationFactor: replicationOf(topic),
    ...(configs !== null && { configs: Object.fromEntries(configs) }),
    partitions: (await overview.partitions(items)).map(partition => ({
      partition: partition.index,
      leader: partition.leader,
      leaderEpoch: partition.leaderEpoch,
      replicas: partition.replicas,
      inSyncReplicas: partition.inSyncReplicas,
      start: partition.logStartOffset,
      end: partition.highWatermark,
      bytes: partition.storedBytes,
      ...flagOf(engine, topic, [partition]),
    })),
    next,
  }
}

export async function describeSegments({ see, engine, clock }: CallerView, { params, query }: ReadCall) {
  const topic = topicOf(see, params.name)
  const { items, next } = pageByNumber(topic.partitions, parsePageParams(query))
  const partitions = []
  const turns = new Turns(clock)
  for (const partition of await see().partitions(items)) {
    const chain = partition.segments()
    const told = chain.slice(-segmentsMax)
    partitions.push({
      partition: partition.index,
      leftOut: chain.length - told.length,
      segments: told.map(segmentView),
      ...flagOf(engine, topic, [partition]),
    })
    if (turns.isOver(chain.length)) await turns.next()
  }
  return { name: topic.name, partitions, next }
}

function flagOf(engine: CallerView['engine'], { partitions }: Topic, views: readonly PartitionView[]) {
  return unknownUnless(views.every(view => isKnown(engine(), partitions[view.index] as PartitionApi, view)))
}

function segmentView(segment: SegmentFacts) {
  const {
    id,
    base,
    end,
    bytes,
    state,
    writer,
    writeEpoch: epoch,
    maxTimestamp,
    createdAtMs,
    sealReason,
    place,
    copies,
  } = segment
  return {
    id,
    base,
    end,
    bytes,
    state,
    writer,
    epoch,
    maxTimestamp: maxTimestamp < 0 ? null : maxTimestamp,
    createdAtMs,
    sealReason: sealReason === 'none' ? null : sealReason,
    place,
    copies,
  }
}

export async function listGroups({ see, engine }: CallerView, { query }: ReadCall) {
  const ask = parsePageParams(query)
  const { isComplete, leaderless, groups } = await see().allGroups()
  if (leaderless.length > 0) {
    const message = `the groups in these partitions of __consumer_offsets have no coordinator: ${leaderless.join(', ')}`
    throw new HttpProblem('NOT_READY', message, "try again in a moment; 'tidelog cluster health' says more")
  }
  if (!isComplete) throw loading(engine())
  const { items, next } = pageByName(groups, ({ groupId }) => groupId, ask)
  return {
    groups: items.map(({ groupId, type, state, protocolType }) => ({ id: groupId, type, state, protocolType })),
    next,
  }
}

export async function describeGroup({ see, engine, queues, gateway }: CallerView, { params }: ReadCall) {
  const groupId = params.name
  const overview = see()
  const { offsetsMax, lookupsMax } = groupBounds
  const group = await overview.group(groupId, { offsetsMax, lookups: { left: lookupsMax } })
  if (group === 'LOADING') throw loading(engine())
  if (group === null) {
    const { groups } = await overview.allGroups()
    const ids = groups.slice(0, candidatesMax).map(listed => listed.groupId)
    throw unknown('UNKNOWN_GROUP', 'group', groupId, ids, '/api/v1/groups')
  }
  const client = gateway()
  const view = groupView(group, topic => client.permits(accessRules.metadata, topic))
  if (group.described.type !== 'share')
    return { ...view, ...(await withoutCommitOf({ overview, node: engine() }, group)) }
  const described = await queues().describe(groupId)
  if (described.error !== 'NONE') throw loading(engine())
  const shown = shownQueues(described.partitions)
  return { ...view, queues: shown, ...(described.hasHiddenTopics ? unknownLag : totalLag(shown.map(queueLag))) }
}

async function withoutCommitOf(deps: ExtentDeps, group: GroupView) {
  const byTopic = partitionsWithoutCommit(deps.overview, group)
  const extents = await extentsOf(deps, [...byTopic.values()].flat())
  const all = [...byTopic].flatMap(([topic, partitions]) =>
    partitions.map(one => ({ topic, partition: one.index, records: recordsIn([one], extents) })),
  )
  const withoutCommit = all.filter(({ records }) => records !== 0)
  return withoutCommit.length === 0 ? {} : { withoutCommit }
}

function groupView({ described, offsets, leftOut }: GroupView, maySee: (topic: string) => boolean) {
  const { type = 'classic' } = described
  const hasAssignments = type !== 'classic' || described.protocolType === 'consumer'
  return {
    id: described.groupId,
    type,
    state: described.state,
    protocolType: described.protocolType,
    protocol: described.protocol,
    members: described.members.map(({ memberId, instanceId, clientId, clientHost, assignment, isStopped }) => ({
      id: memberId,
      instanceId,
      clientId,
      clientHost,
      assignment: hasAssignments
        ? (consumerAssignment(assignment)?.filter(({ topic }) => maySee(topic)) ?? null)
        : null,
      ...(isStopped && { stopped: true }),
    })),
    offsets,
    ...(leftOut > 0 || offsets.some(({ unknown }) => unknown) ? unknownLag : totalLag(offsets)),
    leftOut,
  }
}

export async function describeNode(subject: CallerView) {
  const engine = subject.engine()
  const { journal, cache } = engine.figures()
  const topics = engine.topics()
  const [disk] = await engine.logDirs()
  let storedBytes = 0
  const turns = new Turns(subject.clock)
  for (const { partitions } of topics) {
    storedBytes += sumOf(partitions, partition => partition.storedBytes)
    if (turns.isOver(partitions.length)) await turns.next()
  }
  return {
    id: engine.nodeId,
    clusterId: engine.clusterId,
    version: subject.version,
    startedAtMs: subject.startedAtMs,
    uptimeSeconds: Math.max(subject.clock.nowMs() - subject.startedAtMs, 0) / 1000,
    doors: subject.doors(),
    topics: topics.length,
    partitions: sumOf(topics, ({ partitions }) => partitions.length),
    connections: subject.connections(),
    disk: { ...(disk && { path: disk.path, totalBytes: disk.totalBytes, freeBytes: disk.usableBytes }), storedBytes },
    journal: {
      bytes: journal.bytes,
      bytesMax: journal.bytesMax,
      files: journal.files,
      groups: journal.groups,
      entries: journal.entries,
      stalled: journal.isStalled,
    },
    cache: {
      bytes: cache.bytes,
      bytesMax: cache.bytesMax,
      unflushedBytes: cache.unflushedBytes,
      hitBytes: cache.hitBytes,
      missBytes: cache.missBytes,
    },
  }
}

/**
 * The most partitions with a problem that the response lists individually. If there are many, they usually have the
 * same problem.
 */
const affectedMax = 100

export async function describeCluster({ see, engine, doors }: CallerView) {
  const [view, ofQueues] = await Promise.all([
    viewCurrentCluster(engine(), () => see().topics(), affectedMax),
    see().queueNotes(),
  ])
  const survives = await survivalOf(engine().node)
  const { status, controller, nodes, partitions, missingBytes, problems, notes, affected, lost } = view
  const { nodeId: self, clusterId } = engine()
  const balance = engine().node.load.status
  return {
    clusterId,
    status,
    controller,
    // The node that served this request.
    node: self,
    featureLevel: engine().node.metadata.featureLevel,
    nodes: nodes.map(
      ({
        nodeId,
        isUp,
        isController,
        isVoter,
        rack,
        role = 'both',
        addresses,
        leads,
        copies,
        behind,
        behindBytes,
      }) => ({
        id: nodeId,
        up: isUp,
        state: view.drains.find(drain => drain.nodeId === nodeId)?.state ?? ('active' as const),
        controller: isController,
        voter: isVoter,
        rack,
        roles: role === 'both' ? (['broker', 'storage'] as const) : [role],
        doors:
          addresses.length === 0 && nodeId === self
            ? doors()
            : Object.fromEntries(
                clientAddressesOf({ addresses }, nodes).map(address => [
                  address.name,
                  addressText({ host: hostSeen(address, 'localhost'), port: address.port }),
                ]),
              ),
        leads,
        copies,
        behind,
        behindBytes,
        load: loadOf(balance, nodeId),
      }),
    ),
    partitions,
    missingBytes,
    survives,
    problems,
    notes: [...notes, ...ofQueues, ...see().tenantNotes()],
    drains: view.drains.map(({ nodeId, isRemovable, ...drain }) => ({
      node: nodeId,
      ...drain,
      removable: isRemovable,
    })),
    moves: movesOf(balance, see().topics()),
    lost: lost.map(({ topic, partition, base: start, end, bytes }) => ({ topic, partition, start, end, bytes })),
    affected: affected.map(
      ({ topic, partition: { index, leader, replicas, inSyncReplicas, redundancy }, why, isUnreadable }) => ({
        topic,
        partition: index,
        leader: leader < 0 ? null : leader,
        replicas,
        inSyncReplicas,
        missingBytes: redundancy.missingBytes,
        unreadable: isUnreadable,
        why,
      }),
    ),
  }
}

function topicOf(see: CallerView['see'], name: string): Topic {
  const overview = see()
  const topic = overview.topic(name)
  if (topic !== null) return topic
  const names = overview
    .topics()
    .slice(0, candidatesMax)
    .map(other => other.name)
  throw unknown('UNKNOWN_TOPIC', 'topic', name, names, '/api/v1/topics')
}

const headOf = ({ name, id, internal }: Topic) => ({ name, id: topicIdText(id), internal })

const replicationOf = ({ partitions }: Topic) => partitions[0]?.replicas.length ?? 0

function sumOf<T>(items: readonly T[], figureOf: (item: T) => number): number {
  return items.reduce((sum, item) => sum + figureOf(item), 0)
}

function loading(engine: ReturnType<CallerView['engine']>): HttpProblem {
  const more = engine.nodes().length > 1 ? ', or their coordinator does not respond' : ''
  return new HttpProblem('NOT_READY', `groups are being loaded${more}`, 'try again in a moment')
}

function unknown(
  code: 'UNKNOWN_TOPIC' | 'UNKNOWN_GROUP',
  what: string,
  name: string,
  others: readonly string[],
  listedAt: string,
): HttpProblem {
  const nearest = nearestName(name, others)
  const hint = `${nearest === null ? '' : `did you mean '${nearest}'? `}${listedAt} lists them all`
  return new HttpProblem(code, `there is no ${what} '${name.slice(0, 250)}'`, hint)
}
