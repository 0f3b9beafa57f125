/** The child of `schema-process.ts`. The text of a schema reaches a parser only in such a child. */
import { createContext, Script } from 'node:vm'
import { asError } from '../../base/errors.ts'
import type { ScanJob } from '../../io/record-scan.ts'
import type { JsonOrProblem, KnownSchema } from '../../io/schemas.ts'
import { limitChild } from './child-limits.ts'
import { type Packed, unpack } from './packed.ts'
import { scanRecords } from './record-scan.ts'
import { decoderOf, encodeValues, jsonDecoderOf, schemaJobs } from './schema-jobs.ts'

const jobs = {
  ...schemaJobs,
  encode: encodeValues,
  scan: (job: ScanJob) => scanRecords({ ...job, decode: decoderOf(job.schemas ?? new Map()) }),
  /** `fields` are the bytes after the name of the schema. */
  decode({ source, fields }: { source: KnownSchema; fields: Packed }): JsonOrProblem[] {
    const decode = jsonDecoderOf(source)
    return unpack(fields).map(bytes => decode(bytes!))
  },
}

export type Jobs = typeof jobs

export type Reply = { readonly result: unknown } | { readonly problem: string }

const [heapMibMax = 0, jobMsMax = 0] = process.argv.slice(2).map(Number)
const reply = (message: Reply) => process.send?.(message)

const checkGarbage = limitChild(heapMibMax)
const script = new Script('work()')
const context = createContext({})
process.on('message', ({ name, job }: { name: keyof Jobs; job: never }) => {
  try {
    // The timeout matters if the broker is killed, and cannot end an endless job.
    reply({
      result: script.runInContext(Object.assign(context, { work: () => jobs[name](job) }), { timeout: jobMsMax }),
    })
  } catch (error) {
    reply({ problem: asError(error).message })
  }
  checkGarbage()
})
reply({ result: 'ready' })
