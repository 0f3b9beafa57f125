/**
 * Consumers without fetch sessions (librdkafka, kafkajs) list all their partitions in every fetch, nearly all
 * unchanged. The broker remembers each connection's last fetch, so that it can skip idle partitions as it does in a
 * session. This is invisible to clients.
 */
import type { TopicId } from '../../base/ids.ts'
import type { FetchRequest } from '../../wire/messages/fetch.ts'
import { type FetchPartition, IdlePartitions, requestedPartition } from './idle-partitions.ts'

/** With fewer partitions, checking them all is cheaper than remembering them. */
const partitionsMin = 8
/**
 * Limit on the remembered partitions of all connections, at about 700 bytes each. Beyond it a fetch checks all its
 * partitions.
 */
const partitionsMaxDefault = 100_000
/** Maximum length of a topic name. */
const nameLengthMax = 249

export interface RepeatedFetch {
  /** In request order. Each partition's `rank` is its index in this list. */
  readonly partitions: readonly FetchPartition[]
  readonly idle: IdlePartitions
}

/** Identifies a client connection. All its requests carry the same object. */
interface Connection {
  /** Aborts when the connection closes. */
  readonly signal: AbortSignal
}

interface RememberedFetch {
  /** The remembered partitions, by topic name or id and then by index. */
  readonly topics: Map<string, Map<number, FetchPartition>>
  readonly idle: IdlePartitions
  partitions: readonly FetchPartition[]
  byTopicId: boolean
}

export class SessionlessFetchCache {
  readonly #partitionsMax: number
  readonly #last = new WeakMap<Connection, RememberedFetch>()
  #partitions = 0

  constructor(partitionsMax = partitionsMaxDefault) {
    this.#partitionsMax = partitionsMax
  }

  /** Number of partitions currently remembered. */
  get size(): number {
    return this.#partitions
  }

  /** Replaces the connection's remembered fetch with this request. Returns null if the request is not remembered. */
  follow(connection: Connection, { topics }: FetchRequest, byTopicId: boolean): RepeatedFetch | null {
    let count = 0
    for (const { partitions } of topics) count += partitions.length
    if (count < partitionsMin) return null
    const last = this.#last.get(connection) ?? this.#open(connection)
    if (last.idle.fetches > 0) return null
    if (last.byTopicId !== byTopicId) this.#forget(last)
    last.byTopicId = byTopicId
    const before = last.partitions
    const fits = this.#partitions - before.length + count <= this.#partitionsMax && !connection.signal.aborted
    const partitions = fits ? update(last, topics, count) : null
    if (partitions === null) {
      this.#forget(last)
      return null
    }
    this.#partitions += partitions.length - before.length
    last.partitions = partitions
    return { partitions, idle: last.idle }
  }

  #open(connection: Connection): RememberedFetch {
    const last: RememberedFetch = { topics: new Map(), idle: new IdlePartitions(), partitions: [], byTopicId: false }
    this.#last.set(connection, last)
    connection.signal.addEventListener('abort', () => this.#forget(last), { once: true })
    return last
  }

  #forget(last: RememberedFetch): void {
    for (const known of last.topics.values()) for (const asked of known.values()) last.idle.remove(asked)
    last.topics.clear()
    this.#partitions -= last.partitions.length
    last.partitions = []
  }
}

/**
 * Updates a connection's remembered fetch with a new request, and returns the request's partitions. Returns null if the
 * request lists a partition twice or a topic that cannot exist; it is then not worth remembering.
 */
function update(last: RememberedFetch, topics: FetchRequest['topics'], count: number): FetchPartition[] | null {
  const { idle, byTopicId } = last
  const keyOf = (topic: string, topicId: TopicId) => (byTopicId ? topicId : topic)
  const all = new Array<FetchPartition>(count)
  const isNamed = (asked: FetchPartition) => all[asked.rank ?? 0] === asked
  let rank = 0
  let repeated = 0
  for (const { topic, topicId, partitions } of topics) {
    if (topic.length > nameLengthMax) return null
    if (partitions.length === 0) continue
    let known = last.topics.get(keyOf(topic, topicId))
    if (known === undefined) {
      known = new Map()
      last.topics.set(keyOf(topic, topicId), known)
    }
    for (const now of partitions) {
      let asked = known.get(now.partition)
      if (asked === undefined) {
        asked = requestedPartition(topic, topicId, now)
        known.set(now.partition, asked)
        idle.activate(asked)
      } else if (isNamed(asked)) return null
      else {
        repeated++
        if (asked.fetchOffset !== now.fetchOffset || asked.currentLeaderEpoch !== now.currentLeaderEpoch)
          idle.activate(asked)
        asked.fetchOffset = now.fetchOffset
        asked.currentLeaderEpoch = now.currentLeaderEpoch
        asked.bytesMax = now.partitionMaxBytes
      }
      asked.rank = rank
      all[rank++] = asked
    }
  }
  if (repeated === last.partitions.length) return all
  for (const asked of last.partitions) {
    if (isNamed(asked)) continue
    const key = keyOf(asked.topic, asked.topicId)
    const known = last.topics.get(key)!
    known.delete(asked.partition)
    if (known.size === 0) last.topics.delete(key)
    idle.remove(asked)
  }
  return all
}
