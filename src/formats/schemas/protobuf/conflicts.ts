/** Compares two Protobuf files: messages by name, and their fields by number. */
import type { Successor } from '../../../io/schemas.ts'
import { conflictsMax } from '../limits.ts'
import { type Field, oneofOf, type ResolvedFile, type ResolvedMessage } from './descriptor.ts'
import { isPlaceholder } from './indexes.ts'
import { featureIn, isMapEntry, printOptions } from './options.ts'
import { isMessage, isPackable } from './wire.ts'

/** The types in each list have one encoding. */
const families = [
  ['int32', 'uint32', 'int64', 'uint64', 'bool', 'enum'],
  ['sint32', 'sint64'],
  ['fixed32', 'sfixed32'],
  ['fixed64', 'sfixed64'],
  ['string', 'bytes'],
]

/** The other types of its family whose values a type holds without exception. */
const narrower: Readonly<Record<string, readonly string[]>> = {
  int32: ['bool', 'enum'],
  enum: ['bool', 'int32'],
  uint32: ['bool'],
  int64: ['bool', 'enum', 'int32', 'uint32'],
  uint64: ['bool', 'uint32'],
  sint64: ['sint32'],
  bytes: ['string'],
}

/** With a `successor`, it also refuses a field that decodes, but may get another value than was written. */
export function protobufConflicts(reader: ResolvedFile, writer: ResolvedFile, successor?: Successor): string[] {
  const readerPackage = reader.file.package ?? ''
  const writerPackage = writer.file.package ?? ''
  if (readerPackage !== writerPackage)
    return [`package: the reader has "${readerPackage}", and the writer "${writerPackage}"`]
  const found: string[] = []
  const report = (path: string, rule: string) => found.push(`${path.slice(1)}: ${rule}`)
  // Fields add the imported messages that they use, since a reference may have changed.
  const names = new Set<string>()
  for (const [name, { file, message }] of writer.symbols.messages)
    if (file === writer.file && !isMapEntry(writer.symbols, name) && !isPlaceholder(message)) names.add(name)

  function compareFields(path: string, read: ResolvedMessage, written: ResolvedMessage): void {
    for (const field of read.message.field) {
      const other = written.fields.get(field.number)
      const at = `${path}.${field.name}`
      if (isRequired(reader, field) && !(other && isRequired(writer, other))) {
        report(at, `the reader requires field ${field.number}, and the writer does not`)
      }
      if (other === undefined) continue
      if (isMapEntry(reader.symbols, field.typeName) && isMapEntry(writer.symbols, other.typeName)) {
        if (entries.has(field)) continue
        entries.add(field)
        compareFields(at, reader.symbols.messages.get(field.typeName!)!, writer.symbols.messages.get(other.typeName!)!)
      } else if (encodingOf(reader, read, field) !== encodingOf(writer, written, other)) {
        report(
          at,
          `in field ${field.number}, the reader's ${describe(reader, read, field)} cannot read the writer's ${describe(writer, written, other)}`,
        )
      } else {
        if (isMessage(field)) names.add(field.typeName!)
        if (isPackable(field) && isMadeSingular(field, other))
          report(at, `the writer repeats field ${field.number}, and the reader expects a single number`)
        else if (successor !== undefined) {
          const why = whyMisread(field, other)
          if (why !== null) report(at, why)
        }
      }
    }
    const shared = written.message.field.filter(each => read.fields.has(each.number))
    for (const field of written.message.field.filter(each => !read.fields.has(each.number))) {
      const at = `${path}.${field.name}`
      if (isRequired(writer, field)) report(at, `the writer requires field ${field.number}, and the reader lacks it`)
      const oneof = oneofOf(written.message, field)
      if (oneof === undefined) continue
      // Records do not have the name of a oneof, so it lives on wherever one of its fields does.
      const kept = shared.find(each => oneofOf(written.message, each) === oneof)
      const own =
        read.message.oneofDecl.find(each => each.name === oneof.name) ??
        (kept && oneofOf(read.message, read.fields.get(kept.number)!))
      if (own) report(at, `the reader's oneof ${own.name} lacks field ${field.number}, and would appear to be unset`)
      else if (kept)
        report(at, `the reader keeps a part of the oneof ${oneof.name}, and lacks its field ${field.number}`)
    }
    for (const [oneof, fields] of Map.groupBy(shared, each => oneofOf(read.message, read.fields.get(each.number)!))) {
      if (oneof === undefined || new Set(fields.map(each => oneofOf(written.message, each) ?? each)).size < 2) continue
      report(
        `${path}.${oneof.name}`,
        `the writer can set several of ${fields.map(each => each.name).join(', ')}, and the reader's oneof keeps only one`,
      )
    }
  }

  // An entry that is written out as a message can contain itself.
  const entries = new Set<Field>()
  for (const name of names) {
    const read = reader.symbols.messages.get(name)
    if (read) compareFields(name, read, writer.symbols.messages.get(name)!)
    else report(name, 'the writer has this message, and the reader lacks it')
  }
  return found.slice(0, conflictsMax)
}

const isMadeSingular = (read: Field, written: Field) => written.label === 'repeated' && read.label !== 'repeated'

function whyMisread(read: Field, written: Field): string | null {
  if (isMadeSingular(read, written))
    return `the writer repeats field ${read.number}, and the reader keeps only one value`
  // The encodings of two messages have been compared already.
  if (isMessage(read) || read.type === written.type || narrower[read.type]?.includes(written.type)) return null
  return `in field ${read.number}, the reader's ${read.type} cannot hold every ${written.type} of the writer, so values would be misread`
}

const isRequired = ({ symbols }: ResolvedFile, field: Field) =>
  field.label === 'required' || featureIn(printOptions(symbols, 'Field', field), 'field_presence') === 'LEGACY_REQUIRED'

function describe({ symbols }: ResolvedFile, { file }: ResolvedMessage, field: Field): string {
  if (field.typeName === undefined) return field.type
  const options =
    field.type === 'message' && file.edition
      ? [...printOptions(symbols, 'Field', field), ...printOptions(symbols, 'File', file)]
      : []
  return `${featureIn(options, 'message_encoding') === 'DELIMITED' ? 'group' : field.type} ${field.typeName.slice(1)}`
}

const encodingOf = (schema: ResolvedFile, owner: ResolvedMessage, field: Field) =>
  families.find(family => family.includes(field.type)) ?? describe(schema, owner, field)
