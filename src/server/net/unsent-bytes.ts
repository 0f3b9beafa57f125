/**
 * Tracks the bytes written to a socket that the kernel has not accepted yet, and how long that count has been
 * unchanged.
 */
import type { Socket } from 'node:net'

/**
 * Reads an undocumented field, which Node itself checks before it reports a socket as idle. Returns 0 if the field is
 * missing.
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

  /** The count as of the last call to `stillMs`. */
  get bytes(): number {
    return this.#bytes
  }

  /**
   * Records progress that the write queue does not show. sendfile bypasses the queue and leaves its length unchanged.
   */
  took(nowMs: number): void {
    this.#sinceMs = nowMs
  }

  /** Samples the queue, and returns how long its length has been unchanged. Returns 0 if it is empty. */
  stillMs(nowMs: number): number {
    const bytes = queuedBytes(this.#socket)
    if (bytes === 0 || bytes !== this.#bytes) this.#sinceMs = nowMs
    this.#bytes = bytes
    return nowMs - this.#sinceMs
  }
}
