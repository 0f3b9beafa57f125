/** Finds out up to which offset a former leader's records are still in the log. */
import type { Offset } from '../../base/ids.ts'
import type { PartitionApi } from './storage.ts'

/**
 * The end offset of a former leader epoch according to the metadata; null while no later epoch has a segment. Any
 * records that the former leader served from that offset on were lost (in a power loss with `tidelog.flush=relaxed`, a
 * recovery or a restore), and other records now have their offsets.
 */
export function endOfFormerEpoch(partition: Pick<PartitionApi, 'endOfEpoch'>, epoch: number): Offset | null {
  const hasSuccessor = epoch >= 0 && partition.endOfEpoch(epoch + 1).endOffset >= 0
  return hasSuccessor ? (partition.endOfEpoch(epoch).endOffset as Offset) : null
}
