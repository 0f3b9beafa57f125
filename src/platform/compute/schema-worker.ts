/** The worker of `schema-thread.ts`. It is the only place where the text of a schema reaches a parser. */
import { TidelogError } from '../../base/errors.ts'
import type { ScanJob } from '../../io/record-scan.ts'
import { type Decoded, type SchemasById, schemaIdOf } from '../../io/schemas.ts'
import { lowerPriority } from '../priority.ts'
import { scanRecords } from './record-scan.ts'
import { decoderOf, schemaJobs } from './schema-jobs.ts'
import { serveJobs } from './worker-port.ts'

// As in the search thread, so that producers keep their share of the CPU.
if (process.platform === 'linux') lowerPriority(5)

const jobs = {
  ...schemaJobs,
  scan(job: ScanJob) {
    const scanned = scanRecords({ ...job, decode: decoderOf(job.schemas ?? new Map()) })
    // The garbage collector does not account for transferred buffers.
    ;(job.batches.buffer as ArrayBuffer).transfer(0)
    return scanned
  },
  /** Each of `fields` has the id of a source in `schemas`. */
  decode({ schemas, fields }: { schemas: SchemasById; fields: readonly Uint8Array[] }): Decoded[] {
    const decode = decoderOf(schemas)
    return fields.map(one => decode(schemaIdOf(one) as number, Buffer.from(one.buffer, one.byteOffset, one.length)))
  },
}

export type Jobs = typeof jobs

serveJobs(
  ({ name, job }: { name: keyof Jobs; job: never }) => {
    try {
      return jobs[name](job)
    } catch (error) {
      // Any other error would stop the node. These jobs change nothing, so a failure concerns only its request.
      throw new TidelogError('REFUSED', error instanceof TidelogError ? error.message : String(error))
    }
  },
  () => [],
)
