/** One attempt at a task: decodes its records, and calls the program's handler in their trace. */
import type { Timer } from '../../../io/clock.ts'
import { isTracing, runInSpan, runInTrace } from '../../shared/tracing.ts'
import type { BatchHandler, Delivery, Handler, RecordPlace, Transaction } from '../api/types.ts'
import type { AnyRecord } from '../core/topic-format.ts'
import { mapInOrder } from '../core/waits.ts'
import type { ConsumeSettings } from './options.ts'
import type { PartitionWork, Task } from './partition-work.ts'

export type AnyHandler = Handler<unknown, unknown> | BatchHandler<unknown, unknown>

export class RunningAttempt {
  readonly work: PartitionWork
  readonly task: Task
  timer: Timer | null = null
  /** False until the handler is called. An error before that comes from a codec or the schema. */
  isDecoded = false
  isOver = false
  /** Its transaction has aborted because a topic takes no records, which says nothing about this task. */
  isOutputAtFault = false
  /** It has outlasted its transaction. */
  isOverdue = false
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

  abort(reason: unknown): void {
    this.#controller ??= new AbortController()
    this.#controller.abort(reason)
  }

  /** Returns what the handler does, or a promise for it. */
  run(handler: AnyHandler, settings: ConsumeSettings, tx?: Transaction): unknown {
    this.tx = tx
    const { work, task } = this
    const { format, cursor } = work
    const decoded: AnyRecord[] = []
    const call = () => this.#call(handler, settings, decoded)
    // A batch ends before a record that cannot be decoded, which then fails alone.
    const onFailure = (error: unknown) => {
      if (!this.isOver) work.cut(task, Math.max(decoded.length, 1))
      if (decoded.length === 0) throw error
      return call()
    }
    try {
      const decoding = mapInOrder(task.records, record => format.decode(record, cursor.partition), decoded)
      if (decoding instanceof Promise) return decoding.then(call, onFailure)
    } catch (error) {
      return onFailure(error)
    }
    return call()
  }

  #call(handler: AnyHandler, { size, group }: ConsumeSettings, records: readonly AnyRecord[]): unknown {
    if (this.isOver) return undefined
    this.isDecoded = true
    const first = records[0] as AnyRecord
    const { topic, partition, offset, headers } = first
    const call = () => {
      if (size === null) return (handler as Handler<unknown, unknown>)(new DeliveredRecord(first, this))
      const batch = {
        topic,
        partition,
        attempt: this.task.attempts,
        signal: this.signal,
        ...(this.tx && { tx: this.tx }),
      }
      return (handler as BatchHandler<unknown, unknown>)(records, batch)
    }
    if (!isTracing()) return call()
    const attributes = {
      'messaging.system': 'kafka',
      'messaging.operation.name': 'process',
      'messaging.operation.type': 'process',
      'messaging.destination.name': topic,
      'messaging.destination.partition.id': String(partition),
      'messaging.consumer.group.name': group,
      ...(size === null ? { 'messaging.kafka.offset': offset } : { 'messaging.batch.message_count': records.length }),
    }
    // The records of a batch belong to many traces, so its span has no parent.
    const texts = size === null ? headers.map(([name, value]) => [name, value?.toString() ?? null]) : []
    const inSpan = () => runInSpan(`process ${topic}`, { kind: 4, attributes }, async () => call())
    return runInTrace({ headers: Object.fromEntries(texts) }, inSpan)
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
  readonly #running: RunningAttempt

  /** Each record has this getter as its own property, so that `{ ...record }` copies the signal. */
  static readonly #signal = {
    enumerable: true,
    get(this: DeliveredRecord) {
      return this.#running.signal
    },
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
    Object.defineProperty(this, 'signal', DeliveredRecord.#signal)
    if (running.tx !== undefined) this.tx = running.tx
  }
}
