/**
 * Sends the jobs that a program adds to a queue. One request is in flight at a time, and jobs that are added meanwhile
 * share the next request. That also keeps jobs in the order of the `add` calls, across retries.
 *
 * Each request has a name, by which the broker recognizes its retries. So a retry takes no new jobs, and no new request
 * begins until all jobs of the last one are written or their calls have failed.
 */
import { randomBytes } from 'node:crypto'
import { nextIteration } from '../../platform/real-time.ts'
import { CallLimiter, type QueueDeps, RetryBackoff, retrying } from './retries.ts'
import { noteHook, runningHooks } from './running-hooks.ts'
import {
  type Added,
  type AddedJob,
  type AddOutcome,
  type Basis,
  isRetriable,
  type Once,
  type OutgoingRecord,
} from './transport.ts'

/** One call of `add`. */
interface Call {
  readonly records: readonly OutgoingRecord[]
  readonly places: AddedJob[]
  readonly sinceMs: number
  readonly outcome: PromiseWithResolvers<AddedJob[]>
  /** The retries of this call's replacement jobs that are stored, but have not yet cancelled the older jobs. */
  aside: Promise<void>[] | null
  /** The records before this index are written. */
  next: number
  /**
   * Whether this `add` call is retried in a request of its own. Set when the broker refused a shared request, perhaps
   * because of another call's record.
   */
  isAlone: boolean
  isDone: boolean
}

/** The records of one request. */
interface Batch {
  once: Once
  readonly records: OutgoingRecord[]
  /** For each record, the call that it belongs to and its index within that call. */
  readonly calls: Call[]
  readonly indexes: number[]
}

const recordsMax = 2_000
/**
 * The limit on the records in one batch, in characters of strings plus bytes of buffers. As base64 they still fit into
 * one HTTP request.
 */
const sizeMax = 700_000

export class JobBatcher {
  readonly #deps: QueueDeps
  readonly #retries: RetryBackoff
  /** The pending `add` calls, oldest first. Those before `#first` are done. */
  #calls: Call[] = []
  #first = 0
  #sending: Promise<void> | null = null
  /**
   * When a request last succeeded. Timeouts count from here, so a queued call does not time out while earlier calls
   * make progress.
   */
  #progressMs = Number.NEGATIVE_INFINITY
  readonly #client = randomBytes(16).toString('base64url')
  #sequence = 0
  /** The broker's latest basis, and when it arrived by the monotonic clock. */
  #basis: Basis & { readonly arrivedMs: number } = { nowMs: 0, partitions: 0, arrivedMs: 0 }
  /** The request that may be written in part. */
  #batch: Batch | null = null
  #wasStale = false
  readonly #aside = new Set<Promise<void>>()
  readonly #turns = new CallLimiter()

  constructor(deps: QueueDeps) {
    this.#deps = deps
    this.#retries = new RetryBackoff(deps)
  }

  add(records: readonly OutgoingRecord[]): Promise<AddedJob[]> {
    if (records.length === 0) return Promise.resolve([])
    const outcome = Promise.withResolvers<AddedJob[]>()
    const sinceMs = this.#retries.stopwatch.elapsedMs
    this.#calls.push({ records, places: [], sinceMs, outcome, aside: null, next: 0, isAlone: false, isDone: false })
    this.#sending ??= this.#sendAll()
    // Make a test's clock wait for this add, because it may come from a hook that does not await it.
    if (runningHooks.size > 0 && !runningHooks.has(this.#sending)) noteHook(this.#sending)
    return outcome.promise
  }

  get isBusy(): boolean {
    return this.#sending !== null || this.#aside.size > 0
  }

  /** The calls whose jobs are not all stored. */
  pending(): Promise<unknown>[] {
    return this.#calls.filter(call => !call.isDone).map(call => call.outcome.promise)
  }

  /** Resolves when every call has succeeded or failed. */
  async drained(): Promise<void> {
    await this.#sending
    await Promise.allSettled(this.#aside)
  }

  async #sendAll(): Promise<void> {
    this.#retries.stopwatch.start(() => this.#timeOut())
    do {
      // Yield, so that callers whose `add` has just resolved can add their next jobs to this batch.
      await nextIteration()
      if (this.#batch === null || unwrittenOf(this.#batch).length === 0) this.#batch = this.#nextBatch()
      await this.#send(this.#batch)
      this.#dropDone()
    } while (this.#first < this.#calls.length)
    this.#retries.stopwatch.pause()
    this.#batch = null
    this.#sending = null
  }

  #nextBatch(): Batch {
    const { nowMs, partitions, arrivedMs } = this.#basis
    const sinceMs = Math.floor(nowMs + this.#deps.clock.monotonicMs() - arrivedMs)
    const once = { client: this.#client, sequence: this.#sequence++, sinceMs, partitions, isRetry: false }
    const batch: Batch = { once, records: [], calls: [], indexes: [] }
    const hasRuleById = new Map<string, boolean>()
    let size = 0
    for (let at = this.#first; at < this.#calls.length; at++) {
      const call = this.#calls[at] as Call
      if (call.isDone) continue
      for (let index = call.next; index < call.records.length; index++) {
        if (call.places[index] !== undefined) continue
        const record = call.records[index] as OutgoingRecord
        size += sizeOf(record)
        if (batch.records.length === recordsMax || (size > sizeMax && batch.records.length > 0)) return batch
        if (record.id !== undefined) {
          // Within one request, the broker does not compare a job that has `ifUnfinished` with one that has none.
          const hasRule = record.ifUnfinished !== undefined
          if (hasRuleById.get(record.id) === !hasRule) return batch
          hasRuleById.set(record.id, hasRule)
        }
        batch.records.push(record)
        batch.calls.push(call)
        batch.indexes.push(index)
      }
      if (call.isAlone) break
    }
    return batch
  }

  async #send(batch: Batch): Promise<void> {
    const { transport, name, clock } = this.#deps
    const { once } = batch
    const members = unwrittenOf(batch)
    if (members.length === 0) return
    const isWhole = members.length === batch.records.length
    const records = isWhole
      ? batch.records
      : members.map(index => ({ ...(batch.records[index] as OutgoingRecord), index }))
    const {
      places,
      stored,
      error: refusal,
      basis,
      isStale = false,
    } = await transport.add(name, records, once).catch((error): AddOutcome => ({ places: [], error }))
    for (const [at, place] of places.entries()) {
      const member = members[at] as number
      const isStored = records[at]?.id === undefined || (stored?.[at] ?? null)
      if (place !== null) written(batch.calls[member] as Call, batch.indexes[member] as number, place, isStored)
    }
    const isAside =
      isRetriable(refusal) &&
      this.#setAside(
        batch,
        members.filter((_, at) => places[at] === null && stored?.[at] != null),
        members.filter((_, at) => places[at] === null && stored?.[at] === true),
      )
    const error =
      isAside && !batch.calls.some((call, at) => call.places[batch.indexes[at] as number] === undefined)
        ? null
        : refusal
    if (basis !== undefined)
      this.#basis = { nowMs: basis.nowMs, partitions: basis.partitions, arrivedMs: clock.monotonicMs() }
    // No broker has stored a record under a name that is stale or had no basis.
    if (error === null || isStale || once.partitions === 0) this.#batch = null
    else batch.once = { ...once, isRetry: true }
    const isRoutine = isStale && !this.#wasStale
    this.#wasStale = isStale
    if (isRoutine) return
    if (error === null) {
      this.#progressMs = this.#retries.stopwatch.elapsedMs
      return this.#retries.succeeded()
    }
    if (isRetriable(error)) {
      this.#retries.failed(error)
      this.#timeOut()
      return this.#retries.backOff()
    }
    const refused = new Set(members.map(member => batch.calls[member] as Call).filter(call => !call.isDone))
    for (const call of refused) {
      if (refused.size === 1) fail(call, error)
      else call.isAlone = true
    }
  }

  /**
   * Retries the replacement jobs that are stored but have not cancelled the older job, and so were returned without an
   * offset. Their order is settled, so each retry runs alongside later requests, and includes the other jobs with its
   * id that have no offset. Returns whether there were any.
   */
  #setAside({ once, records, calls, indexes }: Batch, unplaced: readonly number[], stored: readonly number[]): boolean {
    const { transport, name } = this.#deps
    const byId = Map.groupBy(unplaced, at => records[at]?.id)
    for (const replacement of stored) {
      const members = byId.get(records[replacement]?.id) ?? []
      const again = members.map(index => ({ ...(records[index] as OutgoingRecord), index }))
      const attempt = async () => {
        const { places, error } = await transport.add(name, again, { ...once, isRetry: true })
        if (error !== null) throw error
        for (const at of members) Object.assign(calls[at]?.places[indexes[at] as number] as AddedJob, places[0])
      }
      const finishing = this.#turns.run(() => retrying(this.#deps, attempt))
      const forget = () => this.#aside.delete(finishing)
      this.#aside.add(finishing)
      finishing.then(forget, forget)
      for (const at of members) {
        const call = calls[at] as Call
        call.aside ??= []
        call.aside.push(finishing)
        written(call, indexes[at] as number, { partition: -1, offset: -1 }, at === replacement)
      }
    }
    return stored.length > 0
  }

  #timeOut(): void {
    for (let at = this.#first; at < this.#calls.length; at++) {
      const call = this.#calls[at] as Call
      if (!this.#retries.isOverdue(Math.max(call.sinceMs, this.#progressMs))) return
      if (!call.isDone) fail(call, this.#retries.timeoutError())
    }
  }

  #dropDone(): void {
    while (this.#calls[this.#first]?.isDone === true) this.#first++
    if (this.#first * 2 < this.#calls.length) return
    this.#calls = this.#calls.slice(this.#first)
    this.#first = 0
  }
}

/** Returns the positions of the records that the batch's next attempt sends. */
function unwrittenOf({ calls, indexes }: Batch): number[] {
  const members: number[] = []
  for (const [at, call] of calls.entries()) {
    if (call.isDone || call.places[indexes[at] as number] !== undefined) continue
    const last = calls[members.at(-1) ?? at] as Call
    if (last.isAlone && last !== call) break
    members.push(at)
  }
  return members
}

function written(call: Call, index: number, { partition, offset }: Added, isStored: boolean | null): void {
  call.places[index] = Object.defineProperty({ partition, offset }, 'isStored', { value: isStored }) as AddedJob
  while (call.places[call.next] !== undefined) call.next++
  if (call.isDone || call.next < call.records.length) return
  call.isDone = true
  call.outcome.resolve(call.aside === null ? call.places : Promise.all(call.aside).then(() => call.places))
}

function fail(call: Call, error: unknown): void {
  call.isDone = true
  call.outcome.reject(error)
}

function sizeOf({ key, value, headers, id }: OutgoingRecord): number {
  let size = (key?.length ?? 0) + value.length + (id?.length ?? 0)
  for (const [name, bytes] of headers) size += name.length + (bytes?.length ?? 0) + 64
  return size
}
