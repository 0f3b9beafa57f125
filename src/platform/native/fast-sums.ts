/**
 * Computes checksums with the add-on `crc32c.c`, which is three times as fast as the npm package on processors that
 * support it. Every byte is checksummed when it arrives, when it is written to the journal and when it is read again,
 * all on the event loop.
 */
import { readFile } from 'node:fs/promises'
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { type Crc32c, crc32cShort, setLongCrc32c } from '../../base/crc32c.ts'
import type { LoadOptions } from './add-on.ts'
import { openAddOn } from './open-add-on.ts'

const pathKey = 'tidelog.crc32c'
/**
 * The self-test covers all input lengths up to this, and so every code path of `crc32c.c`: no step, several
 * steps, and each length of the remaining tail.
 */
const trialBytesMax = 1600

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
  const loaded = await loadAddOn<{ crc32c: Crc32c }>({ name: 'crc32c', trial }, options)
  if (loaded === null) return false
  setLongCrc32c(loaded.exports.crc32c)
  setEnvironmentData(pathKey, loaded.path)
  return true
}

export function inheritFastSums(): void {
  const path = getEnvironmentData(pathKey)
  if (typeof path !== 'string') return
  try {
    setLongCrc32c(openAddOn<{ crc32c: Crc32c }>(path).crc32c)
  } catch {
    // The cache folder may be emptied at any time. The npm package computes the same checksums.
  }
}

/** The add-on's self-test. Each checksum continues from the previous one, so the last is correct only if all are. */
async function trial(source: string) {
  const program = `
    const bytes = require('node:fs').readFileSync(${JSON.stringify(source)})
    let sum = 0
    for (let end = 0; end <= ${trialBytesMax}; end++) sum = addOn.crc32c(bytes.subarray(end % 7, end), sum)
    process.stdout.write(String(sum))`
  const bytes = await readFile(source)
  let sum = 0
  for (let end = 0; end <= trialBytesMax; end++) sum = crc32cShort(bytes.subarray(end % 7, end), sum)
  return { program, prints: Buffer.from(String(sum)) }
}
