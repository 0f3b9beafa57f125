/**
 * Codecs for the unions of inter-node messages. Each kind of message in a union has a number and a schema of its
 * fields. A union's codec must name every kind, so a kind without an encoding does not compile.
 */
import { readBody, writeBody } from './compile.ts'
import type { Body, Draft, Message } from './messages/schema.ts'
import { ProtocolError } from './protocol-error.ts'
import type { WireReader } from './reader.ts'
import type { StoredBatch } from './record-batch.ts'
import type { WireWriter } from './writer.ts'

/**
 * The lowest and highest inter-node protocol version that this build speaks. A connection uses the highest version that
 * both sides support.
 */
export const peerVersions = [2, 3] as const

/**
 * The properties shared by all schemas of inter-node messages. A field that is added later starts at the version that
 * introduces it.
 */
export const betweenNodes = { apiKey: -1, flexibleSince: 0, versions: peerVersions } as const

/** One kind of message in a union. `Fields` is the message without its `type`. */
export interface Kind<Fields> {
  readonly code: number
  readonly schema: Message
  /**
   * Converts a message to the object that its schema encodes. Record batches are left out: on the wire they follow the
   * encoded fields, in their stored format.
   */
  readonly toRow: (fields: Fields) => object
  readonly fromRow: (row: never, batches: readonly StoredBatch[]) => Fields
}

/** Defines a message kind whose fields are exactly those of its schema. */
export function kind<T extends Message>(code: number, schema: T): Kind<Body<T>>
/** Defines a message kind whose fields need converting to and from its schema, or which carries record batches. */
export function kind<T extends Message, Fields>(
  code: number,
  schema: T,
  toRow: (fields: Fields) => Draft<T> & object,
  fromRow: (row: Body<T>, batches: readonly StoredBatch[]) => Fields,
): Kind<Fields>
export function kind(code: number, schema: Message, toRow: unknown = same, fromRow: unknown = same): unknown {
  return { code, schema, toRow, fromRow }
}

const same = (fields: object): object => fields

type Union = { readonly type: string }
/** The fields of one kind of message in a union, without `type`. */
export type FieldsOf<M extends Union, Type extends M['type']> = Omit<Extract<M, { readonly type: Type }>, 'type'>
export type Kinds<M extends Union> = { readonly [Type in M['type']]: Kind<FieldsOf<M, Type>> }

export class PeerMessageUnionCodec<M extends Union> {
  readonly #byType: ReadonlyMap<string, Kind<object>>
  readonly #byCode: ReadonlyMap<number, readonly [string, Kind<object>]>

  constructor(kinds: Kinds<M>) {
    const entries = Object.entries(kinds) as unknown as readonly (readonly [string, Kind<object>])[]
    this.#byType = new Map(entries)
    this.#byCode = new Map(entries.map(entry => [entry[1].code, entry]))
  }

  /** The numeric codes of all message kinds, in the order of their definition. */
  get codes(): readonly number[] {
    return [...this.#byType.values()].map(({ code }) => code)
  }

  has(code: number): boolean {
    return this.#byCode.has(code)
  }

  codeOf(message: M): number {
    return this.#kindOf(message).code
  }

  /** Writes a message without its batches. */
  write(to: WireWriter, version: number, message: M): void {
    const { schema, toRow } = this.#kindOf(message)
    writeBody(schema, version, to, toRow(message) as Draft<Message>)
  }

  /** Reads a message. Throws `ProtocolError` for bytes that `write` could not have produced. */
  read(code: number, from: WireReader, version: number, batches: readonly StoredBatch[]): M {
    const entry = this.#byCode.get(code)
    if (entry === undefined || entry[1].schema.versions[0] > version)
      throw new ProtocolError(`messages of kind ${code} are not known`)
    const [type, { schema, fromRow }] = entry
    const row = readBody(schema, version, from) as never
    from.finish()
    // Sets `type` in place: the object is new, and copying it would cost more than decoding it.
    const message = fromRow(row, batches) as { type?: string }
    message.type = type
    return message as M
  }

  #kindOf(message: M): Kind<object> {
    return this.#byType.get(message.type) as Kind<object>
  }
}

/** Encodes the value of an enum field as its index in the list of allowed values. */
export function enumIndexOf<T>(words: readonly T[], word: T): number {
  return words.indexOf(word)
}

export function enumValueAt<T>(words: readonly T[], place: number): T {
  const word = words[place]
  if (word === undefined) throw new ProtocolError(`a field has value ${place}, of ${words.length} that there are`)
  return word
}
