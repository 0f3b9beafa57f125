/** Reads all of a sealed copy's file in the thread for that, which checks every batch. Rejects with `CORRUPT` where something is missing. */
import type { Compute } from '../../io/compute.ts'
import type { PartitionLog } from '../partition-log.ts'
import type { SegmentCopy } from '../segment-copy.ts'
import { feed, feedMemory } from './feed.ts'

/** Its length, and the checksum that seals and chains have. */
export async function sumOfFile(
  copy: SegmentCopy,
  log: PartitionLog,
  compute: Pick<Compute, 'fileSum' | 'sharedPages'>,
  /** Before each piece: throws where nobody wants the sum any more. */
  check = () => {},
): Promise<{ readonly bytes: number; readonly checksum: number }> {
  const work = compute.fileSum()
  let sum = { bytes: 0, checksum: 0 }
  try {
    await feed(copy, { log, check, memory: feedMemory([copy], compute) }, async piece => {
      sum = await work.add(piece)
      return true
    })
    return sum
  } finally {
    work.close()
  }
}
