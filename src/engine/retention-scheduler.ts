/** Periodically applies retention and expires the state of idempotent producers that have been idle for too long. */

import { skewMsMax } from '../cluster/clock-agreement.ts'
import { type Clock, deletionTimeMs, type Timer } from '../io/clock.ts'
import { WorkSliceCounter } from '../io/steps.ts'
import { nextTurn } from '../io/turns.ts'
import type { Node } from '../node/node.ts'
import { type Moment, momentOf } from './api/deadline.ts'
import type { BrokerEvent } from './api/events.ts'
import type { RetentionHold } from './api/retention-holds.ts'
import type { OpenTopic } from './open-topics.ts'
import type { EngineSettings } from './settings.ts'

export interface RetentionSchedulerDeps {
  readonly clock: Clock
  readonly settings: Pick<EngineSettings, 'retentionCheckMs' | 'producerIdExpirationMs'>
  readonly node: () => Node
  readonly topics: () => readonly OpenTopic[]
  readonly hold: RetentionHold
  readonly onEvent: (event: BrokerEvent) => void
  readonly fail: (error: unknown) => void
}

export class RetentionScheduler {
  readonly #deps: RetentionSchedulerDeps
  readonly #openedAt: Moment
  readonly #unfollow: (() => void) | undefined
  #timer: Timer | null = null
  #ticking: Promise<void> | null = null
  #isStopped = false

  constructor(deps: RetentionSchedulerDeps) {
    this.#deps = deps
    this.#openedAt = momentOf(deps.clock)
    this.#unfollow = deps.clock.calendar?.follow({ catchUp: () => this.#check().then(() => null) })
  }

  start(): void {
    const { clock, settings } = this.#deps
    this.#timer = clock.setTimer(settings.retentionCheckMs, () => void this.#check())
  }

  #check(): Promise<void> {
    this.#timer?.cancel()
    this.#ticking ??= this.#tick()
      .catch(this.#deps.fail)
      .finally(() => {
        this.#ticking = null
        if (!this.#isStopped) this.start()
      })
    return this.#ticking
  }

  /** Stops the checks after the partition that is currently being checked. */
  stop(): void {
    this.#isStopped = true
    this.#unfollow?.()
    this.#timer?.cancel()
  }

  async ended(): Promise<void> {
    await this.#ticking
  }

  async #tick(): Promise<void> {
    const { topics, onEvent, node, clock } = this.#deps
    const meter = new WorkSliceCounter()
    const expireBefore = this.#producersExpireBeforeMs()
    for (const topic of topics()) {
      let held: ReturnType<RetentionHold> | undefined
      for (const partition of topic.partitions) {
        const segments = node().metadata.partition({ topicId: topic.id, index: partition.index })?.chain.length ?? 1
        if (meter.isFullWith(segments)) await nextTurn(clock)
        if (this.#isStopped) return
        const producers = partition.expireProducers(expireBefore)
        if (producers > 0)
          onEvent({ event: 'producers expired', topic: topic.name, partition: partition.index, producers })
        const retained = await partition.tick(async () => {
          held ??= this.#deps.hold(topic)
          return (await held)(partition.index)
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
