/** Finds the column of each field of a schema, and adds those that are missing. No column is ever dropped. */
import type { Column, Columns, ColumnType } from '../../io/table-format.ts'
import { type Field, limits, type Shape, type Struct, tooWide } from './decoders/shapes.ts'
import { membersOf, widerOf } from './parquet/file.ts'

/** Which fields a column holds. `Columns.sources` has these by column id. */
interface Source {
  /** The names and aliases of the fields. The first is the current name. */
  readonly names: readonly string[]
  readonly numbers: readonly string[]
  /** The id of the schema that gave the column its name. Only a later schema renames it. */
  readonly schema: number
}

export interface Matched {
  readonly columns: Columns
  readonly ids: ReadonlyMap<Field, number>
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

/** Throws if the table would get too wide. */
export function match(before: Columns, root: Struct, schema: number): Matched {
  const sources: Record<number, Source> = JSON.parse(before.sources)
  const ids = new Map<Field, number>()
  let { lastId } = before

  function evolved(type: ColumnType | undefined, shape: Shape): ColumnType {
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

  function fieldsOf(old: readonly Column[], fields: readonly Field[], forbidden: readonly string[]): Column[] {
    const found = columnsOf(fields, old, sources)
    const columns = new Map(old.map(column => [column.id, column]))
    const renamed = new Set<Column>()
    for (const [field, column] of found) {
      const source = sources[column.id]!
      // One message cannot rename a column that it shares with another.
      const mayRename = schema > source.schema && source.numbers.length <= 1 && !isOwn(field)
      if (mayRename && field.name !== source.names[0]) renamed.add(column)
    }
    const taken = new Set([...forbidden, ...old.filter(each => !renamed.has(each)).map(each => each.name)].map(folded))
    // Renamed columns choose their names before new columns do.
    for (const field of [...found.keys(), ...fields.filter(each => !found.has(each))]) {
      const column = found.get(field)
      const id = column?.id ?? ++lastId
      const source = sources[id] ?? { names: [], numbers: [], schema }
      const isNamed = column === undefined || renamed.has(column)
      if (isOwn(field) && !old.some(each => each.name === field.name)) taken.delete(folded(field.name))
      const name = isNamed ? freeName(field.name, taken) : column.name
      taken.add(folded(name))
      const names = isOwn(field) ? [] : [field.name, ...(field.aliases ?? [])]
      sources[id] = {
        names: remembered(isNamed ? [...names, ...source.names] : [...source.names, ...names]),
        numbers: source.numbers.includes(field.number ?? '')
          ? source.numbers
          : remembered([field.number ?? [], source.numbers].flat()),
        schema: isNamed || field.name === source.names[0] ? Math.max(schema, source.schema) : source.schema,
      }
      ids.set(field, id)
      columns.set(id, { id, name, required: false, type: evolved(column?.type, field.shape) })
    }
    return [...columns.values()]
  }

  const fields = fieldsOf(before.fields, root.fields, reserved)
  if (widthOf({ type: 'struct', fields }) > limits.columns) throw tooWide()
  return { columns: { fields, lastId, sources: JSON.stringify(sources) }, ids }
}

/**
 * Finds the existing column of each field. Each rule is tried for all fields before the next rule, so that an alias
 * cannot take the column of another field.
 */
function columnsOf(fields: readonly Field[], columns: readonly Column[], sources: Record<number, Source>) {
  const messageOf = (number = '') => number.split('#')[0]
  // A name that returns under another number of the same message is another field.
  const isRenumbered = ({ number }: Field, { numbers }: Source) =>
    numbers.some(each => messageOf(each) === messageOf(number))
  const rules: readonly ((field: Field, source: Source) => boolean)[] = [
    (field, source) => source.numbers.includes(field.number!),
    (field, source) => source.names[0] === field.name && !isOwn(field) && !isRenumbered(field, source),
    // Protobuf has no aliases: a former name may have gone to another field.
    (field, { names, numbers }) =>
      field.number === undefined &&
      numbers.length === 0 &&
      [field.name, ...(field.aliases ?? [])].some(name => names.includes(name)),
  ]
  const found = new Map<Field, Column>()
  const free = new Set(columns)
  for (const rule of rules) {
    for (const field of fields.filter(each => !found.has(each))) {
      const column = free.values().find(({ id, type }) => rule(field, sources[id]!) && fits(type, field.shape))
      if (column && free.delete(column)) found.set(field, column)
    }
  }
  return found
}

function fits(type: ColumnType, shape: Shape): boolean {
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
 * tell a dot in a name from one between names.
 */
function freeName(wanted: string, taken: ReadonlySet<string>): string {
  const base = wanted.replace(/[^\p{L}\p{M}\p{N}_]/gu, '_') || '_'
  let name = base
  for (let count = 2; taken.has(folded(name)); count++) name = `${base}_${count}`
  return name
}

const folded = (name: string) => name.toLowerCase().toUpperCase()
const remembered = (texts: readonly string[]) => [...new Set(texts)].slice(0, rememberedMax)

const widthOf = (type: ColumnType): number =>
  typeof type === 'string' ? 1 : membersOf(type).reduce((sum, member) => sum + widthOf(member.type), 0)
