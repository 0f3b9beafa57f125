/**
 * Test runners replace the timer functions with fakes that fire only when the test advances them. An embedded broker in
 * such a test must keep running, so the real functions are captured when this package loads. The functions that depend
 * on real time are in `platform/real-time.ts`.
 */

/**
 * Whether a test runner has replaced a timer function with a fake. Jest and Vitest mark their fakes with `clock` or as
 * mock functions. The fakes of node:test differ from the originals by name.
 */
export function isFake(candidate: { readonly name: string }, realName: string): boolean {
  return candidate.name !== realName || 'clock' in candidate || 'isMock' in candidate || '_isMockFunction' in candidate
}

const found = globalThis.queueMicrotask

/**
 * The real `queueMicrotask`, or a promise-based fallback if a test runner has faked it. The real one is preferred: it
 * reports a task's exception as uncaught immediately, not after all other microtasks.
 */
export const queueMicrotask: (task: () => void) => void = isFake(found, 'queueMicrotask')
  ? task => void Promise.resolve().then(task)
  : found
