/**
 * Sends and receives frames over one connection between nodes. Everything sent in one callback, or under load in one
 * event loop iteration, goes out in one system call, with small frames merged into one buffer. Record batches are sent
 * without copying, and their memory is pinned until the kernel has accepted them. The send queue is unbounded, so
 * senders must check `waitingBytes` first.
 */

import type { Socket } from 'node:net'
import type { BufferPool } from '../../base/buffer-pool.ts'
import type { Clock } from '../../io/clock.ts'
import { nextTick, setImmediate } from '../../platform/real-time.ts'
import { type ArrivedFrame, FrameReader } from '../../wire/frame.ts'
import { type PeerFrame, peerFrameBytesMin, type ReceivedFrame, readPeerFrame } from '../../wire/peer.ts'
import { handshakeBytesMax } from '../../wire/peer-handshake.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { type Outgoing, ResponseOutbox } from '../net/outbox.ts'
import type { ReadBufferSource } from './transport.ts'

/** A chunk up to this size costs less to copy than to pass to the kernel separately. */
const copiedBytesMax = 2048
/** A connection that was written to within this time is under load. */
const loadedMs = 1
/** The maximum frame size of an authenticated peer. */
const frameBytesMax = 256 << 20

export interface StreamOwner {
  /** `arrived` is the frame's memory. The owner releases it when it is no longer needed. */
  onFrame(frame: ReceivedFrame, arrived: ArrivedFrame): void
  /** Called once. `error` is the protocol or connection error, or null if the connection simply ended. */
  onClose(error: Error | null): void
}

export class PeerStream {
  readonly #socket: Socket
  readonly #outbox: ResponseOutbox<Outgoing & { readonly tasks: readonly (() => void)[] }>
  readonly #clock: Clock
  #owner: StreamOwner
  readonly #limits = { bytesMin: peerFrameBytesMin, bytesMax: handshakeBytesMax }
  readonly #frames: FrameReader
  #isPaused = false
  #isOpen = true
  #error: Error | null = null

  /** The chunks queued since the last write. */
  #chunks: Buffer[] = []
  #chunkBytes = 0
  #sentTasks: (() => void)[] = []
  #isFlushDue = false
  /** Bytes passed to the socket that the kernel has not accepted yet. */
  #unsentBytes = 0
  /** The first byte received, or null if none has arrived. */
  firstByte: number | null = null
  /** When the last byte was received. This and `spokeAtMs` use the monotonic clock. */
  heardAtMs: number
  spokeAtMs: number

  constructor(makeSocket: (room: ReadBufferSource) => Socket, clock: Clock, memory: BufferPool, owner: StreamOwner) {
    this.#clock = clock
    this.#owner = owner
    this.#frames = new FrameReader(this.#limits, memory)
    this.heardAtMs = clock.monotonicMs()
    this.spokeAtMs = this.heardAtMs
    this.#socket = makeSocket(() => (this.#isPaused ? null : this.#frames.room()))
    this.#outbox = new ResponseOutbox(this.#socket, ({ length, tasks }) => {
      this.#unsentBytes -= length
      for (const task of tasks) task()
    })
    this.#socket.on('data', chunk => this.#onData(chunk))
    this.#socket.on('error', error => {
      this.#error ??= error
    })
    this.#socket.on('end', () => this.#socket.destroy())
    this.#socket.on('close', () => this.#onClose())
  }

  get isOpen(): boolean {
    return this.#isOpen
  }

  /** Bytes that the kernel has not accepted yet. */
  get waitingBytes(): number {
    return this.#chunkBytes + this.#unsentBytes
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  /** Called once the peer is authenticated. Allows large frames, and delivers all further frames to `owner`. */
  handOver(owner: StreamOwner): void {
    this.#owner = owner
    this.#limits.bytesMax = frameBytesMax
  }

  /** `onSent` is called once, when the kernel has accepted the frame or the write has failed. */
  send(frame: PeerFrame, onSent?: () => void): void {
    if (!this.#isOpen) {
      onSent?.()
      return
    }
    for (const chunk of frame.chunks) this.#add(chunk)
    this.#chunkBytes += frame.length
    for (const { hold } of frame.batches) if (hold !== undefined) this.#sentTasks.push(hold())
    if (onSent !== undefined) this.#sentTasks.push(onSent)
    if (this.#isFlushDue) return
    this.#isFlushDue = true
    if (this.#clock.monotonicMs() - this.spokeAtMs < loadedMs) setImmediate(() => this.#flush())
    else nextTick(() => this.#flush())
  }

  /** Stops delivering frames until `resume`, which applies backpressure to the peer. */
  pause(): void {
    this.#isPaused = true
    this.#socket.pause()
  }

  resume(): void {
    if (!this.#isPaused) return
    this.#isPaused = false
    this.heardAtMs = this.#clock.monotonicMs()
    this.#work()
    if (!this.#isPaused && this.#isOpen) this.#socket.resume()
  }

  /** Closes the connection after the queued frames are sent. */
  end(): void {
    this.#flush()
    this.#socket.destroySoon()
  }

  destroy(error: Error | null = null): void {
    this.#error ??= error
    this.#socket.destroy()
  }

  /** Merges chunks that are adjacent in memory, as consecutive batches in the log cache are. */
  #add(chunk: Buffer): void {
    const last = this.#chunks.at(-1)
    if (last !== undefined && last.buffer === chunk.buffer && last.byteOffset + last.length === chunk.byteOffset) {
      this.#chunks[this.#chunks.length - 1] = Buffer.from(last.buffer, last.byteOffset, last.length + chunk.length)
    } else this.#chunks.push(chunk)
  }

  #flush(): void {
    this.#isFlushDue = false
    if (this.#chunks.length === 0) return
    const frames = { chunks: gathered(this.#chunks), length: this.#chunkBytes, tasks: this.#sentTasks }
    this.#chunks = []
    this.#chunkBytes = 0
    this.#sentTasks = []
    this.#unsentBytes += frames.length
    this.spokeAtMs = this.#clock.monotonicMs()
    this.#outbox.write(frames)
  }

  #onData(chunk: Buffer): void {
    if (!this.#isOpen) return
    this.heardAtMs = this.#clock.monotonicMs()
    this.firstByte ??= chunk[0] ?? null
    this.#frames.push(chunk)
    this.#work()
    this.#frames.keep()
  }

  #work(): void {
    try {
      while (!this.#isPaused && this.#isOpen && !this.#socket.destroyed) {
        const arrived = this.#frames.next()
        if (arrived === null) return
        this.#owner.onFrame(readPeerFrame(arrived), arrived)
      }
    } catch (error) {
      // Any other error is a bug in this program.
      if (!(error instanceof ProtocolError)) throw error
      this.destroy(error)
    }
  }

  #onClose(): void {
    this.#isOpen = false
    // Run the callbacks of frames that were never passed to the socket.
    for (const task of this.#sentTasks.splice(0)) task()
    this.#chunks = []
    this.#chunkBytes = 0
    this.#owner.onClose(this.#error)
  }
}

/** Concatenates consecutive small chunks. */
function gathered(chunks: readonly Buffer[]): Buffer[] {
  if (chunks.length === 1) return chunks as Buffer[]
  const result: Buffer[] = []
  let from = 0
  for (let i = 0; i <= chunks.length; i++) {
    const chunk = chunks[i]
    if (chunk !== undefined && chunk.length <= copiedBytesMax) continue
    if (i - from > 1) result.push(Buffer.concat(chunks.slice(from, i)))
    else if (i > from) result.push(chunks[from] as Buffer)
    if (chunk !== undefined) result.push(chunk)
    from = i + 1
  }
  return result
}
