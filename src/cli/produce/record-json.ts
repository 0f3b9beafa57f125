/** Reads a record from the JSON that `consume --output json` prints and the console exports. */
import { wrongUse } from '../../embed/failure.ts'

export interface JsonRecord {
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly (readonly [key: string, value: Buffer | null])[]
  readonly timestampMs?: number
}

type Fields = Readonly<Record<string, unknown>>

/** Also has those that only say where a record was read, and how it decodes. */
const fieldNames = new Set(
  'key keyBase64 value valueBase64 headers timestampMs topic partition offset keyDecoded valueDecoded transaction'.split(
    ' ',
  ),
)

/** Throws `USAGE` for anything else, so that no other JSON becomes a tombstone or loses a field. */
export function recordOfJson(json: unknown): JsonRecord {
  const fields = Object(json) as Fields
  if (!('value' in fields || 'valueBase64' in fields)) throw wrongUse('A record needs the field value or valueBase64.')
  const unknown = Object.keys(fields).find(name => !fieldNames.has(name))
  if (unknown !== undefined) throw wrongUse(`A record has no field ${JSON.stringify(unknown.slice(0, 60))}.`)
  const { headers = [], timestampMs = -1 } = fields
  if (!Number.isSafeInteger(timestampMs)) throw wrongUse('timestampMs must be whole milliseconds since 1970.')
  if (typeof headers !== 'object') throw wrongUse('headers must be a list of {"key", "value"}, or an object.')
  const list = Array.isArray(headers) ? headers : Object.entries(headers ?? {}).map(([key, value]) => ({ key, value }))
  return {
    key: bytesIn(fields, 'key'),
    value: bytesIn(fields, 'value'),
    headers: list.map(header => {
      if (typeof header?.key !== 'string') throw wrongUse('A header needs a string in its field key.')
      return [header.key, bytesIn(header, 'value')] as const
    }),
    ...((timestampMs as number) >= 0 && { timestampMs: timestampMs as number }),
  }
}

function bytesIn(fields: Fields, name: 'key' | 'value'): Buffer | null {
  const text = fields[name] ?? null
  const base64 = fields[`${name}Base64`] ?? null
  if (base64 === null && (text === null || typeof text === 'string')) return text === null ? null : Buffer.from(text)
  if (base64 === null)
    throw wrongUse(`${name} must be a string or null; give JSON as a string, and bytes in ${name}Base64.`)
  const bytes = Buffer.from(String(base64), 'base64')
  if (text === null && bytes.toString('base64') === base64) return bytes
  throw wrongUse(
    text === null ? `${name}Base64 is not Base64.` : `A record cannot have both ${name} and ${name}Base64.`,
  )
}
