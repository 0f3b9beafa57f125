/**
 * The checks that precede an append, for every protocol: internal topics, the batch's checksum and limits, the
 * tenant's stored bytes, and transactions. They are all synchronous, so that offsets follow the order of the calls.
 */

import { type Rope, sliceRope } from '../../base/rope.ts'
import type {
  Acks,
  AppendOutcome,
  Batch,
  BatchOrder,
  PartitionApi,
  RecordError,
  Topic,
} from '../../engine/api/storage.ts'
import { recordErrorsMax } from '../../engine/partition/schema-ids.ts'
import type { Clock } from '../../io/clock.ts'
import { tombstonesFullnessMax } from '../../security/tenants.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  codecOfBatch,
  fingerprintOf,
  noTimestamp,
  readBatchHeaderOfRope,
  transactionalBit,
} from '../../wire/record-batch.ts'
import { walkRecords } from '../../wire/records.ts'
import { isTimestampInRange, timestampRangeError } from '../../wire/timestamp-rules.ts'
import { type BatchRules, type RefusedBatch, validateBatch } from '../../wire/validate-batch.ts'
import type { TransactionalAppends, TransactionalBatch } from './transactional-appends.ts'

export type RefusedAppend = Exclude<AppendOutcome, { readonly error: 'NONE' }>

/**
 * A batch's position among the batches of its client's connection. The client may be connected to this node, or to a
 * node that forwards the batch.
 */
export interface OrderSlot extends BatchOrder {
  readonly order: {
    readonly id: number
    readonly mayWait?: boolean
    /** Registers the batch. Returns an error if it must fail because an earlier batch was refused, otherwise null. */
    arrive(orderSlot: OrderSlot, header: BatchHeader, partition: PartitionApi): RefusedAppend | null
  }
}

/** A batch of a Produce request, on any node. It is already authorized. */
export interface ProducedBatch {
  readonly topic: Topic
  readonly partition: PartitionApi
  readonly records: Rope | null
  readonly acks: Acks
  readonly produceVersion: number
  readonly transactionalId: string | null
  readonly untilMs: number
}

export const notLeaderYet: RefusedAppend = { ...noPartition('NOT_LEADER_OR_FOLLOWER'), mayResend: true }
export const earlierBatchRefused: RefusedAppend = {
  error: 'NOT_LEADER_OR_FOLLOWER',
  message: 'An earlier batch of this connection was refused, or lost between two nodes.',
  mayResend: true,
}
export const timedOutAppend: RefusedAppend = {
  error: 'REQUEST_TIMED_OUT',
  message: 'The batch was not durable in time; it may be yet.',
}
export const failedAppend: RefusedAppend = { error: 'UNKNOWN_SERVER_ERROR', message: 'The append failed.' }

/** The gateway's protocols do not support transactional producers. */
const transactionsUnsupported: RefusedAppend = {
  error: 'INVALID_TXN_STATE',
  message: 'Transactional batches must be sent with the Kafka protocol.',
}

const noTransactionalId: RefusedAppend = {
  error: 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED',
  message: 'A transactional batch came in a request without a transactional id.',
}

/** From this version of Produce, a partition is added to the transaction implicitly by its first batch (KIP-890). */
const implicitAddSince = 12

/** Validates and appends a batch. Runs on the partition's leader. */
export function appendProduced(
  { topic, partition, records, acks, produceVersion, transactionalId, untilMs }: ProducedBatch,
  orderSlot: OrderSlot,
  { clock, transactionalAppends }: { readonly clock: Clock; readonly transactionalAppends: TransactionalAppends },
): RefusedAppend | Promise<AppendOutcome> {
  const inTransaction = (batch: Batch) =>
    appendInTransaction(
      transactionalAppends,
      { transactionalId, topic: topic.name, partition, acks, batch },
      produceVersion,
    )
  const rules = rulesOf(topic, produceVersion, clock.nowMs())
  return appendBatch(topic, partition, records, acks, rules, { untilMs, orderSlot, inTransaction })
}

/** Appends a transactional batch. The caller has checked that the client may use the transactional id. */
export function appendInTransaction(
  appends: TransactionalAppends,
  asked: Omit<TransactionalBatch, 'adds' | 'transactionalId'> & { readonly transactionalId: string | null },
  produceVersion: number,
): RefusedAppend | Promise<AppendOutcome> {
  const { transactionalId } = asked
  if (transactionalId === null) return noTransactionalId
  return appends.append({ ...asked, transactionalId, adds: produceVersion >= implicitAddSince })
}

/** Refuses writes to internal topics. The coordinators that write them do not use this path. */
export function refuseTopic({ internal, name }: Topic): RefusedAppend | null {
  return internal ? { error: 'INVALID_TOPIC_EXCEPTION', message: `Only brokers write to ${name}.` } : null
}

export function noPartition(error: RefusedAppend['error']): RefusedAppend {
  return { error, message: `The partition cannot be written here: ${error}.` }
}

/** The validation rules of an append. `isExempt` skips schema id validation, for dead letters and job results. */
export type AppendRules = BatchRules & { readonly isExempt?: boolean }

/**
 * Marks a batch as exempt from schema id validation, in a Produce request between nodes. The mark is sent as the
 * transactional id, which all releases ignore for a batch outside a transaction.
 */
export const exemptMark = 'tidelog-exempt'

/** Returns the topic's validation rules for a batch. `produceVersion` determines which codecs are allowed. */
export function rulesOf({ settings }: Topic, produceVersion: number, nowMs: number, isExempt = false): AppendRules {
  return {
    isExempt,
    produceVersion,
    nowMs,
    maxMessageBytes: settings.maxMessageBytes,
    timestampType: settings.timestampType,
    timestampBeforeMaxMs: settings.timestampBeforeMaxMs,
    timestampAfterMaxMs: settings.timestampAfterMaxMs,
  }
}

/**
 * Validates `records` as a single record batch and appends it. A transactional batch goes to `kafka.inTransaction`, and
 * is refused without `kafka`. A refusal is returned synchronously. Otherwise the promise resolves when the batch is as
 * durable as `acks` requires.
 */
export function appendBatch(
  topic: Topic,
  partition: PartitionApi,
  records: Rope | null,
  acks: Acks,
  rules: AppendRules,
  kafka: {
    readonly untilMs: number
    /** Null if the batch has no ordering constraint. */
    readonly orderSlot: OrderSlot | null
    readonly inTransaction: (batch: Batch) => RefusedAppend | Promise<AppendOutcome>
  } | null = null,
): RefusedAppend | Promise<AppendOutcome> {
  const batch = validateBatch(records, rules)
  if (batch.error !== 'NONE') return { ...batch, recordErrors: recordErrorsOf(records, batch, rules) }
  if (batch.header.bytes > topic.settings.segmentBytes) {
    return { error: 'RECORD_LIST_TOO_LARGE', message: 'The batch is larger than a segment (segment.bytes).' }
  }
  const whyNoValues = topic.whyFull()
  if (whyNoValues !== null && !(topic.settings.compacts && topic.fullness() < tombstonesFullnessMax))
    return { error: 'POLICY_VIOLATION', message: whyNoValues }
  const { header, bytes } = batch
  const isTransactional = (header.attributes & transactionalBit) !== 0
  const isOfClient = rules.isExempt !== true
  if (kafka === null)
    return isTransactional
      ? transactionsUnsupported
      : partition.append({ header, bytes, whyNoValues, isOfClient }, acks)
  const { untilMs, orderSlot } = kafka
  const refusal = orderSlot?.order.arrive(orderSlot, header, partition) ?? null
  if (refusal !== null) return refusal
  const fingerprint = header.producerId < 0 ? undefined : fingerprintOf(header)
  const timed = { header, bytes, untilMs, orderSlot, whyNoValues, fingerprint, isOfClient }
  return isTransactional ? kafka.inTransaction(timed) : partition.append(timed, acks)
}

/** Returns the per-record errors of a refused batch. Only timestamps are checked, and only in uncompressed batches. */
function recordErrorsOf(records: Rope | null, batch: RefusedBatch, rules: BatchRules): readonly RecordError[] {
  const header = batch.error === 'INVALID_TIMESTAMP' && records !== null ? readBatchHeaderOfRope(records) : null
  if (records === null || header === null || codecOfBatch(header) !== 'none') return []
  const errors: RecordError[] = []
  try {
    walkRecords(header, sliceRope(records, batchHeaderBytes, header.bytes), (offset, timestampMs) => {
      if (timestampMs !== noTimestamp && !isTimestampInRange(timestampMs, rules)) {
        errors.push({ batchIndex: offset, batchIndexErrorMessage: timestampRangeError(timestampMs, rules) })
      }
      return errors.length < recordErrorsMax
    })
  } catch (error) {
    if (!(error instanceof ProtocolError)) throw error
  }
  return errors
}
