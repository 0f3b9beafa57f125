/**
 * What this node tells the others about a partition after a restore. It needs the metadata of its own backup, which
 * names the replicas that the cluster's metadata does not. The cluster's replaces it at the first start, so a file keeps
 * it until all partitions are settled (docs/formats/backup.md).
 */
import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import {
  isDiskless,
  isGivenUp,
  isOfEarlierGeneration,
  isReplica,
  isRewritten,
  type Partition,
  type PartitionId,
  type Segment,
} from '../../chain/segment.ts'
import { isLost } from '../../cluster/chain-changes.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { decodeMetadata, encodeMetadata } from '../../cluster/snapshot.ts'
import type { Disk } from '../../io/disk.ts'
import { loadWhole, saveWhole, syncFolder } from '../../log/disk/whole-file.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import { bytes, message } from '../../wire/messages/schema.ts'
import { onDisk } from '../../wire/on-disk.ts'
import { backupOf, type Inventory, type Offer } from './backups.ts'
import { rowOf } from './candidates.ts'

const path = 'restored-metadata'
const schema = message({ name: 'Restored', ...onDisk, versions: [0, 0], body: { metadata: bytes } })

export const saveOwnMetadata = (disk: Disk, own: Metadata): Promise<void> =>
  saveWhole(disk, path, schema, { metadata: encodeMetadata(own) })

export async function loadOwnMetadata(disk: Disk): Promise<Metadata | null> {
  const saved = await loadWhole(disk, path, schema)
  return saved && decodeMetadata(saved.metadata)
}

export async function removeOwnMetadata(disk: Disk): Promise<void> {
  await disk.remove(path)
  await syncFolder(disk, '.')
}

export interface InventorySources {
  readonly node: Pick<Node, 'metadata' | 'peer'>
  readonly replicas: Pick<LocalReplicas, 'find' | 'staged'>
  /** The metadata in this node's backup. */
  readonly own: Metadata | null
}

/** Once the partition is settled, this node offers only the replicas that the metadata keeps it from dropping. */
export async function inventoryOf(
  sources: InventorySources,
  id: PartitionId,
  isUnsettled: boolean,
): Promise<Omit<Inventory, 'node'>> {
  const { node, replicas, own } = sources
  const now = node.metadata.partition(id)
  const then = own?.partition(id) ?? null
  const endOf = (segment: SegmentId) => replicas.find(segment)?.replica.nextOffset
  const backup = own === null ? [] : [backupOf(then, own.nextSegmentId as SegmentId, node.peer.nodeId, endOf)]
  const offers: Offer[] = []
  const corrupt: SegmentId[] = []
  if (now === null) return { isUnsettled, offers, corrupt, backup }
  const listed = new Map(now.chain.map(segment => [segment.id, segment]))
  const former = new Map(isUnsettled ? then?.chain.map(segment => [segment.id, segment]) : [])
  for (const segmentId of new Set([...listed.keys(), ...former.keys()])) {
    const current = listed.get(segmentId)
    // A gap in the metadata no longer describes the segment.
    const isGap = current !== undefined && (isGivenUp(current) || current.replicas.length === 0)
    const segment = ((isGap ? former.get(segmentId) : current) ?? current ?? former.get(segmentId)) as Segment
    const isNew = current?.end === null && !isOfEarlierGeneration(now, current)
    const mayDrop = !isUnsettled && (segment.state === 'deleting' || !isReplica(segment, node.peer))
    if (isNew || mayDrop || isDiskless(segment)) continue
    const isListed = current !== undefined && current.state !== 'deleting' && !isGap
    const offer = await offerOf(sources, now, segment, isListed).catch(corruptOr)
    if (offer === 'corrupt') corrupt.push(segmentId)
    else if (offer !== null) offers.push(offer)
  }
  return { isUnsettled, offers, corrupt, backup }
}

async function offerOf(
  { node, replicas }: InventorySources,
  now: Partition,
  segment: Segment,
  isListed: boolean,
): Promise<Offer | 'corrupt' | null> {
  const stored = replicas.find(segment.id)
  if (stored === undefined) {
    const isStaged = segment.end !== null && replicas.staged.has(segment.id)
    return isStaged ? { ...rowOf(segment, segment.end as Offset), endsInTransaction: !isListed } : null
  }
  const { log, replica } = stored
  if (replica.holes.length > 0 || replica.progress.suspect) return 'corrupt'
  const isSealed = replica.facts.sealedEnd !== null
  const end = isSealed ? replica.nextOffset : (Math.min(replica.nextOffset, latestEnd(node, now, segment)) as Offset)
  const isWhole = end === segment.end
  if (end <= segment.base || replica.isCache || (!isWhole && isRewritten(segment))) return null
  const summary = isWhole && !isGivenUp(segment) ? segment : await log.summaryOf(replica, end)
  if (summary === null) return 'corrupt'
  const { open } = isListed ? { open: [] } : await replica.holding(() => replica.transactions())
  const { bytes, maxTimestamp, checksum } = summary
  return {
    ...rowOf(segment, end),
    bytes,
    maxTimestamp,
    checksum,
    sealReason: isWhole && !isGivenUp(segment) ? segment.sealReason : 'forced recovery',
    endsInTransaction: !isListed && (open.length > 0 || end < replica.nextOffset),
  }
}

/** An unsealed replica may have uncommitted batches beyond its segment's end, where another segment has other records. */
function latestEnd({ metadata }: InventorySources['node'], { chain }: Partition, segment: Segment): number {
  if (segment.end !== null && segment.sealReason !== 'forced recovery') return segment.end
  const isItsGap = (one: Segment) => one.leaderEpoch <= segment.leaderEpoch && (isGivenUp(one) || isLost(one, metadata))
  return chain.find(one => one.base > segment.base && !isItsGap(one))?.base ?? Number.POSITIVE_INFINITY
}

function corruptOr(error: unknown): 'corrupt' {
  if (error instanceof TidelogError && error.code === 'CORRUPT') return 'corrupt'
  throw error
}
