/**
 * What release 715c0d3 added to the types of release f258459, from its own `.d.ts` files: what a program written against it has
 * been checked with. Functions are properties here, so that today's must take every argument that those took. Never edited.
 */
export interface Module {
  readonly startBroker: () => Promise<Broker>
}

/** `tidelog/testing`. */
export interface TestingModule {
  readonly underFaults: (test: (broker: Broker) => unknown, options?: UnderFaultsOptions) => Promise<FaultReport>
}

/** `tidelog/queue`. */
export interface QueueModule {
  readonly connect: (urls: string) => HasQueues
}

export type FaultKind = 'lost-response' | 'refusal' | 'redelivery' | 'rebalance' | 'late-partition' | 'repeated-job'

export interface UnderFaultsOptions {
  readonly broker?: { readonly http?: boolean }
  readonly faultsMax?: number
  readonly kinds?: readonly FaultKind[]
  readonly replay?: string
  readonly timeoutMs?: number
}

export interface FaultReport {
  readonly passed: string[]
  readonly notMet: string[]
  readonly notRepeated: string[]
  readonly isLimited: boolean
}

export interface Broker extends HasQueues {
  readonly faults: {
    readonly once: (api: 'Produce', fault: { readonly loseResponse?: boolean }) => { readonly met: number }
  }
}

export interface HasQueues {
  readonly queue: <T = unknown>(topic: string) => Promise<Queue<T>>
}

export interface Queue<T> {
  readonly add: (job: { readonly value: T }) => Promise<{ readonly partition: number; readonly offset: number }>
}
