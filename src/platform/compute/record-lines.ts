/**
 * Formats records as the lines of an export. JSON lines keep every byte, in the shape that `tidelog consume --output
 * json` prints. CSV is for spreadsheets, which evaluate or convert text that resembles a formula, a number or a date;
 * such text is prefixed with an apostrophe.
 */

import { isUtf8 } from 'node:buffer'
import type { ExportFormat, FieldPaths, TransactionState, UnreadableBatch } from '../../io/record-scan.ts'
import type { Decoded, DecodedFields } from '../../io/schemas.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import { fieldIn, jsonOf, textOf } from './json-fields.ts'

export interface LineTarget {
  readonly as: ExportFormat
  readonly topic: string
  readonly partition: number
  readonly columns?: readonly FieldPaths[]
}

/** Excel splits at its locale's list separator, which is a semicolon wherever the decimal sign is a comma. */
const separatorOf = (format: ExportFormat) => (format === 'csv-semicolon' ? ';' : ',')

/**
 * Returns the start of an export file. For CSV, that is the column names after a byte order mark, without which Excel
 * does not read the file as UTF-8.
 */
export function exportHead(format: ExportFormat, columns: readonly FieldPaths[]): string {
  if (format === 'jsonl') return ''
  const chosen = columns.map(paths => textCell(paths.join('|')))
  const names = [
    'topic',
    'partition',
    'offset',
    'timestamp',
    'key',
    ...chosen,
    'value',
    'headers',
    'transaction',
    'note',
  ]
  return `\ufeff${names.join(separatorOf(format))}\r\n`
}

export function recordLine(
  target: LineTarget,
  record: KafkaRecord & DecodedFields,
  transaction: TransactionState | null,
): string {
  const { as, topic, partition, columns = [] } = target
  const { offset, timestampMs, key, value, keyDecoded, valueDecoded } = record
  const headers = record.headers.map(header => ({ key: header.key, ...jsonField('value', header.value) }))
  if (as === 'jsonl') {
    const contents = { ...jsonField('key', key), ...jsonField('value', value), keyDecoded, valueDecoded, headers }
    return `${JSON.stringify({ topic, partition, offset, timestampMs, ...contents, ...(transaction && { transaction }) })}\n`
  }
  const notes = value === null ? ['tombstone'] : []
  const keyCell = textCell(contentCell('key', key, keyDecoded, notes))
  const json = columns.length > 0 ? jsonOf(record, valueDecoded) : null
  const fields = json === null ? [] : columns.map(paths => fieldCell(as, paths.join('|'), fieldIn(json, paths), notes))
  const texts = [
    contentCell('value', value, valueDecoded, notes),
    cutToCell('headers', headers.length === 0 ? '' : JSON.stringify(headers), notes),
  ]
  return csvRow(target, record, [keyCell, ...fields, ...[...texts, transaction ?? '', notes.join(' / ')].map(textCell)])
}

export function unreadableLine(target: LineTarget, batch: UnreadableBatch): string {
  const { as, topic, partition, columns = [] } = target
  if (as === 'jsonl') return `${JSON.stringify({ topic, partition, ...batch })}\n`
  const note = textCell(`unreadable up to offset ${batch.end - 1}: ${batch.problem}`)
  return csvRow(target, batch, [...columns.map(() => ''), '', '', '', '', note])
}

/**
 * JSON needs six bytes for a control character. A larger value that contains any is written as base64, because escaping
 * could take too much memory.
 */
const escapedBytesMax = 1 << 20

function jsonField(name: string, bytes: Buffer | null): Record<string, string | null> {
  if (bytes === null) return { [name]: null }
  const isText = isUtf8(bytes) && (bytes.length <= escapedBytesMax || !bytes.some(isControl))
  return isText ? { [name]: bytes.toString() } : { [`${name}Base64`]: bytes.toString('base64') }
}

const isControl = (byte: number) => byte < 0x20 && byte !== 0x09 && byte !== 0x0a && byte !== 0x0d

/** A cell of Excel holds 32,767 characters. The rest would spill into the next row, outside the quotes. */
const cellCharsMax = 32_000

function contentCell(name: string, bytes: Buffer | null, decoded: Decoded | undefined, notes: string[]): string {
  if (bytes === null) return ''
  if (decoded !== undefined && 'json' in decoded) {
    notes.push(`${name} decoded with schema ${decoded.id}`)
    return cutToCell(name, decoded.json, notes)
  }
  if (decoded !== undefined)
    notes.push(`${name} not decoded with schema ${decoded.id || decoded.guid}: ${decoded.problem}`)
  const head = bytes.subarray(0, 4 * (cellCharsMax + 1))
  const isText = isUtf8(bytes) && !head.some(isControl)
  if (!isText) notes.push(`${name} in base64`)
  return cutToCell(name, head.toString(isText ? 'utf8' : 'base64'), notes)
}

/** A spreadsheet keeps 15 digits of a number, so a longer one becomes text. */
function fieldCell(format: ExportFormat, name: string, field: Buffer | null, notes: string[]): string {
  if (field === null) return ''
  const json = field.toString()
  const isNumber = /^-?(?:0|[1-9]\d*)(?:\.\d+)?$/.test(json) && json.replace(/\D/g, '').length <= 15
  if (isNumber) return format === 'csv-semicolon' ? json.replace('.', ',') : json
  const text = textOf(field)
  return textCell(cutToCell(name, Buffer.from(text).some(isControl) ? JSON.stringify(text) : text, notes))
}

function cutToCell(name: string, text: string, notes: string[]): string {
  if (text.length <= cellCharsMax) return text
  notes.push(`${name} cut`)
  return text.slice(0, cellCharsMax).toWellFormed()
}

function csvRow(
  { as, topic, partition }: LineTarget,
  { offset, timestampMs }: { readonly offset: number; readonly timestampMs: number },
  contents: readonly string[],
): string {
  const time = timestampMs < 0 ? '' : (new Date(timestampMs).toJSON() ?? `'${timestampMs}`)
  const cells = [textCell(topic), partition, offset, time, ...contents]
  return `${cells.join(separatorOf(as))}\r\n`
}

function textCell(text: string): string {
  if (text === '') return ''
  return `"${staysText(text) ? '' : "'"}${text.replaceAll('"', '""')}"`
}

const truthValues = /^(?:true|false|wahr|falsch|vrai|faux|verdadero|verdadeiro|vero|falso|waar|onwaar)\s*$/i
/** A word followed only by the characters of dates and amounts, as in `MARCH1`, `Sep 5, 2026` or `EUR 5`. */
const wordAndNumber = /^(\p{L}+)[\s$.,/-]*\d[\d\s.,/:-]*(?:[ap]m)?\s*$/iu
const locales = ['en', 'de', 'fr', 'es', 'it', 'pt', 'nl', 'pl', 'sv', 'tr', 'ru']
let convertedWords: ReadonlySet<string> | undefined

function staysText(text: string): boolean {
  if (!/^[\p{L}{[<"_]/u.test(text) || truthValues.test(text)) return false
  const word = text.length > 40 ? undefined : wordAndNumber.exec(text)?.[1]
  if (word === undefined) return true
  convertedWords ??= new Set([...monthNames(), 'sept', 'eur', 'usd', 'gbp', 'chf', 'kr', 'r'])
  return !convertedWords.has(word.toLowerCase())
}

function monthNames(): string[] {
  return locales.flatMap(locale => {
    const formats = (['long', 'short'] as const).map(month => new Intl.DateTimeFormat(locale, { month }))
    const days = Array.from({ length: 12 }, (_, month) => Date.UTC(2000, month, 15))
    return formats.flatMap(format => days.map(day => format.format(day).replace('.', '').toLowerCase()))
  })
}
