/** Runs the tasks of one assignment within the limit on concurrency, and decides what becomes of those that fail. */
import { backoffMs } from '../../../base/backoff.ts'
import { TidelogError } from '../../../base/errors.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { errorText } from '../../shared/error-text.ts'
import { isInvalidRecordError, KafkaError } from '../api/errors.ts'
import type { Transaction } from '../api/types.ts'
import { Bag } from '../core/bag.ts'
import { messageOf, placeText, type Reporter } from '../core/failures.ts'
import type { EncodedRecord } from '../core/topic-format.ts'
import { coalesced, isThenable, pause, sliceMs, withDeadline } from '../core/waits.ts'
import type { OpenTransaction } from '../transactions/transaction.ts'
import { type AnyHandler, type CallDeps, RunningAttempt } from './attempt.ts'
import type { ExactlyOnce } from './exactly-once.ts'
import type { LateHandlers } from './late-handlers.ts'
import type { ConsumeSettings } from './options.ts'
import type { PartitionWork, Task } from './partition-work.ts'

export interface DispatcherDeps {
  readonly reporter: Reporter
  readonly settings: ConsumeSettings
  readonly handler: AnyHandler
  readonly isPaused: () => boolean
  /** False while the member's session is in doubt. Call `dispatch` when that has ended. */
  readonly mayStart: () => boolean
  readonly lateHandlers: LateHandlers
  /** Once it has aborted, only `drain` starts further handlers. */
  readonly ending: AbortSignal
  /** Resolves when the broker has confirmed the record. */
  readonly produce: (topic: string, record: EncodedRecord, via: AbortSignal | OpenTransaction) => Promise<unknown>
  /** The program's view of a transaction. */
  readonly expose: (transaction: OpenTransaction) => Transaction
  readonly exactlyOnce: ExactlyOnce | null
  /** The partition has no task to run. */
  readonly onIdle: (work: PartitionWork) => void
  /** A position may have moved. */
  readonly onProgress: () => void
}

const backoffLimitsMs = { first: 100, max: 30_000 }
/** The names that Kafka gives to the headers of a share group's dead letters. */
const letterPrefix = '__dlq.errors.'
/** Aborts the transaction of a postponed task. */
const postponement = new TidelogError('CANCELLED', 'The handler has postponed its record.')

export class Dispatcher {
  readonly #deps: DispatcherDeps
  readonly #callDeps: CallDeps
  /** The partitions that may have a task to run, in turn. */
  readonly #line: PartitionWork[] = []
  readonly #handling = new Bag<RunningAttempt>()
  /** The attempts to write a dead letter. They take no slot from the handlers. */
  readonly #writing = new Bag<RunningAttempt>()
  /** The tasks that wait for a late handler. */
  readonly #held: { readonly work: PartitionWork; readonly task: Task }[] = []
  readonly #continueSoon: () => void
  #checkDrained: (() => void) | null = null
  #isDispatching = false
  #sliceEndMs = 0

  constructor(deps: DispatcherDeps) {
    const { host } = deps.reporter
    this.#deps = deps
    this.#callDeps = { handler: deps.handler, settings: deps.settings, clock: host.clock }
    this.#continueSoon = coalesced(host, () => {
      if (!deps.mayStart()) return
      this.#sliceEndMs = host.clock.monotonicMs() + sliceMs
      this.dispatch()
    })
    deps.lateHandlers.onRelease = () => {
      for (const { work, task } of this.#held.splice(0)) {
        if (!task.isDone) work.retry(task)
        this.#list(work)
      }
      this.dispatch()
    }
  }

  start(works: readonly PartitionWork[]): void {
    for (const work of works) {
      work.state = 'running'
      this.#list(work)
    }
    this.dispatch()
  }

  /** Call when a partition may have a task to run. */
  offer(work: PartitionWork): void {
    this.#list(work)
    this.dispatch()
  }

  /** Lets these partitions' running handlers end, and those in the gaps between them. When the signal aborts, so do they. */
  async drain(works: readonly PartitionWork[], limit: AbortSignal): Promise<void> {
    const { reporter, isPaused } = this.#deps
    const { clock } = reporter.host
    const drained = new AbortController()
    this.#checkDrained = () => {
      if (works.every(work => work.running === 0 && (isPaused() || !work.hasGap))) drained.abort()
    }
    if (!limit.aborted) {
      for (const work of works) {
        work.state = 'draining'
        work.cancelBackoffs()
        this.#list(work)
      }
      this.dispatch()
    }
    await withDeadline(clock, Number.POSITIVE_INFINITY, [limit, drained.signal], any =>
      pause(clock, Number.POSITIVE_INFINITY, any),
    )
    this.#checkDrained = null
    const message = 'The consumer gives up the partition, and the time for running handlers is over.'
    this.abort(works, new TidelogError('CANCELLED', message))
  }

  /** Aborts these partitions' handlers, and starts no more of them. */
  abort(works: readonly PartitionWork[], reason: unknown): void {
    for (const work of works) {
      work.state = 'closed'
      work.cancelBackoffs()
    }
    for (const attempt of [...this.#handling, ...this.#writing]) {
      if (attempt.work.state !== 'closed') continue
      this.#deps.lateHandlers.add(attempt)
      this.#end(attempt)
      attempt.abort(reason)
    }
    this.dispatch()
  }

  dispatch(): void {
    if (this.#isDispatching) return
    const { reporter, settings, isPaused, onIdle, ending, lateHandlers } = this.#deps
    this.#isDispatching = true
    while (this.#line.length > 0 && this.#handling.size + lateHandlers.size < settings.concurrency && !isPaused()) {
      const nowMs = reporter.host.clock.monotonicMs()
      // Handlers that never wait for I/O would keep the heartbeats from running.
      if (nowMs > this.#sliceEndMs) {
        this.#isDispatching = false
        this.#continueSoon()
        return
      }
      const work = this.#line.shift() as PartitionWork
      work.isListed = false
      const isRunning = work.state === 'running' && !ending.aborted
      if (!isRunning && work.state !== 'draining') continue
      const task = isRunning ? work.next() : work.nextInGap()
      if (task === null) {
        onIdle(work)
        continue
      }
      this.#list(work)
      if (lateHandlers.holds(work, task)) this.#held.push({ work, task })
      else this.#start(new RunningAttempt(work, task, nowMs))
    }
    this.#isDispatching = false
    this.#checkDrained?.()
  }

  #list(work: PartitionWork): void {
    if (!work.isListed) this.#line.push(work)
    work.isListed = true
  }

  #start(attempt: RunningAttempt): void {
    const { exactlyOnce } = this.#deps
    const { work, task } = attempt
    work.running++
    if (task.dead !== null) {
      this.#writeDeadLetter(attempt, task.dead.error)
      return
    }
    this.#handling.add(attempt)
    task.attempts++
    try {
      const result = exactlyOnce === null ? this.#runHandler(attempt) : this.#runInTransaction(exactlyOnce, attempt)
      if (!isThenable(result)) this.#onSuccess(attempt)
      else
        result.then(
          () => this.#onSuccess(attempt),
          error => this.#onRejection(attempt, error),
        )
    } catch (error) {
      this.#onFailure(attempt, error)
    }
  }

  #runInTransaction(exactlyOnce: ExactlyOnce, attempt: RunningAttempt) {
    const { reporter, expose } = this.#deps
    return exactlyOnce.runAttempt(attempt, async transaction => {
      attempt.startedMs = reporter.host.clock.monotonicMs()
      await this.#runHandler(attempt, expose(transaction))
      // The time of the transaction itself is not the handler's.
      attempt.timer?.cancel()
      if (attempt.postponedMs !== null) throw postponement
    })
  }

  #runHandler(attempt: RunningAttempt, tx?: Transaction): unknown {
    const { reporter, settings } = this.#deps
    if (settings.timeoutMs !== null) {
      attempt.timer = reporter.host.clock.setTimer(settings.timeoutMs, () => {
        const { place } = attempt
        const message = `The handler for ${placeText(place)} did not end within ${settings.timeoutMs} ms.`
        const error = new KafkaError('TIMED_OUT', message, place)
        attempt.abort(error)
        this.#onFailure(attempt, error)
      })
    }
    attempt.result = attempt.run(this.#callDeps, tx)
    return attempt.result
  }

  #onRejection(attempt: RunningAttempt, error: unknown): void {
    // A transaction that fails does not wait for its handler.
    if (attempt.tx !== undefined && !attempt.isOver && !attempt.isOverdue) this.#deps.lateHandlers.add(attempt)
    if (error === postponement) this.#onSuccess(attempt)
    else if (attempt.isOutputAtFault) this.#onWriteFailure(attempt, error as TidelogError)
    else this.#onFailure(attempt, error)
  }

  /** Frees the attempt's slot. Returns whether its outcome counts. */
  #end(attempt: RunningAttempt): boolean {
    if (attempt.isOver) return false
    attempt.isOver = true
    attempt.timer?.cancel()
    attempt.work.running--
    if (!this.#handling.delete(attempt)) this.#writing.delete(attempt)
    this.#list(attempt.work)
    return !attempt.task.isDone
  }

  #onSuccess(attempt: RunningAttempt): void {
    if (!this.#end(attempt)) {
      if (this.#deps.exactlyOnce !== null) this.#deps.onProgress()
    } else if (attempt.postponedMs === null) this.#finish(attempt)
    else {
      attempt.task.attempts--
      attempt.task.wasPostponed = true
      this.#backOff(attempt, attempt.postponedMs)
    }
    this.dispatch()
  }

  #finish({ work, task }: RunningAttempt): void {
    work.finish(task)
    this.#deps.onProgress()
  }

  #onFailure(attempt: RunningAttempt, error: unknown): void {
    const { work, task } = attempt
    const { reporter, settings } = this.#deps
    if (this.#end(attempt)) {
      const isInvalid = attempt.isDecoded
        ? isInvalidRecordError(error)
        : error instanceof KafkaError && error.code === 'INVALID_RECORD'
      task.failingSinceMs ??= reporter.host.clock.nowMs()
      const isFinal = isInvalid || task.attempts >= settings.attempts
      const mustWait = settings.deadLetters === null && !settings.skipFailed
      if (!isFinal || mustWait) this.#retryLater(attempt, error)
      else if (task.records.length > 1) work.isolate(task)
      else if (settings.skipFailed) this.#finish(attempt)
      else {
        task.dead = { error }
        work.retry(task)
      }
      reporter.report(isInvalid && !attempt.isDecoded && mustWait ? waiting(error as KafkaError) : error, attempt.place)
    }
    this.dispatch()
  }

  #retryLater(attempt: RunningAttempt, error: unknown): void {
    const { task } = attempt
    const { reporter, settings } = this.#deps
    let waitMs = backoffMs(task.attempts - 1, backoffLimitsMs.first, backoffLimitsMs.max)
    try {
      const chosen = settings.backoff?.({ ...attempt.place, attempt: task.attempts }, error)
      if (Number.isFinite(chosen)) waitMs = Math.max(chosen as number, 0)
    } catch (thrown) {
      reporter.report(thrown)
    }
    if (!task.isDone) this.#backOff(attempt, waitMs)
  }

  #backOff({ work, task, isOverdue }: RunningAttempt, waitMs: number): void {
    // The whole batch might never fit into a transaction.
    if (isOverdue) work.cut(task, Math.ceil(task.records.length / 2))
    task.backoff = this.#deps.reporter.host.clock.setTimer(waitMs, () => {
      work.retry(task)
      this.offer(work)
    })
    if (work.state !== 'running') task.backoff.cancel()
  }

  /** The record counts as handled only when the broker has confirmed its dead letter. Until then it is retried. */
  #writeDeadLetter(attempt: RunningAttempt, cause: unknown): void {
    const { reporter, settings, produce, exactlyOnce } = this.#deps
    const { task } = attempt
    const { place } = attempt
    const { key, value, headers } = task.records[0] as KafkaRecord
    const facts = { ...place, group: settings.group, 'delivery.count': task.attempts, message: errorText(cause, false) }
    const letter: EncodedRecord = {
      key,
      value,
      headers: [
        ...headers.map(header => [header.key, header.value] as const),
        ...Object.entries(facts).map(([name, fact]) => [letterPrefix + name, String(fact)] as const),
      ],
      timestampMs: Math.floor(reporter.host.clock.nowMs()),
      partition: undefined,
    }
    this.#writing.add(attempt)
    const write = (via: AbortSignal | OpenTransaction) => produce(settings.deadLetters as string, letter, via)
    const writing = exactlyOnce === null ? write(attempt.signal) : exactlyOnce.runAttempt(attempt, write)
    writing.then(
      () => this.#onSuccess(attempt),
      error => this.#onWriteFailure(attempt, error),
    )
  }

  /** The task waits for a topic, however long that takes, and uses up none of its attempts. */
  #onWriteFailure(attempt: RunningAttempt, error: TidelogError): void {
    const { task } = attempt
    const { reporter } = this.#deps
    if (this.#end(attempt)) {
      const { place } = attempt
      if (task.dead === null) task.attempts--
      task.failingSinceMs ??= reporter.host.clock.nowMs()
      this.#backOff(attempt, backoffMs(task.writeFailures++, 10 * backoffLimitsMs.first, backoffLimitsMs.max))
      const what = task.dead === null ? 'output' : 'dead letter'
      const message = `The record at ${placeText(place)} waits for its ${what}. ${messageOf(error)}`
      reporter.report(new KafkaError(error.code, message, { ...place, cause: error }), place)
    }
    this.dispatch()
  }
}

const waiting = (error: KafkaError) =>
  new KafkaError(error.code, `${error.message} The record waits; to pass it, set deadLetters or skipFailed.`, error)
