/**
 * The hooks of workers that are running or about to, for which a test's clock waits. No broker knows of them, because
 * their jobs have ended. The set is global, since the client and an embedded broker may come from different packages.
 */
const name = Symbol.for('tidelog.runningHooks')
const shared = globalThis as { [name]?: Set<object> }
shared[name] ??= new Set()

export const runningHooks = shared[name]

export function noteHook(running: Promise<unknown>): void {
  const forget = () => runningHooks.delete(running)
  runningHooks.add(running)
  running.then(forget, forget)
}
