/** Protobuf's file descriptor, which both forms of a schema become, and its binary encoding. */
import { createRequire } from 'node:module'
import protobufjs from 'protobufjs'
import { nestingMax } from '../limits.ts'

export interface Element {
  name: string
  /** The encoded options message. It stays encoded, because only the schema's imports tell what its extensions mean. */
  options?: Buffer
  /** The tokens of each option of a text that is not in `options`. */
  written?: string[][]
}

export interface Range {
  start: number
  /** Exclusive in a message, and inclusive in an enum. */
  end: number
}

export interface Field extends Element {
  number: number
  label: 'optional' | 'required' | 'repeated'
  /** A scalar type, `message`, `group` or `enum`. */
  type: string
  /** Once names are resolved, a full name with a leading dot. */
  typeName?: string
  extendee?: string
  defaultValue?: string
  oneofIndex?: number
  jsonName?: string
  proto3Optional?: boolean
}

export interface Reserving extends Element {
  reservedRange: Range[]
  reservedName: string[]
  visibility?: string | undefined
}

export interface Enum extends Reserving {
  value: (Element & { number: number })[]
}

export interface Scope extends Element {
  /** A record names its message by position in these lists. */
  messages: Message[]
  enumType: Enum[]
  extension: Field[]
}

export interface Message extends Scope, Reserving {
  field: Field[]
  oneofDecl: Element[]
  extensionRange: Range[]
  /** The entry of a `map<…>` field of a text, which does not declare it as a message. */
  isImplied?: true
}

export interface Method extends Element {
  inputType: string
  outputType: string
  clientStreaming?: boolean | undefined
  serverStreaming?: boolean | undefined
}

export interface Header {
  syntax?: string
  edition?: string
  package?: string
  dependency: string[]
  publicDependency: number[]
  weakDependency: number[]
  optionDependency: string[]
}

export interface File extends Scope, Header {
  service: (Element & { method: Method[] })[]
}

/** What a file and its imports define, by full name with a leading dot. */
export interface Symbols {
  readonly messages: Map<string, ResolvedMessage>
  readonly enums: Map<string, Enum>
  readonly extensions: Map<string, Field>
  /** The extensions of each message by number, named by their full names in brackets. */
  readonly extended: Map<string, Map<number, Field>>
}

export interface ResolvedMessage {
  readonly message: Message
  readonly file: File
  readonly fields: ReadonlyMap<number, Field>
}

export const fieldNumberMax = 2 ** 29 - 1

export const jsonNameOf = (name: string) => name.replace(/_+(.?)/g, (_, next: string) => next.toUpperCase())
export const entryNameOf = (mapField: string) => `${jsonNameOf(`_${mapField}`)}Entry`
export const packageOf = (file: File) => (file.package ? `.${file.package}` : '')

/** The oneof that the schema's author put a field in. An optional field of proto3 has a generated one. */
export const oneofOf = (message: Message, field: Field): Element | undefined =>
  field.proto3Optional ? undefined : message.oneofDecl[field.oneofIndex ?? -1]

// The library's limits count a file and a field as levels too. Ours is checked where it can be reported.
Object.assign(protobufjs.util, { nestingLimit: 2 * nestingMax, recursionLimit: 2 * nestingMax })
Object.assign(protobufjs.Reader, { recursionLimit: 2 * nestingMax })

/** The definitions of a file under google/protobuf/ that the library has as a module. */
export const bundledJson = (name: 'descriptor' | 'api' | 'type' | 'source_context'): protobufjs.INamespace =>
  createRequire(import.meta.url)(`protobufjs/google/protobuf/${name}.json`)

/** The library's FileDescriptorProto, with the names and types of the interfaces above. */
const codec = protobufjs.Root.fromJSON(
  JSON.parse(
    JSON.stringify(bundledJson('descriptor'))
      .replace(/"type":"(?:\w+Options|SourceCodeInfo)"/g, '"type":"bytes"')
      .replace(/"(?:messageType|nestedType)":/g, '"messages":')
      .replace(/"(?:TYPE|LABEL|EDITION|VISIBILITY)_(\w+)"/g, (_, name: string) => `"${name.toLowerCase()}"`),
  ),
).lookupType('google.protobuf.FileDescriptorProto')

export function decodeFile(base64: string): File {
  try {
    const { sourceCodeInfo: _, ...file } = codec.toObject(codec.decode(Buffer.from(base64, 'base64')), {
      arrays: true,
      enums: String,
    })
    if (file['name'] === undefined && file['messages'].length + file['enumType'].length === 0)
      throw new Error('it defines nothing')
    return file as File
  } catch (error) {
    throw new Error(`the schema is neither .proto text nor a file descriptor in base64: ${(error as Error).message}`)
  }
}

export const encodeFile = (file: File): string =>
  Buffer.from(codec.encode(codec.fromObject(file)).finish()).toString('base64')

/** A file whose names are resolved. */
export interface ResolvedFile {
  readonly file: File
  readonly symbols: Symbols
  /** The file that has the messages of records, if this one is only a public import of it. */
  readonly wrapped?: File | undefined
}
