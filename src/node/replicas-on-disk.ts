/**
 * Determines which replicas a node has when it starts. A cluster node's disk records them itself: in the journal and
 * the checkpoint table, and later in their seal files. The replicas of a standalone broker, including those from before
 * it joined a cluster, follow from the metadata, which was complete at that time.
 *
 * A segment that is in the object store never counts as missing here. Files of segments that local retention has
 * released are opened like any others. The replication state machine drops them once this incarnation is registered,
 * because before that the metadata may be older than the disk.
 */
import type { DiskId, NodeId, Offset, SegmentId, TopicId } from '../base/ids.ts'
import {
  isDiskless,
  isReplica,
  isUploaded,
  type PartitionId,
  type PartitionKey,
  partitionKey,
  type Segment,
} from '../chain/segment.ts'
import type { Metadata } from '../cluster/metadata.ts'
import type { Disk } from '../io/disk.ts'
import type { FoundReplica } from '../log/crash-recovery/found-segment.ts'
import type { RecordAtStart } from '../log/crash-recovery/recovery.ts'
import { folderOfPartition, isSegmentFile, segmentIdOfPath, segmentPath, topicsFolder } from '../log/disk/paths.ts'
import { removeCacheFiles, removePartitionFolder } from '../log/flushing/partition-files.ts'
import type { LogManager } from '../log/log-manager.ts'
import { dropFoundReplica } from '../log/replicas.ts'
import { SealFile } from '../log/segments/seal-file.ts'
import type { ReplicaRecord } from '../log/segments/segment-replica.ts'
import type { LocalReplicas } from './local-replicas.ts'
import { recordOfChain, recordOfReplica, recordOfSeal } from './replica-records.ts'

/**
 * How many partitions are recovered concurrently. Their file operations overlap, and the number of open files stays
 * bounded.
 */
const concurrency = 16

export interface LoadInput {
  readonly logManager: LogManager
  /** The metadata as this node has applied it, which may be stale. */
  readonly metadata: Metadata
  /**
   * The metadata with all entries of the local Raft log applied, committed or not. For a standalone broker there is no
   * difference.
   */
  readonly newest: () => Metadata
  readonly self: { readonly nodeId: NodeId; readonly diskId: DiskId }
}

interface KnownPartition {
  readonly id: PartitionId
  readonly replicas: FoundReplica[]
}

/** Opens the logs of all partitions that have data on this disk. */
export async function loadReplicas(replicas: LocalReplicas, found: LoadInput): Promise<void> {
  await removeCacheFiles(found.logManager.io.disk)
  const byPartition = new Map<PartitionKey, KnownPartition>()
  const noteOf = (id: PartitionId) => {
    const key = partitionKey(id)
    let note = byPartition.get(key)
    if (note === undefined) {
      note = { id, replicas: [] }
      byPartition.set(key, note)
    }
    return note
  }
  for (const replica of found.logManager.findings.foundReplicas())
    noteOf({ topicId: replica.topicId, index: replica.partition }).replicas.push(replica)
  for (const topic of found.metadata.topics.values()) {
    for (const index of topic.partitions.keys()) noteOf({ topicId: topic.id, index })
  }
  const withFiles = new Set<PartitionKey>()
  for (const id of await partitionsWithFiles(found.logManager.io.disk)) {
    withFiles.add(partitionKey(id))
    noteOf(id)
  }
  const { disk } = found.logManager.io
  // List only the folders that exist, because most of ten thousand partitions may have no file yet.
  const filesOf = async (id: PartitionId) =>
    new Set(withFiles.has(partitionKey(id)) ? await disk.list(folderOfPartition(id.topicId, id.index)) : [])
  const recover = async ({ id, replicas: known }: KnownPartition) =>
    loadOne(replicas, found, { id, known, names: await filesOf(id) })
  const all = [...byPartition.values()]
  for (let from = 0; from < all.length; from += concurrency) {
    const some = all.slice(from, from + concurrency)
    const done = await Promise.allSettled(some.map(recover))
    // Throw only after all have settled, so that no file is being read when the caller closes them.
    for (const one of done) if (one.status === 'rejected') throw one.reason
  }
  const isAdopted = replicas.all().some(({ facts, isFlushed }) => !facts.isOnDisk && !isFlushed)
  if (found.logManager.recordsReplicas && isAdopted) await found.logManager.adoptReplicas()
  found.logManager.endRecovery()
}

async function loadOne(
  replicas: LocalReplicas,
  found: LoadInput,
  {
    id,
    known,
    names,
  }: { readonly id: PartitionId; readonly known: readonly FoundReplica[]; readonly names: Set<string> },
): Promise<void> {
  const topic = found.metadata.topics.get(id.topicId)
  const record = topic?.partitions[id.index]
  if (topic?.isDeleting === true) {
    // Finish the deletion, which the previous incarnation may have begun.
    for (const segment of record?.chain ?? []) found.logManager.findings.discardFound(segment.id)
    await removePartitionFolder(found.logManager, folderOfPartition(id.topicId, id.index))
    for (const replica of known) dropFoundReplica(found.logManager, replica)
    return
  }
  const segments = new Map(record?.chain.map(segment => [segment.id, segment]))
  const records = new Map<SegmentId, RecordAtStart>()
  const newestChain = () => found.newest().partition(id)?.chain ?? []
  for (const replica of known) {
    const isSole = () => newestChain().some(one => one.id === replica.id && isOfOneNode(one, found.self))
    records.set(replica.id, { ...recordOfReplica(replica, segments.get(replica.id)), isSole })
  }
  const { disk } = found.logManager.io
  const folder = folderOfPartition(id.topicId, id.index)
  const remove = async (path: string) => {
    await disk.remove(path)
    names.delete(path.slice(folder.length + 1))
  }
  for (const name of names) if (isSegmentFile(name) && name.endsWith('.tmp')) await remove(`${folder}/${name}`)
  const hasFile = (segment: Segment) => names.has(`${segmentPath(folder, segment).slice(folder.length + 1)}.log`)
  // Whether the local Raft log shows that this node no longer needs the replica. Its missing files are then not a loss,
  // even if the metadata snapshot still lists the replica.
  const wasGivenUp = (segment: Segment) => {
    const now = found
      .newest()
      .partition(id)
      ?.chain.find(one => one.id === segment.id)
    if (now === segment) return false
    return (
      now?.state !== 'sealed' || isUploaded(now) || !now.replicas.some(({ nodeId }) => nodeId === found.self.nodeId)
    )
  }
  for (const { id: segment, base, path } of sealFiles(folder, names)) {
    if (records.has(segment)) continue
    const inChain = segments.get(segment)
    const isAlone = !names.has(`${path.slice(folder.length + 1, -'.seal'.length)}.log`)
    const isLeft = inChain === undefined || isUploaded(inChain) || found.logManager.findings.wasDropped(segment)
    if (isAlone && (isLeft || wasGivenUp(inChain))) {
      // A seal file is removed after its segment file, and the previous incarnation ended between the two.
      await remove(path)
      continue
    }
    if (inChain?.end != null) records.set(segment, recordOfChain(id, inChain))
    else {
      const seal = await SealFile.open(path, found.logManager.descriptors).catch(() => null)
      // Skip a replica whose seal file is unreadable. When the replica is needed, the metadata will show whether it
      // should exist.
      if (seal === null) continue
      if (seal.body.cleanedTo >= 0) replicas.staged.addFormer({ partition: id, id: segment, base })
      else records.set(segment, recordOfSeal(id, { id: segment, base }, seal))
    }
  }
  for (const segment of segments.values()) {
    if (records.has(segment.id) || !isOfOneNode(segment, found.self) || isDiskless(segment)) continue
    if (hasFile(segment) || !(isUploaded(segment) || (segment.end !== null && wasGivenUp(segment)))) {
      const listed = recordOfChain(id, segment)
      // A cluster node crashed before it recorded this replica. Epoch 0 says that it may lack carried batches.
      const isUnrecorded = segment.end === null && found.metadata.nodes.size > 1
      records.set(segment.id, isUnrecorded ? { ...listed, facts: { ...listed.facts, epoch: 0 } } : listed)
    }
  }
  const sealless = await withoutSeal(found, id, names, records)
  for (const segment of sealless) {
    records.set(segment.id, recordOfChain(id, segment))
    names.add(`${segmentPath('', segment).slice(1)}.seal`)
  }
  if (records.size === 0) {
    // The folder is removed only if it is empty.
    if (topic === undefined) await found.logManager.io.disk.removeDirectory(folderOfPartition(id.topicId, id.index))
    return
  }
  const inOrder = [...records.values()].sort((a, b) => a.base - b.base || a.id - b.id)
  await replicas.recover(id, inOrder, { logStartOffset: record?.logStartOffset ?? (0 as Offset), names })
  for (const segment of sealless) found.logManager.descriptors.onUnreadable(`${segmentPath(folder, segment)}.seal`)
}

/**
 * Finds sealed replicas whose seal file is missing. They are opened like those with a corrupt seal file, so that their
 * batches stay readable until they are repaired; other replicas may lack those batches.
 *
 * A short file of a replica that was never complete is not corruption. Up to release 0.3.0, batches could bypass the
 * journal before it had recorded their replica. That replica never counted, and repair rebuilds it.
 */
async function withoutSeal(
  { logManager, newest, self }: LoadInput,
  id: PartitionId,
  names: ReadonlySet<string>,
  known: ReadonlyMap<SegmentId, ReplicaRecord>,
): Promise<Segment[]> {
  const unknown = new Set<SegmentId>()
  for (const name of names) {
    const segment = name.endsWith('.log') ? segmentIdOfPath(name) : null
    const hasSeal = names.has(`${name.slice(0, -'.log'.length)}.seal`)
    if (segment !== null && !hasSeal && !known.has(segment) && !logManager.findings.wasDropped(segment))
      unknown.add(segment)
  }
  const chain = unknown.size === 0 ? [] : (newest().partition(id)?.chain ?? [])
  const sealless: Segment[] = []
  for (const segment of chain) {
    if (!unknown.has(segment.id) || segment.state !== 'sealed' || !isReplica(segment, self)) continue
    const path = `${segmentPath(folderOfPartition(id.topicId, id.index), segment)}.log`
    if (segment.complete?.includes(self.nodeId) || (await sizeOf(logManager.io.disk, path)) >= segment.bytes)
      sealless.push(segment)
  }
  return sealless
}

async function sizeOf(disk: Disk, path: string): Promise<number> {
  const file = await disk.open(path, 'read')
  return file.size().finally(() => file.close())
}

/**
 * Whether this disk is the segment's only replica. It must then have the whole segment, and anything missing is lost.
 */
function isOfOneNode({ replicas }: Segment, { nodeId, diskId }: LoadInput['self']): boolean {
  const [only] = replicas
  return replicas.length === 1 && only?.nodeId === nodeId && only.diskId === diskId
}

async function partitionsWithFiles(disk: Disk): Promise<PartitionId[]> {
  const found: PartitionId[] = []
  for (const name of await disk.list(topicsFolder)) {
    const parts = /^([0-9a-f]{32})-(\d+)$/.exec(name)
    if (parts !== null) found.push({ topicId: parts[1] as TopicId, index: Number(parts[2]) })
  }
  return found
}

function sealFiles(folder: string, names: ReadonlySet<string>) {
  const found: { readonly id: SegmentId; readonly base: Offset; readonly path: string }[] = []
  for (const name of names) {
    const parts = /^(\d{20})\.(\d+)\.seal$/.exec(name)
    if (parts !== null)
      found.push({ id: Number(parts[2]) as SegmentId, base: Number(parts[1]) as Offset, path: `${folder}/${name}` })
  }
  return found
}
