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
  canonical: ({ root, types }) => sortedJson(normalized(root, new Set(types.filter(type => type.isImported)))),
  likeness({ root }) {
    const content = sortedJson(normalized(root, new Set(), asJavaPrints))
    const whole = sortedJson(normalized(root, new Set()))
    return { content, indexes: '', extras: whole === content ? '' : whole }
  },
  conflicts: (reader, writer, successor) => avroConflicts(reader.root, writer.root, successor),
  text: schema => schema.text,
  decode: (schema, bytes) => decodeAvro(schema.root, bytes),
}

type Part = AvroType | AvroField

/**
 * The type with full names, and without attributes that only state what holds anyway. Libraries differ in both.
 * The types in `defined` are only named.
 */
function normalized(type: AvroType, defined: Set<AvroType>, seen = (part: Part) => part): unknown {
  const { kind, name, attributes } = type
  if (name !== undefined && defined.has(type)) return name
  defined.add(type)
  const members = type.members.map(each => normalized(each, defined, seen))
  if (kind === 'union') return members
  const common = ({ attributes, aliases }: Part) => ({
    ...attributes,
    aliases: aliases.length > 0 ? aliases.toSorted() : undefined,
    doc: attributes['doc'] || undefined,
  })
  const fields = type.fields.map(field => ({
    ...common(seen(field)),
    type: normalized(field.type, defined, seen),
    order: [seen(field).attributes['order']].find(order => order !== 'ascending'),
  }))
  return {
    type: kind,
    ...common(seen(type)),
    ...(name !== undefined && { name, namespace: undefined }),
    ...(kind === 'record' && { fields }),
    ...(kind === 'array' && { items: members[0] }),
    ...(kind === 'map' && { values: members[0] }),
    ...(attributes['logicalType'] === 'decimal' && { scale: attributes['scale'] ?? 0 }),
  }
}

/** Apache Avro drops these attributes from every type for which they mean nothing. */
const reserved = ['name', 'namespace', 'doc', 'aliases', 'fields', 'items', 'values', 'size', 'symbols']
const meaningful: Readonly<Record<string, readonly string[]>> = {
  record: ['doc'],
  enum: ['doc', 'symbols'],
  fixed: ['doc', 'size'],
}

function asJavaPrints(part: Part): Part {
  const attributes: Record<string, unknown> = { ...part.attributes }
  const { doc, order, default: value } = part.attributes
  if (typeof doc !== 'string') delete attributes['doc']
  if ('kind' in part) {
    for (const name of reserved) if (!meaningful[part.kind]?.includes(name)) delete attributes[name]
    if (part.kind === 'enum' && value === null) delete attributes['default']
  } else {
    if (typeof order === 'string') attributes['order'] = order.toLowerCase()
    if (typeof value === 'string' && /^(?:float|double)$/.test(part.type.kind) && Number.isFinite(Number(value)))
      attributes['default'] = Number(value)
  }
  return { ...part, attributes, aliases: [...new Set(part.aliases)] }
}
