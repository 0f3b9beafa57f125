/** Protobuf schemas, as `.proto` text or as a file descriptor in base64. */
import type { Format } from '../format.ts'
import { builtInFile } from './built-in.ts'
import { canonicalFile } from './canonical.ts'
import { protobufConflicts } from './conflicts.ts'
import { decodeProtobuf } from './decode.ts'
import { decodeFile, encodeFile, type File, type LinkedFile, type Symbols } from './descriptor.ts'
import { parseText } from './from-text.ts'
import { checkEnums, link } from './link.ts'
import { printFile } from './print.ts'

export interface ProtobufSchema extends LinkedFile {
  /** Undefined if the file has to be printed. */
  readonly text: string | undefined
}

/** It defines the options, so every schema needs it. It is linked once. */
const descriptorPath = 'google/protobuf/descriptor.proto'
let descriptorSymbols: Symbols | undefined

/** Other registries print what a compiler generates for maps and optional fields. Compilers refuse such text. */
const generatedParts = /\boption map_entry = true;|\boneof _\w+ \{\s*optional /

export const protobuf: Format<ProtobufSchema> = {
  parse({ text, imports }) {
    if (descriptorSymbols === undefined) {
      descriptorSymbols = symbolsAfter(undefined)
      link(builtInFile(descriptorPath)!, descriptorSymbols)
    }
    const symbols = symbolsAfter(descriptorSymbols)
    const references = new Map(imports.map(each => [each.name, each.text]))
    const loaded = new Set([descriptorPath])
    function load(file: File): File {
      for (const path of [...file.dependency, ...file.optionDependency]) {
        if (loaded.has(path)) continue
        loaded.add(path)
        const imported = references.has(path) ? read(references.get(path)!) : builtInFile(path)
        if (imported === undefined) throw new Error(`the schema imports "${path}", but has no reference of that name`)
        load(imported)
      }
      link(file, symbols)
      return file
    }
    return {
      file: load(read(text)),
      symbols,
      text: isBase64(text) || generatedParts.test(text) ? undefined : cleaned(text),
    }
  },
  checkNew: ({ file }) => checkEnums(file),
  canonical: ({ file, symbols }) => canonicalFile(file, symbols),
  conflicts: protobufConflicts,
  text: ({ text, file, symbols }) => text ?? printFile(file, symbols),
  serialized: ({ file }) => encodeFile(file),
  decode: decodeProtobuf,
}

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
