/**
 * Loaded into a broker's process, where SIGUSR2 begins a stretch of time and the next one ends it: then it says on standard error how long the
 * event loop stood still at most, and what is in memory after a forced collection. SIGURG begins and ends a count of allocated bytes
 * and full collections. SIGWINCH does the same for promises.
 */
import { createHook } from 'node:async_hooks'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { GCProfiler, getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { isMainThread } from 'node:worker_threads'

const everyMs = 1
/** Of V8's heap, where compiled code lies, and what belongs to it. */
const codeSpace = /^(code|trusted)_/

if (isMainThread) {
  const delay = monitorEventLoopDelay({ resolution: everyMs })
  let stretches = 0
  countAllocations()
  countPromises()
  process.on('SIGUSR2', () => {
    if (delay.enable()) return
    delay.disable()
    const pauseMs = delay.max / 1e6 - everyMs
    delay.reset()
    setFlagsFromString('--expose-gc')
    // The memory of buffers is given back by the collection after the one that finds them unused.
    for (let i = 0; i < 2; i++) runInNewContext('gc')()
    const { heapUsed, external } = process.memoryUsage()
    const spaces = getHeapSpaceStatistics().filter(({ space_name: name }) => codeSpace.test(name))
    const code = spaces.reduce((sum, { space_used_size: used }) => sum + used, 0)
    console.error(`inside ${++stretches}: ${JSON.stringify({ pauseMs, heapUsed, code, external })}`)
  })
}

/** What was allocated is the growth of the heap, and all that collections have freed meanwhile. */
function countAllocations(): void {
  let profiler: GCProfiler | null = null
  let signals = 0
  process.on('SIGURG', () => {
    const used = getHeapStatistics().used_heap_size
    const collections = profiler?.stop().statistics ?? []
    const full = collections.filter(({ gcType }) => gcType === 'MarkSweepCompact').length
    const freed = collections.reduce(
      (sum, { beforeGC, afterGC }) => sum + beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize,
      0,
    )
    profiler = profiler === null ? new GCProfiler() : null
    profiler?.start()
    console.error(`allocated ${++signals}: ${used + freed} ${full}`)
  })
}

/** Each `await` counts as a promise too. The process stays slower, and allocates more, once the hook has been on. */
function countPromises(): void {
  let promises = 0
  let signals = 0
  const hook = createHook({
    init(_id, type) {
      if (type === 'PROMISE') promises++
    },
  })
  process.on('SIGWINCH', () => {
    if (++signals % 2 === 1) hook.enable()
    else hook.disable()
    console.error(`promises ${signals}: ${promises}`)
  })
}
