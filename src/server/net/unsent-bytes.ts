/**
 * Tracks the bytes written to a socket that the kernel has not accepted yet, and how long that count has been
 * unchanged.
 */
import { queuedBytes } from '../../platform/sockets/write-queue.ts'
import type { ClientSocket } from './threads/thread-socket.ts'

export class UnsentBytes {
  readonly #socket: ClientSocket
  #bytes = 0
  #sinceMs = 0

  constructor(socket: ClientSocket) {
    this.#socket = socket
  }

  /** The number of unsent bytes as of the last call to `stillMs`. */
  get bytes(): number {
    return this.#bytes
  }

  /**
   * Records that the client has read data. Needed for sendfile, which bypasses the socket's write queue and leaves its
   * length unchanged.
   */
  took(nowMs: number): void {
    this.#sinceMs = nowMs
  }

  /**
   * Samples the socket's write queue, and returns how long its length has been unchanged. Returns 0 if the queue is
   * empty.
   */
  stillMs(nowMs: number): number {
    const bytes = queuedBytes(this.#socket)
    if (bytes === 0 || bytes !== this.#bytes) this.#sinceMs = nowMs
    this.#bytes = bytes
    return nowMs - this.#sinceMs
  }
}
