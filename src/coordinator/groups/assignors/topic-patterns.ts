/** The topic patterns of consumer groups. They are RE2 patterns, as in Kafka, and must match a whole name. */
import { namePattern, namePatternCharsMax } from '../../../base/pattern.ts'

export type TopicPattern =
  | { readonly ok: true; readonly matches: (topicName: string) => boolean }
  /** The message for INVALID_REGULAR_EXPRESSION. */
  | { readonly ok: false; readonly message: string }

const cachedMax = 64

/** An LRU cache, least recently used first. */
const cache = new Map<string, TopicPattern>()

/**
 * Compiles a subscription's topic pattern, or returns it from a bounded cache. Callers should call this each time
 * rather than keep the result.
 */
export function topicPattern(source: string): TopicPattern {
  const pattern = cache.get(source) ?? compile(source)
  if (source.length > namePatternCharsMax) return pattern
  cache.delete(source)
  cache.set(source, pattern)
  if (cache.size > cachedMax) cache.delete(cache.keys().next().value!)
  return pattern
}

function compile(source: string): TopicPattern {
  const pattern = namePattern(source)
  if (pattern.ok) return pattern
  const shown = source.length <= 100 ? source : `${source.slice(0, 100)}…`
  return {
    ok: false,
    message: `SubscribedTopicRegex \`${shown}\` is not a valid regular expression: ${pattern.reason}.`,
  }
}
