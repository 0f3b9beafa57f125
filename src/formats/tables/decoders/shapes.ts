/** A schema of any format in the terms of a table, and the limits of what becomes columns. */
import type { Scalar } from '../parquet/values.ts'

export const limits = {
  /** Columns per table, including those within structs, lists and maps. */
  columns: 1000,
  /** Levels of structs, lists and maps. */
  depth: 20,
  nameLength: 255,
  /** These four keep a parsed schema, with its references, and one decoded record within the smallest heap. */
  schemaLength: 256 << 10,
  recordBytes: 4 << 20,
  recordValues: 100_000,
  recursiveBytes: 1 << 20,
} as const

/** A struct and a list are arrays. A map is a `Map`. */
export type Value = Scalar | null | undefined | readonly Value[] | ReadonlyMap<Scalar, Value>

export type Shape = {
  /**
   * The shape that release 0.8.0 gave a JSON field which a part of its schema only refines. A column that has it keeps
   * it. The two take different values, so the decoder asks `Cursor.unrefined` which one to read.
   */
  readonly unrefined?: Shape
} & (
  | {
      readonly kind: 'scalar'
      readonly type: string
      readonly convert?: (value: Value, row: RowFindings) => Scalar | Misfit
      /** The shape that release 0.7.0 gave such a field. A column that has it keeps it. Both take the same values. */
      readonly former?: Shape
      /** Whether the text of a JSON field is its JSON, with any quotes. */
      readonly isJsonText?: boolean
    }
  | Struct
  | { readonly kind: 'list' | 'map'; readonly members: readonly Shape[] }
)

/** What the columns of a row lack of its value. With either, the row keeps the value's bytes. */
export interface RowFindings {
  /** Set if the record has something that no column holds, such as a field that the schema does not declare. */
  hasMore: boolean
  /** Why the first field that does not fit its column is null. */
  problem: string | null
  /** Set if a time had no offset, and so was read in `zone`. */
  hasLocalTime?: boolean
  /** UTC if there is none. */
  readonly zone?: { offsetMsOf(localMs: number): number } | undefined
}

/** A value that a column cannot hold. */
export class Misfit {
  readonly why: string

  constructor(why: string) {
    this.why = why
  }
}

export interface Struct {
  readonly kind: 'struct'
  readonly fields: readonly Field[]
  /** Within another struct, its fields become fields of that one. */
  readonly isSpread?: true
}

export interface Field {
  readonly name: string
  readonly aliases?: readonly string[]
  /** A Protobuf field's message and number, as `Order#1`. It identifies a field that was renamed. */
  readonly number?: string
  /** The index of the field's value in the struct's value. Null if the field takes the whole value. */
  readonly at: number | null
  readonly shape: Shape
}

/**
 * A decoder throws an `Error` that says why a record is malformed. For a sound field that its column cannot hold, it
 * returns `Cursor.misfit`. No message has any of the record's values.
 */
export interface Decoder<Input> {
  readonly shape: Shape
  read(input: Input): Value
}

export const scalar = (type: string): Shape => ({ kind: 'scalar', type })
export const listOf = (element: Shape): Shape => ({ kind: 'list', members: [element] })
export const mapOf = (key: Shape, value: Shape): Shape => ({ kind: 'map', members: [key, value] })

/** A shape, and the items or values within it down to the first that is no list or map. */
export const layersOf = (shape: Shape): Shape[] => [
  shape,
  ...('members' in shape ? layersOf(shape.members.at(-1)!) : []),
]

/** The shape of a type whose only value is null. Such a field gets no column until a later schema gives it a type. */
export const onlyNull = scalar('string')

/** The shape of a struct without fields, which Parquet lacks: a boolean that is true where the value is present. */
const present: Shape = { kind: 'scalar', type: 'boolean', convert: () => true }

export function structOf(members: readonly Omit<Field, 'at'>[]): Shape {
  /** Generated fields whose name a member has too. They come last, so that the member's column gets the name. */
  const clashing: Field[] = []
  const fields = members.flatMap((field, at): Field[] => {
    const { name, aliases = [], number, shape } = field
    for (const each of [name, ...aliases, number ?? '']) checkName(each)
    if (shape === onlyNull) return []
    if (shape.kind !== 'struct' || !shape.isSpread) return [{ ...field, at }]
    return shape.fields.flatMap((part, index) => {
      if (index === 0) return { ...field, at, shape: part.shape }
      // No Avro or Protobuf field has a dot in its name, so none shares this column. The column's name gets `_` instead.
      const suffixed = (text: string) => `${text}.${part.name}`
      const identity = { name: suffixed(name), aliases: aliases.map(suffixed) }
      const generated = { ...identity, ...(number && { number: `${number}_${part.name}` }), at, shape: part.shape }
      if (!members.some(each => each.name === `${name}_${part.name}`)) return generated
      clashing.push(generated)
      return []
    })
  })
  return fields.length > 0 ? { kind: 'struct', fields: [...fields, ...clashing] } : present
}

export function checkName(name: string): void {
  if (name.length > limits.nameLength)
    throw new Error(`the schema has a name of more than ${limits.nameLength} characters`)
}

/**
 * Returns a check of depth and width, to call for each type. By reusing types, a short schema can expand to a huge
 * number of columns.
 */
export function sizeCheck(): (depth: number) => void {
  let types = 0
  return depth => {
    if (depth > limits.depth) throw new Error(`the schema is nested deeper than ${limits.depth} levels`)
    if (++types > limits.columns * 5) throw tooWide()
  }
}

export const tooLongRecursive = `a value of a recursive type has more than ${limits.recursiveBytes >> 20} MiB`

export const tooWide = () => new Error(`the table would have more than ${limits.columns} columns`)
