/**
 * Keeps the calls of one queue object in order where that matters, also if the program does not await them. A call
 * sees the earlier adds and changes, and a change by id does not affect the job of a later add. Calls about different
 * jobs do not wait for each other. In an outage, a call shares the timeout of the add or change that it waits for.
 */

import type { TidelogError } from '../../base/errors.ts'
import type { JobBatcher } from './job-batcher.ts'
import { type AddedJob, type OutgoingRecord, textOf } from './transport.ts'

type Pending = Map<string, Promise<unknown>>

export class CallOrder {
  readonly #adds: JobBatcher
  /** For each job id, a promise that settles when its adds and changes so far have ended. */
  readonly #byId: Pending = new Map()
  /** For each id or key, what the next add waits for: a change to end, or a waiting add to reach the batcher. */
  readonly #holds: Pending = new Map()
  /** The changes, and the adds that have had to wait. */
  readonly #others = new Set<Promise<unknown>>()
  /** The latest `changeAll` call, until it ends. Every later call waits for it. */
  #barrier: Promise<void> | null = null

  constructor(adds: JobBatcher) {
    this.#adds = adds
  }

  get isBusy(): boolean {
    return this.#adds.isBusy || this.#others.size > 0 || this.#barrier !== null
  }

  add(records: readonly OutgoingRecord[]): Promise<AddedJob[]> {
    return this.#barrier?.then(() => this.#add(records)) ?? this.#add(records)
  }

  /** Resolves when the earlier calls with this id have ended, or without an id all of them. */
  async earlier(id?: string): Promise<void> {
    if (this.#barrier !== null) await this.#barrier
    await (id === undefined ? this.#all() : this.#byId.get(id))
  }

  async drained(): Promise<void> {
    while (this.isBusy) await Promise.allSettled([this.#barrier, ...this.#others, this.#adds.drained()])
  }

  /** Changes one job after the earlier calls with its id. A job named by its offset already exists and needs no id. */
  async change<T>(id: string | undefined, call: () => Promise<T>): Promise<T> {
    if (this.#barrier !== null) await this.#barrier
    if (id === undefined) return this.#track(call())
    const changing = this.#track(this.#byId.get(id)?.then(call) ?? call())
    note(this.#byId, [id], changing)
    note(this.#holds, [`id ${id}`], changing)
    return changing
  }

  async changeAll<T>(call: () => Promise<T>): Promise<T> {
    const earlier = this.#barrier
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#barrier = promise
    try {
      await earlier
      await Promise.allSettled(this.#others)
      await this.#adds.drained()
      return await call()
    } finally {
      resolve()
      // The calls that have waited go before any new one.
      await promise
      if (this.#barrier === promise) this.#barrier = null
    }
  }

  #add(records: readonly OutgoingRecord[]): Promise<AddedJob[]> {
    const adding = (this.#holds.size > 0 && this.#addIfHeld(records)) || this.#adds.add(records)
    if (records.some(({ id }) => id !== undefined))
      note(
        this.#byId,
        records.flatMap(({ id }) => id ?? []),
        adding,
      )
    return adding
  }

  #addIfHeld(records: readonly OutgoingRecord[]): Promise<AddedJob[]> | null {
    const names = records.flatMap(({ id, key }) => [
      ...(id === undefined ? [] : [`id ${id}`]),
      ...(key === null ? [] : [`key ${textOf(key)}`]),
    ])
    const holds = names.flatMap(name => this.#holds.get(name) ?? [])
    if (holds.length === 0) return null
    const free = Promise.allSettled(holds)
    const adding = this.#track(free.then(() => this.#adds.add(records)))
    note(this.#holds, names, free)
    return adding
  }

  #track<T>(call: Promise<T>): Promise<T> {
    this.#others.add(call)
    return call.finally(() => this.#others.delete(call))
  }

  #all(): Promise<unknown> {
    return Promise.all([Promise.allSettled(this.#others), ended(this.#adds.pending())])
  }
}

function note(pending: Pending, names: readonly string[], call: Promise<unknown>): void {
  const all = ended([call, ...new Set(names.flatMap(name => pending.get(name) ?? []))])
  const forget = () => {
    for (const name of names) if (pending.get(name) === all) pending.delete(name)
  }
  for (const name of names) pending.set(name, all)
  all.then(forget, forget)
  // Forget a timed-out call at once, so that the program's retry does not fail with the same timeout.
  call.catch(error => isTimeout(error) && forget())
}

/** Waits for the calls to end. Rejects only if one has timed out. */
function ended(calls: readonly Promise<unknown>[]): Promise<void> {
  return Promise.all(calls.map(call => call.catch(error => isTimeout(error) && Promise.reject(error)))).then(() => {})
}

const isTimeout = (error: TidelogError) => error.code === 'TIMED_OUT'
