/** What has made a transaction fail. A transactional consumer decides by this what becomes of its record. */
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import { ProduceError, type TransactionError } from '../api/errors.ts'
import { failureKindOf } from '../producing/produce-errors.ts'
import type { OpenTransaction } from './transaction.ts'

/**
 * - `callback`: it threw, took too long, was cancelled, or made a record that its topic refuses.
 * - `output`: a topic or partition is missing, or takes no records at present.
 * - `denial`: the user may not write to a topic.
 * - `transaction`: it could not begin, or its offsets or its commit failed. Only here can its outcome be unknown.
 * - `client`: no later transaction can succeed either.
 */
export type Fault = 'callback' | 'output' | 'denial' | 'transaction' | 'client'

const lasting: ReadonlySet<string | undefined> = new Set<KafkaErrorName>([
  'TOPIC_AUTHORIZATION_FAILED',
  'GROUP_AUTHORIZATION_FAILED',
  'CLUSTER_AUTHORIZATION_FAILED',
  'TRANSACTIONAL_ID_AUTHORIZATION_FAILED',
  'SASL_AUTHENTICATION_FAILED',
  'FENCED_INSTANCE_ID',
  'INVALID_TRANSACTION_TIMEOUT',
])

/** `open` is null for a failure before the callback, or in the commit. */
export function faultOf({ code, brokerError, cause }: TransactionError, open: OpenTransaction | null): Fault {
  const isInCallback = open !== null && !open.hasOffsets
  if (isInCallback && brokerError === 'TOPIC_AUTHORIZATION_FAILED') return 'denial'
  if (code === 'FENCED' || code === 'CONFIG' || lasting.has(brokerError)) return 'client'
  if (!isInCallback) return 'transaction'
  if (cause instanceof ProduceError) return isRecordsFault(cause) ? 'callback' : 'output'
  // The time that the callback has waited for a broker does not count against it.
  if (code === 'TIMED_OUT') return open.wasWaiting ? 'output' : 'callback'
  return brokerError === undefined ? 'callback' : 'output'
}

function isRecordsFault({ code, brokerError, outcomes }: ProduceError): boolean {
  if (outcomes.some(({ status }) => status === 'unknown')) return false
  if (brokerError !== undefined) return failureKindOf(brokerError as KafkaErrorName) === 'content'
  return code === 'USAGE' || code === 'INVALID_RECORD' || code === 'TOO_LARGE'
}
