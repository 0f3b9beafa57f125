/**
 * Finds a text or a pattern in the bytes of records. A text becomes a `RegExp` of alternatives without repetition,
 * which is matched against the bytes as Latin-1, so it is also found inside binary values. Patterns use RE2, whose time
 * is linear in the size of the value.
 */
import { compilePattern } from '../../base/pattern.ts'
import type { Search, SearchMatch } from '../../io/record-scan.ts'

export type Excerpt = Omit<SearchMatch, 'field'>

export interface Finder {
  /** False if no record in these decompressed bytes can match. */
  mayBeIn(records: Buffer): boolean
  isIn(field: Buffer): boolean
  isInText(text: string): boolean
  /** The excerpt around the first match in a field that has one. */
  excerpt(field: Buffer): Excerpt
}

const instructionsMax = 10_000
/**
 * For larger fields, the position of a match is not reported, because RE2 finds it far more slowly than whether there
 * is a match.
 */
const locatedBytesMax = 64 * 1024
const beforeChars = 40
const matchChars = 200
const afterChars = 160
const unlocated: Excerpt = { before: '', text: '', after: '' }

/** Returns an error message instead if the search is not valid. */
export function finderOf(search: Search): Finder | string {
  return search.isPattern ? patternFinder(search) : textFinder(search)
}

function textFinder({ text, matchesCase }: Search): Finder {
  const pattern = new RegExp(Array.from(text, char => spellingsOf(char, matchesCase)).join(''))
  const isIn = (bytes: Buffer) => pattern.test(bytes.toString('latin1'))
  const isAscii = Buffer.byteLength(text) === text.length
  return {
    mayBeIn: isIn,
    isIn,
    isInText: whole => (isAscii ? pattern.test(whole) : isIn(Buffer.from(whole))),
    excerpt(field) {
      const found = pattern.exec(field.toString('latin1'))
      if (found === null) return unlocated
      const start = found.index
      const end = found.index + found[0].length
      // A character has at most four bytes, so any character that these slices split is removed by `shortened`.
      const before = field.toString('utf8', Math.max(start - 4 * (beforeChars + 1), 0), start)
      return shortened(
        before,
        field.toString('utf8', start, end),
        field.toString('utf8', end, end + 4 * (afterChars + 1)),
      )
    },
  }
}

/**
 * A pattern for a character as UTF-8, and as the `\uXXXX` escape that many JSON writers use for non-ASCII characters.
 */
function spellingsOf(char: string, matchesCase: boolean): string {
  const cases = [...new Set(matchesCase ? [char] : [char, char.toLowerCase(), char.toUpperCase()])]
  if (char < '\x80') return `[${cases.map(bytesPattern).join('')}]`
  // Use only single-character case variants. No alternative is then a prefix of another, and the match never backtracks
  // far.
  const single = cases.filter(one => Array.from(one).length === 1)
  return `(?:${single.flatMap(one => [bytesPattern(one), escapePattern(one)]).join('|')})`
}

const hex = (code: number, digits: number) => code.toString(16).padStart(digits, '0')

const bytesPattern = (char: string) => Array.from(Buffer.from(char), byte => `\\x${hex(byte, 2)}`).join('')

function escapePattern(char: string): string {
  const digitsOf = (unit: string) => hex(unit.charCodeAt(0), 4).replace(/[a-f]/g, one => `[${one}${one.toUpperCase()}]`)
  return char
    .split('')
    .map(unit => `\\\\u${digitsOf(unit)}`)
    .join('')
}

function patternFinder({ text, matchesCase }: Search): Finder | string {
  const compiled = compilePattern(text, instructionsMax, matchesCase)
  if (!compiled.ok) {
    return compiled.syntaxError === null
      ? 'the pattern is too complex'
      : `the pattern is not valid: ${compiled.syntaxError}`
  }
  const { pattern } = compiled
  // Without anchors and word boundaries, a match in a field is also a match in its batch, and testing the whole batch
  // once is faster than testing each field.
  const seesEdges = /[$^]|\\[AzbB]/.test(text)
  return {
    mayBeIn: records => seesEdges || pattern.test(records.toString()),
    isIn: field => pattern.test(field.toString()),
    isInText: whole => pattern.test(whole),
    excerpt(field) {
      if (field.length > locatedBytesMax) return unlocated
      const whole = field.toString()
      const matcher = pattern.matcher(whole)
      if (!matcher.find()) return unlocated
      const start = matcher.start()
      const end = matcher.end()
      return shortened(whole.slice(0, start), whole.slice(start, end), whole.slice(end))
    },
  }
}

function shortened(before: string, text: string, after: string): Excerpt {
  const head = (all: string, chars: number) => (all.length > chars ? `${all.slice(0, chars).toWellFormed()}…` : all)
  return {
    before: before.length > beforeChars ? `…${before.slice(-beforeChars).toWellFormed()}` : before,
    text: head(text, matchChars),
    after: text.length > matchChars ? '' : head(after, afterChars),
  }
}
