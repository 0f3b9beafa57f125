/**
 * The messages between the main thread and a network thread. Their bytes pass through a ring of shared memory for each
 * direction. The receiver is done with them when its handler returns, so no client can keep a part of a ring, and no
 * pooled buffer is ever seen by two threads (decision 116).
 */
import type { X509Certificate } from 'node:crypto'
import type { Socket } from 'node:net'
import type { TlsOptions } from 'node:tls'
import type { MessagePort, Transferable } from 'node:worker_threads'
import { copyRange } from '../../../base/rope.ts'

/** What the main thread needs to know of a finished handshake. */
export interface Handshake {
  readonly servername: string | false | null
  readonly authorized: boolean
  readonly authorizationError: Error | null
  readonly own: X509Certificate | undefined
  readonly peer: X509Certificate | undefined
}

/** How far a thread may read beyond the memory that is reserved for a request: one read of a plaintext socket. */
export const aheadBytes = 256 * 1024

/**
 * `id` is that of a connection, except in `configure`, where it is that of a listener. `reservedEnd` counts a
 * connection's bytes from its start. No request ends between those that the main thread has and that position.
 */
export type Order =
  | readonly [kind: 'configure', id: number, options: TlsOptions]
  | readonly [kind: 'open', id: number, listenerId: number, accepted: Socket]
  | readonly [kind: 'read', id: number, reservedEnd: number]
  | readonly [kind: 'pause' | 'end' | 'destroy', id: number]

/** `paused`: the thread has read as much as it was allowed to. `written` responds to bytes, and to `end`. */
export type Report =
  | readonly [kind: 'secure', id: number, handshake: Handshake]
  | readonly [kind: 'failed', id: number, code: string | undefined, message: string]
  | readonly [kind: 'paused' | 'written' | 'closed', id: number]

/** A range of the ring, or a copy if the ring is full. `used` includes the bytes that were skipped at the ring's end. */
type InRing = [kind: 'ring', id: number, at: number, length: number, used: number]
type Bytes = InRing | readonly [kind: 'copy', id: number, bytes: Uint8Array]

export interface Receiver<In> {
  onMessage(message: In): void
  /** `bytes` are overwritten after the call. */
  onBytes(id: number, bytes: Buffer): void
}

export type Rings = readonly [sent: SharedArrayBuffer, received: SharedArrayBuffer]

/** A ring begins with the count of its bytes in use, in a cache line of its own. */
const headBytes = 64
export const newRing = (bytes: number) => new SharedArrayBuffer(headBytes + bytes)
const viewsOf = (ring: SharedArrayBuffer) => ({ used: new Int32Array(ring, 0, 1), bytes: Buffer.from(ring, headBytes) })

interface Port extends Pick<MessagePort, 'postMessage'> {
  on(event: string, listener: (batch: readonly (Order | Report | Bytes)[]) => void): unknown
}

export class ThreadChannel<Out extends Order | Report, In extends Order | Report> {
  readonly #port: Port
  readonly #ring: ReturnType<typeof viewsOf>
  readonly #later: (task: () => void) => void
  #batch: (Out | Bytes)[] = []
  #transfers: Transferable[] = []
  #at = 0
  #isDue = false

  /** The messages that are sent before `later` calls back travel together. */
  constructor(port: Port, [sent, received]: Rings, later: (task: () => void) => void, receiver: Receiver<In>) {
    this.#port = port
    this.#ring = viewsOf(sent)
    this.#later = later
    const { used, bytes } = viewsOf(received)
    port.on('message', batch => {
      for (const message of batch) {
        if (message[0] === 'ring') {
          receiver.onBytes(message[1], bytes.subarray(message[2], message[2] + message[3]))
          Atomics.sub(used, 0, message[4])
        } else if (message[0] === 'copy') receiver.onBytes(message[1], Buffer.from(message[2].buffer))
        else receiver.onMessage(message as In)
      }
    })
  }

  send(message: Out): void {
    this.#batch.push(message)
    this.flushSoon()
  }

  flushSoon(): void {
    if (!this.#isDue) this.#later(this.flush)
    this.#isDue = true
  }

  /** Throws if the socket cannot be moved, as when no file descriptor is free. Other messages are not affected. */
  sendSocket(message: Out, socket: Socket): void {
    this.flush()
    this.#port.postMessage([message], [socket as unknown as Transferable])
  }

  /** Copies the chunks for the next flush. Returns false if the ring was full, because the receiver lags. */
  addBytes(id: number, chunks: readonly Buffer[]): boolean {
    const length = chunks.reduce((sum, chunk) => sum + chunk.length, 0)
    const reserved = this.#reserve(id, length)
    const target = reserved ?? Buffer.allocUnsafeSlow(length)
    let at = 0
    for (const chunk of chunks) at += copyRange(chunk, target, at)
    if (reserved !== null) return true
    this.#transfers.push(target.buffer as ArrayBuffer)
    this.#batch.push(['copy', id, target])
    return false
  }

  readonly flush = (): void => {
    this.#isDue = false
    if (this.#batch.length > 0) this.#port.postMessage(this.#batch.splice(0), this.#transfers.splice(0))
  }

  #reserve(id: number, length: number): Buffer | null {
    const { used, bytes } = this.#ring
    const usedBytes = Atomics.load(used, 0)
    // The start of the ring is probably still in the processor's cache.
    if (usedBytes === 0) this.#at = 0
    const wraps = this.#at + length > bytes.length
    const needed = wraps ? bytes.length - this.#at + length : length
    if (usedBytes + needed > bytes.length) return null
    Atomics.add(used, 0, needed)
    const at = wraps ? 0 : this.#at
    const last: Order | Report | Bytes | undefined = this.#batch.at(-1)
    if (last?.[0] === 'ring' && last[1] === id && !wraps) {
      last[3] += length
      last[4] += length
    } else this.#batch.push(['ring', id, at, length, needed])
    this.#at = at + length
    return bytes.subarray(at, this.#at)
  }
}
