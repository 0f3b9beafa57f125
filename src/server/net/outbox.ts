/**
 * Batches the responses for one socket. All responses that become ready in one event loop callback share one system
 * call.
 *
 * The kernel nearly always accepts them at once, so they are written directly to the socket's file descriptor. Node's
 * stream would double the cost of the write. Bytes that the kernel does not accept, and all TLS traffic, go through the
 * stream, which keeps the order and reports errors.
 */
import { writeSync, writevSync } from 'node:fs'
import type { Socket } from 'node:net'
import { nextTick } from '../../platform/real-time.ts'
import { descriptorOf } from '../../platform/sockets/thread-writes.ts'

export interface Outgoing {
  readonly chunks: readonly Buffer[]
  readonly length: number
}

/**
 * When the buffered responses reach this size, they are flushed at once. A client that does not read is then noticed
 * before more of its requests start.
 */
const bufferedBytesMax = 64 * 1024

let outboxesToFlush: { flush(): void }[] = []

function flushOutboxes(): void {
  const outboxes = outboxesToFlush
  outboxesToFlush = []
  for (const outbox of outboxes) outbox.flush()
}

export class ResponseOutbox<T extends Outgoing> {
  readonly #socket: Socket
  readonly #onDone: (response: T, isSent: boolean) => void
  /** False if all writes must go through Node's stream. */
  readonly #isPlain: boolean
  /** The socket's file descriptor, which stays the same from when it has connected until it is destroyed. */
  #descriptor: number | null = null
  #buffered: T[] = []
  #bufferedBytes = 0

  /** `done` is called once for each response, when the kernel has accepted its bytes or the write has failed. */
  constructor(socket: Socket, done: (response: T, isSent: boolean) => void) {
    this.#socket = socket
    this.#onDone = done
    this.#isPlain = !('encrypted' in socket) && process.platform === 'linux' && process.versions['bun'] === undefined
  }

  add(response: T): void {
    if (this.#buffered.push(response) === 1 && outboxesToFlush.push(this) === 1) nextTick(flushOutboxes)
    this.#bufferedBytes += response.length
    if (this.#bufferedBytes >= bufferedBytesMax) this.flush()
  }

  /** Like `add` and `flush`, for a caller that does its own batching. */
  write(response: T): void {
    this.#buffered.push(response)
    this.#bufferedBytes += response.length
    this.flush()
  }

  /** Writes the buffered responses. Call it before any other code writes to the socket or ends it. */
  flush(): void {
    const held = this.#buffered
    if (held.length === 0) return
    const bytes = this.#bufferedBytes
    this.#buffered = []
    this.#bufferedBytes = 0
    const chunks = held.length === 1 ? (held[0] as T).chunks : held.flatMap(response => response.chunks)
    const taken = this.#writeDirectly(chunks)
    if (taken < bytes) this.#writeToStream(held, taken)
    else for (const response of held) this.#onDone(response, true)
  }

  /** Returns how many bytes the kernel accepted. */
  #writeDirectly(chunks: readonly Buffer[]): number {
    const socket = this.#socket
    if (!this.#isPlain || socket.connecting || !socket.writable || socket.writableLength > 0) return 0
    this.#descriptor ??= descriptorOf(socket)
    if (this.#descriptor === null) return 0
    try {
      return chunks.length === 1
        ? writeSync(this.#descriptor, chunks[0] as Buffer)
        : writevSync(this.#descriptor, chunks)
    } catch {
      // The socket is full or broken. The stream will hit the same condition and handle it.
      return 0
    }
  }

  #writeToStream(held: readonly T[], taken: number): void {
    const socket = this.#socket
    let skip = taken
    const sent: T[] = []
    socket.cork()
    for (const response of held) {
      if (skip >= response.length) {
        skip -= response.length
        sent.push(response)
        continue
      }
      const last = response.chunks.length - 1
      for (const [i, chunk] of response.chunks.entries()) {
        const rest = skip === 0 ? chunk : chunk.subarray(skip)
        skip = Math.max(skip - chunk.length, 0)
        if (i === last) socket.write(rest, error => this.#onDone(response, !error))
        else if (rest.length > 0) socket.write(rest)
      }
    }
    socket.uncork()
    for (const response of sent) this.#onDone(response, true)
  }
}
