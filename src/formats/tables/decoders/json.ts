/** JSON records as the values of columns. `JSON.parse` would round numbers, and has no limit on what it builds. */
import { isUtf8 } from 'node:buffer'
import { type Cursor, notUtf8 } from '../../schemas/cursor.ts'
import { kinds, type Rule } from '../../schemas/json/rules.ts'
import {
  acceptMark,
  doubleAt,
  eachItem,
  eachMember,
  isNonFinite,
  kindAt,
  longAt,
  type Start,
  stringAt,
  wellFormed,
  wordAt,
} from '../../schemas/json-tokens.ts'
import { checkRecordNesting } from '../../schemas/limits.ts'
import type { Scalar } from '../parquet/values.ts'
import { isDateTime, isOnlyRefined, type KnownKinds, kindsOf, partsOf, type Step } from './json-kinds.ts'
import { type Decoder, listOf, mapOf, onlyNull, type Shape, scalar, sizeCheck, structOf, type Value } from './shapes.ts'
import { isoTimestamp } from './times.ts'

type Reader = Decoder<Cursor>

/** Returns the reader of a member, given the rules that declare it. */
type Inner = (step: Step, members: readonly { readonly owner: Rule; readonly rule: Rule }[]) => Reader

/** Where a value is in its schema. */
interface Place {
  readonly path: readonly Step[]
  readonly outer: readonly Rule[]
  readonly depth: number
  readonly check: (depth: number) => void
}

const reader = (type: string, read: Reader['read']): Reader => ({ shape: scalar(type), read })

const stringReader = (isJsonText: boolean, read: Reader['read']): Reader => ({
  shape: { kind: 'scalar', type: 'string', isJsonText },
  read,
})

const text = stringReader(true, cursor => {
  const start = cursor.at
  skip(cursor, 0)
  return cursor.bytes.subarray(start, cursor.at)
})

const scalars = {
  boolean: reader('boolean', cursor => wordAt(cursor) === 'true'),
  integer: reader('long', longAt),
  number: reader('double', doubleAt),
  string: stringReader(false, cursor => wellFormed(cursor, stringAt(cursor))),
}

/** Jackson and PostgreSQL put quotes around a double that is not finite. */
const quotedDouble = reader('double', cursor => {
  const word = stringAt(cursor).toString()
  return isNonFinite(word) ? Number(word) : cursor.misfit('the schema allows no string here')
})

const toItems: Step = { from: 'array', memberOf: rule => rule.items }
const toValues: Step = { from: 'object', memberOf: rule => rule.additionalProperties }

export function jsonDecoder(root: Rule, title: string | null): Reader {
  const known: KnownKinds = new Map()
  /** Refined types are counted apart, so that a schema which release 0.8.0 accepts stays within the limits. */
  const checkRefined = sizeCheck()
  const isTyped = (rule: Rule) => kindsOf(rule, known).length < kinds.length
  const isTime = (rule: Rule) => isDateTime(rule, known)
  const isRefinedTo = (test: (rule: Rule) => boolean, rules: readonly Rule[], { path }: Place) =>
    rules.some(test) && isOnlyRefined(root, path, test, known)

  function compile(rules: readonly Rule[], place: Place): Reader {
    place.check(place.depth)
    if (rules.every(isTyped)) return compileTyped(rules, place)
    try {
      if (!isRefinedTo(isTyped, rules, place)) return anyValue
      const refined = compileTyped(rules, { ...place, check: checkRefined })
      return refined.shape === text.shape || refined.shape === onlyNull ? anyValue : either(refined, anyValue)
    } catch {
      // The type is beyond a limit, and its JSON is not.
      return anyValue
    }
  }

  /** A value may follow any of the rules that have a type, so the objects of a `oneOf` share one struct. */
  function compileTyped(rules: readonly Rule[], place: Place): Reader {
    const { path, outer, depth, check } = place
    const possible = new Set(rules.filter(isTyped).flatMap(rule => kindsOf(rule, known)))
    const parts = partsOf(rules)
    if (rules.length === 0 || possible.size === kinds.length) return anyValue
    if (possible.has('number')) possible.delete('integer')
    const typed = kinds.filter(kind => kind !== 'null' && possible.has(kind))
    if (parts.some(part => outer.includes(part))) return anyValue
    // Only the rule that declares a member counts for recursion, so that two levels may extend the same definition.
    const inner: Inner = (step, members) =>
      compile(
        members.map(({ rule }) => rule),
        {
          path: [...path, step],
          outer: [...outer, ...members.map(({ owner }) => owner)],
          depth: depth + (typed.length > 1 ? 2 : 1),
          check,
        },
      )
    const branches = typed.map(kind => {
      if (kind === 'object') return object(parts, inner)
      if (kind === 'string' && rules.every(isTime)) return time
      if (kind === 'string' && isRefinedTo(isTime, rules, place)) return either(time, scalars.string)
      if (kind !== 'array') return scalars[kind as keyof typeof scalars]
      return parts.some(part => part.prefixItems) ? text : array(inner(toItems, membersOf(parts, toItems)))
    })
    const starts: readonly string[] = typed.map(kind => (kind === 'integer' ? 'number' : kind))
    if (branches.length === 1 && branches[0] === scalars.number) return double
    if (typed.length <= 1) return nullable(start => branches[starts.indexOf(start)], branches[0] ?? { shape: onlyNull })
    const wrapped = branches.map(({ read }, index) => ({
      read: (cursor: Cursor) => branches.map((_, at) => (at === index ? read(cursor) : null)),
    }))
    const shape = structOf(typed.map((name, at) => ({ name, shape: branches[at]!.shape })))
    return nullable(start => wrapped[starts.indexOf(start)], { shape })
  }

  const { shape, read } = compile([root], { path: [], outer: [], depth: 0, check: sizeCheck() })
  return {
    shape,
    read(cursor) {
      cursor.typeName = title
      if (!isUtf8(cursor.bytes)) throw new Error(notUtf8)
      acceptMark(cursor)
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

const anyValue = nullable(() => text, text)
const time: Reader = { ...scalars.string, shape: isoTimestamp }
const double = nullable(
  start => (start === 'number' ? scalars.number : start === 'string' ? quotedDouble : undefined),
  scalars.number,
)

/** Reads the form that the table's column has. */
function either(refined: Reader, unrefined: Reader): Reader {
  const shape = { ...refined.shape, unrefined: unrefined.shape }
  return { shape, read: cursor => (cursor.unrefined?.has(shape) ? unrefined : refined).read(cursor) }
}

/** A list or map has two forms if its members have. */
const around = (member: Shape, wrap: (member: Shape) => Shape): Shape =>
  member.unrefined ? { ...wrap(member), unrefined: wrap(member.unrefined) } : wrap(member)

const membersOf = (parts: readonly Rule[], { memberOf }: Step) =>
  parts.flatMap(owner => (memberOf(owner) ? [{ owner, rule: memberOf(owner)! }] : []))

function object(parts: readonly Rule[], inner: Inner): Reader {
  const declared = Map.groupBy(
    parts.flatMap(owner => [...(owner.properties ?? [])].map(([name, rule]) => ({ name, owner, rule }))),
    ({ name }) => name,
  )
  if (declared.size === 0) {
    const values = membersOf(parts, toValues)
    const isMap = values.length > 0 && !parts.some(part => part.patternProperties)
    const value = isMap ? inner(toValues, values) : text
    if (value.shape === text.shape || value.shape === onlyNull) return text
    return value.shape.unrefined === text.shape ? either(map(value), text) : map(value)
  }
  const fields = [...declared].map(([name, members], at) => ({
    name,
    at,
    ...inner({ from: 'object', memberOf: rule => rule.properties?.get(name) }, members),
  }))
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
  shape: around(shape, listOf),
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
  shape: around(shape, value => mapOf(scalar('string'), value)),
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
