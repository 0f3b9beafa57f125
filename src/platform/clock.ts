/** The production clock, backed by the machine's time. */
import type { Clock, Timer } from '../io/clock.ts'
import { keepAlive, monotonicMs, nowMs, startTimeout, timeoutMsMax } from './real-time.ts'

export const nodeClock: Clock = {
  nowMs,
  monotonicMs,
  setTimer: (delayMs, task) => chainTimeouts(startTimeout, delayMs, task),
}

/**
 * Chains several timeouts, because configs such as `file.delete.delay.ms` may exceed the longest delay of a single one.
 */
export function chainTimeouts(start: Clock['setTimer'], delayMs: number, task: () => void): Timer {
  if (delayMs <= timeoutMsMax) return start(Math.max(delayMs, 0), task)
  let timer = start(timeoutMsMax, () => {
    timer = chainTimeouts(start, delayMs - timeoutMsMax, task)
  })
  return { cancel: () => timer.cancel() }
}

/**
 * Keeps the process alive while `task` runs. The clock's timers do not, but a process that waits for disk space during
 * its start or shutdown must not exit.
 */
export async function whileAlive<T>(task: () => Promise<T>): Promise<T> {
  const release = keepAlive()
  try {
    return await task()
  } finally {
    release()
  }
}
