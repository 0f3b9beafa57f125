/** Stands in for a TLS socket of a network thread, with as much of Node's interface as a client connection uses. */
import type { Socket } from 'node:net'
import { Writable } from 'node:stream'
import { setImmediate } from '../../../platform/real-time.ts'
import { aheadBytes, type Handshake, type Order, type Report, type ThreadChannel } from './channel.ts'

export type ClientSocket = Socket | ThreadSocket

export interface OwningThread {
  readonly channel: ThreadChannel<Order, Report>
  readonly sockets: Map<number, ThreadSocket>
}

let lastId = 0

/** Emits `secure` or `handshakeError`, and then `data`, whose bytes are valid only during the event. */
export class ThreadSocket extends Writable {
  readonly encrypted = true
  /** A piece of a long response costs the main thread only a copy, but wakes both threads. */
  readonly pieceBytes = 3 << 20
  readonly localAddress: string | undefined
  readonly localPort: number | undefined
  readonly remoteAddress: string | undefined
  readonly remotePort: number | undefined
  /** True once the thread has closed the socket. */
  readableEnded = false
  /** The memory that is reserved for the arriving request. */
  room: () => Buffer | null = () => null
  readonly #id = ++lastId
  readonly #thread: OwningThread
  /** Until it has moved to the thread. */
  #accepted: Socket | null
  #handshake: Handshake | null = null
  #isPaused = false
  #readBytes = 0
  /** Of the last `read` order. Null while the thread does not read. */
  #reservedEnd: number | null = null
  #onWritten: ((error?: Error) => void) | null = null
  #onClosed: (() => void) | null = null

  /** Nothing may have been read from `accepted`. */
  constructor(accepted: Socket, thread: OwningThread) {
    super({ autoDestroy: false })
    this.localAddress = accepted.localAddress
    this.localPort = accepted.localPort
    this.remoteAddress = accepted.remoteAddress
    this.remotePort = accepted.remotePort
    this.#accepted = accepted
    this.#thread = thread
    thread.sockets.set(this.#id, this)
  }

  startHandshake(listenerId: number): void {
    const accepted = this.#accepted as Socket
    try {
      this.#thread.channel.sendSocket(['open', this.#id, listenerId, accepted], accepted)
      this.#accepted = null
    } catch (error) {
      this.emit('handshakeError', error)
    }
  }

  get servername() {
    return this.#handshake?.servername
  }

  get authorized(): boolean {
    return this.#handshake?.authorized === true
  }

  get authorizationError() {
    return this.#handshake?.authorizationError
  }

  getX509Certificate() {
    return this.#handshake?.own
  }

  getPeerX509Certificate() {
    return this.#handshake?.peer
  }

  /** Most paused clients are waiting for a response, so the thread is told only if more arrives. */
  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    if (this.readableEnded) setImmediate(() => this.#isPaused || this.destroy())
    else this.#steer()
  }

  /** Bytes are emitted even during a pause, so that the request budget counts them. */
  onBytes(bytes: Buffer): void {
    if (this.destroyed) return
    this.#readBytes += bytes.length
    this.emit('data', bytes)
    this.#steer()
  }

  destroySoon(): void {
    this.end(() => this.destroy())
  }

  onReport(report: Report): void {
    if (report[0] === 'closed') this.onClosed()
    else if (report[0] === 'written') this.#written()
    else if (this.destroyed) return
    else if (report[0] === 'failed')
      this.emit('handshakeError', Object.assign(new Error(report[3]), { code: report[2] }))
    else if (report[0] === 'secure') {
      this.#handshake = report[2]
      this.emit('secure')
    } else {
      this.#reservedEnd = null
      this.#steer()
    }
  }

  /** As with Node's sockets, a paused connection sees the end of its input only after the requests before it. */
  onClosed(): void {
    this.readableEnded = true
    this.#thread.sockets.delete(this.#id)
    if (!this.#isPaused || this.#onWritten !== null) this.destroy()
    if (this.#onWritten !== null) this.#written(new Error('the connection is closed'))
    this.#onClosed?.()
    this.#onClosed = null
  }

  override _writev(writes: { chunk: Buffer }[], done: (error?: Error) => void): void {
    const chunks = writes.map(({ chunk }) => chunk)
    if (!this.#awaitWrite(done)) return
    this.#thread.channel.addBytes(this.#id, chunks)
    this.#thread.channel.flushSoon()
  }

  override _final(done: (error?: Error) => void): void {
    if (this.#awaitWrite(done)) this.#thread.channel.send(['end', this.#id])
  }

  /** `close` waits for the thread, so that the connection limits bound its file descriptors too. */
  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#onClosed = () => done(error)
    this.#accepted?.destroy()
    if (this.readableEnded || this.#accepted !== null) this.onClosed()
    else this.#thread.channel.send(['destroy', this.#id])
  }

  /** Tells the thread to stop reading, or how far to go on. */
  #steer(): void {
    const [last, next] = [this.#reservedEnd, this.#isPaused ? null : this.#readBytes + (this.room()?.length ?? 0)]
    if (last === next || (last !== null && next !== null && next - last < aheadBytes / 2)) return
    this.#reservedEnd = next
    this.#thread.channel.send(next === null ? ['pause', this.#id] : ['read', this.#id, next])
  }

  #awaitWrite(done: (error?: Error) => void): boolean {
    this.#onWritten = done
    if (this.readableEnded) this.onClosed()
    return !this.readableEnded
  }

  #written(error?: Error): void {
    const done = this.#onWritten
    this.#onWritten = null
    done?.(error)
  }
}
