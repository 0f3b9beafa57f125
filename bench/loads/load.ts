/** What the ordinary loads have in common. Clients stay connected to a deployment between its turns, so that they are warmed up only once. */
import type { Deployment } from './deployments.ts'

export interface Load {
  /** Begins the names of its rows. */
  readonly name: string
  readonly unit: { readonly cpu: string; readonly fromMsPerRecord: number }
  /** What the counts are divided by. */
  readonly request: string
  readonly partitions: number
  /** For how long after a turn tidelog may still write the load's records to segment files. */
  readonly settleMs: number
  open(deployment: Deployment, topic: string): Promise<Clients>
}

export interface Clients extends AsyncDisposable {
  run(): Promise<void>
  progress(): Promise<Progress>
  /** Waits until all that was sent is acknowledged, and throws if a client had an error. */
  pause(): Promise<void>
  /** After the last turn: throws unless each acknowledged record was consumed. */
  verify(): Promise<void>
}

/** The counts are since the start, and the acknowledgement times since the previous call. */
export interface Progress {
  readonly records: number
  readonly requests: number
  readonly medianMs?: number
  readonly p99Ms?: number
}

export function expectAllConsumed(consumed: number, acknowledged: number): void {
  if (consumed !== acknowledged) throw new Error(`${acknowledged} records were acknowledged, and ${consumed} consumed`)
}
