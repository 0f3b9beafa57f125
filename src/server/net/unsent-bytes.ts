/**
 * Tracks the bytes written to a socket that the kernel has not accepted yet, and how long that count has been
 * unchanged.
 */
import type { Socket } from 'node:net'

/**
 * Returns the length of the socket's write queue from an undocumented field, which Node itself checks before it reports
 * a socket as idle. Returns 0 if the field is missing.
 */
function queuedBytes(socket: Socket): number {
  const { writeQueueSize } =
    (socket as unknown as { readonly _handle: { readonly writeQueueSize?: unknown } | null })._handle ?? {}
  return typeof writeQueueSize === 'number' ? writeQueueSize : 0
}

export class UnsentBytes {
  readonly #socket: Socket
  #bytes = 0
  #sinceMs = 0

  constructor(socket: Socket) {
    this.#socket = socket
  }

  /** The number of unsent bytes as of the last call to `stalledMs`. */
  get bytes(): number {
    return this.#bytes
  }

  /**
   * Records that the client has read data. Needed for a long response, whose pieces can leave the length of the
   * socket's write queue unchanged.
   */
  noteProgress(nowMs: number): void {
    this.#sinceMs = nowMs
  }

  /**
   * Samples the socket's write queue, and returns how long its length has been unchanged. Returns 0 if the queue is
   * empty.
   */
  stalledMs(nowMs: number): number {
    const bytes = queuedBytes(this.#socket)
    if (bytes === 0 || bytes !== this.#bytes) this.#sinceMs = nowMs
    this.#bytes = bytes
    return nowMs - this.#sinceMs
  }
}
