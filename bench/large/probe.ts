/** What a probe of the benchmark `large` is given, and what it reports. */

export interface Probe {
  /** What the size counts. */
  readonly counts: string
  /** The larger of its two sizes. */
  readonly size: number
  /** Replaces `size` with `--judge`, for a probe that would otherwise take minutes. */
  readonly judgedSize?: number
  readonly run: (setup: Setup) => AsyncIterable<Measurement>
}

export interface Setup {
  readonly size: number
  /** Null for Apache Kafka. */
  readonly checkout: string | null
  readonly busy: boolean
  readonly java: boolean
  readonly diskless: boolean
  readonly allNodes: boolean
  readonly logs: string | undefined
}

export interface Measurement {
  readonly name: string
  /** The CPU time of all threads of all brokers. */
  readonly cpuMs: number
  /** The amount of work, to which the CPU time may be proportional. */
  readonly units: number
  readonly tookMs: number
  /** The most CPU time that the event loop used without a break. */
  readonly stallMs?: number | undefined
  readonly notes: readonly string[]
  /** Why the work was not done. */
  readonly failure?: string | undefined
}

/** After this long, work counts as failed. */
export const stepMsMax = 150_000

/** Resolves with the reason if the work fails. */
export const attempt = (work: () => Promise<unknown>): Promise<string | undefined> =>
  work().then(
    () => undefined,
    (error: Error) => error.message.replaceAll(/\s+/g, ' ').slice(0, 300),
  )
