/** The errors for a record or job that no retry can help. */
import { TidelogError } from '../../base/errors.ts'

/** A codec, or a consumer's handler, throws this for a record that no retry can help. It then counts as an invalid one. */
export class InvalidRecordError extends TidelogError {
  constructor(message: string, options: { readonly cause?: unknown } = {}) {
    super('INVALID_RECORD', message, options.cause)
  }
}

/** The client's own finding about a value. */
export class InvalidValueError extends TidelogError {
  readonly rejectedBy: 'json' | 'schema'

  constructor(rejectedBy: 'json' | 'schema', message: string, cause: unknown) {
    super('INVALID_RECORD', message, cause)
    this.rejectedBy = rejectedBy
  }
}

/**
 * Also knows the error of another copy of the package, which a library may bring. The code alone is not enough: a
 * handler's own `produce`, `read` or `add` may fail with it, which says nothing about the handler's record.
 */
export function isInvalidRecordError(error: unknown): boolean {
  const thrown = Object(error)
  const isOfCall = 'brokerError' in thrown || 'rejectedBy' in thrown
  return 'exitCode' in thrown && thrown.code === 'INVALID_RECORD' && !isOfCall
}
