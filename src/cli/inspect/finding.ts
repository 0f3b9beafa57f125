/**
 * What `tidelog inspect` finds in a file. The reader of each file format yields findings in order: first the file's
 * header, then its contents, with each problem at the place where it occurs. Findings are plain data, and `report.ts`
 * prints them.
 */
import type { Json } from '../terminal/output.ts'

export type Values = { readonly [name: string]: Json }

export type Finding =
  /** The fields of the file's header. */
  | { readonly is: 'header'; readonly values: Values }
  /** A line of the listing. */
  | { readonly is: 'entry'; readonly values: Values }
  /** The whole content of a file that holds a single structure, such as a metadata snapshot. */
  | { readonly is: 'document'; readonly value: Json }
  /** Corruption, and the file position where it starts. */
  | { readonly is: 'problem'; readonly position: number; readonly message: string }
  /** A remark that is not a problem. */
  | { readonly is: 'note'; readonly message: string }

export const header = (values: Values): Finding => ({ is: 'header', values })
export const entry = (values: Values): Finding => ({ is: 'entry', values })
export const problem = (position: number, message: string): Finding => ({ is: 'problem', position, message })
export const note = (message: string): Finding => ({ is: 'note', message })

export interface Format {
  /** The format's name in docs/formats. */
  readonly name: string
  /** The columns of the listing. Each names a field of the entries and gives its width. */
  readonly columns: readonly FormatColumn[]
}

export interface FormatColumn {
  readonly field: string
  readonly width: number
  readonly right?: boolean
}

/**
 * Converts a decoded structure to JSON. Short buffers become hex strings, and long ones are replaced by their length.
 */
export function plain(value: unknown): Json {
  if (value === null || typeof value === 'number' || typeof value === 'string' || typeof value === 'boolean')
    return value
  if (typeof value === 'bigint') return value.toString()
  if (Buffer.isBuffer(value)) return value.length <= 32 ? value.toString('hex') : `${value.length} bytes`
  if (Array.isArray(value)) return value.map(plain)
  if (value instanceof Map) return [...value].map(([key, each]) => [plain(key), plain(each)])
  if (typeof value === 'object' && value !== undefined) {
    return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, plain(each)]))
  }
  return null
}
