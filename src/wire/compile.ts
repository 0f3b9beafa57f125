/**
 * Compiles message schemas into codecs. Each message and version gets one function that reads its body and one that
 * writes it, generated on first use and cached. The fields of a version, compact lengths and nullability are all
 * resolved here, once, so that the code that runs per request only reads and writes.
 */

import { invariant } from '../base/invariant.ts'
import { EncodedArray } from './encoded-array.ts'
import {
  type Body,
  type Draft,
  type Field,
  hasField,
  isFlexible,
  type Message,
  type StructNode,
  type TypeNode,
} from './messages/schema.ts'
import { ProtocolError } from './protocol-error.ts'
import type { WireReader } from './reader.ts'
import type { WireWriter } from './writer.ts'

type Read<T = unknown> = (from: WireReader) => T
type Write<T = unknown> = (to: WireWriter, value: T) => void

/** The version that is being compiled for. */
interface Target {
  readonly version: number
  readonly flexible: boolean
}

interface Codec {
  readonly read: Read
  readonly write: Write
}

const codecs = new WeakMap<Message, Codec[]>()

/** Reads a body. Throws `ProtocolError` if the bytes are malformed. */
export function readBody<M extends Message>(message: M, version: number, from: WireReader): Body<M> {
  return codecOf(message, version).read(from) as Body<M>
}

/**
 * Reads only the first fields of a body, those that `head` lists. Meant for one-time reads: the generated reader is not
 * cached.
 */
export function readHead<M extends Message>(head: M, version: number, from: WireReader): Body<M> {
  return structReader(head.body, { version, flexible: isFlexible(head, version) }, false)(from) as Body<M>
}

/**
 * Writes a body. Fields that the version lacks are omitted. If such a field is marked `essential` and has a non-default
 * value, an invariant fails instead.
 */
export function writeBody<M extends Message>(message: M, version: number, to: WireWriter, body: Draft<M>): void {
  codecOf(message, version).write(to, body)
}

export function supportsVersion(message: Message, version: number): boolean {
  return version >= message.versions[0] && version <= message.versions[1]
}

function codecOf(message: Message, version: number): Codec {
  let versions = codecs.get(message)
  if (versions === undefined) {
    versions = []
    codecs.set(message, versions)
  }
  let codec = versions[version]
  if (codec === undefined) {
    codec = compile(message, version)
    versions[version] = codec
  }
  return codec
}

function compile(message: Message, version: number): Codec {
  invariant(supportsVersion(message, version), 'only versions of the table are read and written')
  const target = { version, flexible: isFlexible(message, version) }
  return { read: readerOf(message.body, target), write: writerOf(message.body, target) }
}

// Reading

function readerOf(type: TypeNode, target: Target): Read {
  const code = new CodecSourceBuilder()
  const value = readInto(code, type, target)
  return code.toFunction('from', `return ${value}`)
}

/** Adds the statements that read a value, and returns the name of the variable that holds it. */
function readInto(code: CodecSourceBuilder, type: TypeNode, target: Target): string {
  if (type.kind === 'struct') {
    const read = target.version < type.nullableSince ? structReader(type, target) : nullableStructReader(type, target)
    return code.variable(`${code.outside(read)}(from)`)
  }
  if (!('nullableSince' in type)) return code.variable(`from.${type.kind}()`)
  const prefix = target.flexible ? 'lengthCompact' : type.kind === 'string' ? 'length16' : 'length32'
  const length = code.variable(`from.${prefix}()`)
  const value = code.variable('null')
  code.add(`if (${length} >= 0) {`)
  if (type.kind === 'array') {
    const elementBytesMin = bytesMin(type.element, target)
    invariant(elementBytesMin > 0, 'an array element takes bytes, or a count alone would allocate')
    // An array that grows by `push` would take 17 slots for one element, and three times its size for a hundred.
    code.add(`from.claimElements(${length}, ${elementBytesMin}); ${value} = new Array(${length})`)
    code.add(`for (let i = 0; i < ${length}; i++) {`)
    code.add(`${value}[i] = ${readInto(code, type.element, target)} }`)
  } else code.add(`${value} = from.${type.kind === 'records' ? 'rope' : type.kind}(${length})`)
  code.add(target.version >= type.nullableSince ? '}' : `} else ${code.outside(refuseNull)}('${type.kind}')`)
  return value
}

function refuseNull(kind: string): never {
  throw new ProtocolError(`null where a value of type ${kind} must be`)
}

/**
 * Generates a struct's reader. It builds one object literal with all fields in schema order, in every version, so that
 * all structs of a schema have the same shape in V8.
 */
function structReader(struct: StructNode, target: Target, isWhole = true): Read {
  const code = new CodecSourceBuilder()
  const members = struct.fields.map(
    field =>
      `${field.name}: ${isInPlace(field, target) ? readInto(code, field.type, target) : code.outside(field.default)}`,
  )
  const value = code.variable(`{ ${members.join(', ')} }`)
  if (target.flexible && isWhole)
    code.add(`if (!from.skipsZero()) ${code.outside(taggedReader(struct, target))}(from, ${value})`)
  return code.toFunction('from', `return ${value}`)
}

/** A nullable struct is preceded by one byte, which is negative for null. */
function nullableStructReader(struct: StructNode, target: Target): Read {
  const read = structReader(struct, target)
  return from => (from.int8() < 0 ? null : read(from))
}

function isInPlace(field: Field, target: Target): boolean {
  return field.tag === null && hasField(field, target.version)
}

/**
 * Builds the source text of a function. Each struct gets its own code, which calls the reader or writer directly,
 * because V8 cannot optimize a loop or closure that all structs share (`bench/codec.ts`). The text contains only names
 * from tidelog's own schemas.
 */
class CodecSourceBuilder {
  readonly #statements: string[] = []
  readonly #outside: unknown[] = []

  add(statement: string): void {
    this.#statements.push(statement)
  }

  /** Declares a variable initialized to `expression`, and returns its name. */
  variable(expression: string): string {
    const name = `v${this.#statements.length}`
    this.add(`let ${name} = ${expression}`)
    return name
  }

  /** Makes a value available to the generated code, and returns the identifier by which that code refers to it. */
  outside(value: unknown): string {
    return `f${this.#outside.push(value) - 1}`
  }

  toFunction<F>(parameters: string, last = ''): F {
    const text = `'use strict'; return (${parameters}) => { ${this.#statements.join(';\n')}; ${last} }`
    return new Function(...this.#outside.map((_, i) => `f${i}`), text)(...this.#outside) as F
  }
}

function taggedReader(struct: StructNode, target: Target): (from: WireReader, value: StructValue) => void {
  const byTag = new Map<number, { readonly name: string; readonly read: Read }>()
  for (const field of taggedFields(struct, target)) {
    byTag.set(field.tag, { name: field.name, read: readerOf(field.type, target) })
  }
  return (from, value) =>
    from.taggedFields(tag => {
      const field = byTag.get(tag)
      if (field === undefined) return false
      ;(value as Record<string, unknown>)[field.name] = field.read(from)
      return true
    })
}

/** The minimum encoded size of a value. */
function bytesMin(type: TypeNode, target: Target): number {
  switch (type.kind) {
    case 'bool':
    case 'int8':
      return 1
    case 'int16':
    case 'uint16':
      return 2
    case 'int32':
    case 'uint32':
      return 4
    case 'int64':
    case 'int64Saturating':
    case 'float64':
      return 8
    case 'uuid':
      return 16
    case 'string':
      return target.flexible ? 1 : 2
    case 'bytes':
    case 'records':
    case 'array':
      return target.flexible ? 1 : 4
    case 'struct':
      if (target.version >= type.nullableSince) return 1
      return type.fields
        .filter(field => field.tag === null && hasField(field, target.version))
        .reduce((sum, field) => sum + bytesMin(field.type, target), target.flexible ? 1 : 0)
  }
}

// Writing

function writerOf(type: TypeNode, target: Target): Write {
  const code = new CodecSourceBuilder()
  writeFrom(code, type, target, 'value')
  return code.toFunction('to, value')
}

/** Adds the statements that write the variable `value`. */
function writeFrom(code: CodecSourceBuilder, type: TypeNode, target: Target, value: string): void {
  if (type.kind === 'struct') {
    const write = target.version < type.nullableSince ? structWriter(type, target) : nullableStructWriter(type, target)
    code.add(`${code.outside(write)}(to, ${value})`)
    return
  }
  if (!('nullableSince' in type)) {
    code.add(`to.${type.kind}(${value})`)
    return
  }
  const { version, flexible } = target
  if (version < type.nullableSince)
    code.add(
      `if (${value} === null) ${code.outside(invariant)}(false, 'null is written only where the version allows it')`,
    )
  if (type.kind === 'string') {
    code.add(`to.string(${value}, ${flexible})`)
    return
  }
  code.add(`if (${value} === null) to.length32(-1, ${flexible}); else { to.length32(${value}.length, ${flexible})`)
  if (type.kind === 'array') {
    if (type.element.kind === 'struct')
      code.add(
        `if (${value} instanceof ${code.outside(EncodedArray)}) ${value}.writeTo(to); else for (const ${value}e of ${value}) {`,
      )
    else code.add(`for (const ${value}e of ${value}) {`)
    writeFrom(code, type.element, target, `${value}e`)
    code.add('}')
  } else code.add(`to.${type.kind === 'records' ? 'rope' : 'bytes'}(${value})`)
  code.add('}')
}

type StructValue = { readonly [name: string]: unknown }

function structWriter(struct: StructNode, target: Target, isWhole = true): Write<StructValue> {
  const code = new CodecSourceBuilder()
  for (const field of struct.fields.filter(one => one.essential && !hasField(one, target.version))) {
    const check = (value: unknown) =>
      invariant(isDefault(field, value), 'a field that matters is written only into versions that have it')
    code.add(`if (value.${field.name} !== undefined) ${code.outside(check)}(value.${field.name})`)
  }
  for (const field of struct.fields.filter(one => isInPlace(one, target))) {
    const value = code.variable(`value.${field.name}`)
    code.add(`if (${value} === undefined) ${value} = ${code.outside(field.default)}`)
    writeFrom(code, field.type, target, value)
  }
  if (target.flexible && isWhole) {
    const given = taggedFields(struct, target).map(({ name }) => `value.${name} !== undefined`)
    const writeTagged = code.outside(taggedWriter(struct, target))
    code.add(`if (${given.join(' || ') || 'false'}) ${writeTagged}(to, value); else to.uvarint(0)`)
  }
  return code.toFunction('to, value')
}

/**
 * For `long-records.ts`: splits a struct at the array field `name`. Returns writers for the fields before and after
 * that array, and the array's element type. Without a name, `before` writes the whole struct.
 */
export function memberWriters(struct: StructNode, target: Target, name: string | undefined) {
  if (name === undefined)
    return { before: structWriter(struct, target), after: (() => {}) as Write<StructValue>, element: null }
  const { first, element, rest } = splitAt(struct, target, name)
  return { before: structWriter(first, target, false), after: structWriter(rest, target), element }
}

const elementWriters = new WeakMap<StructNode, Write[]>()

/** For `encoded-array.ts`: the type and the cached writer of the elements of the body's array `name`. */
export function elementWriter(message: Message, version: number, name: string): { type: StructNode; write: Write } {
  const target = { version, flexible: isFlexible(message, version) }
  const type = splitAt(message.body, target, name).element
  const versions = elementWriters.get(type) ?? []
  elementWriters.set(type, versions)
  versions[version] ??= writerOf(type, target)
  return { type, write: versions[version] }
}

function splitAt(struct: StructNode, target: Target, name: string) {
  const at = struct.fields.findIndex(field => field.name === name && isInPlace(field, target))
  const type = struct.fields[at]?.type
  invariant(type?.kind === 'array' && type.element.kind === 'struct', 'a long array is one of structs')
  return {
    first: { ...struct, fields: struct.fields.slice(0, at).filter(field => field.tag === null) },
    element: type.element,
    rest: { ...struct, fields: struct.fields.filter((field, i) => i > at || field.tag !== null) },
  }
}

function nullableStructWriter(struct: StructNode, target: Target): Write<StructValue | null> {
  const write = structWriter(struct, target)
  return (to, value) => {
    to.int8(value === null ? -1 : 1)
    if (value !== null) write(to, value)
  }
}

function taggedWriter(struct: StructNode, target: Target): Write<StructValue> {
  const fields = taggedFields(struct, target).map(field => ({ field, write: writerOf(field.type, target) }))
  return (to, value) => {
    const given = fields.filter(({ field }) => !isDefault(field, value[field.name]))
    to.uvarint(given.length)
    for (const { field, write } of given) {
      to.uvarint(field.tag)
      to.sized(() => write(to, value[field.name]))
    }
  }
}

type TaggedField = Field & { readonly tag: number }

/** The tagged fields of a version, sorted by tag as the protocol requires. */
function taggedFields(struct: StructNode, target: Target): TaggedField[] {
  return struct.fields
    .filter((field): field is TaggedField => field.tag !== null && hasField(field, target.version))
    .sort((a, b) => a.tag - b.tag)
}

function isDefault(field: Field, value: unknown): boolean {
  return value === undefined || sameAsDefault(field.type, value, field.default)
}

function sameAsDefault(type: TypeNode, value: unknown, fallback: unknown): boolean {
  if (value === fallback) return true
  if (value === null || fallback === null) return false
  switch (type.kind) {
    case 'array':
      return (value as readonly unknown[]).length === 0
    case 'bytes':
    case 'records':
      return (value as { readonly length: number }).length === 0
    case 'struct':
      return type.fields.every(field => isDefault(field, (value as StructValue)[field.name]))
    default:
      return false
  }
}
