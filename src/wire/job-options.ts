/**
 * The options of one job, each declared once. The client's checks, both transports, the routes of adds and schedules, and
 * the record headers follow from this table.
 */

export interface JobOptions {
  /** From -10 to 10, and 0 by default. Higher ones are delivered first. */
  readonly priority?: number | undefined
  /** Replaces the queue's `attempts`. At most 1,000. */
  readonly attempts?: number | undefined
  /** Replaces the queue's `backoffMs`. At most a day. */
  readonly backoffMs?: number | undefined
}

export type JobOption = keyof JobOptions

/** Each is a whole number, which its header has in decimal digits. `description` is for the OpenAPI file. */
export const jobOptions: Readonly<
  Record<JobOption, { header: string; min: number; max: number; description: string }>
> = {
  priority: {
    header: 'tidelog-priority',
    min: -10,
    max: 10,
    description: 'From -10 to 10. Higher ones are delivered first. Default: 0.',
  },
  attempts: {
    header: 'tidelog-attempts',
    min: 1,
    max: 1000,
    description: "From 1 to 1,000, in place of the queue's setting.",
  },
  backoffMs: {
    header: 'tidelog-backoff-ms',
    min: 0,
    max: 86_400_000,
    description: "At most a day, in place of the queue's setting.",
  },
}

export const jobOptionNames = Object.keys(jobOptions) as readonly JobOption[]

/** Adds the options that `from` has to `to`, and returns `to`. */
export function copyJobOptions<T extends object>(from: JobOptions, to: T): T & JobOptions {
  const target: { [Option in JobOption]?: number } = to
  for (const option of jobOptionNames) if (from[option] !== undefined) target[option] = from[option]
  return to
}
