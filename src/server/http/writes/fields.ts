/** Parses the fields of a JSON body. Each error names the field, as in `records[3].key`. */
import { HttpProblem } from '../problem.ts'

export function wrongField(field: string, problem: string): HttpProblem {
  return new HttpProblem('BAD_REQUEST', `${field} ${problem}`, 'see docs/http.md')
}

/** An unknown field is rejected, so that a misspelt `delayMs` does not deliver a record at once. */
export function objectIn<Name extends string>(
  value: unknown,
  field: string,
  known: readonly Name[],
): Readonly<Partial<Record<Name, unknown>>> {
  if (!isObject(value)) throw wrongField(field, 'must be an object')
  for (const name in value) {
    if (known.includes(name as Name)) continue
    throw wrongField(
      field,
      `has no field '${name.slice(0, 100)}'${known.length > 0 ? `; it has ${known.join(', ')}` : ''}`,
    )
  }
  return value as Record<Name, unknown>
}

export function listIn(value: unknown, field: string, lengthMax: number): readonly unknown[] {
  if (!Array.isArray(value) || value.length === 0) throw wrongField(field, 'must be an array that is not empty')
  if (value.length <= lengthMax) return value
  throw new HttpProblem('BODY_TOO_LARGE', `${field} has more than ${lengthMax} elements`, 'send fewer in one request')
}

export function textIn(value: unknown, field: string): string {
  if (typeof value !== 'string') throw wrongField(field, 'must be a string')
  if (!value.isWellFormed()) throw wrongField(field, 'has half of a surrogate pair, which UTF-8 cannot store')
  return value
}

export function booleanIn(value: unknown, field: string): boolean {
  if (typeof value !== 'boolean') throw wrongField(field, 'must be true or false')
  return value
}

/** Undefined if the field is missing or null. */
export function numberIn(value: unknown, field: string, min: number): number | undefined {
  if (value === undefined || value === null) return undefined
  if (Number.isSafeInteger(value) && (value as number) >= min) return value as number
  throw wrongField(field, `must be a whole number of at least ${min}`)
}

export function bytesIn(value: unknown, field: string): Buffer | null {
  if (value === undefined || value === null) return null
  if (typeof value === 'string') return Buffer.from(textIn(value, field))
  const { base64, ...others } = isObject(value) ? (value as { base64?: unknown }) : { base64: undefined }
  if (typeof base64 !== 'string' || Object.keys(others).length > 0) {
    throw wrongField(field, 'must be a string, {"base64": "…"} or null; write a JSON value as a string')
  }
  const bytes = Buffer.from(base64, 'base64')
  // Check the decoded length, because Node's decoder silently skips invalid characters.
  if (Math.ceil((bytes.length * 4) / 3) === base64.length - paddingOf(base64)) return bytes
  throw wrongField(field, 'is not valid base64')
}

/** Accepts an object, or an array of pairs, which allows a header name to repeat. */
export function headersIn(value: unknown, field: string): (readonly [string, Buffer | null])[] {
  if (typeof value !== 'object' || value === null) throw wrongField(field, 'must be an object or an array of pairs')
  return (Array.isArray(value) ? value : Object.entries(value)).map((pair: unknown) => {
    if (!Array.isArray(pair) || pair.length !== 2) throw wrongField(field, 'must have pairs of a name and a value')
    return [textIn(pair[0], `a name in ${field}`), bytesIn(pair[1], `a value in ${field}`)]
  })
}

const isObject = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

const paddingOf = (base64: string) => (base64.endsWith('==') ? 2 : base64.endsWith('=') ? 1 : 0)
