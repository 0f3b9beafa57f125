/**
 * Classifies errors: which ones stop the process, which fail only the current request or task, and which of those can
 * be retried.
 */
import { isTransient, systemCode, TidelogError } from '../../base/errors.ts'
import { InvariantViolation } from '../../base/invariant.ts'

/** After a broken invariant or a failed sync, any further response could be wrong. */
export function isFatal(error: unknown): boolean {
  return error instanceof InvariantViolation || (error instanceof TidelogError && error.code === 'DISK_FAILED')
}

/**
 * Whether the error is a transient failure of the disk or a worker thread. Clients get KAFKA_STORAGE_ERROR, which they
 * retry.
 */
export function isWorthARetry(error: unknown): boolean {
  return (error instanceof TidelogError && error.code === 'OVERLOADED') || isTransient(error)
}

/** Whether a metadata change was not accepted or has an unknown outcome, because the quorum is unavailable or slow. */
export function isUndecided(error: unknown): error is TidelogError {
  return error instanceof TidelogError && (error.code === 'TIMED_OUT' || error.code === 'OVERLOADED')
}

/**
 * Whether background work should give up for now and retry later, because of the state of the disk, other nodes or the
 * records. False for a shutdown, a fatal error or a bug.
 */
export function canWait(error: unknown): boolean {
  const isKnown = error instanceof TidelogError ? error.code !== 'CLOSED' : systemCode(error) !== null
  return isKnown && !isFatal(error)
}
