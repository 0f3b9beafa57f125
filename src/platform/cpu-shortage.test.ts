import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { CpuShortage } from './cpu-shortage.ts'

/** The files of a machine after so many seconds. */
type Files = (seconds: number) => Record<string, string>

/** Returns a function that lets time pass, in which the process uses a share of one core, and gives the result. */
async function watch(files: Files = () => ({})) {
  let nowMs = 0
  let usedMs = 0
  const { isShort } = new CpuShortage({
    monotonicMs: () => nowMs,
    loopActiveMs: () => usedMs,
    processCpuMs: () => usedMs,
    read: async path => files(nowMs / 1000)[path] ?? '',
  })
  const use = async (share: number, forMs = 1000) => {
    nowMs += forMs
    usedMs += share * forMs
    isShort()
    await setImmediate()
    return isShort()
  }
  await use(0)
  return use
}

describe('a CPU shortage', () => {
  it('begins when the event loop is saturated, and persists through a small drop in load', async () => {
    const use = await watch()
    assert.deepEqual([await use(0.8), await use(0.9), await use(0.75), await use(0.6)], [false, true, true, false])
  })

  it('is no longer reported after a long pause between two measurements', async () => {
    const use = await watch()
    assert.deepEqual([await use(1), await use(1, 60_000), await use(1)], [true, false, true])
  })

  for (const [allowed, isShort] of Object.entries({ '0-3': false, '0,2': true, '2': true, '3': false })) {
    it(`is ${isShort} for a process limited to cores ${allowed}, if only cores 0 and 2 have normal-priority load`, async () => {
      const use = await watch(s => ({
        '/proc/self/status': `Cpus_allowed:\tf\nCpus_allowed_list:\t${allowed}\n`,
        '/proc/stat': [
          `cpu0 ${60 * s} 0 ${40 * s} 0 0 0 0 0 0 0`,
          `cpu1 0 0 0 ${50 * s} ${50 * s} 0 0 0 0 0`,
          `cpu2 ${40 * s} 0 0 ${10 * s} 0 0 0 ${50 * s} 0 0`,
          `cpu3 0 ${100 * s} 0 0 0 0 0 0 0 0`,
        ].join('\n'),
      }))
      assert.equal(await use(0.1), isShort)
    })
  }

  const halfCore = {
    'a container': { '/proc/self/cgroup': '0::/\n', '/sys/fs/cgroup/cpu.max': '50000 100000\n' },
    'a parent cgroup': {
      '/proc/self/cgroup': '0::/pod/broker\n',
      '/sys/fs/cgroup/pod/cpu.max': '50000 100000\n',
      '/sys/fs/cgroup/pod/broker/cpu.max': 'max 100000\n',
    },
    'a container with cgroup v1': {
      '/proc/self/cgroup': '3:cpuset:/\n2:cpu,cpuacct:/docker/1f\n0::/\n',
      '/sys/fs/cgroup/cpu/cpu.cfs_quota_us': '25000\n',
      '/sys/fs/cgroup/cpu/cpu.cfs_period_us': '50000\n',
    },
  }
  for (const [what, files] of Object.entries(halfCore)) {
    it(`begins when the process nearly uses up the CPU quota of ${what}`, async () => {
      const use = await watch(() => files)
      assert.deepEqual([await use(0.3), await use(0.45)], [false, true])
    })
  }

  it("begins when other processes use up the container's CPU quota", async () => {
    const use = await watch(s => ({
      ...halfCore['a container'],
      '/sys/fs/cgroup/cpu.stat': `usage_usec 1\nnr_periods ${10 * s}\nnr_throttled ${[0, 7, 8, 12][s]}\n`,
    }))
    assert.deepEqual([await use(0.1), await use(0.1)], [false, true])
  })
})
