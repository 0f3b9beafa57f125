/** The thread behind `compute.ts` for scans of records. It is apart from the others so that no producer waits behind a search. */
import { TidelogError } from '../../base/errors.ts'
import type { ScanJob, Scanned, ScanRefused } from '../../io/record-scan.ts'
import { lowerPriority } from '../priority.ts'
import { scanRecords } from './record-scan.ts'
import { answerJobs } from './worker-port.ts'

/** As for compaction. Linux has priorities for threads; elsewhere this would be that of the whole broker. */
const niceness = 5
if (process.platform === 'linux') lowerPriority(niceness)

function run(job: ScanJob): Scanned | ScanRefused {
  try {
    return scanRecords(job)
  } catch (error) {
    // Any other error would stop the node. A scan changes nothing, so its failure concerns only its request.
    throw new TidelogError('OVERLOADED', `a scan of records failed: ${String(error)}`, error)
  } finally {
    // Frees the memory now. The collector does not feel what was handed over, and would let a gigabyte of it gather.
    ;(job.batches.buffer as ArrayBuffer).transfer(0)
  }
}

answerJobs(run, result => ('bytes' in result ? [result.bytes] : []))
