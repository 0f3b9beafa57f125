/** The commands that create a topic, add partitions to it, configure it and assign its replicas. */
import type { NodeId, SegmentId, TopicId } from '../base/ids.ts'
import type { Partition, Placement, ReplicationConfig } from '../chain/segment.ts'
import { assign, replicationOf, wantedOf, withReassignmentFinished } from './assignment.ts'
import { type ChangeContext, changePartition, createPartition, openSegment } from './chain-changes.ts'
import type { CommandOf } from './commands.ts'
import type { MetadataState } from './metadata-state.ts'
import { done, type Outcome, type Refused, refused } from './outcome.ts'
import { singleReplicaPlacement } from './replayed-commands.ts'
import type { Topic } from './state/topics.ts'

/** The limit on partitions per topic: more than any cluster could serve, but few enough to create in one command. */
const partitionsMax = 100_000

export function createTopic(metadata: MetadataState, command: CommandOf<'createTopic'>): Outcome {
  const { topicId, name } = command
  if (metadata.byName.has(name)) return refused('EXISTS', `topic ${name} exists`)
  if (metadata.topics.has(topicId)) return refused('EXISTS', 'the topic id is taken')
  if (command.partitions < 1) return refused('INVALID', 'a topic has at least one partition')
  if (command.partitions > partitionsMax) return refused('INVALID', `a topic has at most ${partitionsMax} partitions`)
  const configs = new Map(command.configs.map(config => [config.name, config.value]))
  const given = command.replication
  const isSingleReplica = given === undefined || given.replicas === 0
  if (isSingleReplica && (command.writer ?? -1) < 0) return refused('INVALID', 'a partition has at least one copy')
  const replication = isSingleReplica ? replicationOf(1, configs) : given
  const refusal =
    whyNotReplicated(replication) ??
    whyNotStateless(metadata, replication) ??
    whyNotInTenant(metadata, name, command.partitions)
  if (refusal !== null) return refusal
  const opened = isSingleReplica
    ? openSingleReplicas(metadata, command, replication)
    : openPlaced(metadata, command, { from: 0, to: command.partitions }, { replication, configs })
  if ('ok' in opened) return opened
  metadata.putTopic({ id: topicId, name, version: 0, configs, replication, partitions: opened, isDeleting: false })
  for (const { chain } of opened) metadata.nextSegmentId += chain.length
  return done()
}

/** Adds partitions to a topic. Refused if the topic's version has changed, so a retry does not add them twice. */
export function createPartitions(metadata: MetadataState, command: CommandOf<'createPartitions'>): Outcome {
  const topic = topicAt(metadata, command)
  if ('ok' in topic) return topic
  const { total } = command
  const from = topic.partitions.length
  if (total <= from) return refused('INVALID', `the topic has ${from} partitions`)
  if (total > partitionsMax) return refused('INVALID', `a topic has at most ${partitionsMax} partitions`)
  const opened =
    whyNotInTenant(metadata, topic.name, total - from) ?? openPlaced(metadata, command, { from, to: total }, topic)
  if ('ok' in opened) return opened
  metadata.addPartitions(topic, opened)
  for (const { chain } of opened) metadata.nextSegmentId += chain.length
  return done()
}

function whyNotInTenant({ security }: MetadataState, topic: string, added: number): Refused | null {
  const why = security.tenants.whyNoPartitions(topic, added)
  return why === null ? null : refused('LIMIT', why)
}

/** A stateless cluster's nodes empty their data directories, so no record may depend on a local disk. */
function whyNotStateless({ isStateless }: MetadataState, { flush }: Topic['replication']): Refused | null {
  return isStateless && flush !== 'store' ? refused('INVALID', 'a stateless cluster has only diskless topics') : null
}

/** Returns the topic if it is still at the version that the proposer saw. */
function topicAt(
  metadata: MetadataState,
  { topicId, version }: { readonly topicId: TopicId; readonly version: number },
): Topic | Refused {
  const topic = metadata.topics.get(topicId)
  if (topic === undefined || topic.isDeleting) return refused('UNKNOWN', 'there is no such topic')
  return topic.version === version ? topic : refused('STALE', `the topic is at version ${topic.version}`)
}

export function configureTopic(metadata: MetadataState, command: CommandOf<'configureTopic'>): Outcome {
  const topic = topicAt(metadata, command)
  if ('ok' in topic) return topic
  const { replication } = command
  const refusal = whyNotReplicated(replication) ?? whyNotStateless(metadata, replication)
  if (refusal !== null) return refusal
  const configs = new Map(command.configs.map(config => [config.name, config.value]))
  // A change of the replication factor drops the explicit replica assignments, and the cluster then chooses the nodes.
  const isPlacedAnew = replication.replicas !== topic.replication.replicas
  metadata.setPartitions({ ...topic, configs, replication }, one => (isPlacedAnew ? unassigned(one) : { ...one }))
  return done()
}

/**
 * Applies all of the assignments or none. If all partitions end up assigned to the same number of nodes, that becomes
 * the topic's replication factor.
 */
export function assignReplicas(metadata: MetadataState, command: CommandOf<'assignReplicas'>): Outcome {
  const topic = topicAt(metadata, command)
  if ('ok' in topic) return topic
  const assignments = readAssignments(metadata, command.assignments, { from: 0, to: topic.partitions.length })
  if ('ok' in assignments) return assignments
  const partitions = topic.partitions.map((one, index) => {
    const nodes = assignments.get(index)
    return nodes === undefined ? one : withReassignmentFinished(assign(one, nodes, metadata), metadata)
  })
  const [first] = partitions as [Partition]
  const isUniform = partitions.every(({ assignment }) => assignment.length === first.assignment.length)
  const replication = isUniform ? wantedOf(topic, first.assignment) : topic.replication
  metadata.setPartitions({ ...topic, replication }, (_, index) => partitions[index] as Partition)
  return done()
}

/**
 * Removes a topic's explicit replica assignments. A reassignment in progress stops where it is. Each partition then
 * uses the topic's replication factor.
 */
export function unassignReplicas(metadata: MetadataState, command: CommandOf<'unassignReplicas'>): Outcome {
  const topic = topicAt(metadata, command)
  if ('ok' in topic) return topic
  metadata.setPartitions(topic, one => (one.assignment.length === 0 ? one : unassigned(one)))
  return done()
}

const unassigned = (partition: Partition): Partition => ({ ...partition, assignment: [], movedFrom: [] })

/**
 * Creates the partitions `[from, to)` of a topic. A partition for which the command names no writer and replicas gets
 * its first segment later.
 */
function openPlaced(
  metadata: MetadataState,
  command: Pick<CommandOf<'createTopic'>, 'placements' | 'nowMs' | 'assignments'>,
  { from, to }: { readonly from: number; readonly to: number },
  topic: Pick<Topic, 'replication' | 'configs'>,
): Partition[] | Refused {
  const assignments = readAssignments(metadata, command.assignments ?? [], { from, to })
  if ('ok' in assignments) return assignments
  const placements = new Map<number, Placement>()
  for (const { partition, count = 1, next } of command.placements ?? []) {
    const end = Math.min(partition + count, to)
    for (let index = Math.max(partition, from); index < end; index++) placements.set(index, next)
  }
  const partitions: Partition[] = []
  const context = changeContext(metadata, command.nowMs)
  let { nextSegmentId } = context
  for (let index = from; index < to; index++) {
    const assignment = assignments.get(index) ?? []
    const partition = createPartition(wantedOf(topic, assignment), assignment)
    const next = placements.get(index)
    if (next === undefined) {
      partitions.push(partition)
      continue
    }
    const first = { do: 'openFirst', version: 0, next } as const
    const changed = changePartition(partition, first, { ...context, nextSegmentId })
    if (!changed.ok) return changed
    partitions.push(changed.partition)
    nextSegmentId = (nextSegmentId + 1) as SegmentId
  }
  return partitions
}

function openSingleReplicas(
  metadata: MetadataState,
  command: CommandOf<'createTopic'>,
  replication: ReplicationConfig,
): Partition[] {
  const partition = createPartition(replication)
  const next = singleReplicaPlacement(command.writer as NodeId, metadata.nodes)
  const { leaderEpoch, logStartOffset: base } = partition
  return Array.from({ length: command.partitions }, (_, index) => {
    const id = (metadata.nextSegmentId + index) as SegmentId
    const segment = openSegment({ id, base, leaderEpoch, writeEpoch: 1, next, nowMs: command.nowMs })
    return { ...partition, version: 1, nextEpoch: 1, chain: [segment] }
  })
}

/** Validates the assignments, and returns the nodes of each listed partition. */
function readAssignments(
  metadata: MetadataState,
  assignments: CommandOf<'assignReplicas'>['assignments'],
  { from, to }: { readonly from: number; readonly to: number },
): Map<number, readonly NodeId[]> | Refused {
  const found = new Map<number, readonly NodeId[]>()
  for (const { partition, nodes } of assignments) {
    if (partition < from || partition >= to) return refused('UNKNOWN', `there is no partition ${partition}`)
    if (found.has(partition)) return refused('INVALID', `partition ${partition} is named twice`)
    if (new Set(nodes).size !== nodes.length) return refused('INVALID', 'a node has one copy')
    const stranger = nodes.find(nodeId => !metadata.nodes.has(nodeId))
    if (stranger !== undefined) return refused('INVALID', `there is no node ${stranger}`)
    const broker = nodes.find(nodeId => metadata.nodes.get(nodeId)?.role === 'broker')
    if (broker !== undefined) return refused('INVALID', `node ${broker} is only a broker, and holds no replicas`)
    found.set(partition, nodes)
  }
  return found
}

export function changeContext({ nodes, nextSegmentId, journals }: MetadataState, nowMs: number): ChangeContext {
  // Track the diskless journals that this command begins, because they are added to the metadata only after the
  // command.
  const begun = new Map<NodeId, number>()
  const journalOf = ({ writer, writerIncarnation }: Placement, fresh: SegmentId) => {
    const id = begun.get(writer) ?? journals.openOf(writer, writerIncarnation)?.id ?? fresh
    begun.set(writer, id)
    return id
  }
  return { nodes, nowMs, nextSegmentId: nextSegmentId as SegmentId, journalOf }
}

function whyNotReplicated({ replicas, minInsync }: ReplicationConfig): Refused | null {
  if (replicas < 1) return refused('INVALID', 'a partition has at least one copy')
  if (minInsync < 1 || minInsync > replicas)
    return refused('INVALID', `${minInsync} of ${replicas} copies make no quorum`)
  return null
}
