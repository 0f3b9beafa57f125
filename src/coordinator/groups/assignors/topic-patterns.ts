/**
 * The topic patterns of consumer groups. They are RE2 patterns, as in Kafka, and must match a whole name. RE2 takes time linear in the
 * name, whereas `RegExp` backtracks, so that one client's pattern could stop the broker. The library is loaded for the first pattern.
 */
import { createRequire } from 'node:module'
import { estimatedPatternSize } from '../../../base/pattern-size.ts'

export type TopicPattern =
  | { readonly ok: true; readonly matches: (topicName: string) => boolean }
  /** The message for INVALID_REGULAR_EXPRESSION. */
  | { readonly ok: false; readonly message: string }

const charsMax = 8192
/** Matching a name takes at most so many steps for each character. Counted repetitions multiply: `(a{30}){30}` has 900. */
const instructionsMax = 10_000
const cachedMax = 64

let library: typeof import('re2js') | undefined
/** The least recently used first. */
const cache = new Map<string, TopicPattern>()

/** Cached: call it whenever the pattern is needed, and do not keep the result. */
export function topicPattern(source: string): TopicPattern {
  if (source.length > charsMax) return invalid(source, `it has more than ${charsMax} characters`)
  const pattern = cache.get(source) ?? compile(source)
  cache.delete(source)
  cache.set(source, pattern)
  if (cache.size > cachedMax) cache.delete(cache.keys().next().value!)
  return pattern
}

function compile(source: string): TopicPattern {
  if (estimatedPatternSize(source) > instructionsMax) return invalid(source, 'it is too complex')
  library ??= createRequire(import.meta.url)('re2js') as typeof import('re2js')
  try {
    const compiled = library.RE2JS.compile(source)
    if (compiled.programSize() > instructionsMax) return invalid(source, 'it is too complex')
    // Through a matcher, because `compiled.matches` keeps up to 8 MB of states for each pattern.
    return { ok: true, matches: topicName => compiled.matcher(topicName).matches() }
  } catch (error) {
    if (error instanceof library.RE2JSSyntaxException) return invalid(source, error.getDescription())
    throw error
  }
}

function invalid(source: string, reason: string): TopicPattern {
  const shown = source.length <= 100 ? source : `${source.slice(0, 100)}…`
  return { ok: false, message: `SubscribedTopicRegex \`${shown}\` is not a valid regular expression: ${reason}.` }
}
