/**
 * The worker thread of `compute.ts` for work that a client is waiting for: it compresses, decompresses and inspects
 * batches.
 */
import { ropeOf } from '../../base/rope.ts'
import type { Codec, RecordTimes, StatedRecords } from '../../io/compute.ts'
import { timesOfRecords } from '../../wire/record-times.ts'
import { compress } from './compress.ts'
import { decompress } from './decompress.ts'
import { serveJobs } from './worker-port.ts'

export type Job = { readonly bytes: Uint8Array } & (
  | { readonly do: 'decompress'; readonly codec: Codec; readonly bytesMax: number }
  | { readonly do: 'timesOf'; readonly codec: Codec; readonly stated: StatedRecords; readonly bytesMax: number }
  | { readonly do: 'compress'; readonly codec: Codec; readonly level: number | null }
)

function run(job: Job): Uint8Array | RecordTimes | null {
  const bytes = Buffer.from(job.bytes.buffer, job.bytes.byteOffset, job.bytes.byteLength)
  if (job.do === 'compress') return compress(job.codec, job.level, bytes)
  const plain = decompress(job.codec, bytes, job.bytesMax)
  return job.do === 'decompress' ? plain : timesOfRecords(job.stated, ropeOf(plain), 0)
}

serveJobs(run, result => (result instanceof Uint8Array ? [result] : []))
