/**
 * Detects whether this process is short of CPU time. Three limits count: its event loop, the cores that it may run on,
 * and the CPU quota of its container. Only Linux reports the last two; a limit that cannot be read is ignored.
 *
 * Samples are taken in the background, and only while the journal asks, so an idle node pays nothing.
 */
import { readFile } from 'node:fs/promises'
import { cgroupsOf } from './cgroups.ts'
import { loopActiveMs, monotonicMs } from './real-time.ts'

const sampleMs = 1000
/** An older sample says nothing about the present load. */
const staleMs = 5000
/**
 * A shortage begins when this share of a limit is used, and ends below the second. The gap is about what the commit
 * interval saves, so that the saving itself does not end the shortage.
 */
const shortShare = 0.85
const relievedShare = 0.7
/** A quota counts as used up if it stopped the container in one of this many of its periods. */
const periodsPerThrottle = 5

export interface CpuSources {
  monotonicMs(): number
  loopActiveMs(): number
  processCpuMs(): number
  /** Resolves to '' if the file cannot be read. */
  read(path: string): Promise<string>
}

const machine: CpuSources = {
  monotonicMs,
  loopActiveMs,
  processCpuMs() {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1000
  },
  read: path => readFile(path, 'latin1').catch(() => ''),
}

/** Two growing counters for each limit. A limit whose size changes gets a new name. */
type Usage = readonly [limit: string, { readonly used: number; readonly available: number }]

export class CpuShortage {
  readonly #sources: CpuSources
  #last = new Map<Usage[0], Usage[1]>()
  #sampledMs = Number.NEGATIVE_INFINITY
  #isSampling = false
  #isShort = false

  constructor(sources = machine) {
    this.#sources = sources
  }

  /** Returns the result of the last two samples, and starts the next one if it is due. */
  readonly isShort = (): boolean => {
    const nowMs = this.#sources.monotonicMs()
    if (this.#isSampling || nowMs - this.#sampledMs < sampleMs) return this.#isShort
    if (nowMs - this.#sampledMs > staleMs) {
      this.#last.clear()
      this.#isShort = false
    }
    this.#sampledMs = nowMs
    void this.#sample(nowMs)
    return this.#isShort
  }

  async #sample(nowMs: number): Promise<void> {
    const sources = this.#sources
    this.#isSampling = true
    const loop: Usage = ['event loop', { used: sources.loopActiveMs(), available: nowMs }]
    const all = [loop, ...(await quotaUsage(sources, nowMs)), await coreUsage(sources)]
    const shareMin = this.#isShort ? relievedShare : shortShare
    this.#isShort = all.some(([limit, { used, available }]) => {
      const last = this.#last.get(limit)
      if (last === undefined || available <= last.available) return false
      return used - last.used >= shareMin * (available - last.available)
    })
    this.#last = new Map(all)
    this.#isSampling = false
  }
}

/** Counts all programs on the allowed cores, except those with a lowered priority, which give way (proc_stat(5)). */
async function coreUsage({ read }: CpuSources): Promise<Usage> {
  const allowed = /^Cpus_allowed_list:\s*(\S+)/m.exec(await read('/proc/self/status'))?.[1] ?? ''
  const ranges = allowed === '' ? [] : allowed.split(',').map(range => range.split('-').map(Number))
  let used = 0
  let available = 0
  for (const [, core, ticks = ''] of (await read('/proc/stat')).matchAll(/^cpu(\d+) (.*)/gm)) {
    if (!ranges.some(([from = 0, to = from]) => from <= Number(core) && Number(core) <= to)) continue
    const [user = 0, nice = 0, system = 0, idle = 0, ioWait = 0, irq = 0, softIrq = 0, stolen = 0] = ticks
      .split(' ')
      .map(Number)
    const busy = user + system + irq + softIrq + stolen
    used += busy
    available += busy + nice + idle + ioWait
  }
  return [`cores ${allowed}`, { used, available }]
}

/**
 * The quotas of this process's cgroup and of those above it. Throttled periods reveal a quota that other processes use
 * up, such as the other shards.
 */
async function quotaUsage({ read, processCpuMs }: CpuSources, nowMs: number): Promise<Usage[]> {
  const used = processCpuMs()
  const { isV1, folders } = cgroupsOf(await read('/proc/self/cgroup'), 'cpu')
  const found: Usage[] = []
  for (const folder of folders) {
    const [quotaUs, periodUs] = (await read(`${folder}/${isV1 ? 'cpu.cfs_quota_us' : 'cpu.max'}`)).split(' ')
    if (!(Number(quotaUs) > 0)) continue
    const cores = Number(quotaUs) / Number(periodUs ?? (await read(`${folder}/cpu.cfs_period_us`)))
    const stat = await read(`${folder}/cpu.stat`)
    const count = (name: string) => Number(new RegExp(`^${name} (\\d+)`, 'm').exec(stat)?.[1])
    found.push(
      [`quota ${cores}`, { used, available: cores * nowMs }],
      [folder, { used: count('nr_throttled') * periodsPerThrottle, available: count('nr_periods') }],
    )
  }
  return found
}
