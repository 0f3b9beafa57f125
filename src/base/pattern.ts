/**
 * Compiles regular expressions that clients send. RE2 takes time linear in the text, whereas `RegExp` backtracks, so
 * one client's pattern could stall the broker. The RE2 library is loaded on first use.
 */
import { createRequire } from 'node:module'
import type { RE2JS } from 're2js'

export type CompiledPattern =
  | { readonly ok: true; readonly pattern: RE2JS }
  /** `syntaxError` is null for a pattern that is too complex. */
  | { readonly ok: false; readonly syntaxError: string | null }

let library: typeof import('re2js') | undefined

/**
 * Compiles a pattern, and rejects one with more than `instructionsMax` instructions, which bounds the matching steps
 * per character. Counted repetitions multiply: `(a{30}){30}` has 900. The size is estimated first, because the library
 * would take seconds to compile a million instructions.
 */
export function compilePattern(source: string, instructionsMax: number, matchesCase = true): CompiledPattern {
  const tooComplex = { ok: false, syntaxError: null } as const
  if (estimatedPatternSize(source) > instructionsMax) return tooComplex
  library ??= createRequire(import.meta.url)('re2js') as typeof import('re2js')
  try {
    const pattern = library.RE2JS.compile(source, matchesCase ? 0 : library.RE2JS.CASE_INSENSITIVE)
    return pattern.programSize() > instructionsMax ? tooComplex : { ok: true, pattern }
  } catch (error) {
    if (error instanceof library.RE2JSSyntaxException) return { ok: false, syntaxError: error.getDescription() }
    throw error
  }
}

export type NamePattern =
  | { readonly ok: true; readonly matches: (name: string) => boolean }
  | { readonly ok: false; readonly reason: string }

export const namePatternCharsMax = 8192
const namePatternInstructionsMax = 10_000

/** A pattern that must match a whole name, such as that of a topic or a transactional id. */
export function namePattern(source: string): NamePattern {
  if (source.length > namePatternCharsMax)
    return { ok: false, reason: `it has more than ${namePatternCharsMax} characters` }
  const compiled = compilePattern(source, namePatternInstructionsMax)
  if (!compiled.ok) return { ok: false, reason: compiled.syntaxError ?? 'it is too complex' }
  // Use a matcher, because `pattern.matches` caches up to 8 MB of automaton states for each pattern.
  return { ok: true, matches: name => compiled.pattern.matcher(name).matches() }
}

/**
 * Splits a pattern into tokens: quoted text, an escape, a character class, a counted repetition (capturing its upper
 * bound), or any other character.
 */
const tokens =
  /\\Q(.*?)(?:\\E|$)|\\[pPx]\{\w*\}|\\.|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]\\])*\]?|\{(?:\d+,(?=\d))?(\d+),?\}|./gs

/** Returns the approximate number of characters and classes after all counted repetitions are expanded. */
function estimatedPatternSize(source: string): number {
  const enclosing: number[] = []
  let size = 0
  let last = 0
  for (const [token, quoted, count] of source.matchAll(tokens)) {
    if (token === '(') {
      enclosing.push(size)
    } else if (token === ')') {
      last = size - (enclosing.pop() ?? 0)
    } else if (count === undefined) {
      size += quoted?.length ?? 1
      last = 1
    } else {
      // Cap the count at 1000: RE2 rejects higher counts itself, with a better error message.
      size += last * Math.max(0, Math.min(Number(count), 1000) - 1)
    }
  }
  return size
}
