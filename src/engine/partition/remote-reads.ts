/**
 * Reads records that this node's disk does not have, or has corrupt, from other replicas and the object store.
 *
 * CORRUPT_MESSAGE means that the records are lost for good, and coordinators skip them. So it is the result only when every place that
 * may have them has responded. While one has not, the result is KAFKA_STORAGE_ERROR, which readers retry.
 */
import { emptyRope } from '../../base/rope.ts'
import { isInJournal, type PartitionId, type Segment, segmentAt } from '../../chain/segment.ts'
import { isLost } from '../../cluster/chain-changes.ts'
import type { Node } from '../../node/node.ts'
import { otherReplicas } from '../api/segment-place.ts'
import type { OtherCopies, ReadRequest } from '../api/storage.ts'
import type { ArchivedOutcome, ArchivedReads } from '../tiering/tiered-reads.ts'

export interface RemoteSources {
  readonly id: PartitionId
  readonly node: Node
  readonly others: () => OtherCopies | null
  readonly archived: ArchivedReads | null
}

/** Why a place gave no records. Only `unavailable` may change by itself. */
export type Miss = 'corrupt' | 'absent' | 'unavailable'

/** `own`: why this node's disk gave nothing. The store is asked first for what this node is not meant to have. */
export async function readRemote(
  sources: RemoteSources,
  request: ReadRequest,
  own: Miss | 'no replica',
): Promise<ArchivedOutcome> {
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
  // The journal has what a corrupt cache copy has lost, and its takeover makes that readable.
  const isDue = isInJournal(segment)
  if (misses.has('unavailable') || !isGone || isDue) return failed('KAFKA_STORAGE_ERROR')
  // The other nodes may have responded by newer metadata, in which the records have moved on.
  const isCurrent = otherReplicas(node, segment).length === 0 || ((await node.catchUp()) && segmentNow() === segment)
  return failed(isCurrent ? 'CORRUPT_MESSAGE' : 'KAFKA_STORAGE_ERROR')
}

const failed = (error: ArchivedOutcome['error']): ArchivedOutcome => ({ error, records: emptyRope })

async function fromReplicas(
  { id, node, others }: RemoteSources,
  request: ReadRequest,
  segment: Segment,
): Promise<ArchivedOutcome | Miss> {
  const holders = otherReplicas(node, segment)
  if (holders.length === 0) return 'absent'
  const misses: Miss[] = []
  const onRefusal = (error: string) => {
    misses.push(error === 'CORRUPT_MESSAGE' ? 'corrupt' : error === 'REPLICA_NOT_AVAILABLE' ? 'absent' : 'unavailable')
  }
  // A node without a replica of the open segment does not know where that ends.
  const isThere = segment.end !== null || request.from < node.partitions.highWatermark(id)
  const read = await others()?.read(id, holders, request, isThere ? onRefusal : undefined)
  if (read != null) return { error: 'NONE', records: read.records }
  if (misses.length < holders.length || misses.includes('unavailable')) return 'unavailable'
  return misses.includes('corrupt') ? 'corrupt' : 'absent'
}

async function fromStore({ archived }: RemoteSources, request: ReadRequest): Promise<ArchivedOutcome | Miss> {
  if (archived?.covers(request.from) !== true) return 'absent'
  const read = await archived.read(request)
  if (read.error === 'NONE') return read
  return read.error === 'CORRUPT_MESSAGE' ? 'corrupt' : 'unavailable'
}
