/**
 * Real timers and clocks, even if a test runner has installed fakes. The real functions are captured when this file
 * loads. Any that are already fake by then are replaced by an equivalent that no test runner fakes. The linter forbids
 * using the globals directly.
 */
import { Socket } from 'node:net'
import perfHooks from 'node:perf_hooks'
import timers from 'node:timers'
import { scheduler } from 'node:timers/promises'
import { runInNewContext } from 'node:vm'
import { MessageChannel } from 'node:worker_threads'
import { isFake, queueMicrotask } from '../base/fake-timers.ts'
import type { Timer } from '../io/clock.ts'

const { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate: foundImmediate } = timers
const hasTimeouts = !isFake(setTimeout, 'setTimeout') && !isFake(clearTimeout, 'clearTimeout')
const hasIntervals = !isFake(setInterval, 'setInterval') && !isFake(clearInterval, 'clearInterval')

/** Node treats any longer delay as 1 ms. */
export const timeoutMsMax = 2 ** 31 - 1

const isDateFake = () => isFake(Date, 'Date') || !/now\(\) \{\s*\[native code/.test(String(Date.now))

/**
 * The real `Date.now`. If a test runner has faked `Date`, it is taken from a new VM context. One that a preloaded script
 * has shifted counts as the machine's.
 */
export const nowMs: () => number =
  isFake(Date, 'Date') || '_isMockFunction' in Date.now ? runInNewContext('Date.now') : Date.now

/** The date that a test runner shows to the program. Null if the program sees the real date. */
export const fakedNowMs = (): number | null => (isDateFake() ? Date.now() : null)

/**
 * The real `performance.now`. Fake timers shadow it with a property on the object, so the prototype's method is
 * preferred. Under Bun the real method is on the object.
 */
export const monotonicMs: () => number = (
  Object.getPrototypeOf(perfHooks.performance).now ?? perfHooks.performance.now
).bind(perfHooks.performance)

/** The total time that the event loop has been busy. */
export const loopActiveMs = (): number => perfHooks.performance.eventLoopUtilization().active

export const setImmediate: (task: () => void) => void = isFake(foundImmediate, 'setImmediate')
  ? task => void scheduler.yield().then(task)
  : foundImmediate

export const nextTick: (task: () => void) => void = isFake(process.nextTick, 'nextTick')
  ? queueMicrotask
  : process.nextTick

/** Resolves after the event loop has run its pending callbacks. */
export function nextIteration(): Promise<void> {
  return new Promise(resolve => setImmediate(resolve))
}

/** Runs `task` after `delayMs`, which must not exceed `timeoutMsMax`. Does not keep the process alive. */
export function startTimeout(delayMs: number, task: () => void): Timer {
  if (hasTimeouts) {
    const timeout = setTimeout(task, delayMs).unref()
    return { cancel: () => clearTimeout(timeout) }
  }
  // `setTimeout` is fake, so use a socket's idle timeout. That is a real timer even if the socket never connects.
  const socket = new Socket().setTimeout(Math.max(delayMs, 1), task)
  return { cancel: () => void socket.off('timeout', task).setTimeout(0) }
}

/** Keeps the process alive until the returned function is called. */
export function keepAlive(): () => void {
  if (hasIntervals) {
    const interval = setInterval(() => {}, timeoutMsMax)
    return () => clearInterval(interval)
  }
  const { port1 } = new MessageChannel()
  port1.ref()
  return () => port1.close()
}

/** Sleeps in real time, and keeps the process alive meanwhile. */
export async function realPause(delayMs: number): Promise<void> {
  const release = keepAlive()
  await new Promise<void>(resolve => startTimeout(delayMs, resolve))
  release()
}
