/**
 * Reads a sealed replica's whole file and has a worker thread verify every batch. Rejects with `CORRUPT` if a batch is
 * missing or invalid.
 */
import type { Compute } from '../../io/compute.ts'
import type { PartitionLog } from '../partition-log.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import { feed, feedMemory } from './feed.ts'
import { CompactionPace } from './pace.ts'

/** Returns the file's length, and its checksum as seal files and the segment chain record it. */
export async function sumOfFile(
  replica: SegmentReplica,
  log: PartitionLog,
  compute: Pick<Compute, 'fileSum' | 'sharedPages'>,
  /** Called before each piece. Throws if the work has been cancelled. */
  check = () => {},
  pace = new CompactionPace(log.logManager),
): Promise<{ readonly bytes: number; readonly checksum: number }> {
  const work = compute.fileSum()
  let sum = { bytes: 0, checksum: 0 }
  try {
    await feed(replica, { log, check, pace, memory: feedMemory([replica], compute) }, async piece => {
      sum = await work.add(piece)
      return true
    })
    return sum
  } finally {
    work.close()
  }
}
