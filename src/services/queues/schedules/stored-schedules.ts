/**
 * The durable state of all schedules, at their coordinator. Memory changes only when a write is durable, and the
 * changes of one schedule are made one at a time, so each is computed from the result of the one before.
 */

import type { CoordinatorStateLog } from '../../../coordinator/state/state-log.ts'
import type { Live } from '../../../coordinator/state/state-log-deps.ts'
import type { Refused } from '../../../engine/api/refusals.ts'
import { failure } from '../../../engine/api/refusals.ts'
import {
  type Definition,
  decodeDefinition,
  encodeDefinition,
  type Progress,
  type ScheduleId,
  type ScheduleRecord,
} from './records.ts'
import { noTick } from './timing.ts'

/** The object stays the same until the schedule is removed. */
export interface Schedule extends ScheduleId {
  definition: Definition
  progress: Progress
  /** The size of the encoded definition. */
  bytes: number
}

export const schedulesMax = 20_000
export const definitionsBytesMax = 64 << 20
const changesMax = 2 * schedulesMax

const tooMany = failure('POLICY_VIOLATION', `A cluster has at most ${schedulesMax} schedules; remove some first.`)
const tooLarge = failure(
  'POLICY_VIOLATION',
  `The jobs of all schedules have at most ${definitionsBytesMax >> 20} MiB; remove some, or use smaller jobs.`,
)
const crowded = failure('THROTTLING_QUOTA_EXCEEDED', 'Too many changes of schedules are waiting; try again.')

/** Stands in for a record that corruption took. Its time is far in the future, so the schedule starts anew from now. */
const lostProgress: Progress = { afterMs: Number.MAX_SAFE_INTEGER, nextMs: noTick, claim: null, last: null }

export class StoredSchedules {
  readonly #log: CoordinatorStateLog<ScheduleRecord>
  readonly #schedules = new Map<string, Schedule>()
  /** The latest change of each schedule that has one in progress. */
  readonly #latest = new Map<string, Promise<unknown>>()
  #changes = 0
  /** These two include the definitions that are being written. */
  #count = 0
  #bytes = 0
  /** After a failed write the log may have more than memory, so no request is taken for a repeat from then on. */
  #hasFailed = false

  constructor(log: (live: () => Iterable<Live<ScheduleRecord>>) => CoordinatorStateLog<ScheduleRecord>) {
    this.#log = log(() => Array.from(this.#schedules.keys(), key => () => this.#recordsAt(key)))
  }

  async load(): Promise<void> {
    const progresses = new Map<string, Progress>()
    await this.#log.replay({
      record: ({ topicId, name, ...record }) => {
        const key = keyOf({ topicId, name })
        if (record.value === null) (record.of === 'progress' ? progresses : this.#schedules).delete(key)
        else if (record.of === 'progress') progresses.set(key, record.value)
        else {
          const bytes = encodeDefinition(record.value).length
          this.#schedules.set(key, { topicId, name, definition: record.value, progress: lostProgress, bytes })
        }
      },
    })
    for (const [key, schedule] of this.#schedules) {
      schedule.progress = progresses.get(key) ?? lostProgress
      this.#count++
      this.#bytes += schedule.bytes
    }
  }

  close(): Promise<void> {
    return this.#log.close()
  }

  all(): Iterable<Schedule> {
    return this.#schedules.values()
  }

  has(schedule: Schedule): boolean {
    return this.#schedules.get(keyOf(schedule)) === schedule
  }

  /** Stores a definition, with the progress that `progressOf` derives from the schedule as it was, if there was one. */
  set(
    { topicId, name }: ScheduleId,
    given: Definition,
    progressOf: (former: Schedule | undefined) => Progress | Refused,
  ): Promise<Schedule | Refused> {
    const encoded = encodeDefinition(given)
    const key = keyOf({ topicId, name })
    return this.#change(key, async () => {
      const former = this.#schedules.get(key)
      const isSettled = former !== undefined && !this.#hasFailed && !former.progress.isPaused
      if (isSettled && encodeDefinition(former.definition).equals(encoded)) return former
      const moreCount = former === undefined ? 1 : 0
      const moreBytes = encoded.length - (former?.bytes ?? 0)
      if (moreCount > 0 && this.#count >= schedulesMax) return tooMany
      if (moreBytes > 0 && this.#bytes + moreBytes > definitionsBytesMax) return tooLarge
      const progress = progressOf(former)
      if ('error' in progress) return progress
      const next = {
        topicId,
        name,
        definition: decodeDefinition(encoded),
        progress: { ...progress, isPaused: false },
        bytes: encoded.length,
      }
      this.#count += moreCount
      this.#bytes += moreBytes
      const failed = await this.#write(recordsOf(next), () =>
        this.#schedules.set(key, Object.assign(former ?? next, next)),
      )
      if (failed === null) return former ?? next
      this.#count -= moreCount
      this.#bytes -= moreBytes
      return failed
    })
  }

  /** Resolves with whether the schedule existed. */
  remove({ topicId, name }: ScheduleId): Promise<boolean | Refused> {
    const key = keyOf({ topicId, name })
    return this.#change(key, async () => {
      const former = this.#schedules.get(key)
      if (former === undefined && !this.#hasFailed) return false
      const tombstones = (['definition', 'progress'] as const).map(of => ({ topicId, name, of, value: null }))
      const failed = await this.#write(tombstones, () => {
        if (this.#schedules.delete(key)) this.#count--
        this.#bytes -= former?.bytes ?? 0
      })
      return failed ?? former !== undefined
    })
  }

  /** Stores the progress that `progressOf` returns, unless that is null or the schedule was removed. */
  advance(schedule: Schedule, progressOf: () => Progress | Refused | null): Promise<Refused | null> {
    const { topicId, name } = schedule
    return this.#change(keyOf(schedule), async () => {
      const value = this.has(schedule) ? progressOf() : null
      if (value === null || 'error' in value) return value
      return this.#write([{ topicId, name, of: 'progress', value }], () => {
        schedule.progress = value
      })
    })
  }

  async #change<T>(key: string, change: () => Promise<T>): Promise<T | Refused> {
    if (this.#changes >= changesMax) return crowded
    const changing = (this.#latest.get(key) ?? Promise.resolve()).then(change)
    this.#latest.set(key, changing)
    this.#changes++
    try {
      return await changing
    } finally {
      this.#changes--
      if (this.#latest.get(key) === changing) this.#latest.delete(key)
    }
  }

  /** `apply` runs in the log's callback, because the next step of a rewrite must see the change. */
  #write(records: readonly ScheduleRecord[], apply: () => void): Promise<Refused | null> {
    return new Promise(resolve =>
      this.#log.write(records, error => {
        if (error === 'NONE') apply()
        else this.#hasFailed = true
        resolve(error === 'NONE' ? null : failure(error, `The schedule's state cannot be written: ${error}.`))
      }),
    )
  }

  #recordsAt(key: string): readonly ScheduleRecord[] {
    const schedule = this.#schedules.get(key)
    return schedule === undefined ? [] : recordsOf(schedule)
  }
}

const keyOf = ({ topicId, name }: ScheduleId) => `${topicId} ${name}`

/** The progress comes first, because a write may be cut short, and a schedule exists once it has a definition. */
function recordsOf({ topicId, name, definition, progress }: Schedule): readonly ScheduleRecord[] {
  return [
    { topicId, name, of: 'progress', value: progress },
    { topicId, name, of: 'definition', value: definition },
  ]
}
