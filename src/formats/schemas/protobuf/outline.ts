/**
 * Takes from `.proto` text what protobufjs's parser would lose: the order of map fields among nested messages, the kinds of
 * imports, and the exact values of options, such as 64-bit defaults and escaped bytes.
 */
import { checkNesting } from '../limits.ts'
import type { Header } from './descriptor.ts'
import { isQuoted, quote, unquote } from './literals.ts'

/** The maps are keyed by an element's path within its package, such as `.Order.id`. The file's path is empty. */
export interface Outline {
  readonly header: Header
  readonly positions: ReadonlyMap<string, number>
  readonly options: ReadonlyMap<string, string[][]>
  /** The text without comments, options and package, on the same lines. */
  readonly rest: string
}

interface Token {
  text: string
  readonly line: number
  isTaken?: true
}

export function outlineOf(text: string): Outline {
  const tokens = withoutGeneratedOneofs(tokensOf(text))
  const header: Header = { dependency: [], publicDependency: [], weakDependency: [], optionDependency: [] }
  const positions = new Map<string, number>()
  const options = new Map<string, string[][]>()
  // A oneof has options of its own, but its fields are in the scope of the message.
  const blocks = [{ path: '', scope: '' }]
  let statement: string[] = []
  let at = 0

  /** Moves from the token before an option to the one that ends it. */
  function takeOption(path: string, ends: string): void {
    const start = at
    for (let depth = 0; ; ) {
      const token = tokens[++at]?.text
      if (token === undefined) throw new Error(`an option does not end (line ${tokens[start]!.line})`)
      if (depth === 0 && ends.includes(token)) break
      if ('{[<'.includes(token)) checkNesting(++depth)
      else if ('}]>'.includes(token)) depth--
    }
    const option = tokens.slice(start + 1, at).map(token => token.text)
    if (!/^[\w.() ]+ = (?:\{.*\}|".*"|[-+\w.]+)$/s.test(option.join(' '))) {
      throw new Error(`an option is not of the form name = value (line ${tokens[start]!.line})`)
    }
    if (!options.has(path)) options.set(path, [])
    options.get(path)!.push(option)
    // The library needs this one to accept an enum's aliases.
    if (option[0] !== 'allow_alias') for (const token of tokens.slice(start, at + 1)) token.isTaken = true
  }

  for (; at < tokens.length; at++) {
    const token = tokens[at]!.text
    const { path, scope } = blocks.at(-1)!
    if (token === 'option' && statement.length === 0) takeOption(path, ';')
    else if (token === '[') {
      const name = statement.at(-4) === 'group' ? nameIn(statement).toLowerCase() : nameIn(statement)
      while (tokens[at]!.text !== ']') takeOption(`${scope}.${name}`, ',]')
    } else if (token === ';' || token === '{' || token === '}') {
      const declared = `${scope}.${nameIn(statement)}`
      if (statement[0] !== 'extend') positions.set(declared, at)
      if (token === '{' && statement[0] === 'group')
        throw new Error(`${declared.slice(1)} is a group in a oneof, which is supported only in a descriptor`)
      if (blocks.length === 1) addToHeader(header, statement)
      if (token === '{')
        blocks.push({ path: declared, scope: /^(?:oneof|extend)$/.test(statement[0]!) ? scope : declared })
      if (token === '}' && blocks.length > 1) blocks.pop()
      // The library refuses a package after a message, and empty statements in some places.
      if (token === ';' && (statement.length === 0 || (blocks.length === 1 && statement[0] === 'package'))) {
        for (const each of tokens.slice(at - statement.length, at + 1)) each.isTaken = true
      }
      checkNesting(blocks.length - 2)
      statement = []
    } else statement.push(token)
  }
  if (blocks.length > 1 || statement.length > 0)
    throw new Error(`the schema ends before a closing ${blocks.length > 1 ? '}' : ';'}`)
  const rest = tokens.map(
    (each, index) => '\n'.repeat(each.line - (tokens[index - 1]?.line ?? 1)) + (each.isTaken ? '' : each.text),
  )
  return { header, positions, options, rest: rest.join(' ') }
}

/** Adjacent strings become one token, as does a sign with its number. */
function tokensOf(text: string): Token[] {
  const tokens: Token[] = []
  let line = 1
  const pattern =
    /(\s+|\/\/[^\n]*|\/\*.*?\*\/)|\/\*|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|[\d.]+[eE][-+]\d+|[\w.]+|./gs
  for (const [token, space] of text.matchAll(pattern)) {
    const last = tokens.at(-1)
    if (space) line += space.split('\n').length - 1
    else if (['/*', '"', "'"].includes(token)) throw new Error(`a comment or string does not end (line ${line})`)
    else if (isQuoted(token)) {
      const quoted = quote(unquote(token))
      if (last && isQuoted(last.text)) last.text = last.text.slice(0, -1) + quoted.slice(1)
      else tokens.push({ text: quoted, line })
    } else if (/\b__proto__\b/.test(token)) throw new Error(`invalid name "__proto__" (line ${line})`)
    else if (last?.text === '-' || last?.text === '+') last.text += token
    else tokens.push({ text: token, line })
  }
  return tokens
}

/** Karapace has schemas with `oneof _a { optional int32 a = 1; }` for an optional field. */
function withoutGeneratedOneofs(tokens: readonly Token[]): Token[] {
  const kept: Token[] = []
  let depth = 0
  for (let at = 0; at < tokens.length; at++) {
    const { text } = tokens[at]!
    if (
      text === 'oneof' &&
      tokens[at + 3]?.text === 'optional' &&
      tokens[at + 1]!.text === `_${tokens[at + 5]?.text}`
    ) {
      at += 2
      depth = 1
      continue
    }
    if (depth > 0 && text === '{') depth++
    if (depth === 0 || text !== '}' || --depth > 0) kept.push(tokens[at]!)
  }
  return kept
}

function nameIn(statement: readonly string[]): string {
  if (statement.includes('=')) return statement[statement.indexOf('=') - 1] ?? ''
  return statement.at(statement[0] === 'rpc' ? 1 : -1) ?? ''
}

function addToHeader(header: Header, statement: readonly string[]): void {
  const [keyword, second = ''] = statement
  const value = unquote(statement.at(-1) ?? '').toString()
  if (keyword === 'syntax') header.syntax = value
  if (keyword === 'edition') Object.assign(header, { syntax: 'editions', edition: value })
  if (keyword === 'package' && header.package !== undefined) throw new Error('the schema has two packages')
  if (keyword === 'package') header.package = statement.slice(1).join(' ')
  if (keyword !== 'import' || header.dependency.includes(value)) return
  if (second === 'public' || second === 'weak') header[`${second}Dependency`].push(header.dependency.length)
  header[second === 'option' ? 'optionDependency' : 'dependency'].push(value)
}
