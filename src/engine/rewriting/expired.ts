/**
 * Removes the expired records of a partition's newest sealed segment from the object store. That segment is kept even
 * below the log start offset, for the producer state at its end (`cluster/chain-changes.ts`). In an idle partition no
 * later segment replaces it, so its records are removed in one of two ways:
 *
 *     its replicas have that state ──► forgetArchive
 *     only the store has it        ──► an object with that state and an empty batch replaces it
 */

import { isDiskless, isGivenUp, isUploaded, type Partition, type Segment } from '../../chain/segment.ts'
import { completeReplicas } from '../../cluster/chain-changes.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { batchOffsetsMax } from '../../log/compaction/empty-batches.ts'
import { batchHeaderBytes } from '../../wire/record-batch.ts'

export interface Expired {
  readonly segment: Segment
  readonly isOnDisks: boolean
}

/**
 * Null unless the object store has records of the newest sealed segment, and all of them are below the log start
 * offset.
 */
export function expiredInStore(metadata: Metadata, { chain, logStartOffset }: Partition): Expired | null {
  const segment = chain.findLast(({ end }) => end !== null)
  if (segment?.state !== 'sealed' || segment.archive.length === 0 || isGivenUp(segment)) return null
  const { base, end, bytes } = segment
  if (end === null || end > logStartOffset || bytes <= batchHeaderBytes * Math.ceil((end - base) / batchOffsetsMax))
    return null
  const isOnDisks = !isDiskless(segment) && completeReplicas(segment, metadata) >= segment.ackQuorum
  return isOnDisks || isUploaded(segment) ? { segment, isOnDisks } : null
}
