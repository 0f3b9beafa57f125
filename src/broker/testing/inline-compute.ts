/** The compute thread's work done at once and in place, for tests that need the codecs and no thread. */
import { flattenRope, ropeOf } from '../../base/rope.ts'
import type { Compute } from '../../io/compute.ts'
import type { TableJobs, TableWork } from '../../io/table-work.ts'
import { compactionInPlace } from '../../log/compaction/round-work.ts'
import { compress } from '../../platform/compute/compress.ts'
import { decompress } from '../../platform/compute/decompress.ts'
import { tableJobs } from '../../services/tables/table-jobs.ts'
import { timesOfRecords } from '../../wire/record-times.ts'

/** Each node needs its own, because it holds an encoder. */
export function inlineTableWork(): TableWork {
  let loaded: Promise<TableJobs> | null = null
  return async (name, job) => {
    loaded ??= import('../../formats/tables/format.ts').then(({ tableFormat }) => tableJobs(tableFormat, decompress))
    return (await loaded)[name](job as never) as never
  }
}

export const inlineCompute: Compute = {
  async decompress(codec, bytes, bytesMax) {
    return decompress(codec, flattenRope(bytes), bytesMax)
  },
  async timesOf(codec, bytes, stated, bytesMax) {
    return timesOfRecords(stated, ropeOf(decompress(codec, flattenRope(bytes), bytesMax)), 0)
  },
  async compress(codec, level, bytes) {
    return compress(codec, level, flattenRope(bytes))
  },
  ...compactionInPlace({ compress, decompress }),
}
