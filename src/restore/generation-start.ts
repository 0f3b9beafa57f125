/**
 * Finds where a partition continued after the cluster went back to backups, or to the survivors of a loss. Its log and
 * those of the transaction coordinators then end at different moments, so a transaction below that offset may have lost
 * its marker (`coordinator/transactions/dangling-transactions.ts`).
 */
import type { Offset } from '../base/ids.ts'
import {
  isDiskless,
  isGivenUp,
  leaderEpochsPerGeneration,
  type Partition,
  type PartitionId,
  type Segment,
  unsealed,
  writtenAs,
} from '../chain/segment.ts'
import { transactionTopicName } from '../cluster/commands.ts'
import { hasBegunSince } from '../cluster/generations.ts'
import type { Metadata } from '../cluster/metadata.ts'

const starts = new WeakMap<readonly Segment[], Offset | null>()

/** Null if the partition has no records from before its current generation, or if no marker can have been lost. */
export function generationStart(metadata: Metadata, id: PartitionId): Offset | null {
  const { chain = [], leaderEpoch = 0 } = metadata.partition(id) ?? {}
  // A single disk is from one moment.
  if (leaderEpoch < leaderEpochsPerGeneration || metadata.nodes.size + metadata.removedNodes.size < 2) return null
  if (!starts.has(chain)) starts.set(chain, startIn(chain))
  const start = starts.get(chain) ?? null
  return start !== null && mayHaveLostMarkers(metadata) ? start : null
}

/** A recovery of one partition also raises the leader epoch, but only a generation skips segment ids. */
function startIn(chain: readonly Segment[]): Offset | null {
  const written = chain.filter(segment => !isGivenUp(segment))
  const first = written.findLast((segment, i) => {
    const before = written[i - 1]
    if (before === undefined || segment.leaderEpoch - before.leaderEpoch < leaderEpochsPerGeneration) return false
    return hasBegunSince(writtenAs(before), { nextSegmentId: segment.id })
  })
  return first?.base ?? null
}

/** Whether there are coordinators, and their logs can have lost anything. A diskless log has lost nothing. */
function mayHaveLostMarkers(metadata: Metadata): boolean {
  const isReplicated = (partition: Partition) => {
    const open = unsealed(partition)
    return partition.config.flush !== 'store' && (open === null || !isDiskless(open))
  }
  return metadata.topicNamed(transactionTopicName)?.partitions.every(isReplicated) ?? false
}
