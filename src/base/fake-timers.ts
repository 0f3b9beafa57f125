/**
 * Test runners replace the timer functions with fakes that fire only when the test advances them. An embedded broker in
 * such a test must keep running, so the real functions are captured when this package loads. The functions that depend
 * on real time are in `platform/real-time.ts`.
 */

/** Jest and Vitest mark their fakes with `clock` or as mock functions; those of node:test have other names than the originals. */
export function isFake(candidate: { readonly name: string }, realName: string): boolean {
  return candidate.name !== realName || 'clock' in candidate || 'isMock' in candidate || '_isMockFunction' in candidate
}

const found = globalThis.queueMicrotask

/**
 * The real `queueMicrotask` if available. Unlike the promise fallback, it raises a task's exception as uncaught
 * immediately, not after all other microtasks.
 */
export const queueMicrotask: (task: () => void) => void = isFake(found, 'queueMicrotask')
  ? task => void Promise.resolve().then(task)
  : found
