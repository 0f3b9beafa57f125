/** `read()`: a topic as an async iterator, without a group. */
import { TidelogError } from '../../../base/errors.ts'
import { onAbort } from '../../../base/on-abort.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { checkOptions, oneOf, wholeNumber } from '../../shared/arguments.ts'
import { KafkaError } from '../api/errors.ts'
import type { Position, ReadOptions, TopicPartition } from '../api/types.ts'
import type { Cluster } from '../connections/cluster.ts'
import { checkedPosition, checkSignal } from '../core/arguments.ts'
import { closedError, isPassing, placeText, type Reporter, timedOut } from '../core/failures.ts'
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

/** Checks the options at once. The reading begins with the iteration. */
export function readTopic(
  deps: ReaderDeps,
  format: TopicFormat,
  options: ReadOptions,
): AsyncGenerator<AnyRecord, void> {
  checkOptions(options, ['partition', 'from', 'until', 'isolation', 'signal'], 'read()')
  const { partition, from = 'earliest', until = 'end', isolation = 'committed', signal } = options
  return iterate(deps, format, {
    partitions:
      partition === undefined ? null : [partition].flat().map(one => wholeNumber('partition', one, 0, 2 ** 31 - 1)),
    from: checkedPosition('from', from),
    until: oneOf('until', until, ['end', 'never']),
    isolation: oneOf('isolation', isolation, ['committed', 'uncommitted']),
    signal: checkSignal(signal),
  })
}

interface Plan {
  readonly partitions: readonly number[] | null
  readonly from: Position
  readonly until: 'end' | 'never'
  readonly isolation: 'committed' | 'uncommitted'
  readonly signal: AbortSignal | undefined
}

async function* iterate(deps: ReaderDeps, format: TopicFormat, plan: Plan): AsyncGenerator<AnyRecord, void> {
  const { host } = deps.cluster
  const reader = new Reader(deps, format.name, plan)
  let sliceEndMs = 0
  try {
    for (let batch = await reader.next(); batch !== null; batch = await reader.next()) {
      const { partition, stopAt } = batch.cursor
      for (const record of batch.records) {
        if (host.clock.monotonicMs() > sliceEndMs) {
          await new Promise<void>(resolve => host.soon(resolve))
          sliceEndMs = host.clock.monotonicMs() + sliceMs
        }
        if (reader.isOver() || record.offset >= (stopAt as number)) break
        yield format.decode(record, partition)
      }
    }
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
  readonly #unsubscribes: (() => void)[]
  /** The transaction in whose callback a read to the end of committed records has begun. */
  readonly #own: OwnTransaction | null
  /** The cursors that have more to deliver. Null until the partitions are known. */
  #open: Set<Cursor> | null = null
  #count = 0
  /** The cursors that may have something to take, in turn. */
  readonly #changed = new Set<Cursor>()
  #failure: TidelogError | null = null
  #lastError: TidelogError | null = null
  #wake: (() => void) | null = null

  constructor(deps: ReaderDeps, topic: string, plan: Plan) {
    const { cluster, reporter, closed } = deps
    this.#deps = deps
    this.#topic = topic
    this.#plan = plan
    this.#own = plan.until === 'end' && plan.isolation === 'committed' ? (deps.callersTransaction?.() ?? null) : null
    this.#alarm = new Alarm(cluster.host.clock, () => this.#wake?.())
    this.#fetcher = new Fetcher(cluster, reporter, plan.isolation, {
      onMetadata: (_, { leaders }) => this.#onPartitions(leaders.length),
      onChange: cursor => {
        this.#changed.add(cursor)
        this.#wake?.()
      },
      onError: (error, lastedMs) => {
        this.#lastError = error
        if (!isPassing(error) || (error.code === 'NOT_FOUND' && lastedMs >= missingMsMax)) this.#fail(error)
      },
    })
    // The loop's body may be busy, or may never ask for another record.
    const signals = plan.signal === undefined ? [closed] : [closed, plan.signal]
    this.#unsubscribes = signals.map(signal => onAbort(signal, () => this.close()))
    if (signals.some(signal => signal.aborted)) this.close()
    else this.#fetcher.watch(topic)
  }

  /** Whether the program's signal has ended an endless reading. Throws if it is cut short in any other way. */
  isOver(): boolean {
    const { signal, until } = this.#plan
    if (signal?.aborted) {
      if (until === 'never') return true
      throw new TidelogError(
        'CANCELLED',
        `The signal aborted the read of ${this.#topic} before its end.`,
        signal.reason,
      )
    }
    if (this.#deps.closed.aborted) throw closedError()
    return false
  }

  /** Null at the end. */
  async next(): Promise<{ cursor: Cursor; records: KafkaRecord[] } | null> {
    const { host, settings } = this.#deps.cluster
    const deadlineMs = host.clock.monotonicMs() + settings.timeoutMs
    while (!this.isOver()) {
      for (const cursor of this.#changed) {
        this.#changed.delete(cursor)
        const records =
          cursor.taken.offset >= (cursor.stopAt as number) && cursor.isFinished ? null : this.#fetcher.take(cursor)
        if (records !== null) this.#changed.add(cursor)
        if (records !== null) return { cursor, records }
        if (cursor.isFinished) this.#open?.delete(cursor)
        else if (cursor.problem !== null) throw cursor.problem.error
      }
      if (this.#open?.size === 0) return null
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

  close(): void {
    for (const unsubscribe of this.#unsubscribes) unsubscribe()
    this.#alarm.clear()
    this.#fetcher.close()
    this.#wake?.()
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
    this.#fetcher.close()
    this.#wake?.()
  }

  #onPartitions(count: number): void {
    const { partitions, from, until } = this.#plan
    const topic = this.#topic
    const isFirst = this.#open === null
    if (!isFirst && (partitions !== null || until === 'end')) return
    const missing = partitions?.find(partition => partition >= count)
    if (missing !== undefined) {
      this.#fail(
        new KafkaError('NOT_FOUND', `The topic ${topic} has no partition ${missing}; it has ${count}.`, { topic }),
      )
      return
    }
    this.#open ??= new Set()
    const added = Array.from({ length: Math.max(count - this.#count, 0) }, (_, at) => this.#count + at)
    this.#count += added.length
    for (const partition of new Set(partitions ?? added)) {
      // All records of an added partition are newer than the start of the reading.
      const cursor = new Cursor(
        this.#deps.reporter,
        topic,
        partition,
        isFirst || typeof from === 'object' ? from : 'earliest',
      )
      if (until === 'end') cursor.stopAt = 'end'
      this.#open.add(cursor)
      this.#fetcher.add(cursor)
    }
    this.#wake?.()
  }
}
