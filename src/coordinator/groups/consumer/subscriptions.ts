/**
 * The topics that the members of a consumer group subscribe to, by name and by pattern.
 *
 * A pattern matches only the topics that its member may describe. Members with the same pattern and principal share one match, so a new
 * topic reaches all of them in the same assignment.
 */
import type { TopicId } from '../../../base/ids.ts'
import { topicPattern } from '../assignors/topic-patterns.ts'
import type { ConsumerDetails } from './member.ts'

export interface TopicFacts {
  readonly id: TopicId
  readonly name: string
  readonly partitions: { readonly length: number }
}

export interface Topics {
  /** The same array for as long as no topic comes, grows or goes. */
  topics(): readonly TopicFacts[]
  topicByName(name: string): TopicFacts | undefined
  topicById(id: TopicId): TopicFacts | undefined
}

interface Match {
  readonly pattern: string
  members: number
  /** Those of `candidates` that the principal may describe. */
  topics: ReadonlySet<string>
  /** The names in `list` that match the pattern. */
  candidates: readonly string[]
  list: readonly TopicFacts[] | null
  checkedAtMs: number
}

/** A change of ACLs reaches a pattern with the first heartbeat after this time. */
const rightsCheckMs = 10_000

export class Subscriptions {
  /** What the log says that each pattern matches. A member has that from a load until its first heartbeat. */
  readonly stored = new Map<string, ReadonlySet<string>>()
  readonly #topics: Topics
  /** How many members name each topic. */
  readonly #named = new Map<string, number>()
  readonly #matches = new Map<string, Match>()
  #hashed: { readonly list: readonly TopicFacts[]; readonly hash: number } | null = null

  constructor(topics: Topics) {
    this.#topics = topics
  }

  /** `by` is 1 for details that a member gets, -1 for those that it had. */
  count(details: ConsumerDetails, by: 1 | -1): void {
    const sizeBefore = this.#named.size + this.#matches.size
    for (const name of details.topicNames) {
      const members = (this.#named.get(name) ?? 0) + by
      if (members === 0) this.#named.delete(name)
      else this.#named.set(name, members)
    }
    if (details.pattern !== null) {
      const match = this.#matchOf(details) ?? this.#newMatch(details.pattern)
      match.members += by
      if (match.members === 0) this.#matches.delete(keyOf(details))
      else this.#matches.set(keyOf(details), match)
    }
    if (this.#named.size + this.#matches.size !== sizeBefore) this.#hashed = null
  }

  /** Brings a member's pattern up to date. True if it matches other topics now. */
  refresh(details: ConsumerDetails, nowMs: number, mayDescribe: (topic: string) => boolean): boolean {
    const match = this.#matchOf(details)
    const list = this.#topics.topics()
    if (match === undefined || (match.list === list && nowMs < match.checkedAtMs + rightsCheckMs)) return false
    if (match.list !== list) {
      const pattern = topicPattern(match.pattern)
      match.candidates = pattern.ok ? list.map(({ name }) => name).filter(name => pattern.matches(name)) : []
      match.list = list
    }
    match.checkedAtMs = nowMs
    const topics = new Set(match.candidates.filter(mayDescribe))
    if (isSameSet(topics, match.topics)) return false
    match.topics = topics
    this.#hashed = null
    return true
  }

  /** Whether any member subscribes to the topic. */
  has(topic: string): boolean {
    return this.#named.has(topic) || [...this.#matches.values()].some(({ topics }) => topics.has(topic))
  }

  namesOf(details: ConsumerDetails): ReadonlySet<string> {
    return new Set([...details.topicNames, ...(this.#matchOf(details)?.topics ?? [])])
  }

  /** The subscribed topics that exist, in order of name. */
  existing(): TopicFacts[] {
    const names = new Set([...this.#named.keys(), ...[...this.#matches.values()].flatMap(({ topics }) => [...topics])])
    return [...names].sort().flatMap(name => this.#topics.topicByName(name) ?? [])
  }

  /** Changes when a subscribed topic comes, grows, goes or is made again. */
  hash(): number {
    const list = this.#topics.topics()
    if (this.#hashed?.list !== list) {
      const text = this.existing().map(({ id, partitions }) => `${id} ${partitions.length}`)
      const hash = text.length === 0 ? 0 : hashOf(text.join())
      this.#hashed = { list, hash }
    }
    return this.#hashed.hash
  }

  /** Makes `stored` what the patterns match now, and returns the changes; null for a pattern that no member has any more. */
  takeChanges(): Map<string, ReadonlySet<string> | null> {
    const changes = new Map<string, ReadonlySet<string> | null>()
    const byPattern = Map.groupBy(this.#matches.values(), ({ pattern }) => pattern)
    for (const pattern of this.stored.keys()) if (!byPattern.has(pattern)) changes.set(pattern, null)
    for (const [pattern, matches] of byPattern) {
      const topics = new Set(matches.flatMap(match => [...match.topics]))
      const stored = this.stored.get(pattern)
      if (stored === undefined || !isSameSet(stored, topics)) changes.set(pattern, topics)
    }
    for (const [pattern, topics] of changes) {
      if (topics === null) this.stored.delete(pattern)
      else this.stored.set(pattern, topics)
    }
    return changes
  }

  #matchOf(details: ConsumerDetails): Match | undefined {
    return details.pattern === null ? undefined : this.#matches.get(keyOf(details))
  }

  #newMatch(pattern: string): Match {
    const topics = this.stored.get(pattern) ?? new Set<string>()
    return { pattern, members: 0, topics, candidates: [], list: null, checkedAtMs: 0 }
  }
}

/** 52 bits, from two multiplicative hashes. */
function hashOf(text: string): number {
  let [high, low] = [1, 1]
  for (let i = 0; i < text.length; i++) {
    high = Math.imul(high ^ (high >>> 15) ^ text.charCodeAt(i), 0x9e3779b1)
    low = Math.imul(low ^ text.charCodeAt(i), 0x01000193)
  }
  return (high >>> 12) * 2 ** 32 + (low >>> 0)
}

function keyOf({ pattern, principal }: ConsumerDetails): string {
  return JSON.stringify([pattern, principal])
}

function isSameSet(a: ReadonlySet<string>, b: ReadonlySet<string>): boolean {
  return a.size === b.size && [...a].every(name => b.has(name))
}
