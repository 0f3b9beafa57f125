/**
 * What release f258459 added to the types of release 1db316c, from its own `.d.ts` files: what a program written against it has
 * been checked with. Functions are properties here, so that today's must take every argument that those took. Never edited.
 */
import type * as before from '../1db316c/types.ts'
import type { QueueOptions } from '../198ae79/types.ts'
import type { Added, Worker } from '../001570d/types.ts'

export interface Module {
  readonly startBroker: (options?: { readonly tables?: boolean }) => Promise<Broker>
}

/** `tidelog/testing`. */
export interface TestingModule {
  readonly startCluster: () => Promise<HasQueues>
}

/** `tidelog/queue`. */
export interface QueueModule {
  readonly connect: (urls: string) => HasQueues
}

export interface Broker extends HasQueues {
  readonly catalog: string
  readonly waitForTable: (topic: string) => Promise<EmbeddedTable>
}

export interface EmbeddedTable {
  readonly rows: number
  readonly errorRows: number
  readonly metadataFile: string
  readonly files: string[]
}

export interface HasQueues {
  readonly queue: <T = unknown>(
    topic: string,
    options?: QueueOptions<T> & { readonly keyConcurrency?: number; readonly partitionConcurrency?: number },
  ) => Promise<Queue<T>>
}

export interface Queue<T> {
  readonly work: (
    handler: before.Handler<T>,
    options?: before.WorkOptions<T>,
  ) => Worker & { readonly idle: () => Promise<void> }
  readonly cancel: (
    job: string | Added,
    options?: { readonly all?: boolean; readonly running?: boolean },
  ) => Promise<'cancelled' | 'locked' | 'finished' | 'unknown'>
}
