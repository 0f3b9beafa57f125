/**
 * The control batch (transaction marker) that ends a producer's transaction in a partition. It has one record, whose
 * key says commit or abort and whose value is Kafka's EndTxnMarker. It takes an offset like any batch, but has no
 * sequence number.
 */
import { type Rope, sliceRope } from '../base/rope.ts'
import { buildBatch } from './build-batch.ts'
import { ProtocolError } from './protocol-error.ts'
import { WireReader } from './reader.ts'
import { type BatchHeader, batchHeaderBytes, controlBit, transactionalBit } from './record-batch.ts'

export interface EndMarker {
  readonly isCommit: boolean
  /**
   * The epoch of the coordinator that ended the transaction. It fences old coordinators, which must not end a
   * transaction that a newer coordinator began.
   */
  readonly coordinatorEpoch: number
}

/** A batch's role in its producer's transaction: `records`, the end marker, or null for neither. */
export type TransactionPart = 'records' | (EndMarker & RaisedEpoch) | null

/**
 * `isAboveRecords` is set under `transaction.version` 2, where a marker's producer epoch is higher than that of its
 * transaction's records. A marker with the same epoch as the open transaction is then a late marker of the previous
 * transaction. The flag is known, and needed, only while the marker is being written.
 */
interface RaisedEpoch {
  readonly isAboveRecords?: boolean
}

const abort = 0
const commit = 1
export function buildMarker(
  { isCommit, coordinatorEpoch }: EndMarker,
  producer: { readonly producerId: number; readonly producerEpoch: number },
  timestampMs: number,
): Buffer {
  const key = Buffer.alloc(4)
  key.writeInt16BE(isCommit ? commit : abort, 2)
  const value = Buffer.alloc(6)
  value.writeInt32BE(coordinatorEpoch, 2)
  return buildBatch([{ key, value, timestampMs }], { ...producer, transactional: true, control: true })
}

/** The sizes of the marker's key and value, each including its version field. */
const keyBytes = 4
const valueBytes = 6

/** Parses a transaction marker. Returns null for a data batch or another kind of control batch. */
export function readMarker(header: BatchHeader, batch: Rope): EndMarker | null {
  if ((header.attributes & controlBit) === 0) return null
  const record = new WireReader(sliceRope(batch, batchHeaderBytes, header.bytes))
  try {
    record.varint()
    record.int8()
    record.varlong()
    record.varint()
    if (record.varint() !== keyBytes) return null
    record.int16()
    const type = record.int16()
    if ((type !== abort && type !== commit) || record.varint() < valueBytes) return null
    record.int16()
    return { isCommit: type === commit, coordinatorEpoch: record.int32() }
  } catch (error) {
    if (error instanceof ProtocolError) return null
    throw error
  }
}

export function transactionPart(header: BatchHeader, batch: Rope): TransactionPart {
  if ((header.attributes & transactionalBit) === 0) return null
  return (header.attributes & controlBit) === 0 ? 'records' : readMarker(header, batch)
}
