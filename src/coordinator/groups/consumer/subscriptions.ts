/**
 * The topics that the members of a consumer group subscribe to, by name and by regex pattern.
 *
 * A member's pattern matches only topics on which the member has the Describe permission. Members with the same pattern
 * and principal share one set of matched topics, so a new topic reaches all of them in the same assignment.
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
  /** Returns the same array until a topic is created, gains partitions or is deleted. */
  topics(): readonly TopicFacts[]
  topicByName(name: string): TopicFacts | undefined
  topicById(id: TopicId): TopicFacts | undefined
}

interface Match {
  readonly pattern: string
  members: number
  /** The topics that the pattern matches and on which the subscribing principal has the Describe permission. */
  topics: ReadonlySet<string>
  /**
   * The topic names that match the pattern, before the ACL check. `list` is the topic list that they were taken from.
   */
  candidates: readonly string[]
  list: readonly TopicFacts[] | null
  checkedAtMs: number
}

/** The ACLs on topics that a subscribed regex matches are checked again at the first heartbeat after this interval. */
const rightsCheckMs = 10_000

export class Subscriptions {
  /**
   * The topics that each subscribed regex matches, as stored in `__consumer_offsets`. After the coordinator loads the
   * group, these apply to a member until its first heartbeat.
   */
  readonly stored = new Map<string, ReadonlySet<string>>()
  readonly #topics: Topics
  /** The number of members that subscribe to each topic by name. */
  readonly #named = new Map<string, number>()
  readonly #matches = new Map<string, Match>()
  #hashed: { readonly list: readonly TopicFacts[]; readonly hash: number } | null = null

  constructor(topics: Topics) {
    this.#topics = topics
  }

  /**
   * Updates the number of members that subscribe to each topic name and regex. `by` is 1 to add a member's subscription
   * and -1 to remove it.
   */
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

  /** Evaluates a member's pattern again if needed. Returns true if the set of matched topics changed. */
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

  /** A hash that changes when a subscribed topic is created, gains partitions, is deleted or is recreated. */
  hash(): number {
    const list = this.#topics.topics()
    if (this.#hashed?.list !== list) {
      const text = this.existing().map(({ id, partitions }) => `${id} ${partitions.length}`)
      const hash = text.length === 0 ? 0 : hashOf(text.join())
      this.#hashed = { list, hash }
    }
    return this.#hashed.hash
  }

  /**
   * Updates `stored` to the topics that each regex matches now, and returns the entries that changed. A regex that no
   * member uses any more maps to null.
   */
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

/** Returns a 52-bit hash of the text, combined from two multiplicative hashes. */
function hashOf(text: string): number {
  let high = 1
  let low = 1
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
