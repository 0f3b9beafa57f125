/**
 * Lets open queues outlive a reset, in this process and over HTTP. A queue is set up again as it was opened: at once if
 * a worker is waiting, and otherwise at its next call, so that unused queues leave no trace.
 */
import type { Storage } from '../engine/api/storage.ts'
import { sleep } from '../io/clock.ts'
import { nodeClock } from '../platform/clock.ts'
import type { QueueCall } from '../server/net/queue-call.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import { queuesOf } from '../services/queues/service.ts'
import { orThrow } from './failure.ts'
import type { PausableRequestGate } from './gate.ts'
import { type KeptTopic, restoreTopic } from './kept-topics.ts'

interface KnownQueue {
  readonly group: string
  /** The settings of all its `setup` calls. */
  readonly setup: { readonly topic: string }
  /** Its topic before the reset. Null once the queue is set up. */
  removed: KeptTopic | null
  restoring?: Promise<void> | undefined
}

interface Deps {
  gate(): PausableRequestGate
  storage(): Storage
  gateway(): Gateway
}

const pollMs = 5
const pollsMax = 50
const queuesMax = 10_000
const keyOf = (group: string | null, topic: unknown) => `${typeof topic === 'string' ? topic : ''} ${group}`

export class KeptQueues {
  readonly #deps: Deps
  /** In the order of their latest `setup`. */
  readonly #known = new Map<string, KnownQueue>()
  /** The calls that are in progress, or wait for a reset. */
  readonly #calls = new Set<Pick<QueueCall<never>, 'group' | 'body'>>()
  /** The takes that were waiting for jobs when a reset began. */
  readonly #interrupted = new WeakSet<object>()
  /** About how many jobs are taken and not acknowledged. Renewals and expired locks make it inexact. */
  #taken = 0

  constructor(deps: Deps) {
    this.#deps = deps
  }

  /** Runs a call when no reset is in progress. A waiting take goes on after a reset, so its worker notices nothing. */
  async pass<T>(work: () => Promise<T>, call: QueueCall<T>): Promise<T> {
    const gate = this.#deps.gate()
    const { action, body } = call
    const untilMs = nodeClock.monotonicMs() + (typeof body.waitMs === 'number' ? body.waitMs : 0)
    let passing = gate.passing
    const attempt = async () => {
      passing = gate.passing
      const removed = this.#removedFor(call)
      if (removed !== undefined) await this.#restore(removed)
      const outcome = await work()
      const result = call.resultOf(outcome)
      if (action === 'setup' && result !== null) this.#remember(call)
      if (action === 'take') this.#taken += result?.records?.length ?? 0
      if (action === 'acknowledge') this.#taken = Math.max(this.#taken - (result?.results?.length ?? 1), 0)
      return outcome
    }
    if (action !== 'setup') this.#calls.add(call)
    try {
      for (;;) {
        const outcome = await gate.pass(attempt)
        if (action !== 'take' || !passing.aborted || call.resultOf(outcome)?.records?.length) return outcome
        this.#interrupted.add(call)
        body.waitMs = Math.max(Math.ceil(untilMs - nodeClock.monotonicMs()), 0)
      }
    } finally {
      this.#calls.delete(call)
    }
  }

  get hasTakenJobs(): boolean {
    return this.#taken > 0
  }

  /** A test often ends within its handler. Without this wait, the next test would see that job's `LOCK_LOST`. */
  async acknowledged(): Promise<void> {
    for (let left = pollsMax; left > 0 && this.hasTakenJobs; left--) await sleep(nodeClock, pollMs)
    this.#taken = 0
    // Time for the worker to ask for its next job.
    await sleep(nodeClock, pollMs)
  }

  /** Call at the end of a reset, with the topics from before it. */
  async restore(before: ReadonlyMap<string, KeptTopic>): Promise<void> {
    // A worker that uses HTTP directly needs no `setup`.
    for (const call of this.#calls) {
      const {
        group,
        body: { topic },
      } = call
      if (this.#interrupted.has(call) && !this.#known.has(keyOf(group, topic)))
        this.#remember({ group, body: { topic } })
    }
    for (const [key, queue] of this.#known) {
      // A snapshot may have the queue, but not the settings that it got later.
      const former = queue.removed ?? before.get(queue.setup.topic)
      // The program has deleted the topic itself.
      if (former === undefined) this.#known.delete(key)
      else queue.removed = former
    }
    for (const { group, body } of this.#calls) {
      const queue = this.#known.get(keyOf(group, body.topic))
      if (queue?.removed) await this.#restore(queue)
    }
  }

  #removedFor({ action, group, body: { topic } }: Omit<QueueCall<never>, 'resultOf'>): KnownQueue | undefined {
    if (action === 'setup') return undefined
    const named = this.#known.get(keyOf(group, topic))
    if (named !== undefined) return named.removed === null ? undefined : named
    const fits = (queue: KnownQueue) =>
      group === null ? queue.setup.topic === topic : topic === undefined && queue.group === group
    const latest = [...this.#known.values()].findLast(fits)
    return latest?.removed === null ? undefined : latest
  }

  #restore(queue: KnownQueue): Promise<void> {
    const { storage, gateway } = this.#deps
    const setUp = async () => {
      if (queue.removed !== null && storage().topicByName(queue.setup.topic) === undefined)
        await restoreTopic(storage(), { ...queue.removed, id: undefined, ends: [] })
      orThrow(await queuesOf(gateway()).setup(queue.group, queue.setup))
    }
    queue.restoring ??= setUp().finally(() => Object.assign(queue, { removed: null, restoring: undefined }))
    return queue.restoring
  }

  #remember({ group, body }: Pick<QueueCall<never>, 'group' | 'body'>): void {
    const key = keyOf(group, body.topic)
    const known = this.#known.get(key)
    const given = Object.fromEntries(Object.entries(body).filter(([, value]) => value != null))
    const setup = { ...(known?.removed === null && known.setup), ...given, topic: String(body.topic) }
    this.#known.delete(key)
    this.#known.set(key, { group: String(group), setup, removed: null })
    if (this.#known.size > queuesMax) this.#known.delete(this.#known.keys().next().value as string)
  }
}
