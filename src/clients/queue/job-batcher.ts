/**
 * Sends the jobs that a program adds to a queue. One request is in flight at a time, and jobs that are added meanwhile
 * share the next request. That also keeps jobs in the order of the `add` calls, across retries.
 *
 * Each request has an id (`once`), by which the broker recognizes its retries. So a retry includes no new jobs, and no
 * new request begins until all jobs of the last one are written or their calls have failed.
 */
import { randomBytes } from 'node:crypto'
import { nextIteration } from '../../platform/real-time.ts'
import { CallLimiter, type QueueDeps, RetryBackoff, retryCall } from './retries.ts'
import { noteHook, runningHooks } from './running-hooks.ts'
import {
  type Added,
  type AddedJob,
  type AddOutcome,
  type AddRequestId,
  isRetriable,
  type OutgoingRecord,
  type RequestIdBasis,
} from './transport.ts'

/** One call of `add`. */
interface AddCall {
  readonly records: readonly OutgoingRecord[]
  /** The partition and offset of each record that is written. */
  readonly positions: AddedJob[]
  readonly sinceMs: number
  readonly outcome: PromiseWithResolvers<AddedJob[]>
  /** The retries of this call's replacement jobs that are stored, but have not yet cancelled the older jobs. */
  replacementRetries: Promise<void>[] | null
  /** The records before this index are written. */
  next: number
  /**
   * Whether this `add` call is retried in a request of its own. Set when the broker refused a shared request, perhaps
   * because of another call's record.
   */
  needsOwnRequest: boolean
  isDone: boolean
}

/** The records of one request. */
interface AddBatch {
  once: AddRequestId
  readonly records: OutgoingRecord[]
  /** For each record, the call that it belongs to and its index within that call. */
  readonly calls: AddCall[]
  readonly indexes: number[]
}

const batchRecordsMax = 2_000
/**
 * The limit on the records in one batch, in characters of strings plus bytes of buffers. As base64 they still fit into
 * one HTTP request.
 */
const batchSizeMax = 700_000

export class JobBatcher {
  readonly #deps: QueueDeps
  readonly #backoff: RetryBackoff
  /** The pending `add` calls, oldest first. Those before `#firstPendingCall` are done. */
  #calls: AddCall[] = []
  #firstPendingCall = 0
  #sending: Promise<void> | null = null
  /**
   * When a request last succeeded. Timeouts count from here, so a queued call does not time out while earlier calls
   * make progress.
   */
  #lastSuccessMs = Number.NEGATIVE_INFINITY
  readonly #clientId = randomBytes(16).toString('base64url')
  #sequence = 0
  /** The broker's latest time and partition count, and when they arrived by the monotonic clock. */
  #requestIdBasis: RequestIdBasis & { readonly arrivedMs: number } = { nowMs: 0, partitions: 0, arrivedMs: 0 }
  /** The current request. Some of its records may already be written. */
  #batch: AddBatch | null = null
  #lastRequestIdWasStale = false
  readonly #replacementRetries = new Set<Promise<void>>()
  readonly #limiter = new CallLimiter()

  constructor(deps: QueueDeps) {
    this.#deps = deps
    this.#backoff = new RetryBackoff(deps)
  }

  add(records: readonly OutgoingRecord[]): Promise<AddedJob[]> {
    if (records.length === 0) return Promise.resolve([])
    const outcome = Promise.withResolvers<AddedJob[]>()
    const sinceMs = this.#backoff.stopwatch.elapsedMs
    this.#calls.push({
      records,
      positions: [],
      sinceMs,
      outcome,
      replacementRetries: null,
      next: 0,
      needsOwnRequest: false,
      isDone: false,
    })
    this.#sending ??= this.#sendAll()
    // Make a test's clock wait for this add, because it may come from a hook that does not await it.
    if (runningHooks.size > 0 && !runningHooks.has(this.#sending)) noteHook(this.#sending)
    return outcome.promise
  }

  get isBusy(): boolean {
    return this.#sending !== null || this.#replacementRetries.size > 0
  }

  /** Returns the promises of the `add` calls whose jobs are not all stored yet. */
  pending(): Promise<unknown>[] {
    return this.#calls.filter(call => !call.isDone).map(call => call.outcome.promise)
  }

  /** Resolves when every call has succeeded or failed. */
  async drained(): Promise<void> {
    await this.#sending
    await Promise.allSettled(this.#replacementRetries)
  }

  async #sendAll(): Promise<void> {
    this.#backoff.stopwatch.start(() => this.#failOverdueCalls())
    do {
      // Yield, so that callers whose `add` has just resolved can add their next jobs to this batch.
      await nextIteration()
      if (this.#batch === null || unwrittenIndexesOf(this.#batch).length === 0) this.#batch = this.#nextBatch()
      await this.#send(this.#batch)
      this.#removeDoneCalls()
    } while (this.#firstPendingCall < this.#calls.length)
    this.#backoff.stopwatch.pause()
    this.#batch = null
    this.#sending = null
  }

  #nextBatch(): AddBatch {
    const { nowMs, partitions, arrivedMs } = this.#requestIdBasis
    const sinceMs = Math.floor(nowMs + this.#deps.clock.monotonicMs() - arrivedMs)
    const once = { client: this.#clientId, sequence: this.#sequence++, sinceMs, partitions, isRetry: false }
    const batch: AddBatch = { once, records: [], calls: [], indexes: [] }
    const hasRuleById = new Map<string, boolean>()
    let size = 0
    for (let at = this.#firstPendingCall; at < this.#calls.length; at++) {
      const call = this.#calls[at] as AddCall
      if (call.isDone) continue
      for (let index = call.next; index < call.records.length; index++) {
        if (call.positions[index] !== undefined) continue
        const record = call.records[index] as OutgoingRecord
        size += sizeOf(record)
        if (batch.records.length === batchRecordsMax || (size > batchSizeMax && batch.records.length > 0)) return batch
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
      if (call.needsOwnRequest) break
    }
    return batch
  }

  async #send(batch: AddBatch): Promise<void> {
    const { transport, name, clock } = this.#deps
    const { once } = batch
    const batchIndexes = unwrittenIndexesOf(batch)
    if (batchIndexes.length === 0) return
    const isWhole = batchIndexes.length === batch.records.length
    const records = isWhole
      ? batch.records
      : batchIndexes.map(index => ({ ...(batch.records[index] as OutgoingRecord), index }))
    const {
      positions,
      stored,
      error: responseError,
      basis,
      isStale = false,
    } = await transport.add(name, records, once).catch((error): AddOutcome => ({ positions: [], error }))
    for (const [at, position] of positions.entries()) {
      const batchIndex = batchIndexes[at] as number
      const isStored = records[at]?.id === undefined || stored?.[at] === true
      if (position !== null)
        markWritten(batch.calls[batchIndex] as AddCall, batch.indexes[batchIndex] as number, position, isStored)
    }
    const hasReplacementRetries =
      isRetriable(responseError) &&
      this.#retryCancellingReplacedJobs(
        batch,
        batchIndexes.filter((_, at) => positions[at] === null && stored?.[at] != null),
        batchIndexes.filter((_, at) => positions[at] === null && stored?.[at] === true),
      )
    const error =
      hasReplacementRetries &&
      !batch.calls.some((call, at) => call.positions[batch.indexes[at] as number] === undefined)
        ? null
        : responseError
    if (basis !== undefined)
      this.#requestIdBasis = { nowMs: basis.nowMs, partitions: basis.partitions, arrivedMs: clock.monotonicMs() }
    // Begin a new request after a success, or if the request id was stale or had no basis: no broker has stored a
    // record under such an id. Otherwise retry with the same id.
    if (error === null || isStale || once.partitions === 0) this.#batch = null
    else batch.once = { ...once, isRetry: true }
    const isFirstStale = isStale && !this.#lastRequestIdWasStale
    this.#lastRequestIdWasStale = isStale
    if (isFirstStale) return
    if (error === null) {
      this.#lastSuccessMs = this.#backoff.stopwatch.elapsedMs
      return this.#backoff.succeeded()
    }
    if (isRetriable(error)) {
      this.#backoff.failed(error)
      this.#failOverdueCalls()
      return this.#backoff.backOff()
    }
    const refused = new Set(
      batchIndexes.map(batchIndex => batch.calls[batchIndex] as AddCall).filter(call => !call.isDone),
    )
    for (const call of refused) {
      if (refused.size === 1) failCall(call, error)
      else call.needsOwnRequest = true
    }
  }

  /**
   * Starts background retries for replacement jobs that are stored but have not cancelled the older job yet. The broker
   * returns those without an offset. Their order in the log is fixed, so each retry runs alongside later requests. It
   * includes the other jobs with the same id that have no offset. Returns whether any retry was started.
   */
  #retryCancellingReplacedJobs(
    { once, records, calls, indexes }: AddBatch,
    withoutOffset: readonly number[],
    stored: readonly number[],
  ): boolean {
    const { transport, name } = this.#deps
    const byId = Map.groupBy(withoutOffset, at => records[at]?.id)
    for (const replacement of stored) {
      const batchIndexes = byId.get(records[replacement]?.id) ?? []
      const retryRecords = batchIndexes.map(index => ({ ...(records[index] as OutgoingRecord), index }))
      const attempt = async () => {
        const { positions, error } = await transport.add(name, retryRecords, { ...once, isRetry: true })
        if (error !== null) throw error
        for (const at of batchIndexes)
          Object.assign(calls[at]?.positions[indexes[at] as number] as AddedJob, positions[0])
      }
      const retry = this.#limiter.run(() => retryCall(this.#deps, attempt))
      const forget = () => this.#replacementRetries.delete(retry)
      this.#replacementRetries.add(retry)
      retry.then(forget, forget)
      for (const at of batchIndexes) {
        const call = calls[at] as AddCall
        call.replacementRetries ??= []
        call.replacementRetries.push(retry)
        markWritten(call, indexes[at] as number, { partition: -1, offset: -1 }, at === replacement)
      }
    }
    return stored.length > 0
  }

  #failOverdueCalls(): void {
    for (let at = this.#firstPendingCall; at < this.#calls.length; at++) {
      const call = this.#calls[at] as AddCall
      if (!this.#backoff.isOverdue(Math.max(call.sinceMs, this.#lastSuccessMs))) return
      if (!call.isDone) failCall(call, this.#backoff.timeoutError())
    }
  }

  #removeDoneCalls(): void {
    while (this.#calls[this.#firstPendingCall]?.isDone === true) this.#firstPendingCall++
    if (this.#firstPendingCall * 2 < this.#calls.length) return
    this.#calls = this.#calls.slice(this.#firstPendingCall)
    this.#firstPendingCall = 0
  }
}

/** Returns the indexes, within the batch, of the records that its next attempt sends. */
function unwrittenIndexesOf({ calls, indexes }: AddBatch): number[] {
  const batchIndexes: number[] = []
  for (const [at, call] of calls.entries()) {
    if (call.isDone || call.positions[indexes[at] as number] !== undefined) continue
    const last = calls[batchIndexes.at(-1) ?? at] as AddCall
    if (last.needsOwnRequest && last !== call) break
    batchIndexes.push(at)
  }
  return batchIndexes
}

function markWritten(call: AddCall, index: number, { partition, offset }: Added, isStored: boolean): void {
  call.positions[index] = Object.defineProperty({ partition, offset }, 'isStored', { value: isStored }) as AddedJob
  while (call.positions[call.next] !== undefined) call.next++
  if (call.isDone || call.next < call.records.length) return
  call.isDone = true
  call.outcome.resolve(
    call.replacementRetries === null ? call.positions : Promise.all(call.replacementRetries).then(() => call.positions),
  )
}

function failCall(call: AddCall, error: unknown): void {
  call.isDone = true
  call.outcome.reject(error)
}

function sizeOf({ key, value, headers, id }: OutgoingRecord): number {
  let size = (key?.length ?? 0) + value.length + (id?.length ?? 0)
  for (const [name, bytes] of headers) size += name.length + (bytes?.length ?? 0) + 64
  return size
}
