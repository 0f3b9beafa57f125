/** A POST to the HTTP API, whether it travels over HTTP or as a frame. */

export interface JsonRequest {
  readonly path: string
  readonly body: string
  readonly timeoutMs: number
  /** Aborting asks the broker to end its long poll. A response that is already in flight is still returned. */
  readonly signal?: AbortSignal
  /** True if the frame need not wait for others, with which it could share a packet. */
  readonly isUrgent?: boolean
}

export interface JsonResponse {
  readonly status: number
  readonly body: unknown
}

/** How long an idle connection stays open. Shorter than the broker's timeout for idle connections. */
export const idleMsMax = 55_000
/** How long to wait for a last response after the client has ended a long poll. */
export const lastResponseMsMax = 1_000
