/**
 * The record formats of `__transaction_state`. They are Kafka's own, so Kafka's tools can read this log and tidelog can
 * read Kafka's. Key and value each start with an int16 schema version. Records are written in the versions that Kafka
 * 4.3 writes, and all versions are read.
 */
import { flattenRope, ropeOf } from '../../base/rope.ts'
import { readBody, supportsVersion, writeBody } from '../../wire/compile.ts'
import {
  array,
  type Body,
  type Draft,
  int8,
  int16,
  int32,
  int64,
  type Message,
  message,
  nullableArray,
  string,
  struct,
  tagged,
} from '../../wire/messages/schema.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { WireReader } from '../../wire/reader.ts'
import { WireWriter } from '../../wire/writer.ts'
import type { KeyAndValue, UnknownRecord } from '../state/state-record.ts'
import type { Partitions } from './partition-sets.ts'
import { epochMax } from './state.ts'
import type { StoredState, StoredTransaction, TransactionRecord } from './transaction-record.ts'

const never = Number.POSITIVE_INFINITY

export const transactionLogKey = message({
  name: 'TransactionLogKey',
  apiKey: 0,
  versions: [0, 0],
  flexibleSince: never,
  body: { transactionalId: string },
})

/** Version 1 adds tagged fields: the previous and next producer id, and the client's transaction version. */
export const transactionLogValue = message({
  name: 'TransactionLogValue',
  apiKey: 0,
  versions: [0, 1],
  flexibleSince: 1,
  body: {
    producerId: int64,
    previousProducerId: tagged(0, 1, int64, -1),
    nextProducerId: tagged(1, 1, int64, -1),
    producerEpoch: int16,
    nextProducerEpoch: tagged(3, 1, int16, -1),
    transactionTimeoutMs: int32,
    transactionStatus: int8,
    transactionPartitions: nullableArray(struct({ topic: string, partitionIds: array(int32) })),
    transactionLastUpdateTimestampMs: int64,
    transactionStartTimestampMs: int64,
    clientTransactionVersion: tagged(2, 1, int16, 0),
    /** Only in tidelog. Kafka 4.4 keeps it in memory, and both it and release 0.8.0 skip the tag. */
    formerEpoch: tagged(10_000, 1, int16, -1),
  },
})

const writtenVersion = 1

/** Indexed by Kafka's state id. Ids 6 and 7 (Dead, PrepareEpochFence) are never written. */
const states: readonly StoredState[] = [
  'Empty',
  'Ongoing',
  'PrepareCommit',
  'PrepareAbort',
  'CompleteCommit',
  'CompleteAbort',
]

export function encodeTransactionRecord({ transactionalId, value }: TransactionRecord): KeyAndValue {
  const key = encode(transactionLogKey, 0, { transactionalId })
  return { key, value: value === null ? null : encodeValue(value) }
}

/** Decodes a record. The result shares no memory with the input. Malformed input gives an `UnknownRecord`. */
export function decodeTransactionRecord(key: Buffer | null, value: Buffer | null): TransactionRecord | UnknownRecord {
  if (key === null) return unknown('a record has no key')
  try {
    const { transactionalId } = decode(transactionLogKey, key)
    return { transactionalId, value: value === null ? null : decodeValue(value) }
  } catch (error) {
    if (error instanceof ProtocolError) return unknown(error.message)
    throw error
  }
}

function encodeValue(value: StoredTransaction): Buffer {
  return encode(transactionLogValue, writtenVersion, {
    producerId: value.producerId,
    previousProducerId: value.previousProducerId,
    nextProducerId: value.nextProducerId,
    producerEpoch: value.producerEpoch,
    transactionTimeoutMs: value.timeoutMs,
    transactionStatus: states.indexOf(value.state),
    transactionPartitions:
      value.state === 'Empty'
        ? null
        : Array.from(value.partitions, ([topic, indexes]) => ({ topic, partitionIds: [...indexes] })),
    transactionLastUpdateTimestampMs: value.updatedMs,
    transactionStartTimestampMs: value.startMs,
    clientTransactionVersion: value.version,
    formerEpoch: value.formerEpoch,
  })
}

function decodeValue(bytes: Buffer): StoredTransaction {
  const body = decode(transactionLogValue, bytes)
  const state = states[body.transactionStatus]
  if (state === undefined) throw new ProtocolError(`a transaction has the unknown state ${body.transactionStatus}`)
  const partitions: Partitions = new Map(
    (body.transactionPartitions ?? []).map(({ topic, partitionIds }) => [topic, new Set(partitionIds)]),
  )
  if (state === 'Ongoing' && partitions.size === 0) throw new ProtocolError('a running transaction has no partitions')
  return {
    state,
    producerId: body.producerId,
    producerEpoch: body.producerEpoch,
    formerEpoch: body.formerEpoch < 0 ? impliedFormerEpoch(state, body) : body.formerEpoch,
    previousProducerId: body.previousProducerId,
    nextProducerId: body.nextProducerId,
    timeoutMs: body.transactionTimeoutMs,
    partitions,
    startMs: body.transactionStartTimestampMs,
    updatedMs: body.transactionLastUpdateTimestampMs,
    version: body.clientTransactionVersion,
  }
}

/** A record without the tag shows the former epoch only if its transaction has ended with an epoch bump. */
function impliedFormerEpoch(state: StoredState, body: Body<typeof transactionLogValue>): number {
  if (body.clientTransactionVersion < 2 || state === 'Empty' || state === 'Ongoing') return -1
  return body.producerEpoch === 0 ? epochMax - 1 : body.producerEpoch - 1
}

const versionBytes = 2

function encode<M extends Message>(schema: M, version: number, body: Draft<M>): Buffer {
  const to = new WireWriter()
  to.int16(version)
  writeBody(schema, version, to, body)
  return flattenRope(to.finish())
}

function decode<M extends Message>(schema: M, bytes: Buffer): Body<M> {
  if (bytes.length < versionBytes) throw new ProtocolError('a key or value is too short for its version')
  const version = bytes.readInt16BE(0)
  if (!supportsVersion(schema, version)) throw new ProtocolError(`a ${schema.name} has the unknown version ${version}`)
  const from = new WireReader(ropeOf(bytes.subarray(versionBytes)), never)
  const body = readBody(schema, version, from)
  from.finish()
  return body
}

function unknown(why: string): UnknownRecord {
  return { of: 'unknown', why }
}
