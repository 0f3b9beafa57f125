/** Tunes V8 for the broker's own process. A program that embeds a broker keeps its flags. */
import { setFlagsFromString } from 'node:v8'

/**
 * By default V8 runs a full garbage collection each time external memory grows by 64 MiB. A filling log cache triggers
 * that constantly, which took a tenth of the cost of producing. With this flag, buffers count towards the heap limit,
 * which grows with the heap. Later V8 versions do this by default.
 */
const countBuffers = '--external-memory-accounted-in-global-limit'

/**
 * A request runs hundreds of functions once each, so by default its path is optimized only after thousands of requests
 * (decision 155).
 */
const optimizeSooner = [
  '--invocation-count-for-maglev=100',
  '--invocation-count-for-turbofan=300',
  '--minimum-invocations-after-ic-update=50',
]

/**
 * Under a memory limit up to this one, full garbage collections are frequent, and each discards optimized code. With
 * lower thresholds, V8 would compile that code again after every collection.
 */
const smallLimitBytes = 512 << 20

/**
 * Call this after the compile cache has been saved, because V8 rejects cached code that was saved under different
 * flags. Other versions of V8 get none, because they would complain about an unknown flag on standard error.
 * `memoryLimitBytes` is 0 without a limit.
 */
export function tuneV8(memoryLimitBytes: number): void {
  if (!process.versions.v8.startsWith('13.6.')) return
  setFlagsFromString(countBuffers)
  if (memoryLimitBytes === 0 || memoryLimitBytes > smallLimitBytes) {
    for (const flag of optimizeSooner) setFlagsFromString(flag)
  }
}
