/** What an embedded broker learns about a call of a queue client, whether it comes over HTTP or from the same process. */

export interface QueueCall<T> {
  /** The last word of the HTTP route, such as `records`, `take` or `setup`. */
  readonly action: string
  /** Null for a call on a topic. */
  readonly group: string | null
  /** Not validated yet. The call reads the writable fields each time that it runs. A call on a topic has only `topic`. */
  readonly body: { readonly topic?: unknown; waitMs?: unknown; acknowledgements?: unknown }
  /** Ends the wait of a take from the same process. */
  readonly signal?: AbortSignal
  /** Null if the call was refused. */
  resultOf(outcome: T): { readonly records?: readonly unknown[]; readonly results?: readonly unknown[] } | null
}

/** Runs `work`, but not while the broker is being replaced. `describe` returns null unless it is a queue's call. */
export type QueueCallGate = <T>(work: () => Promise<T>, describe?: () => QueueCall<T> | null) => Promise<T>
