/**
 * The worker thread of `compute.ts` for scans of records. It is separate from the others, so that no producer waits
 * behind a search.
 */
import { TidelogError } from '../../base/errors.ts'
import type { ScanJob, Scanned, ScanRefused } from '../../io/record-scan.ts'
import { lowerPriority } from '../priority.ts'
import { scanRecords } from './record-scan.ts'
import { serveJobs } from './worker-port.ts'

/**
 * The same low priority as compaction. Only Linux has per-thread priorities; on other systems this would lower the
 * whole broker's.
 */
const niceness = 5
if (process.platform === 'linux') lowerPriority(niceness)

function run(job: ScanJob): Scanned | ScanRefused {
  try {
    return scanRecords(job)
  } catch (error) {
    // Any other error would stop the node. A scan changes nothing, so its failure concerns only its request.
    throw new TidelogError('OVERLOADED', `a scan of records failed: ${String(error)}`, error)
  } finally {
    // Free the memory now. The garbage collector does not account for transferred buffers, and would let a gigabyte of
    // them accumulate.
    ;(job.batches.buffer as ArrayBuffer).transfer(0)
  }
}

serveJobs(run, result => ('bytes' in result ? [result.bytes] : []))
