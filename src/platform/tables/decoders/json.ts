/** JSON records as the values of columns. `JSON.parse` would round numbers, and has no limit on what it builds. */
import { isUtf8 } from 'node:buffer'
import { type Kind, kinds, type Rule } from '../../schemas/json/rules.ts'
import { checkRecordNesting } from '../../schemas/limits.ts'
import type { Scalar } from '../parquet/values.ts'
import { isoTimestamp } from './conversions.ts'
import { type Cursor, notUtf8 } from './cursor.ts'
import {
  acceptBytes,
  doubleAt,
  eachItem,
  eachMember,
  kindAt,
  longAt,
  type Start,
  stringAt,
  wellFormed,
  wordAt,
} from './json-tokens.ts'
import { type Decoder, listOf, mapOf, onlyNull, scalar, sizeCheck, structOf, type Value } from './shapes.ts'

type Reader = Decoder<Cursor>

type Inner = (members: readonly { readonly owner: Rule; readonly rule: Rule }[]) => Reader

const byteOrderMark = Buffer.from('\ufeff')

const reader = (type: string, read: Reader['read']): Reader => ({ shape: scalar(type), read })

const text = reader('string', cursor => {
  const start = cursor.at
  skip(cursor, 0)
  return cursor.bytes.subarray(start, cursor.at)
})

const scalars = {
  boolean: reader('boolean', cursor => wordAt(cursor) === 'true'),
  integer: reader('long', longAt),
  number: reader('double', doubleAt),
  string: reader('string', cursor => wellFormed(cursor, stringAt(cursor))),
}

export function jsonDecoder(root: Rule, title: string | null): Reader {
  const check = sizeCheck()
  const known = new Map<Rule, readonly Kind[]>()

  /** A value may follow any of `rules`, so the objects of a `oneOf` share one struct. */
  function compile(rules: readonly Rule[], outer: readonly Rule[], depth: number): Reader {
    check(depth)
    const possible = new Set(rules.flatMap(rule => kindsOf(rule, known)))
    const parts = partsOf(rules)
    if (rules.length === 0 || possible.size === kinds.length) return nullable(() => text, text)
    if (possible.has('number')) possible.delete('integer')
    const typed = kinds.filter(kind => kind !== 'null' && possible.has(kind))
    if (parts.some(part => outer.includes(part))) return nullable(() => text, text)
    // Only the rule that declares a member counts for recursion, so that two levels may extend the same definition.
    const inner: Inner = members =>
      compile(
        members.map(({ rule }) => rule),
        [...outer, ...members.map(({ owner }) => owner)],
        depth + (typed.length > 1 ? 2 : 1),
      )
    const branches = typed.map(kind => {
      if (kind === 'object') return object(parts, inner)
      if (kind === 'string' && rules.every(rule => isDateTime(rule, known)))
        return { ...scalars.string, shape: isoTimestamp }
      if (kind !== 'array') return scalars[kind as keyof typeof scalars]
      return parts.some(part => part.prefixItems) ? text : array(inner(membersOf(parts, 'items')))
    })
    const starts: readonly string[] = typed.map(kind => (kind === 'integer' ? 'number' : kind))
    if (typed.length <= 1) return nullable(start => branches[starts.indexOf(start)], branches[0] ?? { shape: onlyNull })
    const wrapped = branches.map(({ read }, index) => ({
      read: (cursor: Cursor) => branches.map((_, at) => (at === index ? read(cursor) : null)),
    }))
    const shape = structOf(typed.map((name, at) => ({ name, shape: branches[at]!.shape })))
    return nullable(start => wrapped[starts.indexOf(start)], { shape })
  }

  const { shape, read } = compile([root], [], 0)
  return {
    shape,
    read(cursor) {
      cursor.typeName = title
      if (!isUtf8(cursor.bytes)) throw new Error(notUtf8)
      acceptBytes(cursor, byteOrderMark)
      const value = read(cursor)
      if (kindAt(cursor) !== 'end') throw new Error('the record has text after its last value')
      return value
    },
  }
}

/** Every column takes null, whatever the schema says. */
const nullable = (readerOf: (start: Start) => Pick<Reader, 'read'> | undefined, { shape }: Pick<Reader, 'shape'>) => ({
  shape,
  read(cursor: Cursor): Value {
    const start = kindAt(cursor)
    if (start === 'end') throw new Error('the record ends before its last value')
    if (start === 'null') return wordAt(cursor) && null
    const found = readerOf(start)
    if (found !== undefined) return found.read(cursor)
    skip(cursor, 0)
    return cursor.misfit(`the schema allows no ${start} here`)
  },
})

function kindsOf(rule: Rule, known: Map<Rule, readonly Kind[]>): readonly Kind[] {
  if (known.has(rule)) return known.get(rule)!
  const of = (other: Rule) => kindsOf(other, known)
  const constraints = [
    ...(rule.allOf ?? []).map(of),
    ...[rule.anyOf, rule.oneOf].flatMap(branches => (branches ? [branches.flatMap(of)] : [])),
    ...(rule.values ? [[...rule.values].map(kindOfConstant)] : []),
  ]
  // Authors often leave out the type of an object that has properties.
  const own = rule.kinds.length === kinds.length && rule.properties ? (['object'] as const) : rule.kinds
  const found = own.filter(kind => constraints.every(allowed => allowed.includes(kind)))
  known.set(rule, found)
  return found
}

/** Whether every string that a rule allows has the format `date-time`. */
function isDateTime(rule: Rule, known: Map<Rule, readonly Kind[]>, seen = new Map<Rule, boolean>()): boolean {
  const is = (part: Rule) => seen.get(part) ?? isDateTime(part, known, seen)
  const found =
    rule.opaque?.get('format')?.[0] === 'date-time' ||
    !kindsOf(rule, known).includes('string') ||
    [rule.allOf?.some(is), rule.anyOf?.every(is), rule.oneOf?.every(is)].includes(true)
  seen.set(rule, found)
  return found
}

function kindOfConstant(json: string): Kind {
  const starts: Record<string, Kind> = { n: 'null', t: 'boolean', f: 'boolean', '"': 'string', '[': 'array' }
  return starts[json[0]!] ?? (json[0] === '{' ? 'object' : /^-?\d+$/.test(json) ? 'integer' : 'number')
}

/** The rules, and all that they combine. */
function partsOf(rules: readonly Rule[]): Rule[] {
  const parts = new Set(rules)
  // The loop also reaches the rules that it adds.
  for (const { allOf = [], anyOf = [], oneOf = [] } of parts)
    for (const part of [...allOf, ...anyOf, ...oneOf]) parts.add(part)
  return [...parts]
}

const membersOf = (parts: readonly Rule[], keyword: 'items' | 'additionalProperties') =>
  parts.flatMap(owner => (owner[keyword] ? [{ owner, rule: owner[keyword] }] : []))

function object(parts: readonly Rule[], inner: Inner): Reader {
  const declared = Map.groupBy(
    parts.flatMap(owner => [...(owner.properties ?? [])].map(([name, rule]) => ({ name, owner, rule }))),
    ({ name }) => name,
  )
  if (declared.size === 0) {
    const values = membersOf(parts, 'additionalProperties')
    const isMap = values.length > 0 && !parts.some(part => part.patternProperties)
    const value = isMap ? inner(values) : text
    return value.shape === text.shape || value.shape === onlyNull ? text : map(value)
  }
  const fields = [...declared].map(([name, members], at) => ({ name, at, ...inner(members) }))
  const byName = new Map(fields.map(field => [field.name, field]))
  const names = fields.map(({ name }) => ({ name, json: Buffer.from(JSON.stringify(name)) }))
  return {
    shape: structOf(fields),
    read(cursor) {
      cursor.count(fields.length)
      const values: Value[] = fields.map(() => undefined)
      let next = 0
      const readMember = (name: string) => {
        const field = byName.get(name)
        if (field === undefined || values[field.at] !== undefined) cursor.hasMore = true
        if (field === undefined) return skip(cursor, 0)
        values[field.at] = cursor.field(name, field.read)
        next = field.at + 1
      }
      eachMember(cursor, readMember, () => names[next])
      return values
    },
  }
}

const array = ({ shape, read }: Reader): Reader => ({
  shape: listOf(shape),
  read(cursor) {
    const items: Value[] = []
    eachItem(cursor, () => {
      cursor.count(1)
      items.push(read(cursor))
    })
    return items
  },
})

const map = ({ shape, read }: Reader): Reader => ({
  shape: mapOf(scalar('string'), shape),
  read(cursor) {
    const entries = new Map<Scalar, Value>()
    let fits = true
    eachMember(cursor, name => {
      cursor.count(1)
      if (wellFormed(cursor, name) === null) fits = false
      if (entries.has(name)) cursor.hasMore = true
      entries.set(name, read(cursor))
    })
    return fits ? entries : null
  },
})

function skip(cursor: Cursor, depth: number): void {
  checkRecordNesting(depth)
  const start = kindAt(cursor)
  if (start === 'object') eachMember(cursor, () => skip(cursor, depth + 1))
  else if (start === 'array') eachItem(cursor, () => skip(cursor, depth + 1))
  else if (start === 'string') stringAt(cursor)
  else wordAt(cursor)
}
