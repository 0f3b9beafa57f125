/**
 * What release bfb291b added to the types of release 198ae79, from its own `.d.ts` files: what a program written against it has
 * been checked with. Functions are properties here, so that today's must take every argument that those took. Never edited.
 */
import type * as before from '../198ae79/types.ts'
import type { Added, BrokerStartOptions, RetriedJobs, TakeOptions, Worker } from '../001570d/types.ts'

export interface Module extends Omit<before.Module, 'startBroker'> {
  readonly startBroker: (options?: BrokerStartOptions & StartOptions) => Promise<before.EmbeddedBroker & Started>
}

/** `tidelog/testing`. */
export interface TestingModule extends Pick<Module, 'TidelogError'> {
  readonly startCluster: (options?: before.ClusterStartOptions & StartOptions) => Promise<before.TestCluster & Started>
}

/** `tidelog/queue`. */
export interface QueueModule extends Pick<Module, 'TidelogError'> {
  readonly connect: (
    urls: string | URL | null | readonly (string | URL | null)[],
    options?: before.ConnectOptions,
  ) => before.Connection & { readonly queue: OpenQueue }
}

export interface StartOptions {
  readonly now?: Date | number
}

export interface Started {
  readonly queue: OpenQueue
  readonly clock: { readonly now: () => number; readonly advance: (ms: number) => Promise<void> }
}

export type OpenQueue = <T = unknown>(
  topic: string,
  options?: before.QueueOptions<T> & { readonly keepResultsMs?: number },
) => Promise<Queue<T>>

export interface Queue<T> {
  readonly add: ((job: NewJob<T>, options?: AddOptions) => Promise<AddedJob>) &
    ((jobs: readonly NewJob<T>[], options?: AddOptions) => Promise<AddedJob[]>)
  readonly work: (handler: (job: Job<T>) => unknown, options?: WorkOptions<T>) => Worker & { concurrency: number }
  readonly take: (options?: TakeOptions) => Promise<Job<T>[]>
  readonly info: () => Promise<before.QueueInfo & { readonly completed: number | null }>
  readonly get: (id: string) => Promise<JobStatus<T> | null>
  readonly result: <Result = unknown>(id: string, options?: ResultOptions) => Promise<Result>
  readonly jobs: (options: JobsOptions) => Promise<{ readonly jobs: JobSummary<T>[]; readonly next: string | null }>
  readonly idle: (options?: { readonly timeoutMs?: number }) => Promise<void>
  readonly retryDead: (job: string | Added) => Promise<RetriedJobs>
  readonly cancel: (job: string | Added) => Promise<'cancelled' | 'locked' | 'finished' | 'unknown'>
  readonly cancelAll: (options?: { readonly keepDelayed?: boolean }) => Promise<number>
  readonly promote: (job: string | Added) => Promise<'promoted' | 'locked' | 'finished' | 'unknown'>
  readonly schedule: (
    name: string,
    timing: before.Timing & { readonly skipIfUnfinished?: boolean },
    job: before.JobContent<T> & JobOptions,
  ) => Promise<{ readonly nextMs: number }>
  readonly schedules: () => Promise<(before.Schedule & { readonly skipWhileUnfinishedIn?: string })[]>
}

export interface JobOptions {
  readonly priority?: number | undefined
  readonly attempts?: number | undefined
  readonly backoffMs?: number | undefined
}

export interface AddOptions extends before.AddOptions, JobOptions {
  readonly ifUnfinished?: 'skip' | 'replace'
}

export type NewJob<T> = before.JobContent<T> & AddOptions

export interface AddedJob extends Added {
  readonly isStored: boolean | null
}

export interface Job<T> extends before.Job<T> {
  readonly attempts: number
  readonly isLastAttempt: boolean
  readonly accept: (options?: { readonly result?: unknown }) => Promise<void>
  readonly progress: (value: unknown) => Promise<void>
}

export interface WorkOptions<T> extends before.WorkOptions<T> {
  readonly sharedSyncs?: boolean
  readonly onCompleted?: (job: Job<T>, result: unknown) => unknown
  readonly onDead?: (job: Job<T>, error: unknown) => unknown
}

export interface ResultOptions {
  readonly waitMs?: number
  readonly signal?: AbortSignal
}

export interface JobsOptions {
  readonly state: 'ready' | 'delayed' | 'blocked' | 'locked' | 'dead'
  readonly max?: number
  readonly after?: string | null
}

export interface JobSummary<T> extends Added {
  readonly id: string | null
  readonly state: JobsOptions['state'] | 'completed' | 'finished'
  readonly attempt: number
  readonly lastError: string | null
  readonly untilMs: number | null
  readonly timestampMs: number | null
  readonly value: T | undefined
  readonly key: string | null
  readonly headers: Readonly<Record<string, string | null>>
}

export interface JobStatus<T> extends JobSummary<T> {
  readonly progress: unknown
  readonly result: unknown
}
