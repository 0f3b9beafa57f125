/**
 * Output of commands. Data goes to standard output in the requested format, and everything else to standard error.
 * Colour is used only on a terminal, and not if NO_COLOR is set.
 */
import { writeSync } from 'node:fs'
import { createRequire } from 'node:module'
import { exitCodes } from '../../base/errors.ts'
import { CliError, OutputClosed } from './failure.ts'
import { oneLine } from './say.ts'

export const outputFormats = ['table', 'json', 'yaml', 'name'] as const
export type OutputFormat = (typeof outputFormats)[number]

/** Any JSON value. */
export type Json = string | number | boolean | null | readonly Json[] | { readonly [name: string]: Json | undefined }

/** A command's result in each output format. */
export interface Shown {
  /** The result for the formats `json` and `yaml`, in the documented structure. */
  readonly data: Json
  readonly table: () => string
  /** The result for the format `name`: only the names, which are printed one per line. */
  readonly names: () => readonly string[]
}

export async function show(format: OutputFormat, { data, table, names }: Shown): Promise<void> {
  switch (format) {
    case 'json':
      return write(`${JSON.stringify(data, null, 2)}\n`)
    case 'yaml':
      return write(yamlOf(data))
    case 'name':
      return write(
        names()
          .map(line => `${line}\n`)
          .join(''),
      )
    default:
      return write(table())
  }
}

let closed: Error | null = null
let isWatched = false

/**
 * Writes to standard output, and resolves when the data has been flushed. Rejects with `OutputClosed` if the reader has
 * closed the pipe.
 */
export function write(data: string | Uint8Array): Promise<void> {
  const { stdout } = process
  if (!isWatched) {
    isWatched = true
    stdout.on('error', error => {
      closed = error
    })
  }
  if (closed !== null) return Promise.reject(outputFailure(closed))
  if (data.length === 0) return Promise.resolve()
  return new Promise((resolve, reject) => {
    stdout.write(data, error => (error == null ? resolve() : reject(outputFailure(error))))
  })
}

function outputFailure(error: Error): Error {
  const { code } = error as NodeJS.ErrnoException
  if (code === 'EPIPE' || code === 'ERR_STREAM_DESTROYED') return new OutputClosed('standard output is closed')
  return new CliError(
    exitCodes.runtime,
    `standard output cannot be written (${code ?? error.message}); is its disk full?`,
  )
}

/** Prints a remark on standard error. Unlike an error, it is not prefixed with the program's name. */
export function note(text: string): void {
  try {
    writeSync(2, `${oneLine(text)}\n`)
  } catch {
    // Standard error is closed, so there is nowhere to report this.
  }
}

export interface Column<Row> {
  readonly title: string
  readonly of: (row: Row) => string | number | null
  /** Right-align the column, as for numbers. */
  readonly right?: boolean
}

/** Formats a table. Each column is as wide as its widest cell, and null is printed as a dash. */
export function tableOf<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): string {
  const cells = rows.map(row => columns.map(column => printable(column.of(row))))
  const widths = columns.map(({ title }, i) =>
    cells.reduce((max, row) => Math.max(max, widthOf(row[i]!)), title.length),
  )
  const line = (row: readonly string[]) =>
    row
      .map((cell, i) => padded(cell, widths[i]!, columns[i]!.right))
      .join('  ')
      .trimEnd()
  const head = line(columns.map(({ title }) => title.toUpperCase()))
  return [paint('bold', head), ...cells.map(line)].map(text => `${text}\n`).join('')
}

export function padded(text: string, width: number, isRight = false): string {
  const space = ' '.repeat(Math.max(width - widthOf(text), 0))
  return isRight ? space + text : text + space
}

let library: typeof import('string-width') | undefined

/** The columns that a text takes in a terminal. Loading the library would slow a command that prints only ASCII. */
function widthOf(text: string): number {
  if (/^[ -~]*$/.test(text)) return text.length
  library ??= createRequire(import.meta.url)('string-width') as typeof import('string-width')
  return library.default(text)
}

/** Replaces control characters, so that a name or message cannot inject terminal escape sequences. */
export function printable(cell: string | number | null): string {
  if (cell === null) return '-'
  return String(cell).replaceAll(/\p{Cc}/gu, '·')
}

const paints = { bold: 1, dim: 2, green: 32, yellow: 33, red: 31, cyan: 36 } as const
export type Paint = keyof typeof paints

export function paint(how: Paint, text: string): string {
  return hasColour() ? `\u001b[${paints[how]}m${text}\u001b[0m` : text
}

function hasColour(): boolean {
  const { NO_COLOR } = process.env
  return process.stdout.isTTY === true && (NO_COLOR === undefined || NO_COLOR === '')
}

/**
 * Formats YAML in block style, with one list item or key per line. Strings are quoted unless they cannot be mistaken
 * for another type.
 */
export function yamlOf(data: Json): string {
  const lines = yamlLines(data)
  return lines.map(line => `${line}\n`).join('')
}

function yamlLines(data: Json): string[] {
  if (data === null || typeof data !== 'object') return [yamlScalar(data)]
  if (Array.isArray(data)) return data.length === 0 ? ['[]'] : data.flatMap(item => nested('-', yamlLines(item)))
  const fields = Object.entries(data).filter((field): field is [string, Json] => field[1] !== undefined)
  if (fields.length === 0) return ['{}']
  return fields.flatMap(([name, value]) => {
    const lines = yamlLines(value)
    const isBlock = value !== null && typeof value === 'object' && !['[]', '{}'].includes(lines[0]!)
    const key = `${yamlScalar(name)}:`
    return isBlock ? [key, ...lines.map(line => `  ${line}`)] : [`${key} ${lines[0]}`]
  })
}

function nested(mark: string, lines: readonly string[]): string[] {
  return lines.map((line, i) => (i === 0 ? `${mark} ${line}` : `  ${line}`))
}

function yamlScalar(value: Json): string {
  if (typeof value !== 'string') return JSON.stringify(value)
  const isPlain = /^[A-Za-z_][\w./-]*$/.test(value) && !/^(?:true|false|null|yes|no|on|off|y|n)$/i.test(value)
  return isPlain ? value : JSON.stringify(value)
}

export { bytesText } from '../../base/bytes-text.ts'
export { counted } from '../../base/counted.ts'

/** Formats a timestamp as ISO 8601 in UTC. Returns null for a missing timestamp, such as -1. */
export function timeText(timestampMs: number | null): string | null {
  if (timestampMs === null || timestampMs < 0 || !Number.isFinite(timestampMs) || timestampMs > 8.64e15) return null
  return new Date(timestampMs).toISOString()
}
