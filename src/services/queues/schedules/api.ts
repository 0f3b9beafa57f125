/**
 * The API of schedules for HTTP, the command line and embedding programs. It works at any node, under the caller's
 * ACLs. Errors are returned as values, and every call may be repeated.
 */

import type { Done } from '../../../engine/api/refusals.ts'
import type { JobOptions } from '../../../wire/job-options.ts'
import type { BodyOf, ResultOf } from '../../../wire/queue-operations.ts'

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

/** Either `cron`, with a `timeZone` that is UTC by default, or `everyMs`. Skipping needs DESCRIBE on the group. */
export type Timing = Omit<BodyOf<'schedule'>, 'name' | 'job'>

export interface ScheduledJob extends JobOptions {
  readonly key?: Buffer | null
  readonly value: Buffer | null
  readonly headers?: readonly (readonly [key: string, value: Buffer | null])[]
}

export type ScheduleDescription = ResultOf<'schedules'>['schedules'][number]

/** The headers that the broker adds to a job: the schedule's name, and the tick's time in ms since 1970. */
export const scheduleHeader = 'tidelog-schedule'
export const tickHeader = 'tidelog-tick'
