/** Validates a file, resolves its type names and adds its definitions to the symbols. Both forms of a schema are equal afterwards. */
import {
  type Field,
  type File,
  fieldNumberMax,
  jsonNameOf,
  type Message,
  type Reserving,
  type Symbols,
} from './descriptor.ts'
import { parseLiteral, printLiteral, quote, unquote } from './literals.ts'
import { declarationsOf, resolve } from './names.ts'
import { encodeOptions, printOptions } from './options.ts'
import { isMessage, isScalar } from './wire.ts'

export function resolveNames(file: File, symbols: Symbols): void {
  if (!file.syntax || file.syntax === 'proto2') delete file.syntax
  else if (file.syntax !== 'proto3' && !(file.syntax === 'editions' && /^20\d\d$/.test(file.edition!))) {
    throw new Error(`unknown syntax "${file.edition ?? file.syntax}"`)
  }
  if (file.package) file.package.split('.').forEach(checkName)
  const declarations = declarationsOf(file)
  const paths = new Set<string>()
  for (const { kind, element, path } of declarations.slice(1)) {
    checkName(element.name)
    check(!paths.has(path), path, 'is defined twice')
    paths.add(path)
    // Editions write reserved names without quotes.
    if (file.edition && 'reservedName' in element) element.reservedName.forEach(checkName)
    if (kind === 'Field' && element.extendee) symbols.extensions.set(path, element)
    if (kind === 'Enum') {
      check(element.value.length > 0, path, 'has no values')
      for (const value of element.value) value.number ??= 0
      checkReserved(element, element.value, path, 1)
      symbols.enums.set(path, element)
    }
    if (kind === 'Message') {
      checkReserved(element, element.field, path, 0)
      symbols.messages.set(path, { message: element, file, fields: fieldsOf(element, path) })
    }
  }
  for (const { kind, element, scope, path } of declarations) {
    const typeNamed = (name: string, ...others: Symbols['enums'][]) => {
      const full = resolve(name ?? '', scope, symbols.messages, ...others)
      check(full !== undefined, path, `has the type ${name}, which neither the schema nor its imports define`)
      return full!
    }
    if (kind === 'Method')
      Object.assign(element, { inputType: typeNamed(element.inputType), outputType: typeNamed(element.outputType) })
    if (kind !== 'Field') continue
    if (isScalar(element.type)) delete element.typeName
    else {
      element.typeName = typeNamed(element.typeName!, symbols.enums)
      element.type = symbols.enums.has(element.typeName) ? 'enum' : element.type === 'group' ? 'group' : 'message'
    }
    completeField(symbols, file, element, path)
    const isMember = symbols.messages.get(scope)?.fields.get(element.number) === element
    check(isMember === !element.extendee, path, 'must be either a field or an extension')
    if (!element.extendee) continue
    element.extendee = typeNamed(element.extendee)
    const extensions = symbols.extended.get(element.extendee) ?? new Map<number, Field>()
    symbols.extended.set(element.extendee, extensions.set(element.number, { ...element, name: `[${path.slice(1)}]` }))
  }
  for (const each of declarations) {
    // Printing proves that the options of a descriptor decode.
    if (each.element.options) printOptions(symbols, each.kind, each.element)
    else encodeOptions(symbols, each)
  }
}

/** The rules of protoc that do not matter for reading records, and that other registries do not enforce. */
export function checkEnums(file: File): void {
  const values = new Set<string>()
  for (const { kind, element, scope, path } of declarationsOf(file)) {
    if (kind !== 'Enum') continue
    check(file.syntax !== 'proto3' || element.value[0]!.number === 0, path, 'must begin with the value 0 in proto3')
    for (const { name } of element.value) {
      check(!values.has(`${scope}.${name}`), `${path}.${name}`, 'is also a value of another enum in the same scope')
      values.add(`${scope}.${name}`)
    }
  }
}

function check(holds: boolean, path: string, otherwise: string): void {
  if (!holds) throw new Error(`${path.slice(1)} ${otherwise}`)
}

function checkName(name = ''): void {
  if (!/^[A-Za-z_]\w*$/.test(name) || name === '__proto__') throw new Error(`invalid name ${quote(name.slice(0, 100))}`)
}

function checkReserved(
  owner: Reserving,
  members: readonly { name: string; number: number }[],
  path: string,
  pastEnd: number,
): void {
  for (const range of owner.reservedRange) check(range.start < range.end + pastEnd, path, 'reserves an empty range')
  for (const { name, number } of members) {
    const isReserved = owner.reservedRange.some(({ start, end }) => number >= start && number < end + pastEnd)
    check(!isReserved && !owner.reservedName.includes(name), `${path}.${name}`, 'has a reserved name or number')
  }
}

function fieldsOf(message: Message, path: string): Map<number, Field> {
  const fields = new Map<number, Field>()
  for (const field of message.field) {
    const { name, number, oneofIndex } = field
    check(!fields.has(number), path, `has two fields with the number ${number}`)
    check(
      oneofIndex === undefined || oneofIndex in message.oneofDecl,
      `${path}.${name}`,
      'is in a oneof that does not exist',
    )
    fields.set(number, field)
  }
  return fields
}

/** Text has the JSON name and the default among the options. A descriptor has fields for them. */
function completeField(symbols: Symbols, file: File, field: Field, path: string): void {
  const { number, type, defaultValue, written = [] } = field
  const isValid = number >= 1 && number <= fieldNumberMax && (number < 19_000 || number > 19_999)
  check(isValid, path, `has the number ${number}; valid are 1 to ${fieldNumberMax}, except 19000 to 19999`)
  field.label ??= 'optional'
  check(field.label !== 'required' || !file.syntax, path, 'is required, which only proto2 allows')
  const take = (name: string) => {
    const index = written.findIndex(([first]) => first === name)
    return index < 0 ? undefined : written.splice(index, 1)[0]![2]
  }
  const jsonName = take('json_name')
  field.jsonName ??= jsonName ? unquote(jsonName).toString() : jsonNameOf(field.name)

  const token = defaultValue === undefined ? take('default') : defaultLiteral(field)
  if (token === undefined) return
  check(file.syntax !== 'proto3' && field.label !== 'repeated' && !isMessage(field), path, 'cannot have a default')
  const value =
    type === 'enum'
      ? symbols.enums.get(field.typeName!)!.value.find(({ name }) => name === token)?.name
      : parseLiteral(type, token)
  check(value !== undefined, path, `has a default that is not a value of its type, ${type}`)
  field.defaultValue =
    type === 'string' || typeof value === 'string' ? String(value) : printLiteral(type, value!).replace(/^"|"$/g, '')
}

/** A descriptor has the default of a string as it is, and that of bytes with escapes. */
export const defaultLiteral = ({ type, defaultValue = '' }: Field): string =>
  type === 'string' ? quote(defaultValue) : type === 'bytes' ? `"${defaultValue}"` : defaultValue
