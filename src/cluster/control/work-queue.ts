/**
 * The partitions for which the controller has orders to give. Only a bounded number is in progress at a time, so that a
 * round takes little time and an urgent command never waits behind thousands of others.
 *
 * Each lane has a limit of its own, so no lane can starve another:
 *
 *     urgent      partitions without a leader that belong to a coordinator or that clients wait for
 *     leaderless  the other partitions without a leader
 *     replicas    partitions that have a leader and need other replicas
 */
import type { TopicId } from '../../base/ids.ts'
import { type PartitionId, type PartitionKey, partitionKey } from '../../chain/segment.ts'

export type LaneName = 'urgent' | 'leaderless' | 'replicas'
export type LaneLimits = Readonly<Record<LaneName, number>>

interface Lane {
  readonly name: LaneName
  readonly waiting: Map<PartitionKey, PartitionId>
  readonly begun: Map<PartitionKey, { readonly id: PartitionId; readonly sinceMs: number }>
}

/** How many waiting partitions of one lane a round checks. One that can get no order does not count as in progress. */
const examinedMax = 1024
/** How long a topic counts as awaited after the last report, and the maximum number of awaited topics. */
const awaited = { forMs: 10_000, topicsMax: 1024 }

const laneOf = (name: LaneName): Lane => ({ name, waiting: new Map(), begun: new Map() })

export class WorkQueue {
  readonly #lanes = { urgent: laneOf('urgent'), leaderless: laneOf('leaderless'), replicas: laneOf('replicas') }
  readonly #all = Object.values(this.#lanes)
  /** When a node last reported that its clients wait for each topic, the oldest report first. */
  readonly #awaitedMs = new Map<TopicId, number>()

  get size(): number {
    return this.#all.reduce((sum, { waiting, begun }) => sum + waiting.size + begun.size, 0)
  }

  get hasBacklog(): boolean {
    return this.#all.some(({ waiting }) => waiting.size > 0)
  }

  /** Puts a partition into a lane, or into none. A partition that is already in that lane keeps its place. */
  put(id: PartitionId, name: LaneName | null): void {
    const key = partitionKey(id)
    const wanted = name === 'leaderless' && this.#awaitedMs.has(id.topicId) ? 'urgent' : name
    for (const { name, waiting, begun } of this.#all) {
      if (name !== wanted) {
        waiting.delete(key)
        begun.delete(key)
      } else if (!begun.has(key)) waiting.set(key, id)
    }
  }

  /** Notes that clients wait for a topic, so that those of its partitions that have no leader go first. */
  expedite(topicId: TopicId, partitions: number, nowMs: number): void {
    const isKnown = this.#awaitedMs.delete(topicId)
    this.#awaitedMs.set(topicId, nowMs)
    for (let index = 0; index < partitions && !isKnown; index++) {
      const id = { topicId, index }
      if (this.#lanes.leaderless.waiting.has(partitionKey(id))) this.put(id, 'urgent')
    }
  }

  /**
   * Calls `check` for the partitions in progress, and for waiting ones while their lane has capacity. `check` returns
   * false if nothing is left to do. A partition that has been in progress for `turnMs` goes behind those that wait.
   */
  work(limits: LaneLimits, nowMs: number, turnMs: number, check: (id: PartitionId) => boolean): void {
    for (const [topicId, sinceMs] of this.#awaitedMs) {
      if (nowMs - sinceMs < awaited.forMs && this.#awaitedMs.size <= awaited.topicsMax) break
      this.#awaitedMs.delete(topicId)
    }
    for (const { name, waiting, begun } of this.#all) {
      for (const [key, { id, sinceMs }] of begun) {
        const givesWay = waiting.size > 0 && nowMs - sinceMs >= turnMs
        if (givesWay) waiting.set(key, id)
        if (givesWay || !check(id)) begun.delete(key)
      }
      let examined = 0
      for (const [key, id] of waiting) {
        if (begun.size >= limits[name] || examined++ >= examinedMax) break
        waiting.delete(key)
        if (check(id)) begun.set(key, { id, sinceMs: nowMs })
      }
    }
  }
}
