/** The child of `schema-process.ts`. It is the only place where the text of a schema reaches a parser. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { createContext, Script } from 'node:vm'
import { asError } from '../../base/errors.ts'
import type { ScanJob } from '../../io/record-scan.ts'
import type { Framed } from '../../io/schema-framing.ts'
import type { Decoded, SchemasById } from '../../io/schemas.ts'
import { garbageCheck } from '../garbage.ts'
import { lowerPriority } from '../priority.ts'
import { loadNativeCodecs } from './native-codecs.ts'
import { scanRecords } from './record-scan.ts'
import { decoderOf, schemaJobs } from './schema-jobs.ts'

const jobs = {
  ...schemaJobs,
  scan: (job: ScanJob) => scanRecords({ ...job, decode: decoderOf(job.schemas ?? new Map()) }),
  /** Each of `fields` has the id of a source in `schemas`. */
  decode({ schemas, fields }: { schemas: SchemasById; fields: readonly Framed[] }): Decoded[] {
    const decode = decoderOf(schemas)
    return fields.map(({ schema, bytes }) =>
      decode({ schema, bytes: Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length) }),
    )
  },
}

export type Jobs = typeof jobs

export type Reply = { readonly result: unknown } | { readonly problem: string }

const [heapMibMax = 0, jobMsMax = 0] = process.argv.slice(2).map(Number)
const reply = (message: Reply) => process.send?.(message)

/**
 * V8 notices that an allocation exceeds its limit only afterwards, when the container may be out of memory. So the
 * kernel gets a limit too. If the container still runs out, this process goes first.
 */
function limitMemory(): void {
  try {
    const usedKib = Number(/VmData:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'latin1'))?.[1])
    spawnSync('prlimit', [`--pid=${process.pid}`, '--core=0', `--data=${(usedKib + 1536 * heapMibMax) * 1024}`])
    writeFileSync('/proc/self/oom_score_adj', '1000')
  } catch {
    // Only Linux has these. V8's limit still ends this process.
  }
}

// As for searches, so that producers keep their share of the CPU.
lowerPriority(5)
// First, so that what the codecs only reserve does not count against the limit.
loadNativeCodecs()
limitMemory()
const checkGarbage = garbageCheck(3 * heapMibMax * 2 ** 20)
const [script, context] = [new Script('work()'), createContext({})]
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
