/**
 * Reads records that are missing or corrupt on this node's disk from other replicas and the object store.
 *
 * CORRUPT_MESSAGE means that the records are permanently lost, and coordinators skip them. So it is returned only if
 * every source that may have them has responded. Otherwise the result is KAFKA_STORAGE_ERROR, which readers retry.
 */
import { emptyRope } from '../../base/rope.ts'
import { isInDisklessJournal, type PartitionId, type Segment, segmentAt } from '../../chain/segment.ts'
import { isLost } from '../../cluster/chain-changes.ts'
import type { Node } from '../../node/node.ts'
import { otherReplicas } from '../api/segment-place.ts'
import type { ReadRequest, RemoteReplicas } from '../api/storage.ts'
import type { TieredReadOutcome, TieredReads } from '../tiering/tiered-reads.ts'

export interface RemoteSources {
  readonly id: PartitionId
  readonly node: Node
  readonly others: () => RemoteReplicas | null
  readonly tieredReads: TieredReads | null
}

/** Why a source returned no records. Only `unavailable` is transient. */
export type ReadFailure = 'corrupt' | 'absent' | 'unavailable'

/**
 * Reads from other replicas or the object store. `own` says why the local read returned nothing. If this node is not
 * meant to have a replica, the object store is tried first.
 */
export async function readRemote(
  sources: RemoteSources,
  request: ReadRequest,
  own: ReadFailure | 'no replica',
): Promise<TieredReadOutcome> {
  const { id, node } = sources
  const segmentNow = () => segmentAt(node.metadata.partition(id) ?? { chain: [] }, request.from)
  const segment = segmentNow()
  if (segment === null) return failed('KAFKA_STORAGE_ERROR')
  const misses = new Set<string>([own])
  for (const read of own === 'no replica' ? [fromStore, fromReplicas] : [fromReplicas, fromStore]) {
    const found = await read(sources, request, segment)
    if (typeof found !== 'string') return found
    misses.add(found)
  }
  const isGone = misses.has('corrupt') || isLost(segment, node.metadata)
  // The records of a corrupt cache copy are still in the diskless journal, and become readable once that journal is
  // taken over.
  const isDue = isInDisklessJournal(segment)
  if (misses.has('unavailable') || !isGone || isDue) return failed('KAFKA_STORAGE_ERROR')
  // Check that the metadata is current: the other nodes may have responded from newer metadata, in which the records
  // have moved.
  const isCurrent = otherReplicas(node, segment).length === 0 || ((await node.catchUp()) && segmentNow() === segment)
  return failed(isCurrent ? 'CORRUPT_MESSAGE' : 'KAFKA_STORAGE_ERROR')
}

const failed = (error: TieredReadOutcome['error']): TieredReadOutcome => ({ error, records: emptyRope })

async function fromReplicas(
  { id, node, others }: RemoteSources,
  request: ReadRequest,
  segment: Segment,
): Promise<TieredReadOutcome | ReadFailure> {
  const holders = otherReplicas(node, segment)
  if (holders.length === 0) return 'absent'
  const misses: ReadFailure[] = []
  const onRefusal = (error: string) => {
    misses.push(error === 'CORRUPT_MESSAGE' ? 'corrupt' : error === 'REPLICA_NOT_AVAILABLE' ? 'absent' : 'unavailable')
  }
  // A node without a replica of the open segment does not know its end, so a batch is certain to exist only below the
  // high watermark.
  const isThere = segment.end !== null || request.from < node.partitions.highWatermark(id)
  const read = await others()?.read(id, holders, request, isThere ? onRefusal : undefined)
  if (read != null) return { error: 'NONE', records: read.records }
  if (misses.length < holders.length || misses.includes('unavailable')) return 'unavailable'
  return misses.includes('corrupt') ? 'corrupt' : 'absent'
}

async function fromStore(
  { tieredReads }: RemoteSources,
  request: ReadRequest,
): Promise<TieredReadOutcome | ReadFailure> {
  if (tieredReads?.covers(request.from) !== true) return 'absent'
  const read = await tieredReads.read(request)
  if (read.error === 'NONE') return read
  return read.error === 'CORRUPT_MESSAGE' ? 'corrupt' : 'unavailable'
}
