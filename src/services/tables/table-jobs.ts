/** What the child process of tables does with batches. The simulator runs the same jobs in place. */
import { asError } from '../../base/errors.ts'
import { ropeOf } from '../../base/rope.ts'
import { type Codec, decompressedBytesMax } from '../../io/compute.ts'
import { framedIn } from '../../io/schema-framing.ts'
import type { KnownSchema, SchemaKey } from '../../io/schemas.ts'
import type { RowEncoder, TableFormat, TableRecord } from '../../io/table-format.ts'
import type { BatchesJob, BeginJob, TableJobs } from '../../io/table-work.ts'
import { batchHeaderBytes, codecOfBatch, logAppendTimeBit, readBatchHeader } from '../../wire/record-batch.ts'
import { readRecords } from '../../wire/records.ts'

type Decompress = (codec: Codec, bytes: Buffer, bytesMax: number) => Buffer

const tooCostly = 'the work on this batch took too much time or memory'
/** One job ends after this many decompressed bytes, so that its time is bounded whatever the compression ratio. */
const plainBytesMax = 2 << 20
/** About what the objects of a record and of a header take in memory. */
const recordBytes = 300
const headerBytes = 150

export function tableJobs(format: TableFormat, decompress: Decompress): TableJobs {
  let encoder: RowEncoder | null = null
  let schemas = new Map<SchemaKey, KnownSchema | string>()
  let plain: BeginJob['plain']
  return {
    begin(job) {
      encoder = format.encoder(job.columns, job)
      plain = job.plain
      schemas = new Map()
      return null
    },
    add(job) {
      if (encoder === null) return null
      for (const [key, schema] of job.schemas) schemas.set(key, schema)
      const batches = Buffer.from(job.batches.buffer, job.batches.byteOffset, job.batches.length)
      const records: TableRecord[] = []
      const named = new Set<SchemaKey>(encoder.neededSchemas)
      let usedBytes = 0
      for (let plainBytes = 0; usedBytes < batches.length && plainBytes < plainBytesMax; ) {
        const batch = batches.subarray(usedBytes, usedBytes + readBatchHeader(batches, usedBytes).bytes)
        usedBytes += batch.length
        for (const record of recordsOf(batch, job, decompress)) {
          records.push(record)
          plainBytes += recordBytes + (record.key?.length ?? 0) + (record.value?.length ?? 0)
          for (const { key, value } of record.headers) plainBytes += headerBytes + key.length + (value?.length ?? 0)
          if (record.problem !== undefined) continue
          const key = framedIn(record, 'key')
          const value = framedIn(record, 'value')
          if (key !== null) named.add(key.schema)
          if (value !== null) named.add(value.schema)
        }
      }
      const missing = job.skips === undefined ? [...named].filter(key => !schemas.has(key)) : []
      if (missing.length > 0) return { usedBytes: 0, missing, rows: 0, fileBytes: encoder.bytes }
      if (job.skips === undefined) encoder.add(records, schemas, plain)
      else encoder.add(records, new Map([...named].map(key => [key, tooCostly])), plain && tooCostly)
      return { usedBytes, missing, rows: records.length, fileBytes: encoder.bytes }
    },
    finish() {
      const finished = encoder
      encoder = null
      return finished?.finish() ?? null
    },
    merge: ({ columns, files }) => format.merge(columns, files),
  }
}

/** Parses a batch into records. That can fail, because the broker stores a producer's batches without parsing them. */
function recordsOf(batch: Buffer, { partition, generation, from, skips }: BatchesJob, decompress: Decompress) {
  const header = readBatchHeader(batch)
  const unread = (problem: string): TableRecord[] => {
    const offset = Math.max(header.baseOffset, from)
    const timestampMs = header.maxTimestamp
    return [{ partition, offset, generation, timestampMs, key: null, value: batch, headers: [], problem }]
  }
  const codec = codecOfBatch(header)
  if (skips === 'records') return unread(tooCostly)
  if (codec === null) return unread('the batch is compressed in an unknown way')
  try {
    const body = batch.subarray(batchHeaderBytes)
    const records: TableRecord[] = []
    const plain = codec === 'none' ? body : decompress(codec, body, decompressedBytesMax)
    for (const { offset, timestampMs, key, value, headers } of readRecords(header, ropeOf(plain)))
      if (offset >= from) records.push({ partition, offset, generation, timestampMs, key, value, headers })
    // A rounded base timestamp makes all timestamps inexact. Each record gets that base, so its row gets an error.
    const isExact = Number.isSafeInteger(header.baseTimestamp) || (header.attributes & logAppendTimeBit) !== 0
    return isExact ? records : records.map(record => ({ ...record, timestampMs: header.baseTimestamp }))
  } catch (error) {
    return unread(`the batch cannot be read: ${asError(error).message}`)
  }
}
