/**
 * What release 198ae79 added to the types of release 001570d, from its own `.d.ts` files: what a program written against it has
 * been checked with. Functions are properties here, so that today's must take every argument that those took. Never edited.
 */
import type * as before from '../001570d/types.ts'

export interface Module extends Omit<before.Module, 'startBroker'> {
  readonly startBroker: (options?: before.BrokerStartOptions) => Promise<EmbeddedBroker>
}

/** `tidelog/testing`. */
export interface TestingModule extends Pick<Module, 'TidelogError'> {
  readonly startCluster: (options?: ClusterStartOptions) => Promise<TestCluster>
}

/** `tidelog/queue`. */
export interface QueueModule extends Pick<Module, 'TidelogError'> {
  readonly connect: (urls: string | URL | readonly (string | URL)[], options?: ConnectOptions) => Connection
}

export interface EmbeddedBroker extends before.EmbeddedBroker {
  readonly queue: OpenQueue
  readonly schemaRegistry: string
}

export interface ClusterStartOptions extends before.ClusterStartOptions {
  readonly oneAddress?: boolean | number
}

export interface TestCluster extends before.TestCluster {
  readonly queue: OpenQueue
  readonly oneAddress: string | null
  readonly schemaRegistry: string
}

export interface ConnectOptions extends before.ConnectOptions {
  readonly upgrade?: boolean
}

export interface Connection extends before.Connection {
  readonly queue: OpenQueue
}

export type OpenQueue = <T = unknown>(topic: string, options?: QueueOptions<T>) => Promise<Queue<T>>

export interface QueueOptions<T> extends Omit<before.QueueOptions<T>, 'onError'> {
  readonly idWindowMs?: number
  readonly retentionMs?: number
  readonly keepUnfinished?: boolean
  readonly rateMax?: number
  readonly ratePerMs?: number
  readonly onError?: ErrorListener<T>
}

export interface Queue<T> extends before.Queue<T> {
  readonly add: ((job: NewJob<T>, options?: AddOptions) => Promise<before.Added>) &
    ((jobs: readonly NewJob<T>[], options?: AddOptions) => Promise<before.Added[]>)
  readonly work: (handler: (job: Job<T>) => unknown, options?: WorkOptions<T>) => before.Worker
  readonly take: (options?: before.TakeOptions) => Promise<Job<T>[]>
  readonly info: () => Promise<QueueInfo>
  readonly retryDead: (() => Promise<before.RetriedJobs>) & ((job: before.Added) => Promise<before.RetriedJobs>)
  readonly cancel: (job: before.Added) => Promise<'cancelled' | 'locked' | 'finished' | 'unknown'>
  readonly pause: () => Promise<void>
  readonly resume: () => Promise<void>
  readonly schedule: (name: string, timing: Timing, job: JobContent<T>) => Promise<{ readonly nextMs: number }>
  readonly schedules: () => Promise<Schedule[]>
  readonly unschedule: (name: string) => Promise<boolean>
}

export type JobContent<T> = Omit<before.NewJob<T>, 'delayMs'>
export type NewJob<T> = JobContent<T> & AddOptions

export interface AddOptions extends before.AddOptions {
  readonly id?: string
  readonly at?: Date
}

export interface Job<T> extends before.Job<T> {
  readonly id: string | null
  readonly release: (options?: { readonly delayMs?: number; readonly error?: unknown }) => Promise<void>
  readonly reject: (error?: unknown) => Promise<void>
}

export type ErrorListener<T> = (error: unknown, job: Job<T> | undefined) => void

export interface WorkOptions<T> extends Omit<before.WorkOptions<T>, 'onError'> {
  readonly timeoutMs?: number
  readonly onError?: ErrorListener<T>
}

export interface QueueInfo extends before.QueueInfo {
  readonly lastError: (before.Added & { readonly text: string; readonly atMs: number }) | null
  readonly isPaused: boolean
  readonly holdsLog: boolean
}

export type Timing =
  | { readonly cron: string; readonly timeZone?: string; readonly everyMs?: never }
  | { readonly everyMs: number; readonly cron?: never; readonly timeZone?: never }

export interface Schedule {
  readonly topic: string
  readonly name: string
  readonly cron: string | null
  readonly timeZone: string | null
  readonly everyMs: number | null
  readonly nextMs: number | null
  readonly last: (before.Added & { readonly tickMs: number }) | null
  readonly problem: string | null
}
