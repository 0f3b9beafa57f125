/**
 * Abort callbacks for signals that outlive many short waits. Adding and removing a real event listener would cost more
 * than the rest of such a wait.
 */
const listeners = new WeakMap<AbortSignal, Set<() => void>>()

/** Calls `listener` when the signal aborts, but not if it is already aborted. Returns a function that unsubscribes. */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const all = listeners.get(signal) ?? listenTo(signal)
  all.add(listener)
  return () => all.delete(listener)
}

function listenTo(signal: AbortSignal): Set<() => void> {
  const all = new Set<() => void>()
  listeners.set(signal, all)
  const tell = () => {
    for (const listener of all) listener()
  }
  signal.addEventListener('abort', tell, { once: true })
  return all
}
