/** The client's errors. Each is a `TidelogError`, whose `code` says what kind of failure it is. */
import { type ErrorCode, TidelogError } from '../../../base/errors.ts'

export { InvalidRecordError, isInvalidRecordError } from '../../shared/invalid-records.ts'

export interface ErrorDetails {
  readonly brokerError?: string | undefined
  readonly reason?: string | undefined
  readonly topic?: string | undefined
  readonly partition?: number | undefined
  readonly offset?: number | undefined
  readonly cause?: unknown
}

/** An error with the place that it concerns, as far as it has one. */
export class KafkaError extends TidelogError {
  /** Kafka's name for the broker's error code, such as `TOPIC_AUTHORIZATION_FAILED`. */
  readonly brokerError: string | undefined
  /** The broker's own words for that error, or else what happened to the connection. It has no advice. */
  readonly reason: string | undefined
  readonly topic: string | undefined
  readonly partition: number | undefined
  readonly offset: number | undefined

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}) {
    super(code, message, details.cause)
    this.brokerError = details.brokerError
    this.reason = details.reason
    this.topic = details.topic
    this.partition = details.partition
    this.offset = details.offset
  }
}

/** What became of one record of a failed call. An `unknown` record may be in the topic, or may still arrive there. */
export type Outcome =
  | { readonly status: 'stored'; readonly partition: number; readonly offset: number }
  | { readonly status: 'not stored' | 'unknown'; readonly error: TidelogError }

/** Every rejection of `produce`. Its `code` and message are those of the first record that failed. */
export class ProduceError extends KafkaError {
  /** One for each record of the call, in the same order. */
  readonly outcomes: readonly Outcome[]

  constructor(topic: string, first: TidelogError, outcomes: readonly Outcome[]) {
    const { brokerError, reason, partition, cause } = first as KafkaError
    super(first.code, `${first.message} ${summaryOf(outcomes)}`, { brokerError, reason, topic, partition, cause })
    this.outcomes = outcomes
  }
}

function summaryOf(outcomes: readonly Outcome[]): string {
  const count = (status: Outcome['status']) => outcomes.filter(outcome => outcome.status === status).length
  const stored = count('stored')
  const unknown = count('unknown')
  if (outcomes.length === 1) return unknown === 0 ? 'The record is not stored.' : 'The record may be stored.'
  if (stored + unknown === 0) return 'No record of this call is stored.'
  return `Of ${outcomes.length} records, ${stored} are stored and ${unknown} more may be; see outcomes.`
}

/** The rejection of a transaction whose callback has not thrown an error of its own. */
export class TransactionError extends KafkaError {
  /** With `'unknown'`, the commit was sent, and may take effect now or later. Then all of the transaction does. */
  readonly outcome: 'aborted' | 'unknown'

  constructor(code: ErrorCode, message: string, outcome: 'aborted' | 'unknown', details: ErrorDetails) {
    super(code, message, details)
    this.outcome = outcome
  }
}
