/** The values of a YAML or JSON file, each with its line. Scalars stay text as written, even `007` and `no`. */

import { type Document, isMap, isNode, isScalar, isSeq, LineCounter, parseDocument, visit, type YAMLError } from 'yaml'
import { decodeText, splitLines, unreadable } from '../../base/text-file.ts'
import { nearestName } from '../../config/nearest-name.ts'
import { nameProblem } from '../../security/acl-warnings.ts'
import type { Problem } from './plan.ts'

interface Source {
  readonly lines: LineCounter
  readonly problems: Problem[]
  /**
   * The first syntax that does not look like YAML. It may be part of a valid value, so it is reported only as the
   * likely cause of another problem.
   */
  readonly suspect: Problem | undefined
}

/** Kafka's limit on a string. */
const textBytesMax = 32_767
const aliasesMax = 100_000

/** A value in the file. Getters record a problem and return a placeholder, so that one run finds all mistakes. */
export class Field {
  readonly name: string
  readonly line: number
  readonly #value: unknown
  readonly #node: unknown
  readonly #source: Source

  private constructor(name: string, line: number, value: unknown, node: unknown, source: Source) {
    this.name = name
    this.line = line
    this.#value = value
    this.#node = node
    this.#source = source
  }

  static parse(bytes: Uint8Array, problems: Problem[]): Field {
    const texts = splitLines(decodeText(bytes))
    const lines = new LineCounter()
    // Pretty errors are off because they quote the file, which may contain a password by mistake.
    const options = { lineCounter: lines, merge: true, prettyErrors: false }
    const document = parseDocument(texts.join('\n'), options)
    const damaged = texts.findIndex(text => text.includes(unreadable))
    const [error] = [...document.errors, ...document.warnings]
    const source = { lines, problems, suspect: foreignSyntaxIn(texts) }
    if (damaged >= 0) problems.push({ line: damaged + 1, message: 'the file is not saved as UTF-8 or UTF-16' })
    else if (error !== undefined)
      problems.push(source.suspect ?? { line: lines.linePos(error.pos[0]).line, message: explanationOf(error) })
    else if (document.contents === null) problems.push({ line: 1, message: 'the file is empty' })
    const value = problems.length > 0 ? null : textsOf(document, source)
    return new Field('the file', 1, value, document.contents, source)
  }

  get isGiven(): boolean {
    return this.#value !== undefined
  }

  wrong(message: string): void {
    const { problems, suspect } = this.#source
    if (problems.length === 0 && suspect !== undefined) problems.push(suspect)
    problems.push({ line: this.line, message })
  }

  /** Returns a single value. A key without one is an error: a gap in a template must not widen an ACL or a quota. */
  text(mayBeEmpty = false): string {
    const value = this.#value
    if (value === undefined) this.wrong(`${this.name} is missing`)
    else if (value === null || (value === '' && !mayBeEmpty)) this.wrong(`${this.name} has no value`)
    else if (typeof value !== 'string') this.wrong(`${this.name} must be a single value`)
    else if (Buffer.byteLength(value) > textBytesMax) this.wrong(`${this.name} is too long`)
    else return value
    return ''
  }

  /** Like `text`, for a name that must match exactly. */
  checked(problemOf: (text: string) => string | null = nameProblem): string {
    const text = this.text()
    const problem = text && problemOf(text)
    if (problem) this.wrong(`${this.name} ${problem}${text.endsWith('\n') ? '; write >- instead of > or |' : ''}`)
    return text
  }

  /** One name, or a list of them. */
  checkedList(problemOf?: (text: string) => string | null): string[] {
    if (!Array.isArray(this.#value)) return [this.checked(problemOf)]
    if (this.#value.length === 0) this.wrong(`${this.name} has no value`)
    return this.items().map(item => item.checked(problemOf))
  }

  /** One value, or a list of them. */
  texts(mayBeEmpty = false): string[] {
    if (!Array.isArray(this.#value)) return [this.text(mayBeEmpty)]
    if (this.#value.length === 0 && !mayBeEmpty) this.wrong(`${this.name} has no value`)
    return this.items().map(item => item.text())
  }

  flag(): boolean {
    const text = this.isGiven ? this.text().toLowerCase() : ''
    if (!['', 'true', 'false'].includes(text)) this.wrong(`${this.name} must be true or false`)
    return text === 'true'
  }

  count(max: number): number | null {
    const text = this.isGiven ? this.text() : ''
    if (/^[1-9]\d*(?:\.0+)?$/.test(text) && Number(text) <= max) return Number(text)
    if (text !== '') this.wrong(`${this.name} must be a whole number from 1 to ${max}`)
    return null
  }

  items(): Field[] {
    const nodes = isSeq(this.#node) ? this.#node.items : []
    if (Array.isArray(this.#value))
      return this.#value.map((value, at) => this.#child(`an entry of ${this.name}`, value, nodes[at], nodes[at]))
    if (this.#value != null) this.wrong(`${this.name} must be a list`)
    return []
  }

  entries(): Field[] {
    const pairs = isMap(this.#node) ? this.#node.items : []
    if (this.#value instanceof Map) {
      return Array.from(this.#value, ([name, value]) => {
        const pair = pairs.find(({ key }) => isScalar(key) && key.value === name)
        return this.#child(String(name), value, pair?.value, pair?.key)
      })
    }
    if (this.#value != null) this.wrong(`${this.name} must have the form KEY: VALUE`)
    return []
  }

  /** Returns the fields for `keys`. Refuses other keys, except those that begin with `x-` (for anchors and notes). */
  keys<Key extends string>(...keys: Key[]): Record<Key, Field> {
    const found = new Map(this.entries().map(field => [field.name, field]))
    for (const [name, field] of found) {
      if (keys.includes(name as Key) || name.startsWith('x-')) continue
      const near = nearestName(name, keys)
      const hint = near === null ? `the keys here are ${keys.join(', ')}` : `did you mean ${near}?`
      const [key, sign] = name.split(/([:=])/)
      if (sign === undefined) field.wrong(`unknown key ${name}; ${hint}`)
      else field.wrong(sign === ':' ? `a space must follow the colon after ${key}` : `write ${key}: VALUE, without =`)
    }
    return Object.fromEntries(keys.map(key => [key, found.get(key) ?? this.#child(key, undefined)])) as Record<
      Key,
      Field
    >
  }

  /** Creates a nested field. A value from an anchor gets the number of the line that uses the anchor. */
  #child(name: string, value: unknown, node?: unknown, start?: unknown): Field {
    const line = isNode(start) && start.range ? this.#source.lines.linePos(start.range[0]).line : this.line
    return new Field(name, line, value, node, this.#source)
  }
}

const explanations: Readonly<Record<string, string>> = {
  MULTIPLE_DOCS: 'a second document begins here; put everything into one',
  BAD_ALIAS: 'a value that begins with * or & needs quotes',
  TAG_RESOLVE_FAILED: 'a value that begins with ! needs quotes',
}

/** Describes a parser error. Drops what follows a colon in the parser's message, because that quotes the file. */
const explanationOf = ({ code, message }: YAMLError) => explanations[code] ?? message.replace(/: .*/s, '')

/** Finds the first line with a Markdown fence, a JavaScript comment, or a space that is not white space in YAML. */
function foreignSyntaxIn(texts: readonly string[]): Problem | undefined {
  for (const [index, text] of texts.entries()) {
    const line = index + 1
    const bare = text.replace(/"[^"]*"|'[^']*'|(?:^|[ \t])#.*/g, '')
    if (/^\s*```/.test(bare)) return { line, message: 'remove the lines with ```, which belong to Markdown' }
    if (/(?:^|[\s,[{])\/[/*]/.test(bare)) return { line, message: 'a comment must begin with #, not with // or /*' }
    const space = /(?! )[\p{Zs}\u200b]/u.exec(bare)?.[0]
    if (space === undefined) continue
    const code = space.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')
    return { line, message: `this line has a no-break or other special space (U+${code}); use ordinary spaces` }
  }
  return undefined
}

function textsOf(document: Document, { lines, problems }: Source): unknown {
  const anchors = new Set<string | undefined>()
  visit(document, {
    Alias(_, { source, range }) {
      const message = 'there is no such anchor; a value that begins with * needs quotes'
      if (!anchors.has(source)) problems.push({ line: lines.linePos(range?.[0] ?? 0).line, message })
    },
    Value(_, node) {
      anchors.add(node.anchor)
      // The merge key is a symbol.
      if (isScalar(node) && node.value !== null && typeof node.value !== 'symbol') node.value = node.source
    },
  })
  if (problems.length > 0) return null
  try {
    return document.toJS({ mapAsMap: true, maxAliasCount: aliasesMax })
  } catch (error) {
    problems.push({ line: 1, message: (error as Error).message })
    return null
  }
}
