/** One of the two clusters of a verification. It only reads. */
import { noTopicId, type TopicId } from '../../base/ids.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../../wire/messages/list-offsets.ts'
import { fetchFrom } from '../leader-fetch.ts'
import { leaderOf, nameOf, offsetsOf, type Place, type TopicsByName, topicsIn } from '../partition-offsets.ts'
import { errorText, LinkError, type RemoteCluster } from '../remote-cluster.ts'

export interface Bounds {
  readonly start: number
  /** The last stable offset: all transactions below it have ended. */
  readonly stable: number
  readonly end: number
}

export interface Finding {
  /** `unknown` could not be compared. A `note` does not fail the verification. */
  readonly kind: 'different' | 'unknown' | 'note'
  readonly text: string
}

/** A failure that a retry would not change. */
export class Unreadable extends Error {}

const fetchWaitMs = 500

export class Side {
  readonly cluster: RemoteCluster
  topics: TopicsByName = new Map()
  /** The first id of each topic, so that one which is created again meanwhile is not read in its place. */
  readonly #ids = new Map<string, TopicId>()
  #hasRefreshed = false

  constructor(cluster: RemoteCluster) {
    this.cluster = cluster
  }

  async refresh(): Promise<void> {
    if (this.#hasRefreshed) this.cluster.rotate()
    this.topics = topicsIn(await this.cluster.metadata(null))
    for (const [name, { topicId }] of this.topics) if (!this.#ids.has(name)) this.#ids.set(name, topicId)
    this.#hasRefreshed = true
  }

  /** For each place its bounds, or why they are unknown. */
  async bounds(places: readonly Place[]): Promise<(Bounds | string)[]> {
    // In this order, they ascend even while the logs grow.
    const starts = await this.#offsets(places, listOffsetsTimes.earliest, 0)
    const stables = await this.#offsets(places, listOffsetsTimes.latest, 1)
    const ends = await this.#offsets(places, listOffsetsTimes.latest, 0)
    return places.map(place => {
      const all = [starts, stables, ends].map(found => found.get(nameOf(place)) ?? 'it has no leader')
      const [start, stable, end] = all as [number, number, number]
      const problem = all.find(one => typeof one === 'string')
      return problem === undefined
        ? { start, stable, end }
        : `${this.cluster.name} does not return its offsets: ${problem}`
    })
  }

  /** Returns null if the offset is out of range. */
  async fetch(place: Place, fetchOffset: number, isCommitted: boolean, maxBytes: number) {
    const { topic, partition } = place
    const { leaderId, leaderEpoch: currentLeaderEpoch } = leaderOf(this.topics, place)
    const topicId = this.#ids.get(topic) ?? noTopicId
    const topics = [
      { topic, topicId, partitions: [{ partition, currentLeaderEpoch, fetchOffset, partitionMaxBytes: maxBytes }] },
    ]
    const request = { maxWaitMs: fetchWaitMs, minBytes: 1, maxBytes, isolationLevel: Number(isCommitted), topics }
    const response = await fetchFrom(this.cluster, leaderId, request, topicId !== noTopicId)
    if (response === null) throw new LinkError(`a quota of ${this.cluster.name} holds back its records`)
    const result = response.responses[0]?.partitions[0]
    if (result?.errorCode === 0) return result
    if (result?.errorCode === kafkaErrors.OFFSET_OUT_OF_RANGE) return null
    const why = `${this.cluster.name} refuses a fetch: ${errorText(result ?? response)}`
    throw result?.errorCode === kafkaErrors.TOPIC_AUTHORIZATION_FAILED ? new Unreadable(why) : new LinkError(why)
  }

  #offsets(places: readonly Place[], timestamp: number, isolationLevel: number) {
    return offsetsOf(this.cluster, this.topics, places, timestamp, isolationLevel)
  }
}
