/**
 * Classifies errors: which ones stop the process, which fail only the current request or task, and which of those can
 * be retried.
 */
import { isTransient, systemCode, TidelogError } from './errors.ts'
import { InvariantViolation } from './invariant.ts'

/**
 * Whether the error must stop the process. After a broken invariant or a failed fsync, any further response could be
 * wrong.
 */
export function isFatal(error: unknown): boolean {
  return error instanceof InvariantViolation || (error instanceof TidelogError && error.code === 'DISK_FAILED')
}

/**
 * Whether the error is a transient failure of the disk or a worker thread, or a lack of memory. Clients then get the
 * retriable KAFKA_STORAGE_ERROR.
 */
export function isWorthARetry(error: unknown): boolean {
  return (error instanceof TidelogError && ['OVERLOADED', 'NO_MEMORY'].includes(error.code)) || isTransient(error)
}

/** Whether a metadata change was not accepted or has an unknown outcome, because the quorum is unavailable or slow. */
export function isUndecided(error: unknown): error is TidelogError {
  return error instanceof TidelogError && (error.code === 'TIMED_OUT' || error.code === 'OVERLOADED')
}

/**
 * Whether a background task should retry later after this error: it comes from the disk, another node or the stored
 * records. False for a shutdown, a fatal error or a bug.
 */
export function canWait(error: unknown): boolean {
  const isKnown = error instanceof TidelogError ? error.code !== 'CLOSED' : systemCode(error) !== null
  return isKnown && !isFatal(error)
}
