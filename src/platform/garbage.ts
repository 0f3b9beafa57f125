/**
 * Keeps dead buffers from filling a small container. V8 collects them only after 64 MiB or more have gathered in a thread, whatever the limit is.
 * A collection stops its thread for some tens of milliseconds, so none is asked for while the process has room.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** Of the limit: from this resident size on, and for this growth of the thread's buffers and heap. */
const crowdedShare = 5 / 8
const garbageShare = 1 / 32

/** Returns the check for this thread, to be called often. It does nothing without a limit (0). */
export function garbageCheck(limitBytes: number): () => void {
  let leastBytes = Number.POSITIVE_INFINITY
  let collect: (() => void) | null = null
  return () => {
    if (limitBytes === 0) return
    const bytes = usedBytes()
    leastBytes = Math.min(leastBytes, bytes)
    if (bytes - leastBytes < limitBytes * garbageShare || process.memoryUsage.rss() < limitBytes * crowdedShare) return
    collect ??= collector()
    collect()
    // The buffers are freed in the background, and the next checks see that.
    leastBytes = usedBytes()
  }
}

function usedBytes(): number {
  const { external_memory: external, used_heap_size: heap } = getHeapStatistics()
  return external + heap
}

/** Only contexts that are made after the flag have `gc`. */
function collector(): () => void {
  setFlagsFromString('--expose-gc')
  return runInNewContext('globalThis.gc') ?? (() => {})
}
