/**
 * The commands with which a cluster continues after replicas are permanently lost
 * (decision 40). The proposing node has asked the surviving nodes which
 * offsets they hold, and lists them in the command. These functions only store the result in the metadata.
 *
 *     open, too few replicas to fence    its longest replica becomes its only one, and an ordinary recovery seals it there
 *     sealed, no complete replica        a replica with all records becomes complete; else the longest part is kept and the rest given up
 */

import { recordedCuts, rejoins, repairs } from '../base/feature-levels.ts'
import type { LeaderEpoch, NodeId, Offset, SegmentId } from '../base/ids.ts'
import { withCutDecided } from '../chain/cuts.ts'
import {
  isDiskless,
  isGivenUp,
  isReplica,
  leaderEpochsPerGeneration,
  type Partition,
  type PartitionKey,
  partitionKey,
  type Segment,
  segmentAt,
  unsealed,
  uploadedBytes,
  uploadedEnd,
} from '../chain/segment.ts'
import { withReassignmentFinished } from './assignment.ts'
import { type ChangeContext, type Changed, givenUp, isLost, withSegment } from './chain-changes.ts'
import type { CommandOf } from './commands.ts'
import { whyNotSameIncarnation } from './eligibility.ts'
import { beginGeneration } from './generations.ts'
import type { MetadataState } from './metadata-state.ts'
import { type Outcome, type Refused, refused } from './outcome.ts'
import { noDisk } from './peer-records.ts'

/**
 * The surviving part of a segment: `nodes` hold it from its base offset up to `end`. If `nodes` is empty, nothing is
 * left.
 */
export interface Remnant {
  readonly segment: SegmentId
  readonly end: Offset
  readonly bytes: number
  readonly nodes: readonly NodeId[]
}

/**
 * How many write epochs each partition skips in a cluster recovery. The lost part of the metadata log may have issued
 * higher epochs, with which the surviving replicas are already fenced.
 */
const skippedEpochs = 1000

/**
 * Continues the cluster with the surviving nodes after a majority was lost. Also begins a new cluster generation,
 * because the lost part of the metadata log may have issued ids and leader epochs.
 */
export function recoverCluster(metadata: MetadataState, command: CommandOf<'recoverCluster'>): Outcome {
  const { skippedIds, leaderEpoch } = command
  const { era } = metadata
  if (command.recordsCuts === true) metadata.featureLevel = Math.max(metadata.featureLevel, recordedCuts)
  const begun = beginGeneration(metadata, { do: 'beginLife', from: era, era, skippedIds, leaderEpoch })
  if (begun.ok) keepSurvivors(metadata, command)
  return begun
}

/**
 * Marks every node that is not among the survivors as lost, and keeps the surviving parts of segments. A new generation
 * has just begun, so new segment ids cannot collide with ids from the lost metadata.
 */
function keepSurvivors(metadata: MetadataState, command: CommandOf<'recoverCluster'>): void {
  for (const [nodeId, node] of metadata.nodes) {
    const survivor = command.survivors.find(one => one.nodeId === nodeId && one.diskId === node.diskId)
    if (survivor !== undefined) {
      // The survivor's latest registration may be in the lost part of the metadata log.
      const incarnation = Math.max(node.incarnation, survivor.incarnation)
      metadata.nodes.set(nodeId, { ...node, incarnation, featureLevel: Math.max(node.featureLevel, repairs) })
    } else if (node.diskId !== noDisk) {
      metadata.lostDisks.add(node.diskId)
      metadata.nodes.set(nodeId, { ...node, state: 'lost', diskId: noDisk, isUp: false })
    }
  }
  metadata.featureLevel = Math.max(metadata.featureLevel, repairs)
  const remnants = new Map<PartitionKey, readonly Remnant[]>(
    command.partitions.map(one => [partitionKey({ topicId: one.topicId, index: one.partition }), one.remnants]),
  )
  metadata.changeAllPartitions((before, id) => {
    const context = { nodes: metadata.nodes, nowMs: command.nowMs, takeId: () => takeSegmentId(metadata) }
    const partition = { ...before, nextEpoch: before.nextEpoch + skippedEpochs }
    const own = remnants.get(partitionKey(id)) ?? []
    return withRemnants(withRejoinedReplica(metadata, partition, own), own, context)
  })
}

/**
 * Like `recoverCluster`, for one partition of a cluster that still has a controller. The other nodes stay members and
 * may return.
 */
export function recoverPartition(
  metadata: MetadataState,
  partition: Partition,
  { version, survivors, remnants, nowMs }: CommandOf<'recoverPartition'>,
): Changed | Refused {
  if (version !== partition.version) return refused('STALE', `the partition is at version ${partition.version}`)
  const nodes = new Map([...metadata.nodes].filter(([nodeId]) => survivors.includes(nodeId)))
  const context = { nodes, nowMs, takeId: () => takeSegmentId(metadata) }
  const rejoined = withRejoinedReplica(metadata, withNewLeaderEpochs(partition), remnants)
  return changed(withRemnants(rejoined, remnants, context))
}

export type RestoredSegmentRow = CommandOf<'restoreChain'>['segments'][number]

/**
 * Makes a restored partition's chain match the replicas in the nodes' backups, which the proposing node has compared
 * (`restore/from-backups/plan.ts`). Refused unless the result is a chain.
 */
export function restoreChain(
  metadata: MetadataState,
  partition: Partition,
  { version, logStartOffset, removed, segments }: CommandOf<'restoreChain'>,
): Changed | Refused {
  if (version !== partition.version) return refused('STALE', `the partition is at version ${partition.version}`)
  const before = new Map(partition.chain.map(segment => [segment.id, segment]))
  // A node that has restarted since it offered a replica may have lost it.
  const added = segments.flatMap(({ id, replicas, complete }) =>
    replicas.filter(({ nodeId }) => complete.includes(nodeId) && !before.get(id)?.complete?.includes(nodeId)),
  )
  const refusal = whyNotSameIncarnation(added, metadata)
  if (refusal !== null) return refusal
  if (segments.some(({ id }) => id < 0 || id >= metadata.nextSegmentId))
    return refused('INVALID', 'a segment has an id that was given out')
  let nextId = metadata.nextSegmentId
  const restored = segments.map(row => segmentOfRow(row, (row.id || nextId++) as SegmentId, before.get(row.id)))
  const replaced = new Set([...removed, ...segments.map(({ id }) => id)])
  const chain = [...partition.chain.filter(({ id }) => !replaced.has(id)), ...restored].sort((a, b) => a.base - b.base)
  const why = whyNoChain(chain, logStartOffset) ?? restored.map(whyNotSealed).find(Boolean)
  if (why != null) return refused('INVALID', why)
  metadata.nextSegmentId = nextId
  // The replicas of a newer backup than the metadata are fenced with later epochs.
  const nextEpoch = restored.reduce((most, { writeEpoch }) => Math.max(most, writeEpoch), partition.nextEpoch)
  const after = withCutDecided({ ...partition, version: version + 1, nextEpoch, logStartOffset, chain })
  return { ok: true, partition: withReassignmentFinished(after, metadata), value: 0, takesSegmentId: false }
}

/** A segment that the chain already has keeps its uploads. The objects of any other may have been deleted. */
function segmentOfRow({ originId, ...row }: RestoredSegmentRow, id: SegmentId, known: Segment | undefined): Segment {
  const origin = originId === 0 ? null : { originId }
  const sealed = {
    state: 'sealed',
    recoveryEpoch: known?.recoveryEpoch ?? null,
    archive: known?.archive ?? [],
  } as const
  return { ...known, ...row, ...origin, ...sealed, id }
}

function whyNoChain(chain: readonly Segment[], logStartOffset: number): string | null {
  if (new Set(chain.map(({ id }) => id)).size < chain.length) return 'a segment has an id of its own'
  if (chain.some((one, i) => i > 0 && chain[i - 1]?.end !== one.base)) return 'each segment begins where the last ends'
  const first = chain.find(({ state }) => state !== 'deleting')
  const isInside = (first?.base ?? 0) <= logStartOffset && logStartOffset <= (chain.at(-1)?.end ?? logStartOffset)
  return isInside ? null : 'the log starts inside the chain'
}

function whyNotSealed(segment: Segment): string | null {
  const { base, end, replicas, complete } = segment
  if (end === null || end <= base || end < uploadedEnd(segment)) return 'a segment ends after its records'
  if (isDiskless(segment)) return 'a stored segment is not in a backup'
  const nodeIds = new Set(replicas.map(({ nodeId }) => nodeId))
  const isListed = nodeIds.size === replicas.length && new Set(complete).size === complete?.length
  return isListed && complete.every(nodeId => nodeIds.has(nodeId)) ? null : 'each complete replica is listed once'
}

/**
 * Restores a segment from a data directory that has rejoined the cluster. Records that the partition has now are never
 * replaced: this only fills a gap of lost offsets, or ends an open segment that has no replica left.
 */
export function takeBack(
  metadata: MetadataState,
  partition: Partition,
  { segment: id, replica, end, bytes }: CommandOf<'takeBack'>,
): Changed | Refused {
  const at = partition.chain.findIndex(segment => segment.id === id)
  const segment = partition.chain[at]
  if (segment === undefined || isDiskless(segment) || end < segment.base) return refused('STALE', 'the segment is gone')
  const refusal = whyNotSameIncarnation([replica], metadata)
  if (refusal !== null) return refusal
  if (segment.end === null) {
    const exists = segment.replicas.some(({ nodeId, diskId }) => metadata.nodes.get(nodeId)?.diskId === diskId)
    if (exists) return refused('STALE', 'the segment has a replica')
    const remnant = { segment: id, end, bytes, nodes: [replica.nodeId] }
    const open = { ...segment, replicas: [replica] }
    return changed(endOpenSegment(withNewLeaderEpochs(partition), open, remnant, open.createdAtMs))
  }
  const isGap = segment.state === 'sealed' && (isGivenUp(segment) || isLost(segment, metadata))
  if (!isGap || end <= uploadedEnd(segment)) return refused('STALE', 'the segment is not lost')
  const named = { replicas: [replica], complete: [replica.nodeId] }
  const part = { ...segment, ...named, sealReason: 'forced recovery' } as const
  if (end >= segment.end) {
    const whole = isGivenUp(segment) ? { ...part, bytes, sealReason: 'recovery' as const } : { ...segment, ...named }
    return changed({ ...partition, chain: partition.chain.with(at, whole) })
  }
  // The offsets beyond the restored part become a segment of their own, which stays lost until an operator accepts the
  // loss.
  const rest = {
    ...segment,
    id: takeSegmentId(metadata),
    base: end,
    archive: [],
    bytes: Math.max(segment.bytes - bytes, 0),
  }
  return changed({ ...partition, chain: partition.chain.toSpliced(at, 1, { ...part, end, bytes, checksum: 0 }, rest) })
}

/** Refused if the object was uploaded again meanwhile, or if a replica has its records. */
export function giveUpObjects(partition: Partition, { base, object }: CommandOf<'giveUpObjects'>): Changed | Refused {
  const segment = segmentAt(partition, base)
  if (segment?.state !== 'sealed' || !segment.archive.some(range => range.base === base && range.object === object))
    return refused('STALE', 'no sealed segment has that object')
  if (!isDiskless(segment) && (segment.complete ?? []).length > 0)
    return refused('INVALID', 'the segment has a replica')
  return changed(withSegment(partition, givenUpFrom(segment, base)))
}

export const givenUpFrom = (segment: Segment, from: Offset): Segment =>
  givenUp({ ...segment, archive: segment.archive.filter(({ base }) => base < from) })

/**
 * Raises the leader epoch as a new cluster generation does, because clients may have seen offsets that will be assigned
 * again. The jump also records a cut (`cuts.ts`).
 */
const withNewLeaderEpochs = (partition: Partition): Partition => ({
  ...partition,
  leaderEpoch: (partition.leaderEpoch + leaderEpochsPerGeneration) as LeaderEpoch,
})

/**
 * From feature level 13 on, the longest surviving part of an open segment may be on a disk that has rejoined under a
 * new id. Makes that disk the segment's only replica.
 */
function withRejoinedReplica(metadata: MetadataState, partition: Partition, remnants: readonly Remnant[]): Partition {
  const open = unsealed(partition)
  const nodeId = remnants.find(({ segment }) => segment === open?.id)?.nodes[0]
  const node = nodeId === undefined || metadata.featureLevel < rejoins ? undefined : metadata.nodes.get(nodeId)
  if (open === null || nodeId === undefined || node === undefined) return partition
  const replica = { nodeId, diskId: node.diskId, incarnation: node.incarnation }
  return isReplica(open, replica) ? partition : withSegment(partition, { ...open, replicas: [replica] })
}

interface LossContext extends Pick<ChangeContext, 'nodes' | 'nowMs'> {
  readonly takeId: () => SegmentId
}

function withRemnants(partition: Partition, remnants: readonly Remnant[], context: LossContext): Partition {
  const byId = new Map(remnants.map(remnant => [remnant.segment, remnant]))
  const chain = partition.chain.flatMap(segment =>
    isLost(segment, context) ? whatIsLeft(segment, byId.get(segment.id), context.takeId) : [segment],
  )
  const open = unsealed(partition)
  // Skip a diskless segment. The node that takes over its journal in the object store seals it instead.
  const remnant = open === null || isDiskless(open) ? undefined : byId.get(open.id)
  const sealed = { ...partition, chain }
  return open === null || remnant === undefined ? sealed : endOpenSegment(sealed, open, remnant, context.nowMs)
}

/**
 * The segments that replace a sealed segment without a complete replica: one for the surviving offsets, and one that
 * marks the rest as lost. A shortened segment has no checksum until its replica reports one.
 */
export function whatIsLeft(segment: Segment, remnant: Remnant | undefined, takeId: () => SegmentId): Segment[] {
  const replicas = segment.replicas.filter(({ nodeId }) => remnant?.nodes.includes(nodeId))
  if (remnant === undefined || replicas.length === 0 || remnant.end <= uploadedEnd(segment)) return [givenUp(segment)]
  const complete = replicas.map(({ nodeId }) => nodeId)
  const { end, bytes } = remnant
  if (end >= (segment.end as Offset)) return [{ ...segment, replicas, complete }]
  return [
    { ...segment, replicas, complete, end, bytes, checksum: 0, sealReason: 'forced recovery' },
    givenUp({ ...segment, id: takeId(), base: end, archive: [] }),
  ]
}

function endOpenSegment(partition: Partition, open: Segment, remnant: Remnant, nowMs: number): Partition {
  const replicas = open.replicas.filter(({ nodeId }) => remnant.nodes.includes(nodeId))
  const hasRecords = replicas.length > 0 && remnant.end > uploadedEnd(open)
  const end = hasRecords ? remnant.end : uploadedEnd(open)
  const nextEpoch = partition.nextEpoch + 1
  const rest = { ...partition, nextEpoch, logStartOffset: Math.min(partition.logStartOffset, end) as Offset }
  const before = partition.chain.slice(0, -1)
  const forced = { ...open, sealReason: 'forced recovery' } as const
  if (hasRecords) {
    return {
      ...rest,
      chain: [...before, { ...forced, state: 'sealing', recoveryEpoch: nextEpoch, replicas, ackQuorum: 1 }],
    }
  }
  // The controller opens the next segment, as for a partition that was restored from the object store.
  if (end === open.base) return { ...rest, chain: before }
  const facts = { end, bytes: uploadedBytes(open), maxTimestamp: nowMs }
  return { ...rest, chain: [...before, { ...forced, ...facts, state: 'sealed', replicas: [], complete: [] }] }
}

export const takeSegmentId = (metadata: MetadataState) => metadata.nextSegmentId++ as SegmentId

export function changed(partition: Partition, value = 0): Changed {
  return { ok: true, partition: { ...partition, version: partition.version + 1 }, value, takesSegmentId: false }
}
