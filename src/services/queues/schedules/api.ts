/**
 * The API of schedules for HTTP, the command line and embedding programs. It works at any node, under the caller's
 * ACLs. Errors are returned as values, and every call may be repeated.
 */

import type { Done } from '../../../engine/api/refusals.ts'
import type { JobOptions } from '../model/job-options.ts'

export interface Schedules {
  /**
   * Creates or replaces a schedule of a topic, and resolves when it is durable. If the timing is the same as before,
   * the next tick stays as it is. Needs WRITE on the topic. The schedule pauses when the user `setBy` is deleted.
   */
  set(
    topic: string,
    name: string,
    timing: Timing,
    job: ScheduledJob,
    setBy?: string | null,
  ): Promise<Done<{ readonly nextMs: number }>>
  /** A tick that has begun may still add its job. Needs WRITE on the topic. */
  remove(topic: string, name: string): Promise<Done<{ readonly removed: boolean }>>
  /**
   * Lists schedules by topic and name. Without a topic, it covers every topic that the caller may describe. Needs
   * DESCRIBE on the topic, and therefore never returns a job's bytes.
   */
  list(topic?: string): Promise<Done<{ readonly schedules: readonly ScheduleDescription[] }>>
}

/** Either `cron`, with a `timeZone` that is UTC by default, or `everyMs`. */
export interface Timing {
  readonly cron?: string | undefined
  readonly timeZone?: string | undefined
  readonly everyMs?: number | undefined
  /** A tick adds no job while this group has not finished the last one. Needs DESCRIBE on the group. */
  readonly skipWhileUnfinishedIn?: string | undefined
}

export interface ScheduledJob extends JobOptions {
  readonly key?: Buffer | null
  readonly value: Buffer | null
  readonly headers?: readonly (readonly [key: string, value: Buffer | null])[]
}

export interface ScheduleDescription {
  readonly topic: string
  readonly name: string
  readonly cron: string | null
  readonly timeZone: string | null
  readonly everyMs: number | null
  readonly skipWhileUnfinishedIn?: string
  /** The next tick. It is in the past while its job cannot be written, and null if there is none, as in a pause. */
  readonly nextMs: number | null
  /** The latest job. */
  readonly last: { readonly tickMs: number; readonly partition: number; readonly offset: number } | null
  /** Why the tick that is due has not added its job, or why the schedule is paused. Otherwise null. */
  readonly problem: string | null
}

/** The headers that the broker adds to a job: the schedule's name, and the tick's time in ms since 1970. */
export const scheduleHeader = 'tidelog-schedule'
export const tickHeader = 'tidelog-tick'
