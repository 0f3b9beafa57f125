/** Protobuf schemas, as `.proto` text or as a file descriptor in base64. */
import type { SchemaSource } from '../../../io/schemas.ts'
import type { Format } from '../format.ts'
import { builtInFile } from './built-in.ts'
import { canonicalFile, contentOf } from './canonical.ts'
import { protobufConflicts } from './conflicts.ts'
import { decodeProtobuf } from './decode.ts'
import { decodeFile, encodeFile, type File, type ResolvedFile, type Symbols } from './descriptor.ts'
import { parseText } from './from-text.ts'
import { earlyEntries, indexesOf, moveEntriesLast } from './indexes.ts'
import { declarationsOf } from './names.ts'
import { printFile } from './print.ts'
import { checkEnums, resolveNames } from './resolve-names.ts'

export interface ProtobufSchema extends ResolvedFile {
  /** Undefined if the file has to be printed. */
  readonly text: string | undefined
}

/** It defines the options, so every schema needs it. It is resolved once. */
const descriptorPath = 'google/protobuf/descriptor.proto'
let descriptorSymbols: Symbols | undefined

/** Other registries print what a compiler generates for maps and optional fields. Compilers refuse such text. */
const generatedParts = /\boption map_entry = true;|\boneof _\w+ \{\s*optional /

export const protobuf: Format<ProtobufSchema> = {
  parse({ text, imports }) {
    if (descriptorSymbols === undefined) {
      descriptorSymbols = symbolsAfter(undefined)
      resolveNames(builtInFile(descriptorPath)!, descriptorSymbols)
    }
    const symbols = symbolsAfter(descriptorSymbols)
    const references = new Map(imports.map(each => [each.name, each.text]))
    const loaded = new Map<string, File | undefined>([[descriptorPath, undefined]])
    function load(file: File): File {
      for (const path of [...file.dependency, ...file.optionDependency]) {
        if (loaded.has(path)) continue
        const imported = references.has(path) ? read(references.get(path)!) : builtInFile(path)
        if (imported === undefined) throw new Error(`the schema imports "${path}", but has no reference of that name`)
        loaded.set(path, imported)
        load(imported)
      }
      resolveNames(file, symbols)
      return file
    }
    const file = load(read(text))
    const isWrapper = file.messages.length === 0 && file.dependency.length === 1 && file.publicDependency.length === 1
    return {
      file,
      wrapped: isWrapper ? loaded.get(file.dependency[0]!) : undefined,
      symbols,
      text: isBase64(text) || generatedParts.test(text) ? undefined : cleaned(text),
    }
  },
  checkNew: ({ file }) => checkEnums(file),
  canonical: ({ file, symbols }) => canonicalFile(file, symbols),
  likeness: schema => ({ content: contentOf(schema.file, schema.symbols), indexes: indexesOf(schema), extras: '' }),
  conflicts: protobufConflicts,
  text: ({ text, file, symbols }) => text ?? printFile(file, symbols),
  serialized: ({ file }) => encodeFile(file),
  decode: decodeProtobuf,
}

/**
 * The schema in its own form, with message indexes that every client reads as its sender counts them. Undefined if no
 * entry that the sender has declared is in the way.
 */
export function withAgreedIndexes(
  source: SchemaSource,
  parsed: ProtobufSchema,
  skipsEntries: boolean,
): string | undefined {
  if (earlyEntries(parsed).every(entry => entry.isImplied)) return undefined
  const copy = protobuf.parse(source)
  moveEntriesLast(copy, entry => !skipsEntries && !entry.isImplied)
  return isBase64(source.text) ? encodeFile(copy.file) : printFile(copy.file, copy.symbols)
}

/** A descriptor in which the messages have the indexes that Java reads from the text. */
export function serializedWithEntriesLast(source: SchemaSource): string {
  const copy = protobuf.parse(source)
  moveEntriesLast(copy, () => false)
  return encodeFile(copy.file)
}

/** The full names of a file's messages, also of nested ones. */
export const messageNames = (text: string): string[] =>
  declarationsOf(read(text)).flatMap(({ kind, path }) => (kind === 'Message' ? path.slice(1) : []))

const symbolsAfter = (known: Symbols | undefined): Symbols => ({
  messages: new Map(known?.messages),
  enums: new Map(known?.enums),
  extensions: new Map(),
  extended: new Map(),
})

/** Text that defines anything has a semicolon or a brace. */
const isBase64 = (text: string) => /^[A-Za-z\d+/\r\n]+=*$/.test(text.trim())
const cleaned = (text: string) => text.replace(/^\ufeff/, '').replace(/\r\n?/g, '\n')
const read = (text: string) => (isBase64(text) ? decodeFile(text.trim()) : parseText(cleaned(text)))
