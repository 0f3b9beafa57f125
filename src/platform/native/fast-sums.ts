/**
 * Computes checksums with the add-on `crc32c.c`, which is three times as fast as the npm package on processors that
 * support it. Every byte is checksummed when it arrives, when it is written to the journal and when it is read again,
 * mostly on the event loop.
 */
import { readFile } from 'node:fs/promises'
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { type Crc32c, crc32cShort, setLongCrc32c } from '../../base/crc32c.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { setVerifyRoutine, type VerifyRoutine, verifyInScript } from '../../wire/verify-batches.ts'
import type { LoadOptions } from './add-on.ts'
import { openAddOn } from './open-add-on.ts'

export interface SumsAddOn {
  readonly crc32c: Crc32c
  readonly verifyBatches: VerifyRoutine
  readonly walker: unknown
}

const pathKey = 'tidelog.crc32c'
/**
 * The self-test covers all input lengths up to this, and so every code path of `crc32c.c`: no step, several
 * steps, and each length of the remaining tail.
 */
const trialBytesMax = 1600

let installedWalker: unknown = null

/**
 * Loads the add-on, and returns whether this thread uses it from now on. Threads that start later use it if they call
 * `inheritFastSums`.
 */
export async function useFastSums(options: LoadOptions): Promise<boolean> {
  if (process.arch !== 'x64') {
    options.tell('it is for x86-64 only')
    return false
  }
  const { loadAddOn } = await import('./add-on.ts')
  const loaded = await loadAddOn<SumsAddOn>({ name: 'crc32c', trial }, options)
  if (loaded === null) return false
  install(loaded.exports)
  setEnvironmentData(pathKey, loaded.path)
  return true
}

/** The add-on's routine that verifies batches, for `fetch-threads.c`. Null while the add-on is not in use. */
export const batchWalker = (): unknown => installedWalker

export function inheritFastSums(): void {
  const path = getEnvironmentData(pathKey)
  if (typeof path !== 'string') return
  try {
    install(openAddOn<SumsAddOn>(path))
  } catch {
    // The cache folder may be emptied at any time. The npm package computes the same checksums.
  }
}

function install({ crc32c, verifyBatches, walker }: SumsAddOn): void {
  installedWalker = walker
  setLongCrc32c(crc32c)
  setVerifyRoutine(verifyBatches)
}

/**
 * The add-on's self-test. Each checksum continues from the previous one, so the last is correct only if all are. Of
 * the two batches, the second has a wrong checksum.
 */
async function trial(source: string) {
  const batches = Buffer.concat([0, 1].map(() => buildBatch([{ value: 'trial', timestampMs: 7 }])))
  batches.writeUInt8(1, batches.length / 2 + 7)
  batches.writeUInt8(1, batches.length - 1)
  const state = Float64Array.of(0, batches.readInt32BE(12), 9, 9, batches.length)
  const program = `
    const bytes = require('node:fs').readFileSync(${JSON.stringify(source)})
    let sum = 0
    for (let end = 0; end <= ${trialBytesMax}; end++) sum = addOn.crc32c(bytes.subarray(end % 7, end), sum)
    const state = Float64Array.of(${state})
    addOn.verifyBatches(Buffer.from('${batches.toString('hex')}', 'hex'), state)
    process.stdout.write(sum + ' ' + state)`
  const bytes = await readFile(source)
  let sum = 0
  for (let end = 0; end <= trialBytesMax; end++) sum = crc32cShort(bytes.subarray(end % 7, end), sum)
  verifyInScript(batches, state)
  return { program, prints: Buffer.from(`${sum} ${state}`) }
}
