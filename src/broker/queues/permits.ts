/** Grants the permits of rate limits, at the leader of a topic's partition 0. */

import { ok } from '../../engine/api/refusals.ts'
import type { Stop } from '../../io/calendar.ts'
import type { Clock } from '../../io/clock.ts'
import { RateLimit } from '../../queues/rate-limit.ts'
import type { Body } from '../../wire/messages/schema.ts'
import type { LoadedQueues } from './loaded-queues.ts'
import type { permitApi } from './messages.ts'
import { QueueDriver } from './queue-driver.ts'
import { storedWindowMsMin } from './stored-window.ts'

const lateAgainMs = 10
/** Half of the time that a leader waits for a permit. One that it no longer waits for would be lost. */
const responseMsMax = 250
/** Idle rate limits are dropped when there are this many, or twice as many as after the last sweep. */
const limitsKept = 1_000

export class DeliveryPermits {
  readonly #queues: LoadedQueues
  readonly #clock: Clock
  readonly #limits = new Map<string, RateLimit>()
  #sweepAtSize = limitsKept

  constructor(queues: LoadedQueues, clock: Clock) {
    this.#queues = queues
    this.#clock = clock
  }

  rateStops(): Stop[] {
    const stored = this.#queues.all().map(({ window }) => window.limit)
    return [...this.#limits.values(), ...stored].map(limit => [limit, limit.opensAtMs])
  }

  async permit(request: Body<typeof permitApi.request>) {
    const { groupId, topicId, partition, wanted, isKafka } = request
    const untilMs = this.#clock.monotonicMs() + responseMsMax
    const first = this.#queues.led({ topicId, partition: 0 })
    if ('error' in first) return first
    const { rate } = this.#queues.configOf(groupId)
    // The asking leader has seen a limit, so one of the two nodes lags behind the metadata.
    if (rate === null) return { ...ok, count: 0, waitMs: lateAgainMs }
    if (rate.windowMs >= storedWindowMsMin) {
      const queue = await this.#queues.open(groupId, { topicId, partition: 0 }, isKafka ? 'latest' : 'earliest')
      if (!(queue instanceof QueueDriver)) return queue
      return { ...ok, ...(await queue.window.ask(partition, wanted, rate, untilMs)) }
    }
    const nowMs = this.#clock.calendar === undefined ? this.#clock.monotonicMs() : this.#clock.nowMs()
    if (this.#limits.size >= this.#sweepAtSize) {
      for (const [key, { idleAtMs }] of this.#limits) if (idleAtMs <= nowMs) this.#limits.delete(key)
      this.#sweepAtSize = Math.max(limitsKept, 2 * this.#limits.size)
    }
    const key = `${topicId} ${groupId}`
    const limit = this.#limits.get(key) ?? new RateLimit()
    this.#limits.set(key, limit)
    const permit = limit.offer(partition, wanted, rate, nowMs, this.#clock.monotonicMs())
    if (permit.count > 0) limit.grant(partition, permit.count, rate, nowMs)
    return { ...ok, ...permit }
  }
}
