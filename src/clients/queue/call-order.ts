/**
 * Orders the calls of one queue object where the order matters, even if the program does not await them. A call sees
 * the effect of earlier adds and job changes (such as a cancel), and a change by id does not affect the job of a later
 * add. Calls about different jobs do not wait for each other. In an outage, a call shares the timeout of the add or
 * change that it waits for.
 */

import type { TidelogError } from '../../base/errors.ts'
import type { Maybe } from '../shared/maybe-async.ts'
import type { JobBatcher } from './job-batcher.ts'
import { type AddedJob, type OutgoingRecord, textOf } from './transport.ts'

type PendingByName = Map<string, Promise<unknown>>

export class CallOrder {
  readonly #adds: JobBatcher
  /** For each job id, a promise that settles when its adds and changes so far have ended. */
  readonly #byId: PendingByName = new Map()
  /**
   * For each job id or key, the promise that the next add must wait for: a running change, or an earlier add that has
   * not reached the batcher yet.
   */
  readonly #addBlockers: PendingByName = new Map()
  /** The calls in progress that the batcher does not cover: job changes, and adds that had to wait. */
  readonly #trackedCalls = new Set<Promise<unknown>>()
  /** Resolves when the last call in line has begun. Calls line up behind a `changeAll`, or an add that is being encoded. */
  #barrier: Promise<void> | null = null

  constructor(adds: JobBatcher) {
    this.#adds = adds
  }

  get isBusy(): boolean {
    return this.#adds.isBusy || this.#trackedCalls.size > 0 || this.#barrier !== null
  }

  add(records: Maybe<readonly OutgoingRecord[]>): Promise<AddedJob[]> {
    if (!(records instanceof Promise)) return this.#inTurn(() => this.#add(records))
    // It may reject before its turn.
    records.catch(() => {})
    return this.#lineUp(
      () => records,
      encoded => this.#add(encoded),
    )
  }

  /** Resolves when the earlier calls with this job id have ended. Without an id, it waits for all earlier calls. */
  waitForEarlierCalls(id?: string): Promise<void> {
    return this.#inTurn(async () => void (await (id === undefined ? this.#waitForAll() : this.#byId.get(id))))
  }

  async drained(): Promise<void> {
    while (this.isBusy) await Promise.allSettled([this.#barrier, ...this.#trackedCalls, this.#adds.drained()])
  }

  /** Changes one job after the earlier calls with its id. A job named by its offset already exists and needs no id. */
  change<T>(id: string | undefined, call: () => Promise<T>): Promise<T> {
    return this.#inTurn(() => {
      if (id === undefined) return this.#track(call())
      const changing = this.#track(this.#byId.get(id)?.then(call) ?? call())
      registerPending(this.#byId, [id], changing)
      registerPending(this.#addBlockers, [`id ${id}`], changing)
      return changing
    })
  }

  changeAll<T>(call: () => Promise<T>): Promise<T> {
    const alone = async () => {
      await Promise.allSettled(this.#trackedCalls)
      await this.#adds.drained()
      return call()
    }
    return this.#lineUp(alone, result => Promise.resolve(result))
  }

  #inTurn<T>(begin: () => Promise<T>): Promise<T> {
    return this.#barrier === null ? begin() : this.#lineUp(async () => {}, begin)
  }

  /** Later calls wait for `hold` to end, but only for `begin` to be called. */
  async #lineUp<Held, T>(hold: () => Promise<Held>, begin: (held: Held) => Promise<T>): Promise<T> {
    const previous = this.#barrier
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#barrier = promise
    try {
      await previous
      return begin(await hold())
    } finally {
      if (this.#barrier === promise) this.#barrier = null
      resolve()
    }
  }

  #add(records: readonly OutgoingRecord[]): Promise<AddedJob[]> {
    const adding = (this.#addBlockers.size > 0 && this.#addIfBlocked(records)) || this.#adds.add(records)
    if (records.some(({ id }) => id !== undefined))
      registerPending(
        this.#byId,
        records.flatMap(({ id }) => id ?? []),
        adding,
      )
    return adding
  }

  #addIfBlocked(records: readonly OutgoingRecord[]): Promise<AddedJob[]> | null {
    const names = records.flatMap(({ id, key }) => [
      ...(id === undefined ? [] : [`id ${id}`]),
      ...(key === null ? [] : [`key ${textOf(key)}`]),
    ])
    const blockers = names.flatMap(name => this.#addBlockers.get(name) ?? [])
    if (blockers.length === 0) return null
    const unblocked = Promise.allSettled(blockers)
    const adding = this.#track(unblocked.then(() => this.#adds.add(records)))
    registerPending(this.#addBlockers, names, unblocked)
    return adding
  }

  #track<T>(call: Promise<T>): Promise<T> {
    this.#trackedCalls.add(call)
    return call.finally(() => this.#trackedCalls.delete(call))
  }

  #waitForAll(): Promise<unknown> {
    return Promise.all([Promise.allSettled(this.#trackedCalls), waitForCalls(this.#adds.pending())])
  }
}

function registerPending(pending: PendingByName, names: readonly string[], call: Promise<unknown>): void {
  const all = waitForCalls([call, ...new Set(names.flatMap(name => pending.get(name) ?? []))])
  const forget = () => {
    for (const name of names) if (pending.get(name) === all) pending.delete(name)
  }
  for (const name of names) pending.set(name, all)
  all.then(forget, forget)
  // Forget a timed-out call at once, so that the program's retry does not fail with the same timeout.
  call.catch(error => isTimeout(error) && forget())
}

/** Waits for the calls to end. Rejects only if one has timed out. */
function waitForCalls(calls: readonly Promise<unknown>[]): Promise<void> {
  return Promise.all(calls.map(call => call.catch(error => isTimeout(error) && Promise.reject(error)))).then(() => {})
}

const isTimeout = (error: TidelogError) => error.code === 'TIMED_OUT'
