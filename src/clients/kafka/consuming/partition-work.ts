/**
 * The records of one assigned partition, from its cursor to its commit. It decides which may run, and runs none itself.
 *
 * The window holds the tasks from the oldest unfinished one on, in the order of their offsets. The position is that of
 * its first task, so a commit never passes a record that has not been handled.
 */
import type { Timer } from '../../../io/clock.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import type { Position } from '../api/types.ts'
import type { TopicMetadata } from '../connections/cluster.ts'
import type { TopicFormat } from '../core/topic-format.ts'
import type { Cursor, EpochOffset } from '../reading/cursor.ts'
import type { ConsumeSettings } from './options.ts'

/** How far a partition may get ahead of a postponed record. */
const aheadMax = 10_000
const noRecords: readonly KafkaRecord[] = []

/** One record, or one batch for `consumeBatches`. */
export class Task implements EpochOffset {
  records: readonly KafkaRecord[]
  readonly offset: number
  readonly epoch: number
  /** Null if no other task waits for this one. */
  readonly key: string | null
  /** The next task with the same key. */
  successor: Task | null = null
  attempts = 0
  failingSinceMs: number | null = null
  wasPostponed = false
  /** Set from a failed or postponed attempt until the next one is due. */
  backoff: Timer | null = null
  /** The error for which the record is to become a dead letter. */
  dead: { readonly error: unknown } | null = null
  /** How often its output or its dead letter could not be written. */
  writeFailures = 0
  /** Also set by a seek, after which the outcome of a running task no longer counts. */
  isDone = false

  constructor(records: readonly KafkaRecord[], epoch: number, key: string | null) {
    this.records = records
    this.offset = (records[0] as KafkaRecord).offset
    this.epoch = epoch
    this.key = key
  }
}

export class PartitionWork {
  readonly cursor: Cursor
  readonly format: TopicFormat
  /** It waits for `onAssigned`, and drains when the member gives it up. */
  state: 'waiting' | 'running' | 'draining' | 'closed' = 'waiting'
  /** The topic for which its offset was loaded, with its latest leaders. Null if the topic was missing then. */
  source: TopicMetadata | null = null
  /** Its name now means another topic. Nothing more is handled or committed. */
  isReplaced = false
  committed: number | null
  /** Whether a commit has had no response. The coordinator may then have another offset than `committed`. */
  isCommitUnknown = false
  /** The number of its tasks that run, including those that a seek has dropped. */
  running = 0
  /** The position while a seek's offset is being looked up. */
  beforeSeek: EpochOffset | null = null
  /** Whether it is in the dispatcher's line. */
  isListed = false
  readonly #take: () => KafkaRecord[] | null
  readonly #isByKey: boolean
  readonly #size: number
  readonly #windowMax: number
  #window: Task[] = []
  #unfinished = 0
  /** Tasks of the window that may run: retries, and those whose key has become free. */
  #ready: Task[] = []
  readonly #lastOfKey = new Map<string, Task>()
  /** The records that were taken from the cursor and are in no task yet, from `#at` on. */
  #records: readonly KafkaRecord[] = []
  #at = 0
  /** The records before this offset were in a batch that failed. Each gets a task of its own. */
  #singlesUntil = 0
  #newestStarted = -1

  constructor(
    cursor: Cursor,
    format: TopicFormat,
    { order, size, concurrency }: ConsumeSettings,
    take: () => KafkaRecord[] | null,
  ) {
    this.cursor = cursor
    this.format = format
    this.committed = cursor.start === null ? cursor.taken.offset : null
    this.#take = take
    cursor.heldAt = () => (this.isListed && this.failingSinceMs === null ? null : (this.position?.offset ?? null))
    this.#isByKey = order === 'key'
    this.#size = size ?? 1
    // A crash repeats the whole window.
    this.#windowMax = this.#isByKey ? Math.max(100, 10 * concurrency) : 1
  }

  /** The first offset that has not been handled. While an offset is being looked up, the position from before. */
  get position(): EpochOffset | null {
    const { start, taken } = this.cursor
    const record = this.#records[this.#at]
    if (this.#window.length > 0) return this.#window[0] as Task
    if (record !== undefined) return { offset: record.offset, epoch: taken.epoch }
    return start === null ? taken : this.beforeSeek
  }

  get failingSinceMs(): number | null {
    const times = this.#window.flatMap(task => (task.isDone ? [] : (task.failingSinceMs ?? [])))
    return times.length === 0 ? null : times.reduce((a, b) => Math.min(a, b))
  }

  /** Whether all that was fetched has been handled. */
  get isDrained(): boolean {
    return this.#window.length === 0 && this.#at === this.#records.length && !this.cursor.hasBatches
  }

  get isCaughtUp(): boolean {
    return this.isDrained && this.cursor.taken.offset >= (this.cursor.endOffset ?? 0)
  }

  /** The task to run now. */
  next(): Task | null {
    // Handlers from before a seek end first, or a key could run twice at once.
    if (this.#window.length === 0 && this.running > 0) return null
    let task = this.#ready.shift() ?? null
    while (task === null && this.#hasRoom) {
      const added = this.#newTask()
      if (added === null) return null
      this.#window.push(added)
      this.#unfinished++
      const predecessor = added.key === null ? undefined : this.#lastOfKey.get(added.key)
      if (added.key !== null) this.#lastOfKey.set(added.key, added)
      if (predecessor === undefined) task = added
      else predecessor.successor = added
    }
    if (task !== null) this.#newestStarted = Math.max(this.#newestStarted, task.offset)
    return task
  }

  /**
   * For a partition that is being given up: a task before one that has started, so that the commit can cover both. A
   * task that has failed ends that, because the commit cannot pass it.
   */
  nextInGap(): Task | null {
    const at = this.#gapAt()
    return at < 0 ? null : (this.#ready.splice(at, 1)[0] as Task)
  }

  get hasGap(): boolean {
    return this.#gapAt() >= 0
  }

  retry(task: Task): void {
    task.backoff = null
    this.#ready.push(task)
  }

  finish(task: Task): void {
    task.isDone = true
    task.records = noRecords
    this.#unfinished--
    if (task.successor !== null) this.#ready.push(task.successor)
    else if (task.key !== null) this.#lastOfKey.delete(task.key)
    while (this.#window[0]?.isDone) this.#window.shift()
  }

  /** Shortens a batch to its first `count` records. The others go into later tasks. */
  cut(task: Task, count: number): void {
    if (count >= task.records.length || task.isDone) return
    this.#records = [...task.records.slice(count), ...this.#records.slice(this.#at)]
    this.#at = 0
    task.records = task.records.slice(0, count)
  }

  /** Tries a failed batch again record by record, so that only its bad records are given up. */
  isolate(task: Task): void {
    this.#singlesUntil = (task.records.at(-1) as KafkaRecord).offset + 1
    this.cut(task, 1)
    task.attempts = 0
    this.retry(task)
  }

  seek(to: Position | EpochOffset): void {
    this.beforeSeek = this.position
    this.cancelBackoffs()
    for (const task of this.#window) task.isDone = true
    this.#window = []
    this.#unfinished = 0
    this.#ready = []
    this.#lastOfKey.clear()
    this.#records = []
    this.#at = 0
    this.#singlesUntil = 0
    this.#newestStarted = -1
    this.cursor.seek(to)
  }

  cancelBackoffs(): void {
    for (const { backoff } of this.#window) backoff?.cancel()
  }

  /** A postponement is no fault, so other keys go on for longer. Finished tasks hold no records. */
  get #hasRoom(): boolean {
    const window = this.#window
    if (window.length < this.#windowMax) return true
    return (window[0] as Task).wasPostponed && this.#unfinished < this.#windowMax && window.length < aheadMax
  }

  #gapAt(): number {
    const limit = this.#window.find(task => task.backoff !== null)?.offset ?? this.#newestStarted + 1
    return this.#ready.findIndex(task => task.offset < limit)
  }

  #newTask(): Task | null {
    if (!this.#fill()) return null
    const { epoch } = this.cursor.taken
    const first = this.#records[this.#at++] as KafkaRecord
    const records = [first]
    const size = first.offset < this.#singlesUntil ? 1 : this.#size
    while (records.length < size && this.#fill()) records.push(this.#records[this.#at++] as KafkaRecord)
    return new Task(records, epoch, this.#isByKey ? (first.key?.toString('latin1') ?? null) : null)
  }

  /** Returns whether a record is at `#at`. */
  #fill(): boolean {
    while (this.#at === this.#records.length) {
      const records = this.#take()
      this.#records = records ?? []
      this.#at = 0
      if (records === null) return false
    }
    return true
  }
}
