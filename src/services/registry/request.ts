/**
 * Reads the parts of a request to the schema registry. Unknown fields and parameters are ignored, because each release
 * of the clients sends more of them. Those that ask for a missing feature are refused.
 */
import { type SchemaReference, schemaIdMax } from '../../cluster/schemas/types.ts'
import { isSerialized, type SchemaType, schemaTypes } from '../../io/schemas.ts'
import { RegistryError, type registryErrors } from './errors.ts'
import { referencesMax, tooManyReferences } from './view.ts'

/** The path parameters and the query, or the fields of a body. */
export type Fields = Readonly<Record<string, unknown>>

export interface GivenSchema {
  readonly type: SchemaType
  readonly text: string
  readonly references: readonly Omit<SchemaReference, 'id'>[]
  readonly client: string
  /** Whether the client's message indexes leave out the entries of Protobuf maps. */
  readonly skipsEntries: boolean
}

const schemaBytesMax = 512 * 1024
const nameCharsMax = 255

export const levels = [
  ...['BACKWARD', 'BACKWARD_TRANSITIVE', 'FORWARD', 'FORWARD_TRANSITIVE'],
  ...['FULL', 'FULL_TRANSITIVE', 'NONE'],
]
export const modes = ['READWRITE', 'READONLY', 'IMPORT']

type Kind = keyof typeof registryErrors

export function fieldsIn(value: unknown, what: string): Fields {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Fields
  throw new RegistryError('invalidRequest', `${what} must be a JSON object.`)
}

export const textIn = (value: unknown): string => (typeof value === 'string' ? value : '')

/** Python's client writes `True`. */
export const isSet = (value: unknown): boolean => value === true || textIn(value).toLowerCase() === 'true'

export function choiceIn<T extends string>(value: unknown, field: string, choices: readonly T[], kind: Kind): T {
  const chosen = choices.find(choice => choice === textIn(value).toUpperCase())
  if (chosen === undefined) throw new RegistryError(kind, `${field} must be one of ${choices.join(', ')}.`)
  return chosen
}

export function numberIn(value: unknown, field: string, min: number, kind: Kind = 'invalidRequest'): number {
  const number = typeof value === 'number' || /^-?\d+$/.test(textIn(value)) ? Number(value) : Number.NaN
  if (Number.isInteger(number) && number >= min && number <= schemaIdMax) return number
  throw new RegistryError(kind, `${field} must be a whole number from ${min} to ${schemaIdMax}.`)
}

/** -1 is the latest. */
export function versionIn(value: unknown): number {
  const isLatest = value === 'latest' || value === '-1' || value === -1
  return isLatest ? -1 : numberIn(value, "A version other than 'latest'", 1, 'invalidVersion')
}

export function subjectIn(value: unknown): string {
  // `:.:` names the default context, which is the only one.
  const subject = nameIn(textIn(value).replace(/^:\.:/, ''), 'A subject', 'invalidSubject')
  if (/^:[.*]/.test(subject)) throw new RegistryError('invalidSubject', `Contexts are not supported: ${subject}`)
  return subject
}

function nameIn(name: string, what: string, kind: Kind): string {
  if (name !== '' && name.length <= nameCharsMax && !/[\p{Cc}\p{Cs}]/u.test(name)) return name
  throw new RegistryError(kind, `${what} has 1 to ${nameCharsMax} characters, and no control characters.`)
}

/** Empty if there is none. */
export function guidIn(value: unknown, kind: Kind = 'invalidRequest'): string {
  const guid = textIn(value).toLowerCase()
  if (/^(?:[\da-f]{8}(?:-[\da-f]{4}){4}[\da-f]{8})?$/.test(guid)) return guid
  throw new RegistryError(kind, 'A GUID has the form 01234567-89ab-cdef-0123-456789abcdef.')
}

/** `client` is the language of the sender's library, if the request tells it. */
export function schemaIn(body: Fields, { client, normalize }: Fields = {}): GivenSchema {
  const { schema: text, schemaType, references } = body
  refuseUnsupported(body, ['ruleSet', 'metadata'])
  const type = choiceIn(schemaType || 'AVRO', 'schemaType', schemaTypes, 'invalidSchema')
  if (typeof text !== 'string' || text.trim() === '' || !text.isWellFormed())
    throw new RegistryError('invalidSchema', "The field 'schema' must have the schema's text, as a JSON string.")
  if (Buffer.byteLength(text) > schemaBytesMax)
    throw new RegistryError(
      'tooLarge',
      `A schema has at most ${schemaBytesMax / 1024} KiB. Move parts into references.`,
    )
  const list = references ?? []
  if (!Array.isArray(list)) throw new RegistryError('invalidSchema', "The field 'references' must be an array.")
  if (list.length > referencesMax) throw tooManyReferences()
  // Only Java's client writes entries out in a text.
  const isJava = client === 'java' || !isSerialized({ type, text })
  const sender = { client: textIn(client), skipsEntries: isJava ? isSet(normalize) : client === 'javascript' }
  // Go's client lists a public import twice.
  return {
    ...sender,
    type,
    text,
    references: [...new Map(list.map(referenceIn).map(one => [JSON.stringify(one), one])).values()],
  }
}

function referenceIn(value: unknown): GivenSchema['references'][number] {
  const { name, subject, version } = fieldsIn(value, 'A reference')
  return {
    name: nameIn(textIn(name), "A reference's name", 'invalidSchema'),
    subject: subjectIn(subject),
    version: versionIn(version),
  }
}

/** To ignore a rule could leave a field unencrypted. Clients send empty ones, which ask for nothing. */
export function refuseUnsupported(body: Fields, names: readonly string[]): void {
  const used = names.find(name => hasContent(body[name]))
  if (used !== undefined) throw new RegistryError('invalidRequest', `The field '${used}' is not supported.`)
}

export function hasContent(value: unknown): boolean {
  const partsOf = (whole: unknown) => (typeof whole === 'object' ? Object.values(whole ?? {}) : whole ? [whole] : [])
  return partsOf(value).some(part => partsOf(part).length > 0)
}
