/**
 * Loaded into a broker's process. On SIGUSR2 it prints the most CPU time that the event loop has used without running a timer
 * since the last such signal. Unlike elapsed time, that does not grow when other programs take the processors.
 */
import { isMainThread } from 'node:worker_threads'
import { cpuMs } from '../../test/support/cpu-time.ts'

/** A stall can be overstated by this much. */
const everyMs = 10

if (isMainThread) {
  let lastMs = cpuMs()
  let longestMs = 0
  let signals = 0
  const note = () => {
    const nowMs = cpuMs()
    longestMs = Math.max(longestMs, nowMs - lastMs)
    lastMs = nowMs
  }
  setInterval(note, everyMs).unref()
  process.on('SIGUSR2', () => {
    note()
    console.error(`stall ${++signals}: ${longestMs}`)
    longestMs = 0
  })
}
