/** What the registry needs from each schema format. */
import type { NormalizedSchema, SchemaSource, Successor } from '../../io/schemas.ts'

/** Every function throws an `Error` whose message tells the user what is wrong with the schema or the record. */
export interface Format<Parsed> {
  parse(source: SchemaSource): Parsed
  /** Refuses faults that other registries tolerate. An imported schema is not checked, so that its records stay readable. */
  checkNew?(schema: Parsed): void
  /** Equal for schemas that differ only in white space, comments or form. It leaves out what the schema imports. */
  canonical(schema: Parsed): string
  /** Absent if clients print a schema without changing its canonical form. */
  likeness?(schema: Parsed): NormalizedSchema
  /** Why `reader` cannot read all that `writer` writes. Each reason names the field and the rule. */
  conflicts(reader: Parsed, writer: Parsed, successor?: Successor): string[]
  /** The schema as text that every client can parse. */
  text(schema: Parsed): string
  /** The schema in its binary form, in base64. Absent if the format has only text. */
  serialized?(schema: Parsed): string
  /** One line of JSON for the bytes that follow a record's schema id. 64-bit numbers have all their digits. */
  decode(schema: Parsed, bytes: Buffer): string
}
