/**
 * Avro's rules of schema resolution, with the verdicts of Apache Avro's `SchemaCompatibility`. avsc's resolver stops at the
 * first conflict, and does not name its field.
 */
import type { Successor } from '../../../io/schemas.ts'
import { conflictsMax } from '../limits.ts'
import { hasValidDefault } from './defaults.ts'
import { whyMisread } from './logical-types.ts'
import { type AvroField, type AvroType, symbolsOf } from './types.ts'

interface Conflict {
  readonly path: string
  readonly rule: string
}

/** What each type reads besides itself. */
const promotions: Readonly<Record<string, readonly string[]>> = {
  long: ['int'],
  float: ['int', 'long'],
  double: ['int', 'long', 'float'],
  string: ['bytes'],
  bytes: ['string'],
}

/** With a `successor`, it also compares the scales and units of logical types. */
export function avroConflicts(readerRoot: AvroType, writerRoot: AvroType, successor?: Successor): string[] {
  const known = new Map<AvroType, Map<AvroType, Conflict[]>>()

  function compare(reader: AvroType, writer: AvroType): Conflict[] {
    const byWriter = known.get(reader) ?? new Map<AvroType, Conflict[]>()
    known.set(reader, byWriter)
    if (!byWriter.has(writer)) {
      // A recursive type meets this pair again, and finds nothing new there.
      byWriter.set(writer, [])
      byWriter.set(writer, compareOnce(reader, writer).slice(0, conflictsMax))
    }
    return byWriter.get(writer)!
  }

  function compareOnce(reader: AvroType, writer: AvroType): Conflict[] {
    if (writer.kind === 'union') return writer.members.flatMap(branch => compare(reader, branch))
    if (reader.kind === 'union') {
      const branches = reader.members.filter(branch => matches(branch, writer))
      // A reader takes the branch of the writer's own type, even if another would keep the value.
      const misread = misreadings(branches.find(({ kind }) => kind === writer.kind) ?? branches[0] ?? writer, writer)
      if (misread.length > 0) return misread
      const candidates = branches.map(branch => compare(branch, writer))
      if (candidates.some(found => found.length === 0)) return []
      return candidates[0] ?? here(`the reader's union has no branch for the writer's ${describe(writer)}`)
    }
    if (!matches(reader, writer)) {
      const reason = reader.kind === writer.kind ? `: the names differ, and the reader has no alias ${writer.name}` : ''
      return here(`the reader's ${describe(reader)} cannot read the writer's ${describe(writer)}${reason}`)
    }
    const misread = misreadings(reader, writer)
    if (misread.length > 0) return misread
    switch (reader.kind) {
      case 'array':
      case 'map':
        return under('[]', compare(reader.members[0]!, writer.members[0]!))
      case 'fixed': {
        const read = reader.attributes['size']
        const written = writer.attributes['size']
        return read === written
          ? []
          : here(`the reader's ${describe(reader)} has size ${read}, and the writer's ${written}`)
      }
      case 'enum': {
        const symbols = new Set(symbolsOf(reader))
        const missing = symbolsOf(writer).filter(symbol => !symbols.has(symbol))
        if (missing.length === 0 || reader.attributes['default'] != null) return []
        return here(
          `the reader's ${describe(reader)} has no default, and lacks the writer's ${missing.slice(0, conflictsMax).join(', ')}`,
        )
      }
      default: {
        const written = new Map(writer.fields.map(field => [field.name, field]))
        return reader.fields.flatMap(field => under(`.${field.name}`, compareField(field, written)))
      }
    }
  }

  function misreadings(reader: AvroType, writer: AvroType): Conflict[] {
    const why = successor === undefined ? null : whyMisread(reader, writer, successor === 'reader')
    return why === null ? [] : here(why)
  }

  function compareField(field: AvroField, written: ReadonlyMap<string, AvroField>): Conflict[] {
    const [first, second] = [...new Set([field.name, ...field.aliases])].flatMap(name => written.get(name) ?? [])
    if (first && second)
      return here(`the reader's name and aliases match both ${first.name} and ${second.name} of the writer`)
    if (first) return compare(field.type, first.type)
    if (hasValidDefault(field)) return []
    return here(
      `the writer lacks this field, and the reader has no ${'default' in field.attributes ? 'valid ' : ''}default for it`,
    )
  }

  return compare(readerRoot, writerRoot).map(({ path, rule }) => `${shortName(readerRoot) ?? 'value'}${path}: ${rule}`)
}

function matches(reader: AvroType, writer: AvroType): boolean {
  if (reader.kind !== writer.kind) return promotions[reader.kind]?.includes(writer.kind) ?? false
  return shortName(reader) === shortName(writer) || reader.aliases.includes(writer.name!)
}

const shortName = ({ name }: AvroType) => name?.slice(name.lastIndexOf('.') + 1)
const describe = ({ kind, name }: AvroType) => (name === undefined ? kind : `${kind} ${name}`)
const here = (rule: string): Conflict[] => [{ path: '', rule }]
const under = (step: string, found: Conflict[]) => found.map(({ path, rule }) => ({ path: step + path, rule }))
