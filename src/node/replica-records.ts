/**
 * Builds the descriptor (`ReplicaRecord`) with which a partition's log opens a replica, either from the state on disk
 * or from the metadata.
 */
import type { LeaderEpoch, Offset, SegmentId } from '../base/ids.ts'
import type { PartitionId, Segment } from '../chain/segment.ts'
import type { FoundReplica } from '../log/crash-recovery/found-segment.ts'
import type { ReplicaFacts } from '../log/segments/replica-facts.ts'
import type { SealFile } from '../log/segments/seal-file.ts'
import type { ReplicaRecord } from '../log/segments/segment-replica.ts'

export function recordOfReplica(replica: FoundReplica, segment: Segment | undefined): ReplicaRecord {
  const { id, base, sealedEnd: end, leaderEpoch } = replica
  const isSealed = end !== null
  return {
    id,
    base,
    end,
    state: isSealed ? 'sealed' : 'open',
    leaderEpoch: (leaderEpoch < 0 ? (segment?.leaderEpoch ?? -1) : leaderEpoch) as LeaderEpoch,
    createdAtMs: segment?.createdAtMs ?? 0,
    bytes: isSealed ? (segment?.bytes ?? 0) : 0,
    maxTimestamp: isSealed ? (segment?.maxTimestamp ?? -1) : -1,
    facts: replica,
  }
}

export function recordOfChain(partition: PartitionId, segment: Segment): ReplicaRecord {
  const { id, base, end, state, leaderEpoch, createdAtMs, bytes, maxTimestamp } = segment
  return {
    id,
    base,
    end,
    state,
    leaderEpoch,
    createdAtMs,
    bytes,
    maxTimestamp,
    facts: factsOfChain(partition, segment),
  }
}

function factsOfChain(
  { topicId, index: partition }: PartitionId,
  { writeEpoch, leaderEpoch, end }: Segment,
): ReplicaFacts {
  return {
    topicId,
    partition,
    epoch: writeEpoch,
    fenceEpoch: writeEpoch,
    leaderEpoch,
    sealedEnd: end,
    producersAtBase: null,
    isOnDisk: false,
  }
}

/**
 * Builds the descriptor of a replica from its seal file, for a segment that this node's metadata does not yet, or no
 * longer, list as sealed.
 */
export function recordOfSeal(
  { topicId, index: partition }: PartitionId,
  { id, base }: { readonly id: SegmentId; readonly base: Offset },
  seal: SealFile,
): ReplicaRecord {
  const { end, leaderEpoch, bytes, maxTimestamp } = seal.body
  const facts: ReplicaFacts = {
    topicId,
    partition,
    epoch: 0,
    fenceEpoch: 0,
    leaderEpoch: leaderEpoch as LeaderEpoch,
    sealedEnd: end as Offset,
    producersAtBase: null,
    isOnDisk: true,
  }
  return {
    id,
    base,
    end: end as Offset,
    state: 'sealed',
    leaderEpoch: leaderEpoch as LeaderEpoch,
    createdAtMs: 0,
    bytes,
    maxTimestamp,
    facts,
  }
}
