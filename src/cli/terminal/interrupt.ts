/**
 * Handles Ctrl-C and SIGTERM for commands that must clean up. The first signal requests a graceful stop, and the second
 * exits at once.
 */
import { constants } from 'node:os'

/**
 * Signals this close together count as one Ctrl-C: npm forwards the signal to its child, which also gets it from the
 * terminal.
 */
const sameKeystrokeMsMax = 200

/** Returns an `AbortSignal` that the first SIGINT or SIGTERM aborts. */
export function interrupted(): AbortSignal {
  const controller = new AbortController()
  let firstMs = 0
  const onSignal = (signal: 'SIGINT' | 'SIGTERM') => {
    const nowMs = performance.now()
    if (!controller.signal.aborted) {
      firstMs = nowMs
      controller.abort()
    } else if (nowMs - firstMs > sameKeystrokeMsMax) process.exit(128 + constants.signals[signal])
  }
  process.on('SIGINT', onSignal)
  process.on('SIGTERM', onSignal)
  return controller.signal
}
