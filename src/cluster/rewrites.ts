/**
 * The commands with which compaction, and the merging of small segments, replace segments in the object store
 * (docs/internals/diskless.md). The old segments' objects are listed for deletion, like all objects that the metadata
 * no longer refers to.
 */
import type { SegmentId } from '../base/ids.ts'
import { ackQuorumOf, isDiskless, isGivenUp, isUploaded, type Partition, type Segment } from '../chain/segment.ts'
import { batchHeaderBytes } from '../wire/record-batch.ts'
import { withReassignmentFinished } from './assignment.ts'
import type { Changed } from './chain-changes.ts'
import type { CommandOf } from './commands.ts'
import { whyNotSameIncarnation } from './eligibility.ts'
import type { MetadataState } from './metadata-state.ts'
import { type Refused, refused } from './outcome.ts'
import { withUploadedRanges } from './uploaded-segments.ts'

type Rewrite = CommandOf<'rewriteSealed' | 'mergeSealed'>

export function rewriteSealed(metadata: MetadataState, partition: Partition, command: Rewrite): Changed | Refused {
  const { version, old, proposer, id, replicas, bytes, maxTimestamp, checksum, cleanedTo } = command
  if (version !== partition.version) return refused('STALE', `the partition is at version ${partition.version}`)
  // Refuse if the proposing node has restarted, because the sweep of orphaned objects may have deleted what it uploaded
  // before.
  if (metadata.nodes.get(proposer.nodeId)?.incarnation !== proposer.incarnation)
    return refused('STALE', `node ${proposer.nodeId} has started again`)
  const first = partition.chain.findIndex(segment => segment.id === old[0])
  const run = partition.chain.slice(first, first + old.length)
  const oldest = run[0]
  const newest = run.at(-1)
  if (oldest === undefined || newest === undefined || old.some((one, i) => run[i]?.id !== one))
    return refused('UNKNOWN', 'these segments do not follow each other')
  const refusal = whyNotRewritten(run, command) ?? whyNotSameIncarnation(replicas, metadata)
  if (refusal !== null) return refusal
  if (id < 0 || id >= metadata.nextSegmentId || partition.chain.some(segment => segment.id === id))
    return refused('INVALID', 'a segment has an id of its own')
  const { cleanedTo: _, ...inherited } = newest
  const isMerge = cleanedTo < 0
  const keepsPlace = command.do === 'mergeSealed'
  if (keepsPlace && replicas.length > 0 && replicas.length < newest.ackQuorum)
    return refused('INVALID', 'fewer complete copies than the quorum')
  const whole: Segment = {
    ...inherited,
    bytes,
    maxTimestamp,
    checksum,
    replicas,
    id: id === 0 ? (metadata.nextSegmentId as SegmentId) : id,
    originId: newest.originId ?? newest.id,
    base: oldest.base,
    leaderEpoch: oldest.leaderEpoch,
    complete: replicas.map(({ nodeId }) => nodeId),
    ackQuorum: keepsPlace || replicas.length === 0 ? newest.ackQuorum : ackQuorumOf(replicas.length, 1),
    archive: [],
    createdAtMs: oldest.createdAtMs,
    sealReason: !isMerge ? 'compaction' : run.length === 1 ? newest.sealReason : 'merge',
    // `cleanedTo`, the offset below which the segment is compacted, is stored here only if no local replica has it in
    // its seal file.
    ...(isMerge || replicas.length > 0 ? null : { cleanedTo }),
  }
  const segment = withUploadedRanges(whole, command.archive)
  if ('ok' in segment) return segment
  if ((isMerge || replicas.length === 0) && !isUploaded(segment))
    return refused('INVALID', 'the object store lacks some of it')
  const chain = partition.chain.toSpliced(first, run.length, segment)
  const rewritten = { ...partition, version: version + 1, chain }
  const after = keepsPlace ? withReassignmentFinished(rewritten, metadata) : rewritten
  return { ok: true, partition: after, value: segment.id, takesSegmentId: id === 0 }
}

/** Whether compaction has left only one empty batch of the segment. */
export const isEmptied = ({ sealReason, bytes }: Segment): boolean =>
  sealReason === 'compaction' && bytes === batchHeaderBytes

function whyNotRewritten(run: readonly Segment[], { do: name, replicas, bytes, cleanedTo }: Rewrite): Refused | null {
  const invalid = (why: string) => refused('INVALID', why)
  if (run.some(one => one.state !== 'sealed' || isGivenUp(one))) return invalid('only sealed segments are rewritten')
  // The segment boundaries record at which offset each leader epoch began. A boundary may move only across offsets
  // without records, so that every record keeps its epoch.
  const withEpoch = name === 'mergeSealed' ? run.filter(one => !isEmptied(one)) : run
  if (withEpoch.some(one => one.leaderEpoch !== run[0]?.leaderEpoch)) return invalid('a segment has one leader epoch')
  if (new Set(run.map(isDiskless)).size > 1) return invalid('stored and replicated segments stay apart')
  if (new Set(replicas.map(({ nodeId }) => nodeId)).size < replicas.length) return invalid('a node has one copy')
  const staysInStore = run.some(isDiskless) || (cleanedTo < 0 && name === 'rewriteSealed')
  if (replicas.length > 0 && staysInStore) return invalid('it stays in the object store')
  // Diskless segments that are not uploaded yet must keep their ids, because a node that takes over their journal
  // identifies them by id.
  if (replicas.length === 0 && !run.every(isUploaded)) return invalid('a segment is not uploaded yet')
  if (cleanedTo >= 0) return null
  if (run.some(one => one.sealReason === 'compaction')) return invalid('only compaction rewrites a compacted segment')
  return bytes === run.reduce((sum, one) => sum + one.bytes, 0) ? null : invalid('a merge keeps every batch')
}
