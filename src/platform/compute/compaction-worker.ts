/** The thread behind `compute.ts` for compaction. Rounds live here from their first job to their end, with the memory that they take. */
import { TidelogError } from '../../base/errors.ts'
import type { RoundStart } from '../../io/compaction.ts'
import { Round, Sum } from '../../log/compaction/round-work.ts'
import { inheritFastSums } from '../native/fast-sums.ts'
import { lowerPriority } from '../priority.ts'
import { compress } from './compress.ts'
import { decompress } from './decompress.ts'
import { answerJobs } from './worker-port.ts'

export type Job =
  | { readonly do: 'round'; readonly of: number; readonly start: RoundStart }
  | { readonly do: 'sum'; readonly of: number }
  | { readonly do: 'call'; readonly of: number; readonly method: string; readonly args: readonly unknown[] }
  | { readonly do: 'close'; readonly of: number }

type Methods = Readonly<Record<string, (...args: readonly unknown[]) => unknown>>

/**
 * A third of what others get of a processor that all want: producers go first, and compaction still comes on. Linux has priorities for
 * threads; elsewhere this would be that of the whole broker.
 */
const niceness = 5
if (process.platform === 'linux') lowerPriority(niceness)
inheritFastSums()

const works = new Map<number, Methods>()

function run(job: Job): unknown {
  switch (job.do) {
    case 'round':
      works.set(job.of, new Round(job.start, { compress, decompress }) as unknown as Methods)
      return null
    case 'sum':
      works.set(job.of, new Sum() as unknown as Methods)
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

// What is large lies in memory that both threads see.
answerJobs(run, () => [])
