/** The outcome of a service's operation: NONE, or a Kafka error with a message. Exceptions become refusals here. */
import { isClosed } from '../../base/errors.ts'
import { isFatal, isUndecided, isWorthARetry } from '../../base/faults.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { int16, string } from '../../wire/messages/schema.ts'

export type Done<T = unknown> = ({ readonly error: 'NONE' } & T) | Refused

export interface Refused {
  readonly error: Exclude<KafkaErrorName, 'NONE'>
  readonly message: string
}

export function failure(error: KafkaErrorName, message: string): Refused {
  return { error: error as Refused['error'], message }
}

/** The fields of an internal response that carry an outcome, and their values. */
export const outcome = { errorCode: int16, message: string }
export const ok = { errorCode: kafkaErrors.NONE, message: '' }
export const coded = ({ error, message }: Refused) => ({ errorCode: kafkaErrors[error], message })

export const stopping = failure('BROKER_NOT_AVAILABLE', 'The broker is stopping.')

export const leaderSilent = failure('LEADER_NOT_AVAILABLE', "The partition's leader does not respond; try again.")

/** Returns the failure in a leader's response, or null on success. A missing response is a failure. */
export function failureIn(response: { readonly errorCode: number; readonly message: string } | null): Refused | null {
  if (response === null) return leaderSilent
  return response.errorCode === 0 ? null : failure(kafkaErrorName(response.errorCode), response.message)
}

export interface FaultHooks {
  /** Called on an unexpected error, which indicates a bug. */
  readonly onFault: (error: unknown, what: string) => void
  /** Called on an invariant violation or a disk failure. The process must stop. */
  readonly onFatal: (error: unknown) => void
}

/** Reports an exception of the operation `what` if it is unexpected, and returns the refusal for the client. */
export function refusalFor(error: unknown, what: string, hooks: FaultHooks): Refused {
  if (isFatal(error)) hooks.onFatal(error)
  else if (isClosed(error)) return stopping
  else if (isUndecided(error)) return failure('REQUEST_TIMED_OUT', error.message)
  else if (isWorthARetry(error))
    return failure('KAFKA_STORAGE_ERROR', 'The disk or the compute thread did not do this; try again.')
  else hooks.onFault(error, what)
  return failure('UNKNOWN_SERVER_ERROR', `The request failed: ${what}.`)
}

/** Like `refusalFor`, but rethrows a fatal error, for a caller that must then send no response. */
export function refusalUnlessFatal(error: unknown, what: string, hooks: FaultHooks): Refused {
  const refusal = refusalFor(error, what, hooks)
  if (isFatal(error)) throw error
  return refusal
}
