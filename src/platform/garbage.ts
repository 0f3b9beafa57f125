/**
 * Keeps dead buffers from filling a small container. V8 collects them only after 64 MiB or more have accumulated in a
 * thread, whatever the memory limit. A full collection stops its thread for tens of milliseconds, so none is forced
 * while the process has enough free memory.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/**
 * Shares of the memory limit. A collection is forced when the resident size exceeds `crowdedShare`, and the thread's
 * buffers and heap have grown by `garbageShare`.
 */
const crowdedShare = 5 / 8
const garbageShare = 1 / 32

const deadBytesMax = 2 << 20

type Collect = (options?: { readonly type: 'minor' }) => void

let gc: Collect | null = null
let deadBytes = 0

/**
 * Returns a function that forces a garbage collection in this thread if needed; call it often. It does nothing if
 * `limitBytes` is 0 (no limit).
 */
export function garbageCheck(limitBytes: number): () => void {
  let leastBytes = Number.POSITIVE_INFINITY
  return () => {
    if (limitBytes === 0) return
    const bytes = usedBytes()
    leastBytes = Math.min(leastBytes, bytes)
    if (bytes - leastBytes < limitBytes * garbageShare || process.memoryUsage.rss() < limitBytes * crowdedShare) return
    const collect = collector()
    collect()
    // V8 frees dead buffers in a background thread, which may lag. The next collection, however small, waits for that.
    collect({ type: 'minor' })
    leastBytes = usedBytes()
  }
}

/**
 * For a long loop that drops each buffer soon after allocating it. A minor collection frees such buffers cheaply, so the
 * loop reuses their memory. Otherwise the process grows, and glibc does not return that memory afterwards.
 */
export function noteDeadBuffer(bytes: number): void {
  deadBytes += bytes
  if (deadBytes < deadBytesMax) return
  deadBytes = 0
  collector()({ type: 'minor' })
}

function usedBytes(): number {
  const { external_memory: external, used_heap_size: heap } = getHeapStatistics()
  return external + heap
}

/** Only contexts that are created after the flag is set have `gc`. */
function collector(): Collect {
  if (gc !== null) return gc
  setFlagsFromString('--expose-gc')
  gc = (runInNewContext('globalThis.gc') as Collect | undefined) ?? (() => {})
  return gc
}
