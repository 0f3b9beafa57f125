/**
 * The worker thread of `compute.ts` for compaction. The state of each compaction pass, with its memory, stays in this
 * thread from the pass's first job to its end.
 */
import { TidelogError } from '../../base/errors.ts'
import type { RoundStart } from '../../io/compaction.ts'
import { CompactionRound, SegmentFileVerifier } from '../../log/compaction/round-work.ts'
import { inheritFastSums } from '../native/fast-sums.ts'
import { lowerPriority } from '../priority.ts'
import { compress } from './compress.ts'
import { decompress } from './decompress.ts'
import { serveJobs } from './worker-port.ts'

export type Job =
  | { readonly do: 'round'; readonly of: number; readonly start: RoundStart }
  | { readonly do: 'sum'; readonly of: number }
  | { readonly do: 'call'; readonly of: number; readonly method: string; readonly args: readonly unknown[] }
  | { readonly do: 'close'; readonly of: number }

type Methods = Readonly<Record<string, (...args: readonly unknown[]) => unknown>>

/**
 * On a contended CPU this thread gets a third of another thread's share, so producers come first and compaction still
 * progresses. Only Linux has per-thread priorities; on other systems this would lower the whole broker's.
 */
const niceness = 5
if (process.platform === 'linux') lowerPriority(niceness)
inheritFastSums()

const works = new Map<number, Methods>()

function run(job: Job): unknown {
  switch (job.do) {
    case 'round':
      works.set(job.of, new CompactionRound(job.start, { compress, decompress }) as unknown as Methods)
      return null
    case 'sum':
      works.set(job.of, new SegmentFileVerifier() as unknown as Methods)
      return null
    case 'close':
      works.delete(job.of)
      return null
    default: {
      const work = works.get(job.of)
      if (work === undefined) throw new TidelogError('OVERLOADED', 'the thread that had this work has ended')
      return work[job.method]?.(...job.args)
    }
  }
}

// No result buffers are transferred to the main thread, because large results are in shared memory.
serveJobs(run, () => [])
