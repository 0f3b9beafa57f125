/** Tells which offsets of a former leader are still its records. */
import type { Offset } from '../../base/ids.ts'
import type { PartitionStore } from './storage.ts'

/**
 * Where the records of a former leader epoch end, by the metadata; null while no later epoch has a segment. If its leader showed offsets
 * from there on, those records were lost (a power loss with `tidelog.flush=relaxed`, a recovery, a restore) and others have their offsets.
 */
export function endOfFormerEpoch(partition: Pick<PartitionStore, 'endOfEpoch'>, epoch: number): Offset | null {
  const hasSuccessor = epoch >= 0 && partition.endOfEpoch(epoch + 1).endOffset >= 0
  return hasSuccessor ? (partition.endOfEpoch(epoch).endOffset as Offset) : null
}
