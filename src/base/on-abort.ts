/** For signals that outlive many short waits: to add and remove an event listener costs more than the rest of such a wait. */
const listeners = new WeakMap<AbortSignal, Set<() => void>>()

/** Calls `listener` when the signal aborts, unless it has already. Returns the unsubscriber. */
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
