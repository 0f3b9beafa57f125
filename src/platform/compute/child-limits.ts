/** The limits that a child of `schema-process.ts` sets for itself. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { garbageCheck } from '../garbage.ts'
import { lowerPriority } from '../priority.ts'
import { loadNativeCodecs } from './native-codecs.ts'

/**
 * `buffersMib` is for memory outside the heap. Returns the function to call after each job, which collects garbage when the
 * process comes near `budgetMib`.
 */
export function limitChild(heapMibMax: number, buffersMib = 0, budgetMib = 3 * heapMibMax): () => void {
  // Runs at a low priority, as searches do, so that producers keep their share of the CPU.
  lowerPriority(5)
  // Loaded before the limit is set, so that memory which the codecs only reserve does not count against it.
  loadNativeCodecs()
  limitMemory(1536 * heapMibMax + 1024 * buffersMib)
  return garbageCheck(budgetMib * 2 ** 20)
}

/**
 * V8 notices that an allocation exceeds its limit only afterwards, when the container may be out of memory. So the
 * kernel gets a limit too. If the container still runs out, this process goes first.
 */
function limitMemory(moreKib: number): void {
  try {
    const usedKib = Number(/VmData:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'latin1'))?.[1])
    spawnSync('prlimit', [`--pid=${process.pid}`, '--core=0', `--data=${(usedKib + moreKib) * 1024}`])
    writeFileSync('/proc/self/oom_score_adj', '1000')
  } catch {
    // Only Linux has these. V8's limit still ends this process.
  }
}
