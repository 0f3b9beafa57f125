/**
 * Restores a cluster's state from the object store onto an empty disk. The order of the steps ensures a single winner
 * among concurrent restores and an old node that is still running (`objects/store-ownership.ts`):
 *
 *     list the metadata folder ──► claim the next era ──► list again, choose the newest snapshot ──► apply the log ──► add later uploads ──► save metadata ──► save identity
 *
 * A restore that is interrupted at any step leaves only an unused claim and a data directory without an identity. The
 * next restore starts over.
 */

import { TidelogError } from '../../base/errors.ts'
import { diskless } from '../../base/feature-levels.ts'
import { type DiskId, type LogIndex, type NodeId, type Term, type TopicId, topicIdText } from '../../base/ids.ts'
import { emptyRope } from '../../base/rope.ts'
import { type Partition, partitionKey } from '../../chain/segment.ts'
import { clusterWide, configsAfterRestore, withScope } from '../../cluster/broker-configs.ts'
import { withSegment } from '../../cluster/chain-changes.ts'
import { skippedBetween } from '../../cluster/generations.ts'
import { loadIdentity, type NodeIdentity, newIdentity, saveIdentity } from '../../cluster/identity.ts'
import { givenUpFrom } from '../../cluster/losses.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { noDisk } from '../../cluster/peer-records.ts'
import { decodeMetadata, encodeMetadata, fromFile, metadataFile, toFile } from '../../cluster/snapshot.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Disk } from '../../io/disk.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { loadWhole, saveWhole } from '../../log/disk/whole-file.ts'
import {
  byPartition,
  missingAdvice,
  missingLines,
  missingRanges,
  type ReferencedRange,
  segmentToRead,
} from '../../objects/inventory.ts'
import { type ClusterId, claimKey } from '../../objects/keys.ts'
import { isLost } from '../../objects/lost.ts'
import { listMetadata } from '../../objects/metadata-folder.ts'
import { isAfter, listLogAfter, replayLog } from '../../objects/metadata-log.ts'
import { type ClusterSnapshot, decodeClusterSnapshot } from '../../objects/metadata-snapshot.ts'
import {
  isContested,
  type MetadataListing,
  newestEra,
  type SnapshotKey,
  storeOwnershipOf,
} from '../../objects/store-ownership.ts'
import { Replacements } from '../replacements.ts'
import { takeInJournals } from './diskless-journals.ts'
import type { RestoreIo } from './restore-io.ts'
import { type Kept, restoredIncarnation, restoredMetadata, type TopicLoss } from './restored-metadata.ts'
import { takeInAll } from './taking-in.ts'

export interface Restored {
  readonly nodeId: NodeId
  readonly era: number
  readonly topics: readonly TopicLoss[]
  /** The ids of volumes whose journals are still to be taken over. */
  readonly volumes: readonly string[]
}

/** With a null `nodeId`, the disk gets the id of the node that uploaded the newest snapshot. */
export async function restoreDisk(io: RestoreIo, clusterId: ClusterId, nodeId: NodeId | null): Promise<Restored> {
  const { store, disk, random } = io
  const identity = { ...newIdentity(random, 0 as NodeId), clusterId: clusterId as TopicId }
  const era = await claimEra(store, clusterId, { diskId: identity.diskId, isOurs: () => false })
  io.onClaimed?.(era)
  const found = await listMetadata(store, clusterId)
  const { snapshot: copy, key, state } = await newestState(io, clusterId, era, found)
  // Only `tidelog restore` claims an era for no disk.
  const isFromBackup = found.claims.some(claim => claim.diskId === noDisk && claim.era > state.era)
  const self = { nodeId: nodeId ?? key.nodeId, diskId: identity.diskId }
  // Name the restore's own objects after an incarnation that no process ever runs with; the node's next one is higher.
  const name = { nodeId: self.nodeId, incarnation: restoredIncarnation(state, self.nodeId, era) }
  let names = 0
  const taking = { ...io, clusterId, nextName: () => ({ ...name, number: names++ }) }
  const pending = missingRanges(store, clusterId, state)
  pending.catch(() => {})
  await takeInJournals(taking, state)
  settleMissing(io, state, await withoutReplaced(store, clusterId, state, await pending))
  const kept = await takeInAll(taking, state)
  const { metadata, incarnation, topics } = restoredMetadata(state, {
    ...self,
    era,
    nowMs: io.nowMs,
    kept: id => kept.get(partitionKey(id)) as Kept,
    highWatermark: copy.highWatermark,
    isLossless: io.isStateless === true && io.acceptDataLoss !== true,
  })
  if (io.isStateless === true) {
    metadata.isStateless = true
    // No record is lost, so the group and transaction coordinators have nothing to repair.
    if (io.acceptDataLoss !== true) metadata.restoredFrom = 0
  }
  if (isFromBackup)
    metadata.brokerConfigs = withScope(metadata.brokerConfigs, clusterWide, configsAfterRestore(metadata, io.nowMs))
  const { lastIndex, lastTerm } = copy.saved
  const snapshot = {
    index: (lastIndex + 1) as LogIndex,
    term: (lastTerm + 1) as Term,
    membership: [{ ...self, role: 'voter' as const }],
    data: encodeMetadata(metadata),
    checksum: 0,
  }
  await saveWhole(disk, 'metadata', metadataFile, toFile(snapshot, { term: snapshot.term, votedFor: null }))
  const mode = io.isStateless === true && { statelessEra: era }
  await saveIdentity(disk, {
    ...identity,
    ...mode,
    nodeId: self.nodeId,
    confirmed: incarnation,
    attempted: incarnation,
  })
  const closed = [...metadata.journals.records.values()].filter(journal => journal.state === 'closed')
  return { nodeId: self.nodeId, era, topics, volumes: [...new Set(closed.map(journal => journal.store))] }
}

/** Leaves out the missing ranges that can be rebuilt from other objects. The controller will upload those again. */
async function withoutReplaced(
  store: RestoreIo['store'],
  clusterId: ClusterId,
  state: Metadata,
  missing: readonly ReferencedRange[],
) {
  const lost: ReferencedRange[] = []
  for (const ranges of byPartition(missing.filter(one => segmentToRead(state, one) !== undefined))) {
    const { partition } = ranges[0] as ReferencedRange
    const replacements = new Replacements(store, clusterId, partition, state.partition(partition)?.chain ?? [])
    for (const one of ranges) if ((await replacements.rebuild(one.range)) === null) lost.push(one)
  }
  return lost
}

/**
 * A missing object does not stop the restore. Its segment stays unchanged so that the object can be put back, unless
 * the operator has accepted the loss.
 */
function settleMissing(
  { warn, acceptDataLoss, isStateless = false }: RestoreIo,
  state: Metadata,
  missing: readonly ReferencedRange[],
) {
  if (missing.length === 0) return
  for (const line of missingLines(missing)) warn(line)
  if (acceptDataLoss !== true) return warn(`consumers stop at these offsets; ${missingAdvice(isStateless)}`)
  for (const one of missing) {
    const segment = segmentToRead(state, one)
    if (segment === undefined) continue
    const rest = givenUpFrom(segment, one.range.base)
    const partition = withSegment(state.partition(one.partition) as Partition, rest)
    state.putPartitions([{ id: one.partition, partition }])
  }
  warn('the records from these offsets to the ends of their segments are lost')
}

/** Claims the next era. Rejects with `REFUSED` if another process claims one at the same time. */
export async function claimEra(
  store: Pick<ObjectStore, 'put' | 'list'>,
  clusterId: ClusterId,
  { diskId, isOurs }: { readonly diskId: DiskId; readonly isOurs: (diskId: DiskId) => boolean },
): Promise<number> {
  const era = newestEra(await listMetadata(store, clusterId)) + 1
  if (await isClaimed(store, clusterId, era, other => other === diskId || isOurs(other), diskId)) return era
  throw contested(clusterId)
}

/**
 * Writes this disk's claim on an era to the store. Returns false if another process claims that era, or a later one, at
 * the same time.
 */
async function isClaimed(
  store: Pick<ObjectStore, 'put' | 'list'>,
  clusterId: ClusterId,
  era: number,
  isOurs: (diskId: DiskId) => boolean,
  diskId: DiskId,
): Promise<boolean> {
  await store.put(claimKey(clusterId, era, diskId), emptyRope, 0, false)
  return !isContested(await listMetadata(store, clusterId), era, isOurs)
}

const contested = (clusterId: ClusterId) =>
  new TidelogError(
    'REFUSED',
    `cluster ${topicIdText(clusterId as TopicId)} is being restored by another process; if that restore fails, start again`,
  )

/**
 * Loads the newest metadata snapshot and applies the log after it. `era` is already claimed, which fences the old
 * cluster, so every command that its leader has confirmed as uploaded is in the store by now.
 */
async function newestState(io: RestoreIo, clusterId: ClusterId, era: number, found: MetadataListing) {
  const { snapshot, key } = await newestSnapshot(io, clusterId, found)
  const state = decodeMetadata(snapshot.saved.state)
  const log = await listLogAfter(io.store, clusterId, key)
  if (log.some(one => one.era >= era)) throw contested(clusterId)
  await replayLog(io, clusterId, state, log)
  // Below the `diskless` feature level, a restore may fall back to an older snapshot, because the newest was never
  // guaranteed to be durable.
  if (log.length === 0 && state.featureLevel < diskless) return { snapshot, key, state }
  const newest = found.snapshots.at(-1) as SnapshotKey
  const later = [...log, { ...newest, first: 0, last: newest.applied }].findLast(one => isAfter(one, state))
  if (later !== undefined) {
    const gap = `the metadata in the store ends at command ${state.applied} of era ${state.era}, but ${later.key} shows that there were more: a snapshot or a part of the log is missing or corrupt`
    if (io.acceptDataLoss !== true) {
      const advice = 'put that object back, or start with --accept-data-loss to continue without the later changes'
      throw new TidelogError('CONFIG', `${gap}; ${advice}`)
    }
    io.warn(`${gap}; later topics, configs, users and records are lost`)
  }
  return { snapshot, key, state }
}

/**
 * Returns the newest valid snapshot, and skips corrupt ones. One that a newer version wrote causes an error instead,
 * because skipping it would lose its contents.
 */
async function newestSnapshot(
  { store, warn }: RestoreIo,
  clusterId: ClusterId,
  { snapshots }: MetadataListing,
): Promise<{ readonly snapshot: ClusterSnapshot; readonly key: SnapshotKey }> {
  for (const key of snapshots.toReversed()) {
    try {
      const { bytes } = await store.get(key.key, { from: 0, length: key.size })
      return { snapshot: decodeClusterSnapshot(bytes, key.key, clusterId), key }
    } catch (error) {
      if (!isLost(error)) throw error
      warn(`${error.message}; using the previous metadata snapshot`)
    }
  }
  throw new TidelogError('CONFIG', `the store has no valid metadata snapshot of cluster ${clusterId}`)
}

export interface OwnDirectory {
  readonly identity: NodeIdentity
  /** The state in the directory's metadata snapshot. Null if there is none yet. */
  readonly metadata: Metadata | null
}

export async function ownDirectory(disk: Disk): Promise<OwnDirectory | null> {
  const identity = await loadIdentity(disk)
  if (identity === null) return null
  const file = await loadWhole(disk, 'metadata', metadataFile)
  return { identity, metadata: file === null ? null : decodeMetadata(fromFile(file).state) }
}

/** The most attempts to claim an era. Nodes of a cluster that start together collide at most this often. */
const claimsMax = 20
/** The maximum random delay before a node retries an era claim that collided with another node's. */
const apartMs = 200

/**
 * Takes over the store for a node that continues from its own data directory although the store has a later state of
 * its cluster. Claims the next era, and raises the node's incarnation so that no object name is reused. The metadata is
 * updated once the node has registered (`restore/new-generation.ts`). Returns null if there is nothing to take
 * over, so `--take-over` or `--accept-data-loss` may stay on the command line.
 *
 * The nodes of a cluster do this concurrently, and their files may not list all members. So a node that finds another
 * claim makes a later one. The last claim wins, and the other nodes recognize the winner's disk once they have the
 * metadata.
 */
export async function takeOver(
  io: Pick<RestoreIo, 'store' | 'disk' | 'random'> & { readonly clock: Clock },
  { identity, metadata }: OwnDirectory,
  may: { readonly leaveRestored: boolean; readonly leaveNewer: boolean },
): Promise<{ readonly era: number; readonly identity: NodeIdentity } | null> {
  const { clusterId, diskId, attempted, confirmed } = identity
  const found = await listMetadata(io.store, clusterId)
  const disks = new Set([diskId, ...[...(metadata?.nodes.values() ?? [])].map(node => node.diskId)])
  const isOurs = (disk: DiskId) => disks.has(disk)
  const incarnation = Math.max(attempted, confirmed) + 1
  const from = metadata?.era ?? 0
  const own = {
    nodeId: identity.nodeId,
    incarnation,
    isOurs,
    era: from,
    applied: null,
    isOlder: identity.isOlder,
    isFirst: true,
    hasObjects: false,
  }
  const ownership = storeOwnershipOf(found, own)
  if (ownership.kind === 'sound') return null
  const newest = newestEra(found)
  // Another node of this cluster has accepted the data loss and claimed a new era since this node found its directory
  // stale. That era does not indicate a restore by another cluster instance.
  const isAcceptedByPeer =
    identity.isOlder && found.claims.some(({ era }) => era === newest) && !isContested(found, newest, isOurs)
  const isRestored = newest > from && !(isAcceptedByPeer && may.leaveNewer)
  if (ownership.kind === 'stopped' && !(isRestored ? may.leaveRestored : may.leaveNewer)) return null
  let next = ownership.kind === 'claimed' ? ownership.era : newest + 1
  let saved = identity
  for (let claims = 0; ; ) {
    // Save the new incarnation before claiming the era, so that this node always uses fresh object names in that era.
    // If the process ends here, the directory is still known to be stale.
    const isOlder = ownership.kind === 'stopped' && ownership.isOlder === true
    saved = await saveIdentity(io.disk, { ...saved, isOlder, attempted: incarnation + skippedBetween(from, next) })
    if (ownership.kind === 'claimed' || (await isClaimed(io.store, clusterId, next, isOurs, diskId))) break
    if (++claims === claimsMax) throw contested(clusterId)
    await sleep(io.clock, (apartMs * (io.random.bytes(1)[0] as number)) / 256)
    next = newestEra(await listMetadata(io.store, clusterId)) + 1
  }
  // If the process ends before this save, the node finds its own era claim in the store at its next start.
  return { era: next, identity: await saveIdentity(io.disk, { ...saved, isOlder: false, newLife: next }) }
}
