/** Periodically applies retention and expires the state of idempotent producers that have been idle for too long. */

import { skewMsMax } from '../cluster/clock-agreement.ts'
import { type Clock, deletionTimeMs } from '../io/clock.ts'
import { ServiceLifetime } from '../io/lifetime.ts'
import { Turns } from '../io/turns.ts'
import type { Node } from '../node/node.ts'
import type { BrokerEvent } from './api/events.ts'
import { type HoldList, heldBy } from './api/holds.ts'
import { type Moment, momentOf } from './api/moment.ts'
import type { OpenTopic } from './open-topics.ts'
import type { EngineSettings } from './settings.ts'

export interface RetentionSchedulerDeps {
  readonly clock: Clock
  readonly settings: Pick<EngineSettings, 'retentionCheckMs' | 'producerIdExpirationMs'>
  readonly node: () => Node
  readonly topics: () => readonly OpenTopic[]
  readonly holds: HoldList
  readonly onEvent: (event: BrokerEvent) => void
  readonly fail: (error: unknown) => void
}

export class RetentionScheduler {
  readonly #lifetime: ServiceLifetime
  readonly #deps: RetentionSchedulerDeps
  readonly #openedAt: Moment
  #ticking: Promise<void> | null = null

  constructor(deps: RetentionSchedulerDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.#openedAt = momentOf(deps.clock)
    this.#lifetime.onEnd(deps.clock.calendar?.follow({ catchUp: () => this.#check().then(() => null) }))
  }

  start(): void {
    this.#lifetime.schedule(this.#deps.settings.retentionCheckMs, () => void this.#check())
  }

  #check(): Promise<void> {
    this.#lifetime.unschedule()
    this.#ticking ??= this.#tick()
      .catch(this.#deps.fail)
      .finally(() => {
        this.#ticking = null
        this.start()
      })
    return this.#ticking
  }

  /** Stops the checks after the partition that is currently being checked. */
  stop(): void {
    this.#lifetime.end()
  }

  async ended(): Promise<void> {
    await this.#ticking
  }

  async #tick(): Promise<void> {
    const { topics, onEvent, node, clock } = this.#deps
    const turns = new Turns(clock)
    const expireBefore = this.#producersExpireBeforeMs()
    for (const topic of topics()) {
      const heldFrom = heldBy(this.#deps.holds, topic)
      for (const partition of topic.partitions) {
        const segments = node().metadata.partition({ topicId: topic.id, index: partition.index })?.chain.length ?? 1
        if (turns.isOver(segments)) await turns.next()
        if (this.#lifetime.isOver) return
        const producers = partition.expireProducers(expireBefore)
        if (producers > 0)
          onEvent({ event: 'producers expired', topic: topic.name, partition: partition.index, producers })
        const retained = await partition.tick(async due => {
          const offset = await heldFrom(partition, due)
          // The holds know the configs from the start of this check. If those have changed, the next check decides.
          return topic.settings === topic.current.settings ? offset : 0
        })
        if (retained === null) continue
        onEvent({ event: 'retention', topic: topic.name, partition: partition.index, ...retained })
      }
    }
  }

  #producersExpireBeforeMs(): number {
    const { clock, settings } = this.#deps
    // A producer that a test has moved into the past may be about to retry a batch.
    if (clock.calendar?.isMoved() === true) return Number.NEGATIVE_INFINITY
    const nowMs = deletionTimeMs(clock)
    const runsForMs = clock.monotonicMs() - this.#openedAt.monotonicMs
    // Crash recovery sets the producers' last-seen times before the node has compared its clock with other nodes. If
    // the clock was behind then, the producers appear idle for longer than they are.
    const wasBehind = clock.trust !== undefined && nowMs - runsForMs - this.#openedAt.nowMs > skewMsMax
    if (wasBehind && runsForMs < settings.producerIdExpirationMs) return Number.NEGATIVE_INFINITY
    return nowMs - settings.producerIdExpirationMs
  }
}
