/**
 * A record names its message by position, and clients disagree on whether the generated entry of a map field takes one.
 * They agree on a file in which every entry comes after the other nested messages (decision 89).
 */
import type { Message, ResolvedFile, Symbols } from './descriptor.ts'
import { declarationsOf } from './names.ts'
import { isMapEntry } from './options.ts'

/** An empty message that takes the position which a producer gave to a map's entry. */
export const isPlaceholder = ({ name, field, messages }: Message): boolean =>
  /EntryPlaceholder_*$/.test(name) && field.length + messages.length === 0

export const withoutEntries = (symbols: Symbols, path: string, messages: readonly Message[]): Message[] =>
  messages.filter(({ name }) => !isMapEntry(symbols, `${path}.${name}`))

/** Each message with its nested messages: those that records can be, and the entries before the last of these. */
function nestingsOf({ file, symbols }: ResolvedFile) {
  return declarationsOf(file).flatMap(({ kind, element, path }) => {
    if (kind !== 'Message') return []
    const others = new Set(withoutEntries(symbols, path, element.messages))
    const head = element.messages.slice(0, element.messages.findLastIndex(each => others.has(each)) + 1)
    return { parent: element, path, others, early: head.filter(each => !others.has(each)) }
  })
}

export const earlyEntries = (schema: ResolvedFile): Message[] => nestingsOf(schema).flatMap(({ early }) => early)

/** Equal for files whose messages have the same indexes, if no entry is counted. */
export const indexesOf = (schema: ResolvedFile): string =>
  nestingsOf(schema)
    .flatMap(({ path, others }) =>
      [...others].flatMap((each, index) => (isPlaceholder(each) ? `${path}:${index}` : [])),
    )
    .join()

/** Changes the file. Each entry that `isCounted` leaves a placeholder behind. */
export function moveEntriesLast(schema: ResolvedFile, isCounted: (entry: Message) => boolean): void {
  for (const { parent, others, early } of nestingsOf(schema)) {
    const placeholderOf = (entry: Message): Message => {
      let name = `${entry.name.replace(/Entry$/, '')}EntryPlaceholder`
      while (parent.messages.some(each => each.name === name)) name += '_'
      const members = { messages: [], enumType: [], extension: [], field: [], oneofDecl: [] }
      return { name, ...members, extensionRange: [], reservedRange: [], reservedName: [] }
    }
    const counted = new Set(early.filter(isCounted))
    parent.messages = [
      ...parent.messages.flatMap(each => (others.has(each) ? each : counted.has(each) ? placeholderOf(each) : [])),
      ...parent.messages.filter(each => !others.has(each)),
    ]
  }
}
