/**
 * Formats records for `consume -f`, with kcat's tokens and escapes. The format is compiled once. The output is built as
 * bytes, so that binary keys and values are printed unchanged.
 */

import { exitCodes } from '../../base/errors.ts'
import type { DecodedFields } from '../../io/schemas.ts'
import { CliError } from '../terminal/failure.ts'

export interface ConsumedRecord extends DecodedFields {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  /** -1 if the record has no timestamp. */
  readonly timestampMs: number
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly { readonly key: string; readonly value: Buffer | null }[]
}

type Piece = (record: ConsumedRecord) => string | Buffer

const empty = Buffer.alloc(0)

/** The format tokens, each with its help text. */
export const tokens: Readonly<Record<string, readonly [help: string, piece: Piece]>> = {
  t: ['topic', record => record.topic],
  p: ['partition', record => String(record.partition)],
  o: ['offset', record => String(record.offset)],
  k: ['key', record => record.key ?? empty],
  s: ['value', record => record.value ?? empty],
  h: ['headers, as a=1,b=2', record => headersText(record)],
  T: ['timestamp in milliseconds since 1970', record => String(record.timestampMs)],
  K: ['length of the key, -1 for none', record => String(record.key?.length ?? -1)],
  S: ['length of the value, -1 for a tombstone', record => String(record.value?.length ?? -1)],
  '%': ['a percent sign', () => '%'],
}

const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '0': '\0', e: '\u001b', '\\': '\\' }

export function compileFormat(text: string): (record: ConsumedRecord) => Buffer {
  const pieces: Piece[] = []
  const plain: Buffer[] = []
  const endPlain = () => {
    const done = Buffer.concat(plain.splice(0))
    if (done.length > 0) pieces.push(() => done)
  }
  for (const [match, token] of text.matchAll(/%(.?)|(?:\\.|[^%\\])+|\\/gs)) {
    if (token === undefined) plain.push(unescaped(match))
    else {
      endPlain()
      pieces.push(pieceOf(token))
    }
  }
  endPlain()
  return record => Buffer.concat(pieces.map(piece => bytesOf(piece(record))))
}

/** Resolves escapes: `\t` becomes a tab, `\x00` a byte. A backslash that starts no known escape is kept. */
export function unescaped(text: string): Buffer {
  const parts = text.matchAll(/\\x([0-9a-fA-F]{2})|\\(.)|[^\\]+|\\/gs)
  const bytes = Array.from(parts, ([match, hex, escaped]) =>
    hex === undefined
      ? Buffer.from(escaped === undefined ? match : (escapes[escaped] ?? match))
      : Buffer.from(hex, 'hex'),
  )
  return Buffer.concat(bytes)
}

function bytesOf(piece: string | Buffer): Buffer {
  return typeof piece === 'string' ? Buffer.from(piece) : piece
}

function pieceOf(token: string): Piece {
  const found = Object.hasOwn(tokens, token) ? tokens[token] : undefined
  if (found !== undefined) return found[1]
  const all = Object.keys(tokens).map(name => `%${name}`)
  throw new CliError(exitCodes.usage, `-f: there is no %${token}; there are ${all.join(', ')}`)
}

function headersText({ headers }: ConsumedRecord): string {
  return headers.map(({ key, value }) => `${key}=${value?.toString() ?? 'NULL'}`).join(',')
}

/**
 * The documented JSON form of a record. Bytes that are not valid UTF-8 are given as Base64, in `keyBase64` or
 * `valueBase64`.
 */
export function recordJson(record: ConsumedRecord) {
  const { topic, partition, offset, timestampMs } = record
  return {
    topic,
    partition,
    offset,
    timestampMs,
    ...named('key', record.key),
    ...named('value', record.value),
    ...(record.keyDecoded && { keyDecoded: record.keyDecoded }),
    ...(record.valueDecoded && { valueDecoded: record.valueDecoded }),
    headers: record.headers.map(({ key, value }) => ({ key, ...named('value', value) })),
  }
}

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

function named(name: 'key' | 'value', bytes: Buffer | null): Record<string, string | null> {
  if (bytes === null) return { [name]: null }
  try {
    return { [name]: utf8.decode(bytes) }
  } catch {
    return { [`${name}Base64`]: bytes.toString('base64') }
  }
}

/**
 * Prints a chunk of records, or only its first part if `--count` is reached. Returns how many it printed and whether
 * more are wanted.
 */
export type Printer = (
  records: readonly ConsumedRecord[],
) => Promise<{ readonly count: number; readonly goesOn: boolean }>
