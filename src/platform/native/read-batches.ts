/** Loads the add-on `read-batches.c`, with which a thread reads and verifies the batches of a consumer that lags. */
import { readFile } from 'node:fs/promises'
import { type ReadBatches, setBatchReads } from '../disk/batch-reads.ts'
import { type LoadOptions, loadAddOn } from './add-on.ts'
import { fastSumsPath } from './fast-sums.ts'
import { openAddOn } from './open-add-on.ts'

type Read = (checksum: unknown, ...rest: Parameters<ReadBatches>) => ReturnType<ReadBatches>

/** Returns whether disks use it from now on. */
export async function useBatchReads(options: LoadOptions): Promise<boolean> {
  const sums = fastSumsPath()
  if (sums === undefined) {
    options.tell('it needs the add-on for checksums')
    return false
  }
  const loaded = await loadAddOn<{ read: Read }>(
    { name: 'read-batches', trial: source => trial(source, sums) },
    options,
  )
  if (loaded !== null) setBatchReads(loaded.exports.read.bind(null, openAddOn<{ routine: unknown }>(sums).routine))
  return loaded !== null
}

/** The self-test reads a part of the C source file, which must not pass for a batch. */
async function trial(source: string, sums: string) {
  const program = `
    const [sums, bytes] = [{ exports: {} }, Buffer.alloc(4000)]
    process.dlopen(sums, ${JSON.stringify(sums)})
    addOn.read(sums.exports.routine, require('node:fs').openSync(${JSON.stringify(source)}), bytes, 3, 1000, true)
      .then(([count, verified]) => process.stdout.write(bytes.subarray(verified, count)))`
  return { program, prints: (await readFile(source)).subarray(3, 4003) }
}
