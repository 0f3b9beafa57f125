/**
 * The machine's timers and time, whatever a test runner has put in their place. The real functions are taken when this file loads.
 * If they are fakes by then, each is replaced by something equivalent that no runner fakes. The linter forbids the globals.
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

/** Node takes a longer delay for 1 ms. */
export const timeoutMsMax = 2 ** 31 - 1

/** A new context has a `Date` of its own. */
export const nowMs: () => number =
  isFake(Date, 'Date') || '_isMockFunction' in Date.now ? runInNewContext('Date.now') : Date.now

/** Fakes hide the method of the prototype behind one of the object. Under Bun the object has the real one. */
export const monotonicMs: () => number = (
  Object.getPrototypeOf(perfHooks.performance).now ?? perfHooks.performance.now
).bind(perfHooks.performance)

/** For how long the event loop has been busy. */
export const loopActiveMs = (): number => perfHooks.performance.eventLoopUtilization().active

export const setImmediate: (task: () => void) => void = isFake(foundImmediate, 'setImmediate')
  ? task => void scheduler.yield().then(task)
  : foundImmediate

export const nextTick: (task: () => void) => void = isFake(process.nextTick, 'nextTick')
  ? queueMicrotask
  : process.nextTick

/** Resolves when the event loop has run what waits for it. */
export function nextTurn(): Promise<void> {
  return new Promise(resolve => setImmediate(resolve))
}

/** Runs `task` after at most `timeoutMsMax`. Does not keep the process alive. */
export function startTimeout(delayMs: number, task: () => void): Timer {
  if (hasTimeouts) {
    const timeout = setTimeout(task, delayMs).unref()
    return { cancel: () => clearTimeout(timeout) }
  }
  // The idle timeout of a socket is a real timer, even if the socket is never connected.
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

/** A wait that keeps the process alive. */
export async function pause(delayMs: number): Promise<void> {
  const release = keepAlive()
  await new Promise<void>(resolve => startTimeout(delayMs, resolve))
  release()
}
