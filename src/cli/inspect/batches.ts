/**
 * Reads segment files (docs/formats/segment.md) and Kafka's own log files, which are both a sequence of record batches.
 * In a tidelog segment each batch starts at the offset where the previous one ended, unless the offsets between are
 * recorded as lost. In a Kafka log, offsets may have gaps but never decrease.
 */

import { TidelogError } from '../../base/errors.ts'
import { ropeOf } from '../../base/rope.ts'
import { decompress } from '../../platform/compute/decompress.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import {
  type BatchHeader,
  batchCrcMatches,
  batchHeaderBytes,
  batchPrefixBytes,
  codecOfBatch,
  controlBit,
  logAppendTimeBit,
  readBatchHeader,
  transactionalBit,
} from '../../wire/record-batch.ts'
import { type KafkaRecord, readRecords } from '../../wire/records.ts'
import { recordJson } from '../consume/format.ts'
import type { Json } from '../terminal/output.ts'
import { entry, type Finding, type Format, header, note, problem } from './finding.ts'
import { durableBytesOf, isInDataDir, lastIndexedPosition, type Seal, sealBeside } from './neighbours.ts'
import type { InspectedFile } from './source.ts'

export const batchesFormat: Format = {
  name: 'segment',
  columns: [
    { field: 'position', width: 10, right: true },
    { field: 'base', width: 10, right: true },
    { field: 'last', width: 10, right: true },
    { field: 'records', width: 7, right: true },
    { field: 'bytes', width: 8, right: true },
    { field: 'epoch', width: 5, right: true },
    { field: 'codec', width: 6 },
    { field: 'time', width: 24 },
    { field: 'kind', width: 4 },
  ],
}

export interface BatchOptions {
  /** Decode and verify every record, instead of trusting the count in the batch header. */
  readonly records: boolean
  /** Include the records in the output. */
  readonly showRecords: boolean
}

/** The maximum decompressed size of a batch. */
const decompressedBytesMax = 1 << 30
const magicAt = 16
/** Larger than any batch that a broker accepts. */
const batchBytesMax = 1 << 30

interface OwnName {
  readonly base: number
  readonly segmentId: number
}

/** Parses tidelog's file name `<base>.<segment id>.log`. Returns null for Kafka's `<base>.log` and for other names. */
function ownName(name: string): OwnName | null {
  const match = /^(\d{20})\.(\d+)\.log$/.exec(name)
  return match === null ? null : { base: Number(match[1]), segmentId: Number(match[2]) }
}

export function* readBatches(source: InspectedFile, options: BatchOptions): Generator<Finding> {
  const own = ownName(source.name)
  const kafkaBase = /^(\d{20})\.log$/.exec(source.name)?.[1]
  const seal = own === null ? null : sealBeside(source)
  yield header({
    writtenBy: own === null ? 'Kafka, or unknown' : 'tidelog',
    base: own?.base ?? (kafkaBase === undefined ? null : Number(kafkaBase)),
    segmentId: own?.segmentId ?? null,
    sealed: own === null ? null : seal !== null,
  })
  const walk = new BatchScanner(source, options, own, seal)
  yield* walk.run()
}

class BatchScanner {
  readonly #source: InspectedFile
  readonly #options: BatchOptions
  readonly #own: OwnName | null
  readonly #seal: Seal | null
  #position = 0
  /**
   * The offset after the last batch read. Before the first batch, the base offset in a tidelog file name, otherwise
   * null.
   */
  #next: number | null

  constructor(source: InspectedFile, options: BatchOptions, own: OwnName | null, seal: Seal | null) {
    this.#source = source
    this.#options = options
    this.#own = own
    this.#seal = seal
    this.#next = own?.base ?? null
  }

  *run(): Generator<Finding> {
    while (this.#position < this.#source.bytes) {
      const head = this.#source.read(this.#position, batchHeaderBytes)
      const end = this.#endOf(head)
      if (end !== null) {
        yield end
        break
      }
      const batch = readBatchHeader(head)
      yield* this.#batch(batch)
      this.#position += batch.bytes
    }
    yield* this.#atEnd()
  }

  /** Returns the problem or note that ends the scan at this position, or null if a readable batch starts here. */
  #endOf(head: Buffer): Finding | null {
    const left = this.#source.bytes - this.#position
    if (head.length < batchPrefixBytes) return this.#cutShort(left, null)
    const bytes = head.readInt32BE(8) + batchPrefixBytes
    const magic = head.length > magicAt ? head.readInt8(magicAt) : 2
    const at = this.#position
    // A zero length followed by zeros is preallocated space, which Kafka may leave behind when its process ends.
    if (bytes === batchPrefixBytes && this.#source.read(at, zerosChecked).every(byte => byte === 0)) {
      return note(`zeros from position ${at} on: preallocated space`)
    }
    if (magic === 0 || magic === 1) {
      return problem(at, `a message of format ${magic}, which Kafka wrote before 0.11; it is not supported`)
    }
    if (magic !== 2 || bytes < batchHeaderBytes || bytes > batchBytesMax) {
      return problem(
        at,
        `no record batch begins here (magic ${magic}, ${bytes} bytes); the rest of the file cannot be parsed`,
      )
    }
    return bytes > left ? this.#cutShort(left, bytes) : null
  }

  /**
   * Reports a truncated last batch. `bytes` is the size that the batch declares, or null if even the length field is
   * truncated.
   */
  #cutShort(left: number, bytes: number | null): Finding {
    const at = this.#position
    const what = `the last batch is truncated: ${left} ${bytes === null ? '' : `of ${bytes} `}bytes of it are here`
    if (this.#seal !== null) return problem(at, `${what}, in a segment that is sealed`)
    if (this.#source.isGrowing(at + (bytes ?? left + 1))) return note(`the batch at position ${at} is being written`)
    if (this.#own === null || !isInDataDir(this.#source)) return problem(at, `${what}, or its length is corrupt`)
    return note(
      `${what} at position ${at}: it is being written, the process stopped there, or its length is corrupt; acknowledged records are in the journal`,
    )
  }

  *#batch(batch: BatchHeader): Generator<Finding> {
    const at = this.#position
    const bytes = this.#source.read(at, batch.bytes)
    yield* this.#order(batch)
    const isSound = batchCrcMatches(ropeOf(bytes), batch)
    const parts = isSound ? this.#partsOf(batch, bytes) : null
    yield entry({ ...batchValues(batch, at), sound: isSound, ...(parts?.shown ?? {}) })
    if (!isSound) yield problem(at, `the batch of offsets ${spanOf(batch)} does not match its checksum`)
    if (parts?.wrong != null) yield problem(at, `the batch of offsets ${spanOf(batch)}: ${parts.wrong}`)
    this.#next = batch.baseOffset + batch.lastOffsetDelta + 1
  }

  *#order(batch: BatchHeader): Generator<Finding> {
    const { baseOffset, lastOffsetDelta } = batch
    const next = this.#next
    if (!(lastOffsetDelta >= 0) || !(baseOffset >= 0)) {
      yield problem(this.#position, `a batch cannot have the offsets ${spanOf(batch)}`)
    } else if (next !== null && baseOffset < next) {
      yield problem(this.#position, `offset ${baseOffset} comes after offset ${next - 1}`)
    } else if (next !== null && baseOffset > next && this.#own !== null) {
      yield this.#gap(next, baseOffset)
    }
  }

  /** Reports an offset gap. A tidelog segment may only have gaps that are recorded as lost. */
  #gap(from: number, to: number): Finding {
    const what = `offsets ${from} to ${to - 1} are not here`
    const isHole = this.#seal?.holes.some(hole => hole.from <= from && hole.to >= to)
    if (isHole === true) return note(`${what}: a recorded loss`)
    if (this.#seal !== null) return problem(this.#position, `${what}, and the seal file records no gap there`)
    return note(`${what}: they are lost, unless the log records a gap there`)
  }

  *#atEnd(): Generator<Finding> {
    if (this.#seal === null) return yield* this.#missing()
    const { end, bytes } = this.#seal
    if (this.#source.bytes !== bytes) {
      yield problem(this.#position, `the seal file says ${bytes} bytes, and there are ${this.#source.bytes}`)
    } else if (this.#next !== end && !this.#seal.holes.some(hole => hole.to === end)) {
      yield problem(this.#position, `the seal file says that it ends at offset ${end}, and it ends at ${this.#next}`)
    }
  }

  /** Detects a file that was truncated exactly at a batch boundary, using the checkpoint or Kafka's index. */
  *#missing(): Generator<Finding> {
    const { bytes } = this.#source
    const durable = this.#own === null ? 0 : durableBytesOf(this.#source, this.#own.segmentId)
    if (durable > bytes)
      yield problem(bytes, `the checkpoint says that ${durable} bytes were synced, and there are ${bytes}`)
    const indexed = this.#own === null ? lastIndexedPosition(this.#source) : null
    if (indexed !== null && indexed > 0 && indexed >= bytes) {
      yield problem(bytes, `its index has a batch at position ${indexed}, and there are ${bytes} bytes`)
    }
  }

  #partsOf(
    batch: BatchHeader,
    bytes: Buffer,
  ): { readonly shown: { readonly contents?: Json }; readonly wrong: string | null } {
    const { records: isChecked, showRecords } = this.#options
    if (!isChecked && !showRecords) return { shown: {}, wrong: null }
    try {
      const records = recordsIn(batch, bytes)
      const shown = showRecords ? { contents: records.map(record => recordValues(record)) } : {}
      return { shown, wrong: wrongAmong(batch, records) }
    } catch (error) {
      if (error instanceof ProtocolError || error instanceof TidelogError) return { shown: {}, wrong: error.message }
      throw error
    }
  }
}

const zerosChecked = 4096

export function recordsIn(batch: BatchHeader, bytes: Buffer): KafkaRecord[] {
  const codec = codecOfBatch(batch)
  if (codec === null) throw new ProtocolError('its compression codec is unknown')
  const packed = bytes.subarray(batchHeaderBytes, batch.bytes)
  return readRecords(batch, ropeOf(codec === 'none' ? packed : decompress(codec, packed, decompressedBytesMax)))
}

function wrongAmong(batch: BatchHeader, records: readonly KafkaRecord[]): string | null {
  let before = -1
  for (const { offset } of records) {
    if (offset <= before) return `offset ${offset} comes after offset ${before}`
    before = offset
  }
  return records.length === batch.recordCount ? null : `it has ${records.length} records and says ${batch.recordCount}`
}

function recordValues(record: KafkaRecord): Json {
  const { topic: _topic, partition: _partition, ...values } = recordJson({ topic: '', partition: 0, ...record })
  return values as Json
}

export function batchValues(batch: BatchHeader, position: number) {
  const { baseOffset, lastOffsetDelta, recordCount, bytes, leaderEpoch, maxTimestamp, producerId } = batch
  return {
    position,
    base: baseOffset,
    last: baseOffset + lastOffsetDelta,
    records: recordCount,
    bytes,
    epoch: leaderEpoch,
    codec: codecOfBatch(batch) ?? 'unknown',
    time: maxTimestamp >= 0 && maxTimestamp < 8.64e15 ? new Date(maxTimestamp).toISOString() : null,
    kind: kindOf(batch),
    ...(producerId >= 0 ? { producerId, producerEpoch: batch.producerEpoch, firstSequence: batch.baseSequence } : {}),
  }
}

function kindOf({ attributes }: BatchHeader): string {
  if (attributes & controlBit) return 'control'
  if (attributes & transactionalBit) return 'transaction'
  return attributes & logAppendTimeBit ? 'append time' : 'data'
}

function spanOf({ baseOffset, lastOffsetDelta }: BatchHeader): string {
  return `${baseOffset} to ${baseOffset + lastOffsetDelta}`
}
