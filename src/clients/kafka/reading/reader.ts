/** `read()`: a topic as an async iterator, without a group. */
import { TidelogError } from '../../../base/errors.ts'
import { onAbort } from '../../../base/on-abort.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { checkOptions, oneOf, usageError, wholeNumber } from '../../shared/arguments.ts'
import { KafkaError } from '../api/errors.ts'
import type { Position, Reading, ReadOptions, TopicPartition } from '../api/types.ts'
import type { Cluster } from '../connections/cluster.ts'
import { checkedPosition, checkSignal, isDate } from '../core/arguments.ts'
import { closedError, isPassing, placeText, type Reporter, timedOut } from '../core/failures.ts'
import { attributesOf, currentMetrics } from '../core/metrics.ts'
import { Milestone } from '../core/milestone.ts'
import type { AnyRecord, TopicFormat } from '../core/topic-format.ts'
import { Alarm, sliceMs } from '../core/waits.ts'
import { Cursor } from './cursor.ts'
import { Fetcher } from './fetcher.ts'

export interface ReaderDeps {
  readonly cluster: Cluster
  readonly reporter: Reporter
  /** Aborts when the client is closed. */
  readonly closed: AbortSignal
  /** The transaction in whose callback the caller runs. */
  callersTransaction?(): OwnTransaction | null
}

interface OwnTransaction {
  readonly hasOpenCalls: boolean
  storedIn(partition: TopicPartition): readonly { readonly start: number; readonly end: number }[]
}

/** A new topic takes a moment to reach all brokers. */
const missingMsMax = 3000
/** How often a read that waits inside a transaction checks whether that one is the cause. */
const ownCheckMs = 20

/** Checks the options at once. The reading begins with the iteration, or with the first use of one of its promises. */
export function readTopic(deps: ReaderDeps, format: TopicFormat, options: ReadOptions): Reading<unknown, unknown> {
  const reader = new Reader(deps, format.name, planOf(options))
  const records = iterate(deps, format, reader)
  const end = records.return.bind(records)
  return Object.defineProperties(records as Reading<unknown, unknown>, {
    ready: { get: () => reader.ready() },
    caughtUp: { get: () => reader.caughtUp() },
    // A generator that has not begun skips its `finally`.
    return: { value: () => end().finally(() => reader.close()), writable: true, configurable: true },
  })
}

function planOf(options: ReadOptions): Plan {
  checkOptions(options, ['partition', 'from', 'until', 'isolation', 'signal'], 'read()')
  const { partition, from = 'earliest', until = 'end', isolation = 'committed', signal } = options
  const isForEach = Object.prototype.toString.call(from) === '[object Object]'
  const starts = Object.entries(isForEach ? from : {}).map(([key, start]) => {
    if (!/^\d{1,9}$/.test(key)) throw usageError(`The keys of from must be partitions, as in { 0: 1500 }, not ${key}.`)
    return [Number(key), checkedPosition(`from[${key}]`, start)] as const
  })
  return {
    partitions:
      partition === undefined ? null : [partition].flat().map(one => wholeNumber('partition', one, 0, 2 ** 31 - 1)),
    from: isForEach ? 'earliest' : checkedPosition('from', from as Position),
    starts: new Map(starts),
    until: oneOf('until', until, ['end', 'never']),
    isolation: oneOf('isolation', isolation, ['committed', 'uncommitted']),
    signal: checkSignal(signal),
  }
}

interface Plan {
  readonly partitions: readonly number[] | null
  readonly from: Position
  /** These replace `from`. */
  readonly starts: ReadonlyMap<number, Position>
  readonly until: 'end' | 'never'
  readonly isolation: 'committed' | 'uncommitted'
  readonly signal: AbortSignal | undefined
}

async function* iterate(deps: ReaderDeps, format: TopicFormat, reader: Reader): AsyncGenerator<AnyRecord, void> {
  const { host } = deps.cluster
  reader.begin()
  let sliceEndMs = 0
  try {
    for (let batch = await reader.next(); batch !== null; batch = await reader.next()) {
      const { partition, stopAt } = batch.cursor
      const metrics = currentMetrics()
      for (const record of batch.records) {
        if (host.clock.monotonicMs() > sliceEndMs) {
          await new Promise<void>(resolve => host.soon(resolve))
          sliceEndMs = host.clock.monotonicMs() + sliceMs
        }
        if (reader.isOver() || record.offset >= (stopAt as number)) break
        metrics?.consumed.add(1, attributesOf('receive', batch.cursor))
        yield format.decode(record, partition)
      }
    }
  } catch (error) {
    reader.close(error)
    throw error
  } finally {
    reader.close()
  }
}

class Reader {
  readonly #deps: ReaderDeps
  readonly #topic: string
  readonly #plan: Plan
  readonly #fetcher: Fetcher
  readonly #alarm: Alarm
  readonly #ready = new Milestone()
  readonly #caughtUp = new Milestone()
  #state: 'new' | 'begun' | 'closed' = 'new'
  #unsubscribes: (() => void)[] = []
  /** Set once the program waits for `ready`. It ends the deadline, and lets the process exit. */
  #endWaiting: (() => void) | null = null
  /** The first cursors that still await their offsets. */
  readonly #unplaced = new Set<Cursor>()
  /** Once the program waits for `caughtUp`: the cursors that are behind, each with one that only looks up its end. */
  #behind: Map<Cursor, Cursor> | null = null
  /** The transaction in whose callback a read to the end of committed records has begun. */
  #own: OwnTransaction | null = null
  /** The cursors that have more to deliver. Null until the partitions are known. */
  #open: Set<Cursor> | null = null
  #count = 0
  /** Set while the metadata lacks a partition that the read has named. */
  #lacking: KafkaError | null = null
  /** The cursors that may have something to take, in turn. */
  readonly #changed = new Set<Cursor>()
  #failure: TidelogError | null = null
  #lastError: TidelogError | null = null
  #wake: (() => void) | null = null

  constructor(deps: ReaderDeps, topic: string, plan: Plan) {
    const { cluster, reporter } = deps
    this.#deps = deps
    this.#topic = topic
    this.#plan = plan
    this.#alarm = new Alarm(cluster.host.clock, () => this.#wake?.())
    this.#fetcher = new Fetcher(cluster, reporter, plan.isolation, {
      onMetadata: (_, { leaders }) => this.#onPartitions(leaders.length),
      onChange: cursor => {
        if (cursor.start === null && this.#unplaced.delete(cursor)) this.#checkReady()
        if (this.#open?.has(cursor)) this.#changed.add(cursor)
        this.#wake?.()
      },
      onError: (error, lastedMs) => {
        this.#lastError = error
        if (!isPassing(error) || (error.code === 'NOT_FOUND' && lastedMs >= missingMsMax)) this.#fail(error)
        else if (this.#lacking !== null && lastedMs >= missingMsMax) this.#fail(this.#lacking)
      },
    })
  }

  begin(): void {
    if (this.#state !== 'new') return
    this.#state = 'begun'
    const { closed, callersTransaction } = this.#deps
    const { until, isolation, signal } = this.#plan
    if (until === 'end' && isolation === 'committed') this.#own = callersTransaction?.() ?? null
    // The loop's body may be busy, or may never ask for another record.
    const signals = signal === undefined ? [closed] : [closed, signal]
    this.#unsubscribes = signals.map(signal => onAbort(signal, () => this.close()))
    if (signals.some(signal => signal.aborted)) this.close()
    else this.#fetcher.watch(this.#topic)
  }

  ready(): Promise<void> {
    this.begin()
    if (this.#ready.isPending && this.#endWaiting === null) {
      const { host, settings } = this.#deps.cluster
      const release = host.keepAlive()
      const timer = host.clock.setTimer(settings.timeoutMs, () => this.#fail(this.#expiry()))
      this.#endWaiting = () => {
        timer.cancel()
        release()
      }
      this.#ready.promise.then(this.#endWaiting, this.#endWaiting)
    }
    return this.#ready.promise
  }

  caughtUp(): Promise<void> {
    this.begin()
    if (this.#plan.until === 'never' && this.#caughtUp.isPending && this.#behind === null) {
      this.#behind = new Map()
      for (const cursor of this.#open ?? []) this.#askForEnd(cursor)
    }
    return this.#caughtUp.promise
  }

  /** Whether the program's signal has ended an endless reading. Throws if it is cut short in any other way. */
  isOver(): boolean {
    const { signal, until } = this.#plan
    if (signal?.aborted) {
      if (until === 'never') return true
      throw this.#cancellation()
    }
    if (this.#deps.closed.aborted) throw closedError()
    return false
  }

  /** Null at the end. */
  async next(): Promise<{ cursor: Cursor; records: KafkaRecord[] } | null> {
    const { host, settings } = this.#deps.cluster
    const deadlineMs = host.clock.monotonicMs() + settings.timeoutMs
    while (!this.isOver()) {
      if (this.#behind !== null) this.#checkCaughtUp(this.#behind)
      for (const cursor of this.#changed) {
        this.#changed.delete(cursor)
        const records =
          cursor.taken.offset >= (cursor.stopAt as number) && cursor.isFinished ? null : this.#fetcher.take(cursor)
        if (records !== null) this.#changed.add(cursor)
        if (records !== null) return { cursor, records }
        if (cursor.isFinished) this.#open?.delete(cursor)
        else if (cursor.problem !== null) throw cursor.problem.error
      }
      if (this.#open?.size === 0) {
        this.#caughtUp.reach()
        return null
      }
      if (this.#failure !== null) throw this.#failure
      if (this.#own !== null) this.#stopAtOwn(this.#own)
      if (this.#changed.size > 0) continue
      // An endless read has no deadline once it has begun.
      if (this.#plan.until === 'end' || this.#open === null) {
        if (host.clock.monotonicMs() >= deadlineMs) throw this.#expiry()
        this.#alarm.setBy(deadlineMs)
      }
      const release = host.keepAlive()
      await new Promise<void>(resolve => (this.#wake = resolve))
      release()
    }
    return null
  }

  /** `error` is what ends the loop. */
  close(error?: unknown): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    if (this.#ready.isPending || this.#caughtUp.isPending)
      this.#miss(error ?? (this.#deps.closed.aborted ? closedError() : this.#cancellation()))
    for (const unsubscribe of this.#unsubscribes) unsubscribe()
    this.#alarm.clear()
    this.#fetcher.close()
    this.#wake?.()
  }

  #miss(error: unknown): void {
    this.#ready.miss(error)
    this.#caughtUp.miss(error)
  }

  #cancellation(): TidelogError {
    const { signal } = this.#plan
    if (!signal?.aborted) return new TidelogError('CANCELLED', `The program has ended the read of ${this.#topic}.`)
    return new TidelogError('CANCELLED', `The signal aborted the read of ${this.#topic} before its end.`, signal.reason)
  }

  #checkReady(): void {
    if (this.#unplaced.size === 0) this.#ready.reach()
  }

  /** The end in a fetch would not do: a new leader's may lack confirmed records. */
  #askForEnd(cursor: Cursor): void {
    const end = new Cursor(this.#deps.reporter, cursor.topic, cursor.partition, 'latest')
    end.stopAt = 'end'
    this.#behind?.set(cursor, end)
    this.#fetcher.add(end)
  }

  /** Call only between batches, when the loop has handled all that was taken. */
  #checkCaughtUp(behind: Map<Cursor, Cursor>): void {
    if (this.#open === null || !this.#caughtUp.isPending) return
    for (const [cursor, { stopAt }] of behind) {
      if (stopAt === 'end' || cursor.start !== null || cursor.taken.offset < stopAt) return
      // Its first fetch will find it out of range.
      if (cursor.taken.offset > stopAt && cursor.fetchedAtMs === null) return
      behind.delete(cursor)
    }
    this.#caughtUp.reach()
  }

  /** The caller's transaction ends only after the read. So the read ends before it, unless that would omit records. */
  #stopAtOwn(own: OwnTransaction): void {
    for (const cursor of this.#open ?? []) {
      const stored = cursor.awaitsTransaction ? own.storedIn(cursor) : []
      if (!stored.some(({ start }) => start === cursor.endOffset)) continue
      const { topic, partition } = cursor
      const offset = cursor.endOffset as number
      const stopAt = cursor.stopAt as number
      const count = stored.reduce((sum, { start, end }) => sum + Math.max(Math.min(end, stopAt) - start, 0), 0)
      if (offset + count === stopAt) {
        cursor.stopAt = offset
        this.#changed.add(cursor)
        this.#fetcher.wake()
      } else if (!own.hasOpenCalls || stored.some(({ end }) => end >= stopAt)) {
        const place = { topic, partition, offset }
        const problem = `The caller's own transaction is open at ${placeText(place)}, and hides later records of others.`
        throw new KafkaError('USAGE', `${problem} Read before the transaction produces to ${topic}.`, place)
      }
    }
    this.#alarm.setBy(this.#deps.cluster.host.clock.monotonicMs() + ownCheckMs)
  }

  #expiry(): KafkaError {
    const { settings, throttling } = this.#deps.cluster
    const topic = this.#topic
    const message = `Reading ${topic} made no progress for ${settings.timeoutMs} ms.`
    const held = this.#open?.values().find(cursor => cursor.awaitsTransaction && cursor.failures.last === null)
    if (held === undefined || this.#plan.isolation !== 'committed')
      return timedOut(message, throttling ?? this.#lastError, { topic })
    const place = { topic, partition: held.partition, offset: held.endOffset as number }
    return new KafkaError('TIMED_OUT', `${message} A transaction is still open at ${placeText(place)}.`, place)
  }

  #fail(error: TidelogError): void {
    this.#failure ??= error
    this.#miss(error)
    this.#fetcher.close()
    this.#wake?.()
  }

  #onPartitions(count: number): void {
    const { partitions, from, starts, until } = this.#plan
    const topic = this.#topic
    const isFirst = this.#open === null
    const missing = [...(partitions ?? []), ...(isFirst ? starts.keys() : [])].find(one => one >= count)
    const message = `The topic ${topic} has no partition ${missing}; it has ${count}.`
    // Later, the metadata may only be stale. But a topic can also come back smaller, with no new id to show that.
    this.#lacking = missing === undefined ? null : new KafkaError('NOT_FOUND', message, { topic })
    if (!isFirst && (partitions !== null || until === 'end')) return
    if (this.#lacking !== null) {
      this.#fail(this.#lacking)
      return
    }
    this.#open ??= new Set()
    const added = Array.from({ length: Math.max(count - this.#count, 0) }, (_, at) => this.#count + at)
    this.#count += added.length
    for (const partition of new Set(partitions ?? added)) {
      // All records of an added partition are newer than the start of the reading.
      const start = starts.get(partition) ?? (isFirst || isDate(from) ? from : 'earliest')
      const cursor = new Cursor(this.#deps.reporter, topic, partition, start)
      if (until === 'end') cursor.stopAt = 'end'
      this.#open.add(cursor)
      this.#fetcher.add(cursor)
      if (isFirst && cursor.start !== null) this.#unplaced.add(cursor)
      if (isFirst && this.#behind !== null) this.#askForEnd(cursor)
    }
    this.#checkReady()
    this.#wake?.()
  }
}
