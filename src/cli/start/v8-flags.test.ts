import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { it } from 'node:test'

it('V8 optimizes a function within 1,500 calls, unless the memory limit is 512 MiB or less', {
  skip: !process.versions.v8.startsWith('13.6.') && 'the flags are set only for V8 13.6',
}, () => {
  const isOptimized = (tuning: string) => {
    const program = `
      import { tuneV8 } from ${JSON.stringify(new URL('v8-flags.ts', import.meta.url).href)}
      ${tuning}
      function sum(a, b) { return a + b }
      for (let i = 0; i < 1500; i++) Reflect.apply(sum, null, [i, 1])
      console.log(%ActiveTierIsTurbofan(sum))`
    const flags = ['--allow-natives-syntax', '--no-concurrent-recompilation', '--no-use-osr', '--input-type=module']
    return spawnSync(process.execPath, [...flags, '-e', program], { encoding: 'utf8' }).stdout.trim()
  }
  assert.deepEqual([isOptimized(''), isOptimized('tuneV8(0)')], ['false', 'true'])
  assert.deepEqual([isOptimized('tuneV8(512 << 20)'), isOptimized('tuneV8(1024 << 20)')], ['false', 'true'])
})

/** V8 by itself collects nine times on the way. */
const collectionsMax = 3

it('allocating 512 MiB of buffers causes at most three full garbage collections, and no V8 warning', () => {
  const program = `
    import { constants, PerformanceObserver } from 'node:perf_hooks'
    import { tuneV8 } from ${JSON.stringify(new URL('v8-flags.ts', import.meta.url).href)}
    const collections = []
    const observer = new PerformanceObserver(list => collections.push(...list.getEntries()))
    observer.observe({ entryTypes: ['gc'] })
    tuneV8(0)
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
