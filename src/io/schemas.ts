/** Schemas as the registry passes them to the code that parses them, which runs in a thread of its own. */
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
