/**
 * Changes how V8 accounts for the memory of buffers. By default V8 runs a full garbage collection each time external
 * memory grows by 64 MiB. A filling log cache triggers that constantly, which took a tenth of the cost of producing.
 * With this flag, buffers count towards the heap limit, which grows with the heap. Later V8 versions do this by default
 * and would complain about the unknown flag on standard error.
 */
import { setFlagsFromString } from 'node:v8'

/**
 * Call this after the compile cache has been saved, because V8 rejects cached code that was saved under different
 * flags.
 */
export function countBuffersWithHeap(): void {
  if (process.versions.v8.startsWith('13.6.')) setFlagsFromString('--external-memory-accounted-in-global-limit')
}
