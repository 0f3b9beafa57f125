/** Converts options, including custom ones, between text and their encoded form. */
import { checkNesting } from '../limits.ts'
import type { Element, Field, Symbols } from './descriptor.ts'
import { parseLiteral, printLiteral, type Value } from './literals.ts'
import { type Declaration, type Kind, resolve } from './names.ts'
import { enumNameOf, isMessage, isUnknown, readFields, writeField } from './wire.ts'

const optionsType = (kind: Kind) => `.google.protobuf.${kind}Options`

class UnknownOption extends Error {}

/**
 * Moves the element's written options into its encoded ones. An option that no import defines stays as written: it does not
 * affect records, and may come from a newer protoc.
 */
export function encodeOptions(symbols: Symbols, { kind, element, scope, path }: Declaration): void {
  let tokens: string[]
  let at: number
  const skip = (token: string) => tokens[at] === token && ++at > 0
  const invalid = () =>
    new Error(`${path.slice(1) || 'the file'} has an invalid option: ${tokens.join(' ').slice(0, 200)}`)

  function fieldNamed(typeName: string | undefined, name: string): Field {
    const field = /^[([]/.test(name)
      ? symbols.extensions.get(resolve(name.slice(1, -1), scope, symbols.extensions)!)
      : symbols.messages.get(typeName!)?.message.field.find(each => each.name === name)
    if (field === undefined) throw new UnknownOption()
    if (field.extendee && field.extendee !== typeName) throw invalid()
    return field
  }

  function assignment(typeName: string | undefined, names: string[]): Buffer {
    checkNesting(names.length)
    const field = fieldNamed(typeName, names[0] ?? '')
    return writeField(field, names.length > 1 ? assignment(field.typeName, names.slice(1)) : value(field))
  }

  function value(field: Field): Value {
    const token = tokens[at++] ?? ''
    if (isMessage(field)) {
      if (token !== '{' && token !== '<') throw invalid()
      return aggregate(field.typeName!, token === '{' ? '}' : '>')
    }
    const constant = symbols.enums.get(field.typeName!)?.value.find(each => each.name === token)
    const parsed = parseLiteral(field.type, String(constant?.number ?? token))
    if (parsed === undefined) throw invalid()
    return parsed
  }

  function aggregate(typeName: string, end: string): Buffer {
    const parts: Buffer[] = []
    while (!skip(end)) {
      const start = at
      at += tokens[at] === '[' ? 3 : 1
      const field = fieldNamed(typeName, tokens.slice(start, at).join(''))
      skip(':')
      if (!skip('[')) parts.push(writeField(field, value(field)))
      else for (; !skip(']'); skip(',')) parts.push(writeField(field, value(field)))
      if (!skip(',')) skip(';')
    }
    return Buffer.concat(parts)
  }

  const encoded: Buffer[] = []
  const unknown: string[][] = []
  for (tokens of element.written ?? []) {
    at = tokens.indexOf('=') + 1
    try {
      encoded.push(
        assignment(
          optionsType(kind),
          tokens
            .slice(0, at - 1)
            .join('')
            .match(/\(.*?\)|\w+/g) ?? [],
        ),
      )
      if (at < tokens.length) throw invalid()
    } catch (error) {
      if (!(error instanceof UnknownOption)) throw error
      unknown.push(tokens)
    }
  }
  element.written = unknown
  if (encoded.length > 0) element.options = Buffer.concat(encoded)
}

/** Each option as `name = value`. Equal options give the same list, however they were written or encoded. */
export function printOptions(symbols: Symbols, kind: Kind, { options, written = [] }: Element): string[] {
  function entries(typeName: string, bytes: Buffer, depth: number): [name: string, value: string][] {
    checkNesting(depth)
    const fields = [...readFields(symbols, typeName, bytes)].filter(([field]) => !isUnknown(field))
    return fields
      .sort(([a], [b]) => a.number - b.number)
      .flatMap(([field, values]) => {
        const texts = values.map(value => {
          if (!isMessage(field)) return enumNameOf(symbols, field, value) ?? printLiteral(field.type, value)
          return `{ ${entries(field.typeName!, value as Buffer, depth + 1)
            .map(entry => entry.join(': '))
            .join(', ')} }`
        })
        return (isMapEntry(symbols, field.typeName) ? texts.sort() : texts).map((text): [string, string] => [
          field.name,
          text,
        ])
      })
  }
  const known = options === undefined ? [] : entries(optionsType(kind), options, 0)
  return [
    ...known.map(([name, value]) => `${name.replace(/\[(.*)\]/, '($1)')} = ${value}`),
    ...written.map(tokens => tokens.join(' ')).sort(),
  ]
}

export function isMapEntry(symbols: Symbols, typeName: string | undefined): boolean {
  const { message, fields } = symbols.messages.get(typeName!) ?? {}
  if (message?.options === undefined || fields?.size !== 2 || !fields.has(1) || !fields.has(2)) return false
  return [...readFields(symbols, optionsType('Message'), message.options)].some(
    ([field, [value]]) => field.name === 'map_entry' && value,
  )
}

/** Returns the value of a feature in the options. Editions use features in place of proto2's `required` and `group`. */
export const featureIn = (options: readonly string[], name: string) =>
  new RegExp(`^features = .*\\b${name}: (\\w+)`, 'm').exec(options.join('\n'))?.[1]
