/** One attempt at a task: decodes its records, and calls the program's handler in their trace. */
import type { Clock, Timer } from '../../../io/clock.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { durationMs, usageError } from '../../shared/arguments.ts'
import { isTracing, runInSpan, runInTrace } from '../../shared/tracing.ts'
import type { BatchHandler, Delivery, Handler, RecordPlace, Transaction } from '../api/types.ts'
import { attributesOf, currentMetrics } from '../core/metrics.ts'
import type { AnyRecord } from '../core/topic-format.ts'
import { mapInOrder } from '../core/waits.ts'
import type { ConsumeSettings } from './options.ts'
import type { PartitionWork, Task } from './partition-work.ts'

export type AnyHandler = Handler<unknown, unknown> | BatchHandler<unknown, unknown>

export interface CallDeps {
  readonly handler: AnyHandler
  readonly settings: ConsumeSettings
  readonly clock: Clock
}

export class RunningAttempt {
  readonly work: PartitionWork
  readonly task: Task
  slot = -1
  timer: Timer | null = null
  /** False until the handler is called. An error before that comes from a codec or the schema. */
  isDecoded = false
  isOver = false
  /** Its transaction has aborted because a topic takes no records, which says nothing about this task. */
  isOutputAtFault = false
  /** It has outlasted its transaction. */
  isOverdue = false
  /** The delay that the handler has asked for. */
  postponedMs: number | null = null
  tx: Transaction | undefined
  /** What the handler has returned, and when it was called, in monotonic time. */
  result: unknown
  startedMs: number
  /** Made on first use, because it costs more than all else that the client does for a record. */
  #controller: AbortController | null = null

  constructor(work: PartitionWork, task: Task, nowMs: number) {
    this.work = work
    this.task = task
    this.startedMs = nowMs
  }

  get place(): RecordPlace {
    const { topic, partition } = this.work.cursor
    return { topic, partition, offset: this.task.offset }
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    return this.#controller.signal
  }

  get postpone(): (delayMs: number) => void {
    return delayMs => {
      if (this.isOver && !this.signal.aborted) throw usageError('Call postpone() before the handler returns.')
      this.postponedMs = durationMs('The delay of postpone()', delayMs)
    }
  }

  abort(reason: unknown): void {
    this.#controller ??= new AbortController()
    this.#controller.abort(reason)
  }

  /** Returns what the handler does, or a promise for it. */
  run(deps: CallDeps, tx?: Transaction): unknown {
    this.tx = tx
    const { format, cursor } = this.work
    const { records } = this.task
    if (records.length > 1) return this.#runBatch(deps)
    // Most tasks have one record, and collecting it in a list that grows would cost a tenth of their time.
    const record = format.decode(records[0] as KafkaRecord, cursor.partition)
    return record instanceof Promise ? record.then(one => this.#observe(deps, [one])) : this.#observe(deps, [record])
  }

  #runBatch(deps: CallDeps): unknown {
    const { format, cursor } = this.work
    const decoded: AnyRecord[] = []
    try {
      const decoding = mapInOrder(this.task.records, record => format.decode(record, cursor.partition), decoded)
      if (decoding instanceof Promise) {
        return decoding.then(
          () => this.#observe(deps, decoded),
          error => this.#onUndecodable(deps, decoded, error),
        )
      }
    } catch (error) {
      return this.#onUndecodable(deps, decoded, error)
    }
    return this.#observe(deps, decoded)
  }

  /** A batch ends before a record that cannot be decoded, which then fails alone. */
  #onUndecodable(deps: CallDeps, decoded: readonly AnyRecord[], error: unknown): unknown {
    if (!this.isOver) this.work.cut(this.task, Math.max(decoded.length, 1))
    if (decoded.length === 0) throw error
    return this.#observe(deps, decoded)
  }

  /** Calls the handler, with a span and metrics if the program collects those. */
  #observe(deps: CallDeps, records: readonly AnyRecord[]): unknown {
    if (this.isOver) return undefined
    this.isDecoded = true
    const metrics = currentMetrics()
    if (metrics === null && !isTracing()) return this.#call(deps, records)
    const { size, group } = deps.settings
    const { topic, offset, headers } = records[0] as AnyRecord
    const common = attributesOf('process', this.place, group)
    const call = () => this.#call(deps, records)
    const measured = metrics === null ? call : () => metrics.process(deps.clock, common, records.length, call)
    if (!isTracing()) return measured()
    const attributes = {
      ...common,
      ...(size === null ? { 'messaging.kafka.offset': offset } : { 'messaging.batch.message_count': records.length }),
    }
    // The records of a batch belong to many traces, so its span has no parent.
    const texts = size === null ? headers.map(([name, value]) => [name, value?.toString() ?? null]) : []
    const inSpan = () => runInSpan(`process ${topic}`, { kind: 4, attributes }, async () => measured())
    return runInTrace({ headers: Object.fromEntries(texts) }, inSpan)
  }

  #call({ handler, settings }: CallDeps, records: readonly AnyRecord[]): unknown {
    const first = records[0] as AnyRecord
    if (settings.size === null) return (handler as Handler<unknown, unknown>)(new DeliveredRecord(first, this))
    const { topic, partition } = first
    const { signal, postpone, tx } = this
    const batch = { topic, partition, attempt: this.task.attempts, signal, postpone, ...(tx && { tx }) }
    return (handler as BatchHandler<unknown, unknown>)(records, batch)
  }
}

class DeliveredRecord implements Delivery<unknown, unknown> {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly timestampMs: number
  readonly key: unknown
  readonly value: unknown
  readonly headers: AnyRecord['headers']
  readonly attempt: number
  declare readonly signal: AbortSignal
  declare readonly tx?: Transaction
  declare readonly __defineGetter__: (name: string, getter: () => unknown) => void
  readonly #running: RunningAttempt

  /** Each record has this getter as its own property, so that `{ ...record }` copies the signal. */
  static readonly #signal = function (this: DeliveredRecord) {
    return this.#running.signal
  }

  constructor(record: AnyRecord, running: RunningAttempt) {
    this.topic = record.topic
    this.partition = record.partition
    this.offset = record.offset
    this.timestampMs = record.timestampMs
    this.key = record.key
    this.value = record.value
    this.headers = record.headers
    this.attempt = running.task.attempts
    this.#running = running
    // It takes half the time of `Object.defineProperty`.
    this.__defineGetter__('signal', DeliveredRecord.#signal)
    if (running.tx !== undefined) this.tx = running.tx
  }

  /** Not its own property, because `structuredClone` and `postMessage` refuse a function. */
  get postpone(): (delayMs: number) => void {
    return this.#running.postpone
  }
}
