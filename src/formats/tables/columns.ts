/**
 * Finds the column of each field of a schema, and adds those that are missing. No column is ever dropped.
 *
 * A value is under the name that its own schema gives it, or under another name of the same field of the same type. A
 * rename relabels all earlier rows, so in any doubt the field gets a new column.
 */
import type { Column, Columns, ColumnType } from '../../io/table-format.ts'
import { type Field, layersOf, limits, type Shape, type Struct, tooWide } from './decoders/shapes.ts'
import { membersOf, widerOf } from './parquet/file.ts'

/**
 * Which fields a column holds. `Columns.sources` has these by column id. Release 0.7.0 drops `owner` and `isRenumbered`
 * from each column that it writes, and releases up to 0.8.0 drop `isJsonText`.
 */
interface Source {
  /** The names and aliases of the fields. The first is the current name. */
  readonly names: readonly string[]
  readonly numbers: readonly string[]
  /** The highest id of a schema that has the current name. Only a later schema renames the column. */
  readonly schema: number
  /** The only Avro record or Protobuf message with values in the column. Null if there are several; absent if unknown. */
  readonly owner?: string | null | undefined
  /** Set once a name of its Protobuf message has moved to another number. */
  readonly isRenumbered?: true | undefined
  /** Whether the strings of a JSON field are JSON, or plain text. The column's type cannot tell. Absent if unknown. */
  readonly isJsonText?: boolean | undefined
}

type Sources = Record<number, Source>

/** The schema whose fields are matched. */
export interface Version {
  readonly id: number
  /** The full name and the aliases of an Avro schema's outermost type. Empty for the other formats. */
  readonly names: readonly string[]
  /** Returns the `names` of one of the `renamingSchemas`. */
  namesOf(id: number): readonly string[]
}

export interface Matched {
  readonly columns: Columns
  readonly ids: ReadonlyMap<Field, number>
  /** The shapes whose columns have their `unrefined` form. */
  readonly unrefined: ReadonlySet<Shape>
}

export const noColumns: Columns = { fields: [], lastId: 0, sources: '{}' }

/** The `number` of the fields that tidelog adds. No field of a schema can have their columns. */
export const ownNumber = (name: string) => `#${name}`
const isOwn = (field: Field) => field.number?.startsWith('#') === true

/** The key's column, and those that Iceberg's readers add to every table. */
const reserved = [
  ...['_key', '_file', '_pos', '_deleted', '_spec_id', '_partition', '_row_id', '_last_updated_sequence_number'],
  ...['_change_type', '_change_ordinal', '_commit_snapshot_id'],
]

/** A column forgets the oldest of its names and numbers beyond this. */
const rememberedMax = 16

export const hasOwnColumn = ({ sources }: Columns, name: string): boolean =>
  Object.values<Source>(JSON.parse(sources)).some(({ numbers }) => numbers.includes(ownNumber(name)))

/** The Avro schemas that gave former names to columns of release 0.7.0. They tell which type had those names. */
export const renamingSchemas = ({ sources }: Columns): number[] =>
  Object.values<Source>(JSON.parse(sources)).flatMap(({ owner, names, numbers, schema }) =>
    owner === undefined && names.length > 1 && numbers.length === 0 ? schema : [],
  )

/** Throws if the table would get too wide. */
export function match(before: Columns, root: Struct, version: Version): Matched {
  const sources: Sources = JSON.parse(before.sources)
  const ids = new Map<Field, number>()
  const unrefined = new Set<Shape>()
  const { id: schema } = version
  let { lastId } = before

  function evolved(type: ColumnType | undefined, shape: Shape): ColumnType {
    if (shape.kind === 'scalar' && shape.former && type !== undefined && type !== shape.type)
      return evolved(type, shape.former)
    if (shape.kind === 'scalar') return type === undefined ? shape.type : widerOf(type as string, shape.type)!
    const old = typeof type === 'object' ? membersOf(type) : []
    if (shape.kind === 'struct') return { type: 'struct', fields: fieldsOf(old, shape.fields, []) }
    const [first, second] = shape.members.map((member, at) => ({
      id: old[at]?.id ?? ++lastId,
      type: evolved(old[at]?.type, member),
    }))
    if (!second) return { type: 'list', 'element-id': first!.id, element: first!.type, 'element-required': false }
    const key = { 'key-id': first!.id, key: first!.type }
    return { type: 'map', ...key, 'value-id': second.id, value: second.type, 'value-required': false }
  }

  /** The forms that a field's column may have. An existing column of the first form is preferred. */
  const formsOf = ({ shape }: Field): Shape[] => (shape.unrefined === undefined ? [shape] : [shape.unrefined, shape])
  // JSON text does not go into a column that is known to have plain text.
  const holds = ({ id, type }: Column, field: Field, form: Shape) =>
    fits(type, form) && !(form !== field.shape && isJsonText(form) && sources[id]!.isJsonText === false)

  /**
   * Finds the existing column of each field. Each rule is tried for all fields before the next rule, so that a number
   * or an alias cannot take the column of another field.
   */
  function columnsOf(fields: readonly Field[], columns: readonly Column[], rules: readonly Rule[]) {
    const found = new Map<Field, Column>()
    const free = new Set(columns)
    for (const rule of rules) {
      for (const field of fields.filter(each => !found.has(each))) {
        const [column] = formsOf(field).flatMap(
          form => free.values().find(each => rule(field, sources[each.id]!) && holds(each, field, form)) ?? [],
        )
        if (column && free.delete(column)) found.set(field, column)
      }
    }
    return found
  }

  function fieldsOf(old: readonly Column[], fields: readonly Field[], forbidden: readonly string[]): Column[] {
    const message = messageOf(fields[0]?.number)
    const isOfMessage = (number: string) => message !== '' && messageOf(number) === message
    const ofMessage = old.filter(({ id }) => sources[id]!.numbers.some(isOfMessage))
    const siblings = ofMessage.map(({ id }) => sources[id]!)
    const numberByName = new Map(fields.map(({ name, number }) => [name, number!]))
    const hasMoved = ({ names: [name = ''], numbers }: Source) =>
      numberByName.has(name) && !numbers.includes(numberByName.get(name)!)
    // Converters number their fields by position. The numbers of such a message identify nothing.
    const isRenumbered = siblings.some(source => source.isRenumbered || hasMoved(source))
    const owners = message === '' ? version.names : [message]
    const found = columnsOf(fields, old, rulesOf(version, owners, isRenumbered ? null : siblings))
    // The columns of a renumbered message keep only the numbers of its newest version.
    const keepsNumbers = !isRenumbered || siblings.every(source => source.schema <= schema)
    if (isRenumbered && keepsNumbers)
      for (const { id } of ofMessage)
        sources[id] = { ...sources[id]!, numbers: sources[id]!.numbers.filter(number => !isOfMessage(number)) }

    const columns = new Map(old.map(column => [column.id, column]))
    const renamed = new Set<Column>()
    for (const [field, column] of found) {
      const source = sources[column.id]!
      const mayRename = schema > source.schema && isOwnedBy(source, owners) && !isOwn(field)
      if (mayRename && field.name !== source.names[0]) renamed.add(column)
    }
    const taken = new Set([...forbidden, ...old.filter(each => !renamed.has(each)).map(each => each.name)].map(folded))
    const ofFields = new Set(fields.map(({ name }) => folded(name)))
    // Renamed columns choose their names before new columns do.
    for (const field of [...found.keys(), ...fields.filter(each => !found.has(each))]) {
      const column = found.get(field)
      const id = column?.id ?? ++lastId
      const source = sources[id] ?? { names: [], numbers: [], schema, owner: owners[0] ?? null }
      const isNamed = column === undefined || renamed.has(column)
      if (isOwn(field) && !old.some(each => each.name === field.name)) taken.delete(folded(field.name))
      const name = isNamed ? freeName(field.name, taken, ofFields) : column.name
      taken.add(folded(name))
      const names = isOwn(field) ? [] : [field.name, ...(field.aliases ?? [])]
      const isNewNumber = field.number !== undefined && keepsNumbers && !source.numbers.includes(field.number)
      const isUnknown = source.owner === undefined && source.numbers.length === 0 && message === ''
      const form = column ? formsOf(field).find(each => holds(column, field, each))! : formsOf(field).at(-1)!
      if (form !== field.shape) for (const layer of layersOf(field.shape)) if (layer.unrefined) unrefined.add(layer)
      // An earlier schema with plain text says nothing about what a later one has written.
      const isPlain = isJsonText(form) === false && schema >= source.schema
      sources[id] = {
        names: remembered(isNamed ? [...names, ...source.names] : [...source.names, ...names]),
        numbers: isNewNumber ? remembered([field.number!, ...source.numbers]) : source.numbers,
        schema: isNamed || field.name === source.names[0] ? Math.max(schema, source.schema) : source.schema,
        owner: isUnknown || isOwnedBy(source, owners) ? source.owner : null,
        isRenumbered: source.isRenumbered || isRenumbered || undefined,
        isJsonText: isJsonText(form) || (source.isJsonText ?? (isPlain ? false : undefined)),
      }
      ids.set(field, id)
      columns.set(id, { id, name, required: false, type: evolved(column?.type, form) })
    }
    return [...columns.values()]
  }

  const fields = fieldsOf(before.fields, root.fields, reserved)
  if (widthOf({ type: 'struct', fields }) > limits.columns) throw tooWide()
  return { columns: { fields, lastId, sources: JSON.stringify(sources) }, ids, unrefined }
}

/**
 * Gives each field the column name that is its own, where a look-alike has it: `user.id` may have taken `user_id`.
 * Readers find columns by their ids, so the new names also hold for earlier rows.
 */
export function withCorrectedNames(columns: Columns): Columns {
  const sources: Sources = JSON.parse(columns.sources)
  const fieldOf = ({ id, name }: Column) => sources[id]?.names[0] ?? name

  function within(type: ColumnType): ColumnType {
    if (typeof type === 'string') return type
    if (type.type === 'struct') return { ...type, fields: corrected(type.fields) }
    return type.type === 'list' ? { ...type, element: within(type.element) } : { ...type, value: within(type.value) }
  }

  function corrected(all: readonly Column[]): Column[] {
    const ofFields = new Set(all.map(column => folded(fieldOf(column))))
    const isMisnamed = (column: Column) => folded(column.name) !== folded(fieldOf(column))
    const mislabelled = all.filter(column => isMisnamed(column) && ofFields.has(folded(column.name)))
    const freed = new Set(mislabelled.map(({ name }) => folded(name)))
    const owners = all.filter(column => freed.delete(folded(fieldOf(column))))
    const renamed = new Set([...owners, ...mislabelled])
    const taken = new Set(all.filter(column => !renamed.has(column)).map(({ name }) => folded(name)))
    const names = new Map<Column, string>()
    for (const column of renamed) {
      const name = freeName(fieldOf(column), taken, ofFields)
      taken.add(folded(name))
      names.set(column, name)
    }
    return all.map(column => ({ ...column, name: names.get(column) ?? column.name, type: within(column.type) }))
  }

  return { ...columns, fields: corrected(columns.fields) }
}

const messageOf = (number = '') => number.split('#')[0]!

/** Whether all values of a column are known to be of one type, whose names are `owners`. */
function isOwnedBy({ owner, numbers }: Source, owners: readonly string[]): boolean {
  const only = owner === undefined && numbers.length === 1 ? messageOf(numbers[0]) : owner
  return typeof only === 'string' && owners.includes(only)
}

type Rule = (field: Field, source: Source) => boolean

/** `siblings` are the sources of a Protobuf message's columns, or null if its numbers identify nothing. */
function rulesOf({ id, namesOf }: Version, owners: readonly string[], siblings: readonly Source[] | null): Rule[] {
  const hasName: Rule = (field, { names }) => names[0] === field.name && !isOwn(field)
  const hasNumber: Rule = (field, { numbers }) => numbers.includes(field.number!)
  // If a later version lacked the field, its number was used again.
  const wasDropped = ({ schema }: Source) =>
    id > schema && siblings!.some(other => other.schema > schema && isOwnedBy(other, owners))
  const byNumber: Rule = (field, source) =>
    siblings !== null &&
    hasNumber(field, source) &&
    (source.names.includes(field.name) || (isOwnedBy(source, owners) && !wasDropped(source)))
  const byAlias: Rule = ({ name, aliases = [] }, source) => {
    const { names, schema, owner } = source
    if (id > schema) return aliases.some(alias => names.includes(alias)) && isOwnedBy(source, owners)
    if (!names.includes(name)) return false
    return owner === undefined ? namesOf(schema).some(each => owners.includes(each)) : isOwnedBy(source, owners)
  }
  return [
    (field, source) => hasNumber(field, source) && (isOwn(field) || hasName(field, source)),
    hasName,
    (field, source) => (field.number === undefined ? byAlias : byNumber)(field, source),
  ]
}

const isJsonText = (shape: Shape) => layersOf(shape).find(layer => layer.kind === 'scalar')?.isJsonText

function fits(type: ColumnType, shape: Shape): boolean {
  if (shape.kind === 'scalar' && shape.former && fits(type, shape.former)) return true
  if (shape.kind === 'scalar') return typeof type === 'string' && widerOf(type, shape.type) !== null
  if (typeof type === 'string' || type.type !== shape.kind) return false
  if (shape.kind === 'struct') return true
  const [key] = shape.members
  // Iceberg does not promote the keys of a map.
  if (type.type === 'map' && (key?.kind !== 'scalar' || key.type !== type.key)) return false
  return membersOf(type).every((member, at) => fits(member.type, shape.members[at]!))
}

/**
 * Returns an unused column name without punctuation. Spark refuses names that differ only by case, and Iceberg cannot
 * tell a dot in a name from one between names. A name that is changed avoids those in `ofFields` too.
 */
function freeName(wanted: string, taken: ReadonlySet<string>, ofFields: ReadonlySet<string>): string {
  const base = wanted.replace(/[^\p{L}\p{M}\p{N}_]/gu, '_') || '_'
  let name = base
  const isUsed = () => taken.has(folded(name)) || (name !== wanted && ofFields.has(folded(name)))
  for (let count = 2; isUsed(); count++) name = `${base}_${count}`
  return name
}

const folded = (name: string) => name.toLowerCase().toUpperCase()
const remembered = (texts: readonly string[]) => [...new Set(texts)].slice(0, rememberedMax)

const widthOf = (type: ColumnType): number =>
  typeof type === 'string' ? 1 : membersOf(type).reduce((sum, member) => sum + widthOf(member.type), 0)
