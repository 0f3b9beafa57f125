/**
 * The client's end of the persistent connection (decision 64): sends requests as frames, and matches the responses by
 * their ids. It keeps the process alive only while a request is in flight.
 */
import type { Socket } from 'node:net'
import { asError, TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import { setImmediate } from '../../platform/real-time.ts'
import { decodeFrame, encodeFrame, frameIdMax, framesInFlightMax, lengthBytes } from '../../wire/queue-frames.ts'
import { idleMsMax, type JsonRequest, type JsonResponse, lastResponseMsMax } from './json-request.ts'
import { WaitTimers } from './stopwatch.ts'

/**
 * The maximum age of a connection. Reconnecting lets a load balancer choose a node again, and lets a proxy check the
 * credentials or finish a reload.
 */
const ageMsMax = 300_000
const checkMs = 5_000

export class FrameSocket {
  readonly #socket: Socket
  readonly #origin: string
  readonly #clock: Clock
  readonly #timers: WaitTimers
  readonly #inFlight = new Map<number, (outcome: JsonResponse | TidelogError) => void>()
  /** The start of an incomplete frame, and how many more bytes it is known to need. */
  #partialFrame: Buffer[] = []
  #missingBytes = 0
  #pendingFrames: Buffer[] = []
  #lastId = 0
  readonly #openedMs: number
  #lastUsedMs: number
  #isRetired = false

  constructor(socket: Socket, origin: string, clock: Clock) {
    this.#socket = socket
    this.#origin = origin
    this.#clock = clock
    this.#timers = new WaitTimers(clock)
    this.#openedMs = clock.monotonicMs()
    this.#lastUsedMs = this.#openedMs
    const check = () => {
      timer = clock.setTimer(checkMs, check)
      if (!this.isOpen) this.retire()
    }
    let timer = clock.setTimer(checkMs, check)
    socket.setTimeout(0).setNoDelay().unref()
    socket.on('data', chunk => this.#onData(chunk))
    // An error is always followed by `close`.
    socket.on('error', () => {})
    socket.on('end', () => socket.destroy())
    socket.on('close', () => {
      timer.cancel()
      const cause = socket.errored ?? new Error('the connection was closed')
      const error = new TidelogError('OVERLOADED', `The request to ${origin} failed: ${cause.message}.`, cause)
      for (const settle of this.#inFlight.values()) settle(error)
    })
  }

  /**
   * Whether the connection can take requests. This reads the clock instead of relying on a timer: no timer runs while a
   * serverless host freezes the process, and a NAT may drop the connection meanwhile.
   */
  get isOpen(): boolean {
    const nowMs = this.#clock.monotonicMs()
    const isFresh = nowMs - this.#lastUsedMs < idleMsMax && nowMs - this.#openedMs < ageMsMax
    return isFresh && !this.#isRetired && !this.#socket.destroyed
  }

  get hasCapacity(): boolean {
    return this.isOpen && this.#inFlight.size < framesInFlightMax
  }

  get isUnderHalfCapacity(): boolean {
    return this.#inFlight.size < framesInFlightMax / 2 && this.isOpen
  }

  /** Sends a request. The caller must check `hasCapacity` first. Rejects with `OVERLOADED` or `TIMED_OUT`. */
  send({ path, body, timeoutMs, signal, isUrgent = false }: JsonRequest): Promise<JsonResponse> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted === true) return reject(this.#timeoutError())
      const id = ++this.#lastId % frameIdMax
      const settle = (outcome: JsonResponse | TidelogError) => {
        timer.cancel()
        signal?.removeEventListener('abort', onAbort)
        this.#inFlight.delete(id)
        this.#releaseIfIdle()
        if (outcome instanceof TidelogError) reject(outcome)
        else resolve(outcome)
      }
      const cancel = () => this.#write(encodeFrame(id, 'cancel', ''))
      // Retire the connection, because it may be dead. Also cancel the request: if the connection is alive, the broker
      // still counts the request, and must lock no job for it.
      const onTimeout = () => {
        if (signal?.aborted !== true) cancel()
        this.retire()
        settle(this.#timeoutError())
      }
      const onAbort = () => {
        cancel()
        timer.cancel()
        timer = this.#timers.set(lastResponseMsMax, onTimeout)
      }
      let timer = this.#timers.set(timeoutMs, onTimeout)
      signal?.addEventListener('abort', onAbort)
      if (this.#inFlight.size === 0) this.#socket.ref()
      this.#inFlight.set(id, settle)
      this.#lastUsedMs = this.#clock.monotonicMs()
      this.#write(encodeFrame(id, path, body), isUrgent)
    })
  }

  /** Takes no more requests, and closes when those in flight have ended. */
  retire(): void {
    this.#isRetired = true
    this.#releaseIfIdle()
  }

  #releaseIfIdle(): void {
    if (this.#inFlight.size > 0) return
    if (this.#isRetired) this.#socket.destroy()
    else this.#socket.unref()
  }

  /**
   * Writes a frame. Frames of the same event loop iteration share a packet, such as a job's acknowledgement and the
   * next take.
   */
  #write(frame: Buffer, isUrgent = false): void {
    if (isUrgent && this.#pendingFrames.length === 0) return void this.#socket.write(frame)
    if (this.#pendingFrames.push(frame) > 1) return
    setImmediate(() => {
      const frames = this.#pendingFrames
      this.#pendingFrames = []
      this.#socket.write(frames.length === 1 ? frame : Buffer.concat(frames))
    })
  }

  /**
   * Splits the received bytes into frames. It does not use the broker's `FrameReader`, which would pull the broker's
   * buffer pools and codec into the client.
   */
  #onData(chunk: Buffer): void {
    this.#partialFrame.push(chunk)
    this.#missingBytes -= chunk.length
    if (this.#missingBytes > 0) return
    const bytes = this.#partialFrame.length === 1 ? chunk : Buffer.concat(this.#partialFrame)
    const endOf = (at: number) => at + lengthBytes + (at + lengthBytes > bytes.length ? 0 : bytes.readUInt32BE(at))
    try {
      let at = 0
      for (; endOf(at) <= bytes.length; at = endOf(at)) {
        const { id, word, body } = decodeFrame([bytes.subarray(at + lengthBytes, endOf(at))])
        this.#inFlight.get(id)?.({ status: Number(word), body: JSON.parse(body.toString()) })
      }
      this.#partialFrame = at === bytes.length ? [] : [bytes.subarray(at)]
      this.#missingBytes = endOf(at) - bytes.length
    } catch (error) {
      this.#socket.destroy(asError(error))
    }
  }

  #timeoutError(): TidelogError {
    return new TidelogError('TIMED_OUT', `${this.#origin} did not respond in time.`)
  }
}
