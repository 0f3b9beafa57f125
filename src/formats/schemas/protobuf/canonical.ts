/** The canonical form of a Protobuf file: a sorted line for each element. Order counts only where it affects records. */
import { type File, oneofOf, type Range, type Reserving, type Symbols } from './descriptor.ts'
import { isPlaceholder, withoutEntries } from './indexes.ts'
import { type Declaration, declarationsOf } from './names.ts'
import { isMapEntry, printOptions } from './options.ts'
import { headerLines } from './print.ts'

export const canonicalFile = (file: File, symbols: Symbols): string =>
  linesOf(declarationsOf(file), symbols).sort().join('\n')

/** The same without what clients change as they print a file: the positions and spelling of map entries, and optional punctuation. */
export function contentOf(file: File, symbols: Symbols): string {
  const declarations = declarationsOf(file).flatMap(each => {
    const written = each.element.written?.map(tokens => tokens.filter(token => !/^[,;:]$/.test(token)))
    if (each.kind !== 'Message') return { ...each, element: { ...each.element, written } } as Declaration
    const messages = withoutEntries(symbols, each.path, each.element.messages).filter(one => !isPlaceholder(one))
    return isPlaceholder(each.element)
      ? []
      : ({ ...each, element: { ...each.element, written, messages } } as Declaration)
  })
  const spelled = (name: string) =>
    isMapEntry(symbols, name) ? name.replace(/\w+$/, last => last.toLowerCase()) : name
  return linesOf(declarations, symbols)
    .map(line => line.replace(/(?<=")\.[\w.]+Entry\b/g, spelled))
    .sort()
    .join('\n')
}

function linesOf(declarations: readonly Declaration[], symbols: Symbols): string[] {
  return declarations.flatMap(each => {
    const options = printOptions(symbols, each.kind, each.element)
    // A field names its oneof. Compilers differ in the names of those that they generate.
    if (each.kind === 'Oneof' && options.length === 0) return []
    return JSON.stringify([each.path, each.kind, options, ...detailsOf(each, symbols)])
  })
}

function detailsOf({ kind, element, scope }: Declaration, symbols: Symbols): unknown[] {
  switch (kind) {
    case 'File':
      return [headerLines(element).sort(), element.messages.map(each => each.name)]
    case 'Message':
      return [element.messages.map(each => each.name), ranges(element.extensionRange), ...reserved(element)]
    case 'Enum':
      // The first value is the default.
      return [
        element.value[0]!.name,
        element.value.map(each => `${each.name}=${each.number}`).sort(),
        ...reserved(element),
      ]
    case 'Field': {
      const { number, label, type, typeName, extendee, defaultValue, jsonName, proto3Optional = false } = element
      const owner = symbols.messages.get(scope)?.message
      return [
        number,
        label,
        type,
        typeName,
        extendee,
        defaultValue,
        jsonName,
        proto3Optional,
        owner && oneofOf(owner, element)?.name,
      ]
    }
    case 'Method':
      return [element.inputType, element.outputType, element.clientStreaming ?? false, element.serverStreaming ?? false]
    default:
      return []
  }
}

const ranges = (all: readonly Range[]) => all.map(({ start, end }) => `${start}-${end}`).sort()
const reserved = (owner: Reserving) => [ranges(owner.reservedRange), owner.reservedName.toSorted(), owner.visibility]
