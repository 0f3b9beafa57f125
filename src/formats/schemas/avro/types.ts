/** Parses an Avro schema with avsc, into types that keep all their attributes. */
import avsc from 'avsc'
import { isObject, type JsonObject } from '../json-text.ts'
import { checkNesting } from '../limits.ts'

export interface AvroType {
  /** The name of a primitive type, or `record`, `enum`, `fixed`, `array`, `map` or `union`. */
  readonly kind: string
  /** The full name of a record, an enum or a fixed. */
  readonly name: string | undefined
  readonly aliases: readonly string[]
  /** As the schema has them. */
  readonly attributes: JsonObject
  readonly isImported: boolean
  readonly fields: AvroField[]
  /** The branches of a union, or the one type of an array's items or a map's values. */
  readonly members: AvroType[]
}

export interface AvroField {
  readonly name: string
  readonly aliases: readonly string[]
  readonly type: AvroType
  readonly attributes: JsonObject
}

export const symbolsOf = (type: AvroType) => type.attributes['symbols'] as readonly string[]

const namedKinds: readonly unknown[] = ['record', 'error', 'enum', 'fixed']
const primitives: readonly unknown[] = ['null', 'boolean', 'int', 'long', 'float', 'double', 'bytes', 'string']

/** Java accepts a union without branches, and avsc does not. This type stands in for it. */
const emptyUnion = avsc.Type.forSchema({ type: 'null' })

/** The schema's own type, followed by all that it contains. */
export function parseTypes(schema: unknown, imports: readonly unknown[]): AvroType[] {
  const registry: Record<string, avsc.Type> = Object.create(null)
  const definitions = new Map<avsc.Type, { attributes: JsonObject; file: number }>()
  let file = 0
  let depth = 0
  let prepared: unknown

  // avsc calls this for every type, and then again for what this passes back to it.
  const typeHook = (json: unknown, options: Partial<avsc.ForSchemaOptions>): avsc.Type | undefined => {
    if (json === undefined) throw new Error('a field has no type, an array no items or a map no values')
    if (Array.isArray(json) && json.length === 0) return emptyUnion
    if (json === prepared || Array.isArray(json)) return undefined
    const parse = (part: unknown) => {
      prepared = part
      return avsc.Type.forSchema(part as avsc.Schema, options)
    }
    if (typeof json === 'string') {
      const name = escaped(json)
      return registry[fullName(name, options.namespace)] ?? registry[name] ?? parse(name)
    }
    if (!isObject(json) || typeof json['type'] !== 'string') {
      throw new Error('a type must be a name, a union, or an object whose "type" is a name')
    }
    const isPrimitive = primitives.includes(json['type'])
    if (!isPrimitive && ![...namedKinds, 'array', 'map'].includes(json['type'])) return typeHook(json['type'], options)
    const structure = structureOf(json, options.namespace)
    // Generated schemas repeat the types that they refer to, and two references may both contain a third type.
    const key = structure.name?.replace(/^\./, '') ?? ''
    if ((definitions.get(registry[key]!)?.file ?? file) < file) delete registry[key]
    if (!isPrimitive) checkNesting(depth + 1)
    depth++
    const type = parse(structure)
    depth--
    definitions.set(type, { attributes: json, file })
    return type
  }

  let root: avsc.Type | undefined
  for (const json of [...imports, schema]) {
    file++
    try {
      root = avsc.Type.forSchema(json as avsc.Schema, { registry, typeHook, wrapUnions: true, omitRecordMethods: true })
    } catch (error) {
      throw new Error(unescaped((error as Error).message).slice(0, 500))
    }
  }

  const types = new Map<avsc.Type, AvroType>()
  const typeOf = (parsed: avsc.Type): AvroType => {
    const { attributes = {}, file: definedIn } = definitions.get(parsed) ?? {}
    const type = types.get(parsed) ?? {
      kind: parsed === emptyUnion ? 'union' : parsed.typeName.replace(/:.*/, '').replace('error', 'record'),
      name: parsed.name && unescaped(parsed.name),
      aliases: parsed.name
        ? aliasesOf(attributes).map(each => fullName(each, namespaceOf(unescaped(parsed.name!))))
        : [],
      attributes,
      isImported: definedIn !== file,
      fields: [],
      members: [],
    }
    types.set(parsed, type)
    return type
  }
  typeOf(root!)
  // The loop also reaches the types that it adds.
  for (const [parsed, type] of types) {
    const parts = parsed as { fields?: { type: avsc.Type }[]; types?: avsc.Type[] } & Partial<
      Record<'itemsType' | 'valuesType', avsc.Type>
    >
    type.members.push(...[parts.types ?? parts.itemsType ?? parts.valuesType ?? []].flat().map(typeOf))
    for (const [index, field] of (parts.fields ?? []).entries()) {
      const attributes = (type.attributes['fields'] as JsonObject[])[index]!
      type.fields.push({
        name: attributes['name'] as string,
        aliases: aliasesOf(attributes),
        type: typeOf(field.type),
        attributes,
      })
    }
  }
  return [...types.values()]
}

/**
 * What avsc gets to see of a type. It generates code from names, so each is validated first. It gets no default of a field,
 * since it refuses those beyond 2^53 and those of a union's later branches.
 */
function structureOf(json: JsonObject, enclosing: string | undefined): JsonObject & { name?: string } {
  const { type, name, namespace, fields, symbols, size, items, values } = json
  if (!namedKinds.includes(type)) return { type, items, values }
  if (name === undefined) throw new Error(`a type "${type}" has no name`)
  const full = fullName(escaped(name), namespace === '' ? '' : namespace == null ? enclosing : escaped(namespace))
  const named = { type, name: full.includes('.') ? full : `.${full}`, namespace: namespaceOf(full) }
  simpleName(String(name).split('.').at(-1))
  if (type === 'fixed') return { ...named, size }
  if (type === 'enum') {
    if (!Array.isArray(symbols)) throw new Error(`the enum ${name} has no list of symbols`)
    const fallback = json['default'] == null ? undefined : simpleName(json['default'])
    return { ...named, symbols: symbols.map(simpleName), default: fallback }
  }
  if (!Array.isArray(fields) || !fields.every(isObject)) throw new Error(`the record ${name} has no list of fields`)
  const names = new Set<unknown>()
  const fieldOf = ({ name: field, type, order }: JsonObject, index: number) => {
    simpleName(field)
    if (names.has(field)) throw new Error(`the record ${name} has two fields named ${field}`)
    if (type === undefined) throw new Error(`the field ${name}.${field} has no type`)
    names.add(field)
    return { name: `f${index}`, type, order: typeof order === 'string' ? order.toLowerCase() : order }
  }
  return { ...named, fields: fields.map(fieldOf) }
}

const simpleName = (name: unknown) => escaped(name, /^[\p{L}_][\p{L}\p{Nd}_]*$/u)

/**
 * Java accepts the letters of every script, and before Avro 1.12 it accepted namespaces such as `shop-db.2024`, which
 * connectors generate. avsc accepts neither, so it gets such characters as numbers.
 */
function escaped(name: unknown, valid = /^[\p{L}\p{Nd}_.$-]+$/u): string {
  if (typeof name !== 'string' || !valid.test(name)) {
    throw new Error(
      `invalid name "${isObject(name) ? '{…}' : name}": a name has letters, digits and underscores, and no digit first`,
    )
  }
  const asNumber = (found: string) => `_U${found.codePointAt(0)}_`
  // avsc also keeps names as keys of plain objects, which have a `constructor` already.
  return name
    .replace(/[^\w.]|(?<=^|\.)\d|_(?=U\d)/gu, asNumber)
    .replace(/\w+/g, word => (word in {} ? word.replace(/./, asNumber) : word))
}

const unescaped = (text: string) => text.replace(/_U(\d{2,6})_/g, (_, code) => String.fromCodePoint(Number(code)))

const fullName = (name: string, namespace: string | undefined) =>
  name.includes('.') || !namespace ? name.replace(/^\./, '') : `${namespace}.${name}`

const namespaceOf = (name: string) => name.slice(0, Math.max(0, name.lastIndexOf('.')))

function aliasesOf({ name, aliases = [] }: JsonObject): string[] {
  if (Array.isArray(aliases) && aliases.every(alias => typeof alias === 'string')) return aliases
  throw new Error(`the aliases of ${name} are not a list of names`)
}
