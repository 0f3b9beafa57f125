/**
 * Unions of messages between nodes, from tables: each kind of a union has a number and a table of its fields. A union's codec
 * names every kind, so that one without an encoding does not compile.
 */
import { readBody, writeBody } from './compile.ts'
import type { Body, Draft, Message } from './messages/schema.ts'
import { ProtocolError } from './protocol-error.ts'
import type { WireReader } from './reader.ts'
import type { StoredBatch } from './record-batch.ts'
import type { WireWriter } from './writer.ts'

/** The versions of the protocol between nodes that this program speaks; a connection uses the highest that both sides do. */
export const peerVersions = [0, 2] as const

/** What every table of a message between nodes has in common. A field that comes later begins with the version that brings it. */
export const betweenNodes = { apiKey: -1, flexibleSince: 0, versions: peerVersions } as const

/** For a kind of message that version 1 brings. It is never sent to a node that speaks only version 0. */
export const sinceVersion1 = { ...betweenNodes, versions: [1, peerVersions[1]] } as const

export const sinceVersion2 = { ...betweenNodes, versions: [2, peerVersions[1]] } as const

/** One kind of a union: `Fields` is the message without its `type`. */
export interface Kind<Fields> {
  readonly code: number
  readonly table: Message
  /** Where a message has batches they travel behind the row, as they are stored. */
  readonly toRow: (fields: Fields) => object
  readonly fromRow: (row: never, batches: readonly StoredBatch[]) => Fields
}

/** A kind whose fields are the table's own. */
export function kind<T extends Message>(code: number, table: T): Kind<Body<T>>
/** A kind whose fields are said otherwise in its table, or which has batches. */
export function kind<T extends Message, Fields>(
  code: number,
  table: T,
  toRow: (fields: Fields) => Draft<T> & object,
  fromRow: (row: Body<T>, batches: readonly StoredBatch[]) => Fields,
): Kind<Fields>
export function kind(code: number, table: Message, toRow: unknown = same, fromRow: unknown = same): unknown {
  return { code, table, toRow, fromRow }
}

const same = (fields: object): object => fields

type Union = { readonly type: string }
/** The fields that a kind of a union has. */
export type FieldsOf<M extends Union, Type extends M['type']> = Omit<Extract<M, { readonly type: Type }>, 'type'>
export type Kinds<M extends Union> = { readonly [Type in M['type']]: Kind<FieldsOf<M, Type>> }

export class UnionCodec<M extends Union> {
  readonly #byType: ReadonlyMap<string, Kind<object>>
  readonly #byCode: ReadonlyMap<number, readonly [string, Kind<object>]>

  constructor(kinds: Kinds<M>) {
    const entries = Object.entries(kinds) as unknown as readonly (readonly [string, Kind<object>])[]
    this.#byType = new Map(entries)
    this.#byCode = new Map(entries.map(entry => [entry[1].code, entry]))
  }

  /** By number, in the order of their table. */
  get codes(): readonly number[] {
    return [...this.#byType.values()].map(({ code }) => code)
  }

  has(code: number): boolean {
    return this.#byCode.has(code)
  }

  /** Whether a node that speaks `version` knows this kind of message. */
  isKnownAt(version: number, message: M): boolean {
    return this.#kindOf(message).table.versions[0] <= version
  }

  codeOf(message: M): number {
    return this.#kindOf(message).code
  }

  /** Writes all but the batches. */
  write(to: WireWriter, version: number, message: M): void {
    const { table, toRow } = this.#kindOf(message)
    writeBody(table, version, to, toRow(message) as Draft<Message>)
  }

  /** Throws `ProtocolError` for what no `write` wrote. */
  read(code: number, from: WireReader, version: number, batches: readonly StoredBatch[]): M {
    const entry = this.#byCode.get(code)
    if (entry === undefined || entry[1].table.versions[0] > version)
      throw new ProtocolError(`messages of kind ${code} are not known`)
    const [type, { table, fromRow }] = entry
    const row = readBody(table, version, from) as never
    from.finish()
    // The object is new, and to copy it would cost more than to read it.
    const message = fromRow(row, batches) as { type?: string }
    message.type = type
    return message as M
  }

  #kindOf(message: M): Kind<object> {
    return this.#byType.get(message.type) as Kind<object>
  }
}

/** For a field that is one of a few words: its place in their list. */
export function placeIn<T>(words: readonly T[], word: T): number {
  return words.indexOf(word)
}

export function wordAt<T>(words: readonly T[], place: number): T {
  const word = words[place]
  if (word === undefined) throw new ProtocolError(`a field has value ${place}, of ${words.length} that there are`)
  return word
}
