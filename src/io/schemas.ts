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

export interface SchemaJobs {
  /**
   * `hash` covers the canonical form and `salt`, and `text` is what the registry stores. A schema that is not valid
   * has a `problem`. Only an import stores it.
   */
  identify(job: { source: SchemaSource; salt: string }): { hash: string; text: string; problem: string | null }
  conflicts(job: { reader: SchemaSource; writer: SchemaSource }): string[]
  convert(job: { source: SchemaSource; isSerialized: boolean }): string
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

/** A serializer writes a zero and the schema's id before a key or a value. */
export const schemaPrefixBytes = 5

/** Returns null unless the bytes begin as a serializer writes them. */
export function schemaIdOf(bytes: Uint8Array | null): number | null {
  if (bytes === null || bytes.length < schemaPrefixBytes || bytes[0] !== 0) return null
  const id = (bytes[1]! << 24) | (bytes[2]! << 16) | (bytes[3]! << 8) | bytes[4]!
  return id > 0 ? id : null
}

/** A key or value that names a schema: as JSON, or why it could not be decoded. */
export type Decoded = { readonly id: number } & (
  | { readonly type: SchemaType; readonly json: string }
  | { readonly problem: string }
)

export interface DecodedFields {
  readonly keyDecoded?: Decoded | undefined
  readonly valueDecoded?: Decoded | undefined
}

/** The schemas with which records are decoded, by id. A text says why a schema is not available. */
export type SchemasById = ReadonlyMap<number, SchemaSource | string>

export const unknownSchema = 'this node knows no schema with this id that you may read'
