/**
 * The topics that a member wants: those that it names, and those that match its patterns. The client matches them
 * under both protocols, because a coordinator's patterns have another syntax than JavaScript's.
 */
import { type Cluster, metadataAgeMsMax } from '../connections/cluster.ts'
import { type Reporter, retryPassing } from '../core/failures.ts'
import { pause } from '../core/waits.ts'

/** A list of all topics is costly in a large cluster, so it is asked for less often there. */
const listingMs = { min: 2000, perTopic: 10 }

/** Unlike `test`, `search` keeps no state in a pattern with the flag `g`. */
export const isMatch = (wanted: string | RegExp, topic: string): boolean =>
  typeof wanted === 'string' ? wanted === topic : topic.search(wanted) >= 0

export class Subscription {
  /** As of the last `refresh`. It is replaced only when it changes. */
  topics: readonly string[]
  readonly #cluster: Cluster
  readonly #names: readonly string[]
  readonly #patterns: readonly RegExp[]
  readonly #excluded: string | null
  #listed = 0

  /** No pattern matches `excluded`. */
  constructor(cluster: Cluster, wanted: readonly (string | RegExp)[], excluded: string | null = null) {
    this.#cluster = cluster
    this.#names = wanted.filter(one => typeof one === 'string')
    this.#patterns = wanted.filter(one => typeof one !== 'string')
    this.#excluded = excluded
    this.topics = this.#names
  }

  /** Also true for a topic that the last `refresh` has not seen. */
  has(topic: string): boolean {
    if (this.#names.includes(topic)) return true
    return topic !== this.#excluded && this.#patterns.some(pattern => isMatch(pattern, topic))
  }

  /** Makes one attempt. */
  async refresh(): Promise<readonly string[]> {
    if (this.#patterns.length === 0) return this.topics
    const all = await this.#cluster.topicNames()
    this.#listed = all.length
    const topics = [...new Set([...this.#names, ...all.filter(topic => this.has(topic))])].sort()
    if (topics.join() !== this.topics.join()) this.topics = topics
    return this.topics
  }

  /** Resolves when the topics are no longer those that `refresh` gave. Rejects when the signal aborts. */
  async changeFrom(known: readonly string[], reporter: Reporter, signal: AbortSignal): Promise<void> {
    while (this.topics === known) {
      const waitMs = Math.min(Math.max(this.#listed * listingMs.perTopic, listingMs.min), metadataAgeMsMax)
      await pause(reporter.host.clock, this.#patterns.length === 0 ? Number.POSITIVE_INFINITY : waitMs, signal)
      await retryPassing(reporter, signal, () => this.refresh())
    }
  }
}
