/**
 * Shares the encoded topics of long Metadata responses between requests that are in progress together.
 *
 * A request uses only entries that were made after it arrived, so no response is older than its request. Each request
 * checks its own ACLs before it asks for a topic. The entries are dropped when the last request ends.
 */
import type { ClusterNode, Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import type { EncodedElement } from '../../wire/encoded-array.ts'
import type { RequestContext } from './context.ts'
import { rowEncoder } from './long-responses.ts'

interface Entry extends EncodedElement {
  /** How many requests had arrived when the entry was made. */
  readonly arrivals: number
}

interface SharedTopicRows {
  readonly encode: (row: unknown) => EncodedElement
  /** The encoded topics, by their authorized operations and then by topic. */
  readonly entries: Map<number, Map<Topic, Entry>>
  arrivals: number
  requests: number
}

/** The shared topics, by node list (replaced when a node changes), and then by node id, API version and view. */
const inProgress = new WeakMap<readonly ClusterNode[], Map<string, SharedTopicRows>>()

/** One request's access to the shared topics. It must be closed. */
export class SharedTopics {
  readonly #views: Map<string, SharedTopicRows>
  readonly #key: string
  readonly #shared: SharedTopicRows
  readonly #arrival: number

  /** `viewKey` is that of the request's `partitionView`, taken in the same synchronous run. */
  constructor({ deps: { storage }, version }: RequestContext, viewKey: string) {
    const nodes = storage.nodes()
    this.#views = inProgress.get(nodes) ?? new Map()
    inProgress.set(nodes, this.#views)
    this.#key = `${storage.nodeId} ${version} ${viewKey}`
    this.#shared = this.#views.get(this.#key) ?? {
      encode: rowEncoder(apis.metadata, 'topics', version),
      entries: new Map(),
      arrivals: 0,
      requests: 0,
    }
    this.#views.set(this.#key, this.#shared)
    this.#shared.requests++
    this.#arrival = ++this.#shared.arrivals
  }

  find(topic: Topic, operations: number): EncodedElement | null {
    const entry = this.#shared.entries.get(operations)?.get(topic)
    return entry !== undefined && entry.arrivals >= this.#arrival ? entry : null
  }

  /** Encodes and shares a row that was built just now. */
  add(topic: Topic, operations: number, row: unknown): EncodedElement {
    const { entries, arrivals } = this.#shared
    const { bytes, errors } = this.encode(row)
    const entry = { bytes, errors, arrivals }
    entries.set(operations, (entries.get(operations) ?? new Map()).set(topic, entry))
    return entry
  }

  /** Encodes a row without sharing it. */
  encode(row: unknown): EncodedElement {
    return this.#shared.encode(row)
  }

  close(): void {
    if (--this.#shared.requests === 0) this.#views.delete(this.#key)
  }
}
