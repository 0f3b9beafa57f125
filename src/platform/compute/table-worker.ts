/** The child process that writes the data files of tables. It has no credentials, and ends with the broker. */
import { asError } from '../../base/errors.ts'
import { tableFormatWith } from '../../formats/tables/format.ts'
import type { TableJobs } from '../../io/table-work.ts'
import { tableJobs } from '../../services/tables/table-jobs.ts'
import { noteDeadBuffer } from '../garbage.ts'
import { limitChild } from './child-limits.ts'
import { decompress } from './decompress.ts'
import type { Reply } from './schema-worker.ts'

/** Memory outside the heap. A merge holds its input files, its output, and the messages that carry them. */
const buffersMib = 96
/** No client waits for this process, so it collects its garbage early, also on a large machine. */
const budgetMibMax = 192

const jobs = tableJobs(tableFormatWith(noteDeadBuffer), decompress)
const reply = (message: Reply) => process.send?.(message)
const heapMib = Number(process.argv[2])
const checkGarbage = limitChild(heapMib, buffersMib, Math.min(3 * heapMib, budgetMibMax))
process.on('message', ({ name, job }: { name: keyof TableJobs; job: never }) => {
  try {
    reply({ result: jobs[name](job) })
  } catch (error) {
    reply({ problem: asError(error).message })
  }
  checkGarbage()
})
reply({ result: 'ready' })
