/**
 * What release 1db316c added to the types of release bfb291b, from its own `.d.ts` files: what a program written against it has
 * been checked with. Functions are properties here, so that today's must take every argument that those took. Never edited.
 */
import type { QueueOptions } from '../198ae79/types.ts'
import type { Added, TakeOptions, Worker } from '../001570d/types.ts'
import type * as before from '../bfb291b/types.ts'

export interface Module {
  readonly startBroker: () => Promise<HasQueues>
}

/** `tidelog/testing`. */
export interface TestingModule {
  readonly startCluster: () => Promise<HasQueues>
}

/** `tidelog/queue`. */
export interface QueueModule {
  readonly connect: (urls: string) => HasQueues
}

export interface HasQueues {
  readonly queue: <T = unknown>(
    topic: string,
    options?: QueueOptions<T> & { readonly keepResultsMs?: number; readonly keepHistory?: boolean },
  ) => Promise<Queue<T>>
}

export interface Queue<T> {
  readonly add: ((job: NewJob<T>, options?: AddOptions) => Promise<before.AddedJob>) &
    ((job: NewJob<T>, options: Generating) => Promise<before.AddedJob & { readonly id: string }>) &
    ((jobs: readonly NewJob<T>[], options: Generating) => Promise<(before.AddedJob & { readonly id: string })[]>)
  readonly work: (handler: Handler<T> | Readonly<Record<string, Handler<T>>>, options?: WorkOptions<T>) => Worker
  readonly take: (options?: TakeOptions) => Promise<Job<T>[]>
  readonly get: (id: string) => Promise<JobStatus<T> | null>
  readonly history: (
    options?: HistoryOptions,
  ) => Promise<{ readonly jobs: EndedJob<T>[]; readonly next: string | null }>
  readonly discardDead: (...which: [] | [job: string | Added | { readonly olderThanMs: number }]) => Promise<number>
  readonly cancel: (
    job: string | Added,
    options?: { readonly all?: boolean },
  ) => Promise<'cancelled' | 'locked' | 'finished' | 'unknown'>
}

export interface AddOptions extends Omit<before.AddOptions, 'ifUnfinished'> {
  readonly ifUnfinished?: 'skip' | 'replace' | 'supersede'
  readonly generateId?: boolean
}

export type Generating = AddOptions & { readonly generateId: true }

export type NewJob<T> = Omit<before.NewJob<T>, 'ifUnfinished'> & AddOptions & { readonly name?: string | null }

export type Handler<T> = (job: Job<T>) => unknown

export interface Job<T> extends before.Job<T> {
  readonly name: string | null
  readonly postpone: (delayMs: number) => Promise<void>
}

export interface WorkOptions<T> extends before.WorkOptions<T> {
  readonly backoff?: (job: Job<T>, error: unknown) => number | undefined
}

export interface JobStatus<T> extends before.JobStatus<T> {
  readonly name: string | null
  readonly startedAtMs?: number | null
  readonly endedAtMs?: number
}

export interface EndedJob<T> extends Required<JobStatus<T>> {
  readonly state: 'completed' | 'dead'
}

export interface HistoryOptions extends Omit<before.JobsOptions, 'state'> {
  readonly state?: 'completed' | 'dead'
  readonly name?: string
}
