/** The named elements of a Protobuf file, and how a relative name finds one. */
import { checkNesting } from '../limits.ts'
import {
  type Element,
  type Enum,
  type Field,
  type File,
  type Message,
  type Method,
  packageOf,
  type Scope,
  type Symbols,
} from './descriptor.ts'

/** Each kind has options of the type `google.protobuf.<kind>Options`. */
interface Kinds {
  File: File
  Message: Message
  Field: Field
  Oneof: Element
  Enum: Enum
  EnumValue: Element
  Service: Element
  Method: Method
}
export type Kind = keyof Kinds
export type Declaration = { [K in Kind]: { kind: K; element: Kinds[K]; scope: string; path: string } }[Kind]

export function declarationsOf(file: File): Declaration[] {
  const top = packageOf(file)
  const all: Declaration[] = [{ kind: 'File', element: file, scope: top, path: top }]
  function add<K extends Kind>(kind: K, elements: readonly Kinds[K][], scope: string): void {
    for (const element of elements) all.push({ kind, element, scope, path: `${scope}.${element.name}` } as Declaration)
  }
  function addScope({ messages, enumType, extension }: Scope, scope: string, depth: number): void {
    checkNesting(depth)
    add('Message', messages, scope)
    add('Enum', enumType, scope)
    add('Field', extension, scope)
    for (const each of enumType) add('EnumValue', each.value, `${scope}.${each.name}`)
    for (const each of messages) {
      add('Field', each.field, `${scope}.${each.name}`)
      add('Oneof', each.oneofDecl, `${scope}.${each.name}`)
      addScope(each, `${scope}.${each.name}`, depth + 1)
    }
  }
  addScope(file, top, 0)
  add('Service', file.service, top)
  for (const each of file.service) add('Method', each.method, `${top}.${each.name}`)
  return all
}

/** The full name in the innermost scope that defines `name` in one of the tables. */
export function resolve(
  name: string,
  scope: string,
  ...tables: Symbols['messages' | 'enums' | 'extensions'][]
): string | undefined {
  for (let outer = name.startsWith('.') ? '' : scope; ; outer = outer.slice(0, outer.lastIndexOf('.'))) {
    const full = `${outer}.${name.replace(/^\./, '')}`
    if (tables.some(table => table.has(full))) return full
    if (outer === '') return undefined
  }
}
