/**
 * Watches a search from another thread. Code that never yields to the event loop cannot be interrupted from within, and
 * a search that hangs without naming its seed is useless. This is the only place where the simulator uses real time.
 */
import { Worker } from 'node:worker_threads'

/** Catches only runs that hang. A whole-node run with all features takes half a minute on a busy machine. */
const runLimitMs = 120_000
/** A run that gets little CPU time, as at the gate's low priority, has this many times the limit. */
const starvedChecksMax = 8

const watcher = `
  const { workerData } = require('node:worker_threads')
  const { shared, limitMs } = workerData
  const beats = new Int32Array(shared)
  let last = -1
  let since, checks
  setInterval(() => {
    const now = Atomics.load(beats, 0)
    if (now !== last) { last = now; since = process.cpuUsage(); checks = 0; return }
    const { user, system } = process.cpuUsage(since)
    if (++checks < ${starvedChecksMax} && (user + system) / 1000 < limitMs / 2) return
    process._rawDebug('seed ' + Atomics.load(beats, 1) + ' HANGS: nothing has moved for ' + checks * limitMs / 1000 + ' s')
    process.kill(process.pid, 'SIGKILL')
  }, limitMs).unref?.()
  setInterval(() => {}, 1 << 30)
`

export interface Watchdog {
  /** Signals the start of a run. */
  begin(seed: number): void
  stop(): Promise<void>
}

/**
 * Prints the seed and kills the process when a run takes too long. A busy loop is detected after one to two times `limitMs`.
 */
export function startWatchdog(limitMs = runLimitMs): Watchdog {
  const shared = new SharedArrayBuffer(8)
  const beats = new Int32Array(shared)
  const worker = new Worker(watcher, { eval: true, workerData: { shared, limitMs } })
  worker.unref()
  return {
    begin: seed => {
      Atomics.add(beats, 0, 1)
      Atomics.store(beats, 1, seed)
    },
    stop: async () => void (await worker.terminate()),
  }
}
