/** Turns the input of `tidelog produce` into records. The records before a bad line are yielded before it fails. */
import { isUtf8 } from 'node:buffer'
import { asError, exitCodes } from '../../base/errors.ts'
import { hasZeros } from '../../base/text-file.ts'
import { unescaped } from '../consume/format.ts'
import { CliError } from '../terminal/failure.ts'
import type { Line } from '../terminal/lines.ts'
import { note, printable } from '../terminal/output.ts'
import type { ValueEncoder } from './encoder.ts'
import { recordOfJson } from './record-json.ts'
import type { OutgoingRecord } from './sender.ts'
import { compileTemplate } from './template.ts'

export interface InputFlags {
  readonly input?: 'json'
  readonly keepPartitionsAndTimestamps?: boolean
  readonly schema?: string
  readonly keySeparator?: string
  readonly raw?: boolean
  readonly key?: string
  readonly header?: readonly (readonly [string, string])[]
  readonly value?: string
  readonly count?: number
  readonly tombstones?: boolean
  readonly quiet?: boolean
}

interface Target {
  readonly name: string
  readonly partitions: number
  readonly retentionMs: number
}

export type Unplaced = OutgoingRecord & { readonly line?: Line }
export type RecordChunks = AsyncIterable<readonly Unplaced[]> | Iterable<readonly Unplaced[]>

const failureAt = (line: Line | undefined, what: string) =>
  new CliError(exitCodes.runtime, `${line === undefined ? '--value' : `line ${line.number} of ${line.source}`} ${what}`)

export async function* recordsOfLines(
  lines: AsyncIterable<readonly Line[]>,
  flags: InputFlags,
  { name, partitions, retentionMs }: Target,
): AsyncGenerator<Unplaced[]> {
  const recordOf = flags.input === 'json' ? (line: Line) => ofJson(line, flags, partitions) : textReader(flags)
  for await (const handful of lines) {
    const records: Unplaced[] = []
    try {
      for (const line of handful) {
        const record = recordOf(line)
        if (record?.timestampMs !== undefined && Date.now() - record.timestampMs > retentionMs)
          throw failureAt(line, expiredIn(name))
        if (record !== null) records.push(record)
      }
    } catch (error) {
      yield records
      throw error
    }
    yield records
  }
}

const expiredIn = (topic: string) =>
  `is older than the retention.ms of ${topic}, which would delete it at once; raise that, or turn it off with 'tidelog topic config ${topic} --add-config retention.ms=-1'`

export async function* withEncodedValues(chunks: RecordChunks, encoder: ValueEncoder): AsyncGenerator<Unplaced[]> {
  for await (const records of chunks) {
    const { encoded, problem } = await encoder.encode(records.map(({ value }) => value))
    yield encoded.map((value, index) => ({ ...(records[index] as Unplaced), value }))
    if (problem !== null) throw failureAt(records[encoded.length]?.line, `does not fit the schema: ${problem}`)
  }
}

function textReader(flags: InputFlags): (line: Line) => Unplaced | null {
  let isTold = flags.raw === true || flags.quiet === true || flags.schema !== undefined
  const separator = flags.keySeparator === undefined ? null : unescaped(flags.keySeparator)
  const key = flags.key === undefined ? null : Buffer.from(flags.key)
  const { header: headers = [], tombstones = false } = flags
  return line => {
    if (!isTold && (isFirstWithZeros(line) || !isUtf8(line.bytes))) {
      isTold = true
      const cause = isFirstWithZeros(line) ? hasZeros : 'is not UTF-8'
      note(`line ${line.number} of ${line.source} ${cause}; such lines are sent byte for byte (--raw if that is meant)`)
    }
    const skipsBlanks = separator === null ? flags.schema !== undefined && !tombstones : !line.bytes.includes(separator)
    if (skipsBlanks && isBlank(line)) return null
    const parts = separator === null ? { key, value: line.bytes } : split(line, separator)
    const kept = tombstones ? withNulls(parts) : parts
    return { key: kept.key, value: kept.value, headers, line }
  }
}

function ofJson(
  line: Line,
  { keepPartitionsAndTimestamps, header = [] }: InputFlags,
  partitions: number,
): Unplaced | null {
  if (isBlank(line)) return null
  try {
    if (isFirstWithZeros(line)) throw new Error(`it ${hasZeros}`)
    if (!isUtf8(line.bytes)) throw new Error('it is not UTF-8')
    const json = JSON.parse(line.bytes.toString())
    const { timestampMs, headers, ...parts } = recordOfJson(json)
    const record = { ...parts, headers: [...headers, ...header] }
    if (keepPartitionsAndTimestamps !== true) return record
    const { partition } = json
    if (!Number.isInteger(partition) || partition < 0 || partition >= partitions)
      throw new Error(`its partition must be one of this topic's, from 0 to ${partitions - 1}`)
    return { ...record, partition, timestampMs }
  } catch (error) {
    const why = asError(error).message.replace(/^A /, 'a ').replace(/\.$/, '')
    throw failureAt(line, `is not a record as consume --output json prints it: ${printable(why)}`)
  }
}

/** Editors and spreadsheets leave blank lines between records and at the end. */
const isBlank = ({ bytes }: Line) => bytes.every(byte => byte === 0x20 || byte === 0x09 || byte === 0x0d)

function split(line: Line, separator: Buffer): { key: Buffer; value: Buffer } {
  const at = line.bytes.indexOf(separator)
  if (at < 0) throw failureAt(line, `has no '${separator}' between key and value`)
  return { key: line.bytes.subarray(0, at), value: line.bytes.subarray(at + separator.length) }
}

function withNulls({ key, value }: { key: Buffer | null; value: Buffer | null }) {
  return { key: key?.length === 0 ? null : key, value: value?.length === 0 ? null : value }
}

const repeatedAtOnce = 1_000

/** Generates `--count` records from `--value`. Templates are expanded even without `--count`. */
export function* repeated({
  value = '',
  key,
  header = [],
  count = 1,
  tombstones = false,
}: InputFlags): Generator<Unplaced[]> {
  const fillValue = compileTemplate(value)
  const fillKey = key === undefined ? null : compileTemplate(key)
  const fillHeaders = header.map(([name, text]) => [name, compileTemplate(text)] as const)
  const recordOf = (number: number): Unplaced => {
    const parts = {
      key: fillKey === null ? null : Buffer.from(fillKey(number)),
      value: Buffer.from(fillValue(number)),
    }
    const headers = fillHeaders.map(([name, fill]) => [name, fill(number)] as const)
    return { ...(tombstones ? withNulls(parts) : parts), headers }
  }
  for (let from = 1; from <= count; from += repeatedAtOnce) {
    yield Array.from({ length: Math.min(repeatedAtOnce, count - from + 1) }, (_, i) => recordOf(from + i))
  }
}

const isFirstWithZeros = ({ number, bytes }: Line) => number === 1 && bytes.includes(0)
