/**
 * Keeps dead buffers from filling a small container. V8 collects them only after 64 MiB or more have accumulated in a
 * thread, whatever the memory limit. A collection stops its thread for tens of milliseconds, so none is forced while
 * the process has enough free memory.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/**
 * Shares of the memory limit. A collection is forced when the resident size exceeds `crowdedShare`, and the thread's
 * buffers and heap have grown by `garbageShare`.
 */
const crowdedShare = 5 / 8
const garbageShare = 1 / 32

type Collect = (options?: { readonly type: 'minor' }) => void

/**
 * Returns a function that forces a garbage collection in this thread if needed; call it often. It does nothing if
 * `limitBytes` is 0 (no limit).
 */
export function garbageCheck(limitBytes: number): () => void {
  let leastBytes = Number.POSITIVE_INFINITY
  let collect: Collect | null = null
  return () => {
    if (limitBytes === 0) return
    const bytes = usedBytes()
    leastBytes = Math.min(leastBytes, bytes)
    if (bytes - leastBytes < limitBytes * garbageShare || process.memoryUsage.rss() < limitBytes * crowdedShare) return
    collect ??= collector()
    collect()
    // V8 frees dead buffers in a background thread, which may lag. The next collection, however small, waits for that.
    collect({ type: 'minor' })
    leastBytes = usedBytes()
  }
}

function usedBytes(): number {
  const { external_memory: external, used_heap_size: heap } = getHeapStatistics()
  return external + heap
}

/** Only contexts that are created after the flag is set have `gc`. */
function collector(): Collect {
  setFlagsFromString('--expose-gc')
  return runInNewContext('globalThis.gc') ?? (() => {})
}
