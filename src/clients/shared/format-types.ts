/** The public types of the options `codec` and `schema`, which topics and queues share. */

/** A string is encoded as UTF-8. */
export type Bytes = string | Uint8Array

/** Converts keys or values to bytes and back. It never sees a tombstone. If `decode` throws, the record or job is retried. */
export interface Codec<T> {
  encode(value: T, context: CodecContext<Bytes>): Bytes | Promise<Bytes>
  decode(bytes: Buffer, context: CodecContext<Buffer>): T | Promise<T>
}

export interface CodecContext<Value> {
  readonly topic: string
  readonly isKey: boolean
  /** The record's headers. `encode` may add to them. */
  readonly headers: [name: string, value: Value | null][]
}

/** A validator of Zod, Valibot, ArkType or any other library that implements https://standardschema.dev. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>
    readonly types?: { readonly input: Input; readonly output: Output } | undefined
  }
}

export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | {
      readonly issues: readonly {
        readonly message: string
        readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
      }[]
    }
