/**
 * Runs the scans of `io/record-scan.ts` synchronously, for use in a worker thread. One batch is decompressed at a time,
 * and only selected records become objects, so memory is bounded by the largest batch, a slice and the job's limits.
 */

import { isUtf8 } from 'node:buffer'
import { createContext, Script } from 'node:vm'
import { ropeOf } from '../../base/rope.ts'
import { decompressedBytesMax, isUnreadableHere } from '../../io/compute.ts'
import type {
  BytesPreview,
  FieldPaths,
  RecordPreview,
  ScanJob,
  Scanned,
  ScanRefused,
  SearchMatch,
  TransactionState,
  UnreadableBatch,
} from '../../io/record-scan.ts'
import { type Framed, framedIn } from '../../io/schema-framing.ts'
import { type Decoded, type DecodedFields, namesOf, type SchemaKey, unknownSchema } from '../../io/schemas.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { WireReader } from '../../wire/reader.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  codecOfBatch,
  controlBit,
  readBatchHeader,
} from '../../wire/record-batch.ts'
import { type KafkaRecord, readRecord } from '../../wire/records.ts'
import { monotonicMs } from '../real-time.ts'
import { decompress } from './decompress.ts'
import { fieldIn, jsonOf, meets, textOf } from './json-fields.ts'
import { recordLine, unreadableLine } from './record-lines.ts'
import { type Finder, finderOf } from './record-search.ts'

/** After this time a scan stops at the end of its current batch, so that the scans of other clients can run. */
const sliceMs = 100
/** Likewise after it has decompressed this much. The buffers of native codecs are freed only between jobs. */
const sliceBytes = 8 << 20
/** The time limit of a search. Even linear-time matching can take minutes for a large pattern and a large value. */
const searchMsMaxDefault = 5_000
const columnCharsMax = 200
const headersMax = 1 << 16
/** Binary keys can resemble any number of schema ids. */
const unknownIdsMax = 100_000

/** `decode` is needed if `schemas` has a source. */
type Job = ScanJob & { readonly decode?: (framed: Framed) => Decoded }

const timed = new Script('work()')
/** The last compiled search, which the next job probably uses too. RE2 gets faster as it builds up its states. */
let compiled: { readonly key: string; readonly finder: Finder | string | null } | null = null
/**
 * The last search that timed out. The same request's jobs for other partitions are already queued and would each take
 * as long, so they are refused at once.
 */
let tooSlow: (ScanRefused & { readonly key: string; readonly untilMs: number }) | null = null
let timedContext: { work?: (() => Scanned) | null } | undefined

export function scanRecords(job: Job, searchMsMax = searchMsMaxDefault): Scanned | ScanRefused {
  const { search, where = [] } = job.filter
  const columns = ('columns' in job.output && job.output.columns) || []
  if (search === null && where.length + columns.length === 0) return new RecordScan(job, null).run()
  const key = JSON.stringify([search, where, columns])
  if (tooSlow?.key === key && monotonicMs() < tooSlow.untilMs) return { refusal: tooSlow.refusal }
  if (compiled?.key !== key) compiled = { key, finder: search && finderOf(search) }
  const { finder } = compiled
  if (typeof finder === 'string') return { refusal: finder }
  timedContext ??= createContext({})
  timedContext.work = () => new RecordScan(job, finder).run()
  try {
    // Only a script timeout can interrupt a match. The script is ours; the client's text is never evaluated.
    return timed.runInContext(timedContext, { timeout: searchMsMax }) as Scanned
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error
    compiled = null
    const refusal = `the search took more than ${searchMsMax / 1000} s for one batch of records`
    tooSlow = { key, refusal, untilMs: monotonicMs() + searchMsMax / 5 }
    return { refusal }
  } finally {
    timedContext.work = null
  }
}

class RecordScan {
  readonly #job: Job
  readonly #finder: Finder | null
  readonly #entries: (RecordPreview | UnreadableBatch)[] = []
  readonly #parts: Buffer[] = []
  readonly #unknownIds = new Set<SchemaKey>()
  #selected = 0
  #bytes = 0
  #count = 0
  #decompressedBytes = 0
  #reached: number
  #reachedMs: number | null = null

  constructor(job: Job, finder: Finder | null) {
    this.#job = job
    this.#finder = finder
    this.#reached = job.isBackward ? job.to : job.from
  }

  run(): Scanned {
    const { batches, from, to, isBackward } = this.#job
    const all = Buffer.from(batches.buffer, batches.byteOffset, batches.byteLength)
    const starts: number[] = []
    for (let at = 0; at < all.length; ) {
      const header = readBatchHeader(all, at)
      if (header.baseOffset < to && endOf(header) > from) starts.push(at)
      at += header.bytes
    }
    if (isBackward) starts.reverse()
    const untilMs = monotonicMs() + sliceMs
    const isWhole = starts.every((at, index) => {
      if (index > 0 && (this.#isFull || this.#decompressedBytes >= sliceBytes || monotonicMs() > untilMs)) return false
      const header = readBatchHeader(all, at)
      if (!this.#scanBatch(header, all.subarray(at + batchHeaderBytes, at + header.bytes))) return false
      this.#reached = isBackward ? Math.max(header.baseOffset, from) : Math.min(endOf(header), to)
      return true
    })
    return {
      entries: this.#entries,
      bytes: Buffer.concat(this.#parts),
      reached: isWhole ? (isBackward ? from : to) : this.#reached,
      reachedMs: this.#reachedMs,
      count: this.#count,
      unknownIds: [...this.#unknownIds],
    }
  }

  get #isFull(): boolean {
    return this.#selected >= this.#job.recordsMax || this.#bytes >= this.#job.bytesMax
  }

  /** Adds the batch's matching records to the result. Returns false if the result becomes full within this batch. */
  #scanBatch(header: BatchHeader, body: Buffer): boolean {
    const { from, to, isBackward, filter, transactions } = this.#job
    if ((header.attributes & controlBit) !== 0 || header.recordCount === 0) return true
    const transaction = transactions.get(header.baseOffset) ?? null
    if (transaction === 'aborted' && filter.hidesAborted) return true
    let plain: Buffer
    let starts: number[]
    try {
      const codec = codecOfBatch(header)
      if (codec === null) throw new ProtocolError('the batch has an unknown compression codec')
      plain = decompress(codec, body, codec === 'none' ? body.length : decompressedBytesMax)
      if (codec !== 'none') this.#decompressedBytes += plain.length
      starts = this.#select(header, plain)
    } catch (error) {
      if (!(error instanceof ProtocolError || isUnreadableHere(error))) throw error
      const range = { offset: Math.max(header.baseOffset, from), end: Math.min(endOf(header), to) }
      this.#addUnreadable({ ...range, timestampMs: header.maxTimestamp, problem: error.message })
      return true
    }
    if (isBackward) starts.reverse()
    for (const start of starts) {
      const record = readRecord(new WireReader(ropeOf(plain.subarray(start))), header)
      this.#add(record, header, transaction)
      if (!this.#isFull) continue
      this.#reached = isBackward ? record.offset : record.offset + 1
      this.#reachedMs = record.timestampMs
      return false
    }
    return true
  }

  /** Returns the positions of a batch's selected records: at most the first `recordsMax` in scan direction. */
  #select(header: BatchHeader, plain: Buffer): number[] {
    const { from, to, isBackward, filter, recordsMax } = this.#job
    const { untilMs = Number.POSITIVE_INFINITY } = filter
    const { sinceMs = filter.untilMs === undefined ? Number.NEGATIVE_INFINITY : 0 } = filter
    const isInRange = header.baseOffset >= from && endOf(header) <= to
    const mayBeInBytes = !isInRange || this.#finder?.mayBeIn(plain) !== false
    if (!mayBeInBytes && !this.#job.hasSchemas) {
      this.#count += header.recordCount
      this.#reachedMs = header.maxTimestamp
      return []
    }
    // A record header takes at least two bytes, so a limit of `plain.length` array elements is never reached. The real
    // limit is `headersMax` for each record.
    const reader = new WireReader(ropeOf(plain), plain.length)
    let starts: number[] = []
    let previous = -1
    let isFirst = true
    for (let i = 0; i < header.recordCount; i++) {
      const start = reader.position
      const record = readRecord(reader, header, headersMax)
      if (record.offset <= previous) throw new ProtocolError('the offsets of records do not rise')
      previous = record.offset
      if (record.offset < from) continue
      if (record.offset >= to) break
      this.#count++
      if (isFirst || !isBackward) this.#reachedMs = record.timestampMs
      isFirst = false
      if (record.timestampMs < sinceMs || record.timestampMs > untilMs) continue
      if (this.#finder !== null && this.#matchIn(record, mayBeInBytes) === null) continue
      if (!this.#meetsConditions(record)) continue
      starts.push(start)
      if (!isBackward && starts.length === recordsMax) break
      if (starts.length === 2 * recordsMax) starts = starts.slice(recordsMax)
    }
    return starts.slice(-recordsMax)
  }

  #meetsConditions(record: KafkaRecord): boolean {
    const { where } = this.#job.filter
    if (where === undefined || where.length === 0) return true
    const json = jsonOf(record, this.#decoded(record, 'value'))
    return where.every(condition => meets(json, condition))
  }

  #matchIn(record: KafkaRecord, mayBeInBytes = true): { field: SearchMatch['field']; bytes: Buffer } | null {
    const finder = this.#finder as Finder
    for (const field of this.#job.filter.search?.fields ?? []) {
      if (field !== 'headers') {
        const bytes = record[field]
        const decoded = this.#decoded(record, field)
        if (decoded !== undefined && 'json' in decoded && finder.isInText(decoded.json))
          return { field, bytes: Buffer.from(decoded.json) }
        if (mayBeInBytes && bytes !== null && finder.isIn(bytes)) return { field, bytes }
        continue
      }
      for (const header of mayBeInBytes ? record.headers : []) {
        const bytes = [Buffer.from(header.key), header.value].find(one => one !== null && finder.isIn(one))
        if (bytes) return { field, bytes }
      }
    }
    return null
  }

  #decoded(record: KafkaRecord, field: 'key' | 'value'): Decoded | undefined {
    const framed = framedIn(record, field)
    if (framed === null) return undefined
    const id = framed.schema
    const source = this.#job.schemas?.get(id)
    if (typeof source === 'object') return this.#job.decode?.(framed)
    if (source === undefined && this.#unknownIds.size < unknownIdsMax) this.#unknownIds.add(id)
    return { ...namesOf(id), problem: source ?? unknownSchema }
  }

  #add(record: KafkaRecord, header: BatchHeader, transaction: TransactionState | null): void {
    const { output } = this.#job
    this.#selected++
    const fieldBytesMax = output.as === 'previews' ? output.fieldBytesMax : 0
    const isShown = 'topic' in output || fieldBytesMax > 0
    const shown: KafkaRecord & DecodedFields = isShown
      ? { ...record, keyDecoded: this.#decoded(record, 'key'), valueDecoded: this.#decoded(record, 'value') }
      : record
    if ('topic' in output) {
      this.#write(Buffer.from(recordLine(output, shown, transaction)))
      return
    }
    const found = this.#finder === null ? null : this.#matchIn(record)
    const match = found && { field: found.field, ...(this.#finder as Finder).excerpt(found.bytes) }
    const columns = (output.as === 'previews' && output.columns) || []
    const contents = {
      ...previewsOf(shown, fieldBytesMax),
      ...(columns.length > 0 && { columns: columnsOf(jsonOf(record, shown.valueDecoded), columns) }),
    }
    const { offset, timestampMs } = record
    const entry = { offset, timestampMs, ...contents, transaction, compression: codecOfBatch(header) ?? '', match }
    this.#entries.push(entry)
    this.#bytes += JSON.stringify(entry).length
    if (output.as !== 'previews') this.#write(record[output.as] ?? Buffer.alloc(0))
  }

  #addUnreadable(batch: UnreadableBatch): void {
    const { output } = this.#job
    this.#selected++
    if ('topic' in output) this.#write(Buffer.from(unreadableLine(output, batch)))
    else this.#entries.push(batch)
  }

  #write(bytes: Buffer): void {
    this.#parts.push(bytes)
    this.#bytes += bytes.length
  }
}

function columnsOf(json: Buffer, columns: readonly FieldPaths[]): (string | null)[] {
  return columns.map(paths => {
    const field = fieldIn(json, paths)
    const text = field && textOf(field)
    return text !== null && text.length > columnCharsMax ? `${text.slice(0, columnCharsMax).toWellFormed()}…` : text
  })
}

const endOf = ({ baseOffset, lastOffsetDelta }: BatchHeader) => baseOffset + lastOffsetDelta + 1

/**
 * Builds truncated previews of a record's key, value and headers. The key gets a quarter of the value's byte limit, and
 * all headers together get half.
 */
function previewsOf(record: KafkaRecord & DecodedFields, valueBytesMax: number) {
  const headers: RecordPreview['headers'][number][] = []
  let left = valueBytesMax / 2
  for (const { key, value } of record.headers) {
    if (key.length >= left) break
    const shown = previewOf(value, Math.min(left - key.length, valueBytesMax / 8))
    headers.push({ key, value: shown })
    // Count the JSON overhead of each header too, so that thousands of empty headers are also truncated.
    left -= key.length + Math.min(shown?.bytes ?? 0, valueBytesMax / 8) + 32
  }
  return {
    key: previewOf(record.key, valueBytesMax / 4, record.keyDecoded),
    value: previewOf(record.value, valueBytesMax, record.valueDecoded),
    headers,
    headersLeftOut: record.headers.length - headers.length,
  }
}

function previewOf(whole: Buffer | null, bytesMax: number, decoded?: Decoded): BytesPreview | null {
  if (whole === null) return null
  let end = Math.min(whole.length, Math.floor(bytesMax))
  const about = { bytes: whole.length, cut: end < whole.length, ...(decoded && { decoded: cutTo(decoded, bytesMax) }) }
  if (!isUtf8(whole)) return { base64: whole.toString('base64', 0, end), ...about }
  // Do not truncate in the middle of a UTF-8 character.
  while (((whole[end] ?? 0) & 0xc0) === 0x80) end--
  return { text: whole.toString('utf8', 0, end), ...about }
}

function cutTo(decoded: Decoded, charsMax: number) {
  if (!('json' in decoded) || decoded.json.length <= charsMax) return { ...decoded, cut: false }
  return { ...decoded, json: decoded.json.slice(0, charsMax).toWellFormed(), cut: true }
}
