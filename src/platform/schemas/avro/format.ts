/** Avro schemas. */
import type { Format } from '../format.ts'
import { readJson, sortedJson } from '../json-text.ts'
import { avroConflicts } from './conflicts.ts'
import { decodeAvro } from './decode.ts'
import { hasValidDefault } from './defaults.ts'
import { type AvroField, type AvroType, parseTypes } from './types.ts'

export interface AvroSchema {
  readonly text: string
  readonly root: AvroType
  readonly types: readonly AvroType[]
}

export const avro: Format<AvroSchema> = {
  parse(source) {
    const { value, text } = readJson(source.text)
    const types = parseTypes(
      value,
      source.imports.map(each => readJson(each.text).value),
    )
    return { text, root: types[0]!, types }
  },
  checkNew({ types }) {
    for (const { name, fields } of types.filter(type => !type.isImported)) {
      const field = fields.find(each => 'default' in each.attributes && !hasValidDefault(each))
      if (field) throw new Error(`the default of ${name}.${field.name} is not a value of its type, ${field.type.kind}`)
    }
  },
  canonical: ({ root }) => sortedJson(normalized(root, new Set())),
  conflicts: (reader, writer) => avroConflicts(reader.root, writer.root),
  text: schema => schema.text,
  decode: (schema, bytes) => decodeAvro(schema.root, bytes),
}

/** The type with full names, and without attributes that only state what holds anyway. Libraries differ in both. */
function normalized(type: AvroType, defined: Set<AvroType>): unknown {
  const { kind, name, attributes } = type
  if (name !== undefined && (type.isImported || defined.has(type))) return name
  defined.add(type)
  const members = type.members.map(each => normalized(each, defined))
  if (kind === 'union') return members
  const common = ({ attributes, aliases }: AvroType | AvroField) => ({
    ...attributes,
    aliases: aliases.length > 0 ? aliases.toSorted() : undefined,
    doc: attributes['doc'] || undefined,
  })
  const fields = type.fields.map(field => ({
    ...common(field),
    type: normalized(field.type, defined),
    order: field.attributes['order'] === 'ascending' ? undefined : field.attributes['order'],
  }))
  return {
    type: kind,
    ...common(type),
    ...(name !== undefined && { name, namespace: undefined }),
    ...(kind === 'record' && { fields }),
    ...(kind === 'array' && { items: members[0] }),
    ...(kind === 'map' && { values: members[0] }),
    ...(attributes['logicalType'] === 'decimal' && { scale: attributes['scale'] ?? 0 }),
  }
}
