/**
 * What release 001570d added to the types of release c701309, from its own `.d.ts` files: what a program written against it has
 * been checked with. Functions are properties here, so that today's must take every argument that those took. Never edited.
 */
import type { ConnectionOptions } from 'node:tls'
import type * as before from '../c701309/types.ts'
import type { Bytes, Configs, TidelogError } from '../cc061a2/types.ts'

export interface Module extends Omit<before.Module, 'startBroker' | 'TidelogError'> {
  readonly startBroker: (options?: BrokerStartOptions) => Promise<EmbeddedBroker>
  readonly TidelogError: new (code: ErrorCode, message: string, cause?: unknown) => TidelogError
}

/** `tidelog/testing`. */
export interface TestingModule extends Pick<Module, 'TidelogError'> {
  readonly startCluster: (options?: ClusterStartOptions) => Promise<TestCluster>
}

/** `tidelog/queue`. */
export interface QueueModule extends Pick<Module, 'TidelogError'> {
  readonly connect: (urls: string | URL | readonly (string | URL)[], options?: ConnectOptions) => Connection
}

export interface BrokerStartOptions extends before.BrokerStartOptions {
  readonly stateless?: boolean
  readonly journalStore?: string
  readonly console?: 'on' | 'read-only' | 'off'
}

export interface EmbeddedBroker extends before.EmbeddedBroker {
  readonly queue: OpenQueue
  readonly wipe: () => Promise<void>
}

export interface ClusterStartOptions
  extends before.ClusterStartOptions,
    Pick<BrokerStartOptions, 'stateless' | 'journalStore' | 'console'> {
  readonly racks?: readonly string[]
}

export interface AddBrokerOptions {
  readonly rack?: string
  readonly configs?: Configs
}

export interface TestCluster extends before.TestCluster {
  readonly queue: OpenQueue
  readonly broker: (id: number) => before.ClusterBroker & Pick<EmbeddedBroker, 'queue'>
  readonly add: (options?: AddBrokerOptions) => Promise<number>
  readonly remove: (id: number) => Promise<void>
  readonly wipe: (...ids: readonly number[]) => Promise<void>
}

export interface ConnectOptions {
  readonly user?: string
  readonly password?: string
  readonly token?: string | (() => string | Promise<string>)
  readonly tls?: ConnectionOptions
}

export interface Connection extends AsyncDisposable {
  readonly queue: OpenQueue
  readonly close: () => Promise<void>
}

/** Without the overloads for the codecs `string` and `bytes`, which `program.ts` uses: the type checker compares overloads loosely. */
export type OpenQueue = <T = unknown>(topic: string, options?: QueueOptions<T>) => Promise<Queue<T>>

export interface QueueOptions<T> {
  readonly partitions?: number
  readonly attempts?: number
  readonly backoffMs?: number
  readonly backoffMsMax?: number
  readonly lockMs?: number
  readonly order?: 'none' | 'key'
  readonly isolation?: 'read_committed' | 'read_uncommitted'
  readonly deadLetters?: string
  readonly group?: string
  readonly codec?: 'json' | 'string' | 'bytes' | Codec<T>
  readonly timeoutMs?: number
  readonly onError?: ErrorListener<T>
}

export interface Codec<T> {
  readonly encode: (value: T) => Bytes
  readonly decode: (bytes: Buffer) => T
}

export interface Queue<T> extends AsyncDisposable {
  readonly topic: string
  readonly group: string
  readonly add: ((job: NewJob<T>, options?: AddOptions) => Promise<Added>) &
    ((jobs: readonly NewJob<T>[], options?: AddOptions) => Promise<Added[]>)
  readonly work: (handler: Handler<T>, options?: WorkOptions<T>) => Worker
  readonly take: (options?: TakeOptions) => Promise<Job<T>[]>
  readonly info: () => Promise<QueueInfo>
  readonly retryDead: () => Promise<RetriedJobs>
  readonly close: () => Promise<void>
}

export interface NewJob<T> extends AddOptions {
  readonly value: T
  readonly key?: Bytes | null
  readonly headers?: Readonly<Record<string, Bytes | null>>
}

export interface AddOptions {
  readonly delayMs?: number
}

export interface Added {
  readonly partition: number
  readonly offset: number
}

export interface TakeOptions {
  readonly max?: number
  readonly waitMs?: number
  readonly signal?: AbortSignal
}

export interface Job<T> {
  readonly value: T
  readonly key: string | null
  readonly headers: Readonly<Record<string, string | null>>
  readonly raw: RawRecord
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly timestampMs: number
  readonly attempt: number
  readonly signal: AbortSignal
  readonly accept: () => Promise<void>
  readonly release: (options?: { readonly delayMs?: number }) => Promise<void>
  readonly reject: () => Promise<void>
  readonly renew: () => Promise<void>
}

export interface RawRecord {
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly (readonly [name: string, value: Buffer | null])[]
}

export type Handler<T> = (job: Job<T>) => unknown
export type ErrorListener<T> = (error: unknown, job: Job<T> | undefined) => void

export interface WorkOptions<T> {
  readonly concurrency?: number
  readonly signal?: AbortSignal
  readonly onError?: ErrorListener<T>
}

export interface Worker extends AsyncDisposable {
  readonly done: Promise<void>
  readonly stop: (options?: { readonly timeoutMs?: number }) => Promise<void>
}

export interface QueueInfo {
  readonly ready: number
  readonly locked: number
  readonly delayed: number
  readonly blocked: number
  readonly dead: number
  readonly expired: number
  readonly oldestAgeMs: number | null
  readonly deadLettersWaiting: number
  readonly deadLetterProblem: string | null
  readonly hasBegun: boolean
}

export interface RetriedJobs {
  readonly retried: number
  readonly skipped: number
}

export type ErrorCode = before.ErrorCode | 'LOCK_LOST'
