import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { it } from 'node:test'

/** V8 by itself collects nine times on the way. */
const collectionsMax = 3

it('allocating 512 MiB of buffers causes at most three full garbage collections, and no V8 warning', () => {
  const program = `
    import { constants, PerformanceObserver } from 'node:perf_hooks'
    import { countBuffersWithHeap } from ${JSON.stringify(new URL('external-memory.ts', import.meta.url).href)}
    const collections = []
    const observer = new PerformanceObserver(list => collections.push(...list.getEntries()))
    observer.observe({ entryTypes: ['gc'] })
    countBuffersWithHeap()
    const held = []
    while (held.length < 512) {
      held.push(Buffer.allocUnsafeSlow(1 << 20))
      await new Promise(setImmediate)
    }
    await new Promise(resolve => setTimeout(resolve, 50))
    console.log(collections.filter(({ detail }) => detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR).length)`
  // A process of its own: flags are for good.
  const { stdout, stderr, status } = spawnSync(process.execPath, ['--input-type=module', '-e', program], {
    encoding: 'utf8',
  })
  assert.deepEqual({ stderr, status }, { stderr: '', status: 0 })
  assert.match(stdout, /^\d+\n$/)
  assert.ok(Number(stdout) <= collectionsMax, `collected ${stdout.trim()} times`)
})
