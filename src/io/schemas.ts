/** Schemas as the registry passes them to the code that parses them, which runs in a process of its own. */
export const schemaTypes = ['AVRO', 'JSON', 'PROTOBUF'] as const
export type SchemaType = (typeof schemaTypes)[number]

/** A schema with everything that is needed to parse it. */
export interface SchemaSource {
  readonly type: SchemaType
  /** As it was registered. A Protobuf schema is `.proto` text, or a file descriptor in base64. */
  readonly text: string
  /** What it refers to, directly or not, by the name of the reference. Each comes after those that it refers to. */
  readonly imports: readonly { readonly name: string; readonly text: string }[]
}

/** What is left of a schema after a client has parsed it and printed it again. It is never stored. */
export interface NormalizedSchema {
  /** For Avro, it includes the types that the schema refers to. */
  readonly content: string
  /** Tells apart Protobuf schemas of equal content whose records have different message indexes. */
  readonly indexes: string
  /** Stands for the attributes that Java drops. Empty if there are none. */
  readonly extras: string
}

export interface Identity {
  /** Covers the canonical form and the salt. */
  readonly hash: string
  /** What the registry stores. */
  readonly text: string
  /** Why the schema is not valid. Only an import stores it then. */
  readonly problem: string | null
  readonly likeness?: NormalizedSchema
  /** What release 0.4.0 made of the schema, if that differs. */
  readonly former?: { readonly hash: string; readonly text: string }
}

/** Ends the hash of a `.proto` text with a map field before a nested message. Its descriptor has the entries last. */
export const entriesLastMark = '.last'

/** Which of two compared schemas directly follows the other in their subject. */
export type Successor = 'reader' | 'writer'

export interface SchemaJobs {
  /** With `skipsEntries`, the sender's message indexes do not count the entries of Protobuf maps. */
  identify(job: { source: SchemaSource; salt: string; skipsEntries?: boolean }): Identity
  conflicts(job: { reader: SchemaSource; writer: SchemaSource; successor?: Successor | undefined }): string[]
  convert(job: { source: SchemaSource; isSerialized: boolean; hasEntriesLast?: boolean }): string
  /** Encodes JSON values, up to the first that does not fit. A JSON Schema only gives its id, and validates nothing. */
  serialize(job: { source: KnownSchema; message: string | undefined; values: readonly (Uint8Array | null)[] }): {
    encoded: (Uint8Array | null)[]
    problem: string | null
  }
  /** Those of `names` that are the full names of the schema's records. `imported` is the text of its only reference. */
  recordsAmong(job: { type: SchemaType; text: string; imported: string | null; names: readonly string[] }): string[]
}

/**
 * Runs a job for a user, who takes turns with other users. Rejects with `REFUSED` if a schema does not parse, with
 * `TOO_LARGE` if the job exceeds its time or memory, and with `OVERLOADED` if too many jobs wait.
 */
export type SchemaWork = <Name extends keyof SchemaJobs>(
  user: string,
  name: Name,
  job: Parameters<SchemaJobs[Name]>[0],
) => Promise<ReturnType<SchemaJobs[Name]>>

/** Whether a schema is a Protobuf descriptor in base64. No `.proto` text consists only of these characters. */
export const isSerialized = ({ type, text }: Pick<SchemaSource, 'type' | 'text'>): boolean =>
  type === 'PROTOBUF' && /^[A-Za-z0-9+/]+=*$/.test(text)

/** A schema's id, or its GUID. */
export type SchemaKey = number | string

export const guidText = (hex: string): string => hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')

/** `id` is that of the GUID's schema, if it is known. */
export const namesOf = (schema: SchemaKey, id = 0) =>
  typeof schema === 'number' ? { id: schema } : { id, guid: schema }

/** A key or value that names a schema: as JSON, or why it could not be decoded. */
export type Decoded = { readonly id: number; readonly guid?: string } & (
  | { readonly type: SchemaType; readonly json: string }
  | { readonly problem: string }
)

export type JsonOrProblem = string | { readonly problem: string }

export function decodedOf(schema: SchemaKey, { id, type }: KnownSchema, result: JsonOrProblem): Decoded {
  if (typeof result !== 'string') return { ...namesOf(schema, id), ...result }
  return typeof schema === 'number' ? { id: schema, type, json: result } : { id, guid: schema, type, json: result }
}

export interface DecodedFields {
  readonly keyDecoded?: Decoded | undefined
  readonly valueDecoded?: Decoded | undefined
}

export type KnownSchema = SchemaSource & { readonly id: number }

/** The schemas with which records are decoded. A text says why a schema is not available. */
export type SchemasById = ReadonlyMap<SchemaKey, KnownSchema | string>

export const unknownSchema = 'this node knows no schema with this id that you may read'
