/**
 * The clock that a test moves (decision 45). It jumps from one deadline to the next, and stands still at each until the
 * brokers have done what is due. So the outcome does not depend on how long that takes.
 */
import { isClosed, TidelogError } from '../base/errors.ts'
import { runningHooks } from '../clients/queue/running-hooks.ts'
import type { CalendarFollower, Pending } from '../io/calendar.ts'
import { within } from '../io/waits.ts'
import { nodeClock } from '../platform/clock.ts'
import { nextIteration, realPause } from '../platform/real-time.ts'
import type { Server } from '../server/server.ts'
import { shown, wrongUse } from './failure.ts'
import type { FatalErrorState } from './fatal-error.ts'
import type { PausableRequestGate } from './gate.ts'
import { type MovableTime, timeMsMax } from './time/movable-time.ts'

/** The calendar time of a broker or cluster. Between calls of `advance`, it runs as fast as real time. */
export interface TestClock {
  /** In milliseconds since 1970. */
  now(): number
  /**
   * Moves the time forward, and resolves when all that became due has happened: delays, backoff, up to 1,000 ticks of
   * each schedule, id and rate windows, retention, compaction and the expiry of offsets. Sessions, locks and
   * transactions keep real time.
   *
   * Throws `USAGE` unless `ms` is a number from 0 on, and `REFUSED` with a data directory.
   */
  advance(ms: number): Promise<void>
}

interface Broker {
  readonly server: Server
  readonly gate: PausableRequestGate
  readonly fate: FatalErrorState
  readonly followers: ReadonlySet<CalendarFollower>
}

/** For one schedule or queue in one call. */
const stopsMax = 1_000
const stopMsMax = 30_000
/** A partition may have no replica left, and must not hold up the others for longer than this. */
const failoverMsMax = 3_000
/** Limits on the wait for hooks, as for jobs: rounds of about 1 ms per hook, and the total at one stop of the clock. */
const hookRoundsMax = 1_000
const hooksMsMax = 10_000
const hookRounds = new WeakMap<object, number>()

/**
 * `serving` returns the brokers that can work now, or throws if there is none.
 * @internal
 */
export function testClock(time: MovableTime | null, serving: () => readonly Broker[]): TestClock {
  let last: Promise<unknown> = Promise.resolve()
  return {
    now: time?.nowMs ?? nodeClock.nowMs,
    async advance(ms) {
      if (!Number.isFinite(ms) || ms < 0)
        throw wrongUse(`advance() needs a number of milliseconds from 0 on, not ${shown(ms)}.`)
      if (time === null)
        throw new TidelogError('REFUSED', 'A broker with a data directory keeps real time, to protect its records.')
      const advance = new Advance(time, serving)
      const done = last.then(() => advance.by(Math.ceil(ms)))
      last = done.catch(() => {})
      return done
    },
  }
}

class Advance {
  readonly #time: MovableTime
  readonly #serving: () => readonly Broker[]
  readonly #restores: number
  readonly #stops = new Map<object, number>()
  #hasEndlessHooks = false

  constructor(time: MovableTime, serving: () => readonly Broker[]) {
    this.#time = time
    this.#serving = serving
    this.#restores = time.restores
  }

  async by(ms: number): Promise<void> {
    const time = this.#time
    if (time.nowMs() + ms >= timeMsMax) throw wrongUse(`advance(${ms}) would reach the year 3000.`)
    const untilMs = nodeClock.monotonicMs() + failoverMsMax
    while (!haveLeaders(this.#brokers()) && nodeClock.monotonicMs() < untilMs) await realPause(2)
    const startMs = time.nowMs()
    try {
      time.stopAt(startMs)
      await this.#learnMetadata()
      await this.#askFollowers(async follower => (await follower.prepare?.()) ?? null)
      await this.#settle()
      while (time.nowMs() < startMs + ms) {
        time.stopAt(this.#nextStop(startMs + ms))
        await this.#settle()
      }
      await this.#learnMetadata()
    } finally {
      time.run()
    }
  }

  #nextStop(endMs: number): number {
    const stops = this.#brokers()
      .flatMap(({ followers }) => [...followers].flatMap(follower => [...(follower.stops?.() ?? [])]))
      .filter(([key, atMs]) => atMs > this.#time.nowMs() && (this.#stops.get(key) ?? 0) < stopsMax)
    const nextMs = stops.reduce((least, [, atMs]) => Math.min(least, atMs), endMs)
    for (const [key, atMs] of stops) if (atMs === nextMs) this.#stops.set(key, (this.#stops.get(key) ?? 0) + 1)
    return Math.ceil(nextMs)
  }

  /** Needs two quiet rounds in a row, because one follower may have made work for another that was asked before it. */
  async #settle(): Promise<void> {
    const untilMs = nodeClock.monotonicMs() + stopMsMax
    const hooksUntilMs = nodeClock.monotonicMs() + hooksMsMax
    for (let quiet = 0; quiet < 2; ) {
      const pending = (await this.#askFollowers(follower => follower.catchUp())) ?? this.#pendingHook(hooksUntilMs)
      quiet = pending === null ? quiet + 1 : 0
      if (pending !== null && nodeClock.monotonicMs() > untilMs) {
        const at = new Date(this.#time.nowMs()).toISOString()
        throw new TidelogError('TIMED_OUT', `The clock got to ${at}, and waited ${stopMsMax / 1000} s for ${pending}.`)
      }
      await (pending === null ? nextIteration() : realPause(1))
    }
  }

  #pendingHook(untilMs: number): Pending {
    const awaited = [...runningHooks].filter(hook => (hookRounds.get(hook) ?? 0) < hookRoundsMax)
    for (const hook of awaited) hookRounds.set(hook, (hookRounds.get(hook) ?? 0) + 1)
    if (awaited.length === 0) return null
    this.#hasEndlessHooks ||= nodeClock.monotonicMs() > untilMs
    return this.#hasEndlessHooks ? null : "a worker's hook"
  }

  #learnMetadata(): Promise<Pending> {
    return this.#askBrokers(({ server }) => server.engine.catchUp().then(() => null))
  }

  #askFollowers(ask: (follower: CalendarFollower) => Pending | Promise<Pending>): Promise<Pending> {
    return this.#askBrokers(async ({ followers }) => {
      let pending: Pending = null
      for (const follower of followers) pending = (await ask(follower)) ?? pending
      return pending
    })
  }

  async #askBrokers(ask: (broker: Broker) => Promise<Pending>): Promise<Pending> {
    const asking = this.#brokers().map(broker =>
      broker.fate
        .unlessMet(() => broker.gate.pass(() => ask(broker)))
        .catch(error => {
          if (!isClosed(error)) throw error
          return 'a broker that has stopped'
        }),
    )
    const all = (await within(nodeClock, stopMsMax, Promise.all(asking))) ?? ['a broker that does not respond']
    return all.find(pending => pending !== null) ?? null
  }

  #brokers(): readonly Broker[] {
    if (this.#time.restores === this.#restores) return this.#serving()
    throw new TidelogError('CLOSED', 'The broker was reset while its clock advanced.')
  }
}

function haveLeaders(brokers: readonly Broker[]): boolean {
  const engines = brokers.map(({ server }) => server.engine)
  return (engines[0]?.topics() ?? []).every(({ id, partitions }) =>
    partitions.every(({ index, leader }) => {
      const led = engines.find(({ nodeId }) => nodeId === leader)?.topicById(id)?.partitions[index]
      return led?.isReady === true && !led.mayHaveRival
    }),
  )
}
