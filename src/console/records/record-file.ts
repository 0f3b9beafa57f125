/**
 * Turns a file into records to produce. The whole file is validated before any record is sent. The records are the same
 * however an editor saved the text (byte order mark, CR LF, UTF-16).
 */
import { encodingOf } from '../../base/byte-order-mark.ts'
import type { JsonBytes } from '../../wire/json-bytes.ts'
import { isJson } from './json.ts'

/**
 * `lines`: each line is a value. `json`: each JSON document is a value, however many lines it has. `records`: JSON lines
 * in the export format. `whole`: the bytes of the file are one value.
 */
export type FileFormat = 'lines' | 'json' | 'records' | 'whole'

export interface FileRecord {
  /** The line number, starting at 1. */
  readonly line: number
  readonly key: JsonBytes
  readonly value: JsonBytes
  readonly headers: readonly (readonly [string, JsonBytes])[]
  readonly partition?: number | undefined
  readonly timestampMs?: number | undefined
}

export interface RecordFile {
  readonly format: FileFormat
  readonly records: readonly FileRecord[]
  /** Warnings to show the user before producing. */
  readonly notes: readonly string[]
  /** Why the file cannot be produced in this format. If set, `records` is empty. */
  readonly problem: string | null
}

class RecordFileError extends Error {}

/** How many lines are used to detect the format. Enough for a first record that a tool has pretty-printed. */
const headLines = 12

/** Parses a file into records. If the user has chosen no format, the first lines decide. */
export function readRecordFile(bytes: Uint8Array, chosen: FileFormat | null): RecordFile {
  let format = chosen ?? 'lines'
  try {
    if (format === 'whole') return { format, records: [wholeRecord(bytes)], notes: [], problem: null }
    const lines = linesOf(textOf(bytes))
    const [first] = lines.filled
    if (first === undefined) throw new RecordFileError('The file has no lines.')
    if (/^"?topic"?[,;]"?partition"?[,;]"?offset"?[,;]/.test(first.text) && chosen !== 'lines') {
      throw new RecordFileError(
        'This is a CSV export, which does not keep every byte. Export the records as JSON lines.',
      )
    }
    const head = lines.filled.slice(0, headLines).map(({ text }) => text)
    format = chosen ?? (isExported(head.join()) ? 'records' : isIndented(head, lines) ? 'json' : 'lines')
    const parse = format === 'records' ? recordsOf : format === 'json' ? documentsOf : valuesOf
    return { format, problem: null, ...parse(lines) }
  } catch (error) {
    if (!(error instanceof RecordFileError)) throw error
    return { format, records: [], notes: [], problem: error.message }
  }
}

function wholeRecord(bytes: Uint8Array): FileRecord {
  let binary = ''
  for (let at = 0; at < bytes.length; at += 8_192) binary += String.fromCharCode(...bytes.subarray(at, at + 8_192))
  return { line: 1, key: null, value: { base64: btoa(binary) }, headers: [] }
}

const saveAsUtf8 = 'Save it as UTF-8, or produce the whole file as one value.'

function textOf(bytes: Uint8Array): string {
  const encoding = encodingOf(bytes)
  const lossy = new TextDecoder(encoding).decode(bytes)
  const failureAt = (character: string, cause: string) =>
    new RecordFileError(`Line ${lineAt(lossy, lossy.indexOf(character))} ${cause}. ${saveAsUtf8}`)
  if (lossy.includes('\0'))
    throw failureAt('\0', 'has a zero byte: the file is binary, UTF-32, or UTF-16 without a byte order mark')
  if (!lossy.includes('\ufffd')) return lossy
  // A valid file may contain the replacement character itself.
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    const notUtf8 = 'is not UTF-8: the file is binary, or has an encoding such as Windows-1252'
    throw failureAt('\ufffd', encoding === 'utf-8' ? notUtf8 : 'is not valid UTF-16')
  }
}

const lineAt = (text: string, index: number) => text.slice(0, index).split(/\r\n|\n|\r/).length

interface Lines {
  readonly filled: readonly { readonly line: number; readonly text: string }[]
  readonly blank: number
}

function linesOf(text: string): Lines {
  // DOS ends a file with Ctrl-Z. A lone CR ends lines only in a file that has no LF.
  const all = (text.endsWith('\x1a') ? text.slice(0, -1) : text).split(text.includes('\n') ? '\n' : '\r')
  // Concatenated files may have a byte order mark in the middle.
  const lines = all.map((one, index) => ({ line: index + 1, text: one.replace(/^\ufeff+|\r{1,2}$/g, '') }))
  const filled = lines.filter(one => one.text.trim() !== '')
  return { filled, blank: (filled.at(-1)?.line ?? 0) - filled.length }
}

const counted = (count: number, one: string, many: string) =>
  count === 0 ? [] : [count === 1 ? `1 ${one}` : `${count.toLocaleString('en-US')} ${many}`]

function valuesOf({ filled, blank }: Lines) {
  const padded = filled.filter(({ text }) => text.trim() !== text).length
  return {
    records: filled.map(({ line, text }) => ({ line, key: null, value: text, headers: [] })),
    notes: [
      ...counted(blank, 'blank line is left out.', 'blank lines are left out.'),
      ...counted(
        padded,
        'line begins or ends with spaces, which are kept.',
        'lines begin or end with spaces, which are kept.',
      ),
    ],
  }
}

/**
 * Whether the text is JSON that spans lines. A document with a mistake or a comment counts too, so that it gets an
 * error instead of being produced line by line.
 */
function isIndented(head: readonly string[], lines: Lines): boolean {
  const [first = '', second = ''] = head.filter(text => !/^\s*(?:\/[/*]|\*|#)/.test(text))
  if (!/^\s*[[{]/.test(first) || head.every(isJson)) return false
  if (/^[\s[{]+$/.test(first) || (/^[\s[]*\{\s*"/.test(first) && !isJson(first) && /^\s/.test(second))) return true
  return splitDocuments(lines).every(({ value }) => isJson(value))
}

/** Joins lines until their brackets are closed. A JSON string has no line break, so changing CR LF to LF is safe. */
function splitDocuments({ filled }: Lines): { line: number; value: string }[] {
  const documents: { line: number; value: string }[] = []
  let depth = 0
  let previous = 0
  for (const { line, text } of filled) {
    const open = depth > 0 ? documents.at(-1) : undefined
    if (open === undefined) documents.push({ line, value: text })
    else open.value += '\n'.repeat(line - previous) + text
    previous = line
    for (let at = 0, isInString = false; at < text.length; at++) {
      const char = text[at]
      if (char === '\\') at++
      else if (char === '"') isInString = !isInString
      else if (!isInString && (char === '{' || char === '[')) depth++
      else if (!isInString && (char === '}' || char === ']')) depth--
    }
  }
  return documents
}

function documentsOf(lines: Lines) {
  const records = splitDocuments(lines).map(({ line, value }) => {
    try {
      JSON.parse(value)
    } catch (error) {
      const cause = (error as Error).message
      throw new RecordFileError(
        `The JSON that begins in line ${line} is not valid (${cause}). Correct it, or choose another format.`,
      )
    }
    return { line, key: null, value: value.trim(), headers: [] }
  })
  const isList = records.length === 1 && records[0]?.value.startsWith('[') === true
  return {
    records,
    notes: isList
      ? ['The array is one value. For a record of each item, put each on a line of its own, without commas.']
      : [],
  }
}

type Fields = Readonly<Record<string, unknown>>

const isObject = (value: unknown): value is Fields =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

const fieldNames = [
  ...['key', 'keyBase64', 'value', 'valueBase64', 'headers', 'partition', 'timestampMs'],
  ...['topic', 'offset', 'transaction', 'end', 'problem', 'keyDecoded', 'valueDecoded'],
]

/**
 * Whether the text looks like the console's JSON export. It is not parsed, so an export that was edited or wrapped in
 * an array is still detected, and gets an error instead of being produced as plain values.
 */
const isExported = (line: string) =>
  ['topic', 'partition', 'offset'].every(name => line.includes(`"${name}"`)) &&
  /"(?:value|valueBase64|problem)"/.test(line)

function recordsOf({ filled }: Lines) {
  const records: FileRecord[] = []
  let uncommitted = 0
  let unreadable = 0
  for (const { line, text } of filled) {
    const wrong = (what: string) => new RecordFileError(`Line ${line} ${what}.`)
    const fields = objectIn(text.trim(), wrong)
    const { transaction = 'committed', problem, headers = [], partition, timestampMs } = fields
    if (problem !== undefined) unreadable++
    else if (transaction !== 'committed' && transaction !== null) uncommitted++
    else {
      if (!('value' in fields || 'valueBase64' in fields)) throw wrong('has no value; null is a tombstone')
      records.push({
        line,
        key: contentIn(fields, 'key', wrong),
        value: contentIn(fields, 'value', wrong),
        headers: headersIn(headers ?? [], wrong),
        ...(wholeNumberIn(partition, 'partition', wrong) && { partition: partition as number }),
        ...(wholeNumberIn(timestampMs, 'timestampMs', wrong) && { timestampMs: timestampMs as number }),
      })
    }
  }
  const notes = [
    ...counted(
      uncommitted,
      'record is left out: its transaction was not committed.',
      'records are left out: their transactions were not committed.',
    ),
    ...counted(
      unreadable,
      'line is left out: it stands for an unreadable batch.',
      'lines are left out: they stand for unreadable batches.',
    ),
  ]
  return { records, notes }
}

type Wrong = (what: string) => RecordFileError

function objectIn(text: string, wrong: Wrong): Fields {
  let fields: unknown
  try {
    fields = JSON.parse(text)
  } catch (error) {
    throw wrong(`is not JSON (${(error as Error).message}); each line must be one whole record`)
  }
  if (!isObject(fields)) throw wrong('is not a JSON object')
  const unknown = Object.keys(fields).find(name => !fieldNames.includes(name))
  if (unknown !== undefined) throw wrong(`has the field "${unknown.slice(0, 50)}", which a record does not have`)
  return fields
}

function contentIn(fields: Fields, name: 'key' | 'value', wrong: Wrong): JsonBytes {
  const { [name]: text = null, [`${name}Base64`]: base64 } = fields
  if (base64 !== undefined) {
    const isValid = typeof base64 === 'string' && base64.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(base64)
    if (isValid && text === null) return { base64 }
    throw wrong(isValid ? `has both ${name} and ${name}Base64` : `has a ${name}Base64 that is not base64`)
  }
  if (text !== null && typeof text !== 'string')
    throw wrong(`has a ${name} that is not a string; write JSON inside a string`)
  if (text?.isWellFormed() === false) throw wrong(`has half of a surrogate pair in its ${name}`)
  return text
}

function headersIn(headers: unknown, wrong: Wrong): FileRecord['headers'] {
  if (!Array.isArray(headers)) throw wrong('has headers that are not a list of {"key", "value"}')
  return headers.map(header => {
    if (!isObject(header) || typeof header['key'] !== 'string') throw wrong('has a header without a key')
    return [header['key'], contentIn(header, 'value', wrong)] as const
  })
}

/**
 * Returns false if the field is absent or negative: an export has -1 for a record without a timestamp. Throws if it is
 * not an integer.
 */
function wholeNumberIn(value: unknown, name: string, wrong: Wrong): boolean {
  if (value !== undefined && value !== null && !Number.isSafeInteger(value))
    throw wrong(`has a ${name} that is not a whole number`)
  return typeof value === 'number' && value >= 0
}
