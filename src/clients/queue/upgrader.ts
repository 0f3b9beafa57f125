/**
 * Decides when the requests to one node travel as frames, and opens that connection. It upgrades only after the node
 * has served a request over HTTP with the same credentials. So HTTP reports every lasting error, and a failed upgrade
 * needs no diagnosis: the requests stay on HTTP.
 */

import type { ClientRequest, OutgoingHttpHeaders } from 'node:http'
import type { Socket } from 'node:net'
import type { Clock } from '../../io/clock.ts'
import { within } from '../../io/waits.ts'
import { keepAlive } from '../../platform/real-time.ts'
import { framesPath, framesProtocol, requestFrameBytesMax } from '../../wire/queue-frames.ts'
import { FrameSocket } from './frame-socket.ts'
import type { JsonRequest } from './json-request.ts'
import { setWaitTimer } from './stopwatch.ts'

export type Post = (path: string, authorization: string | undefined, headers: OutgoingHttpHeaders) => ClientRequest

/** An upgrade takes over the idle HTTP connection. Requests wait this long for it before they open another. */
const waitMsMax = 250
const upgradeMsMax = 5_000
const againMs = 60_000
/** For a frame's id and separators. */
const headBytes = 16

export class Upgrader {
  readonly #post: Post
  readonly #origin: string
  readonly #clock: Clock
  /** Also has the connections that are retired or not confirmed yet. */
  readonly #sockets = new Set<Socket>()
  /** The credentials that the node last accepted, and their connection. Null after a failure. */
  #accepted: { readonly authorization: string | undefined; frames: FrameSocket | null } | null = null
  #waiting: Promise<void> | null = null
  /** No upgrade begins before this monotonic time. 0 unless the last one has failed or is in progress. */
  #notBeforeMs = 0

  constructor(post: Post, origin: string, clock: Clock) {
    this.#post = post
    this.#origin = origin
    this.#clock = clock
  }

  get frames(): FrameSocket | null {
    return this.#accepted?.frames ?? null
  }

  /** Returns the connection for a request, or null if it goes over HTTP. */
  socketFor(request: JsonRequest, authorization: string | undefined): FrameSocket | null {
    const accepted = this.#accepted
    const isReady = accepted?.frames?.hasCapacity === true && accepted.authorization === authorization
    return isReady && fits(request) ? accepted.frames : null
  }

  /** Begins an upgrade if one is due. Returns what the request should wait for, if anything. */
  prepare(request: JsonRequest, authorization: string | undefined): Promise<void> | null {
    const accepted = this.#accepted
    if (accepted === null || accepted.frames?.isOpen || accepted.authorization !== authorization) return null
    if (!fits(request)) return null
    if (this.#clock.monotonicMs() < this.#notBeforeMs) return this.#waiting
    const hasFailed = this.#notBeforeMs > 0
    this.#notBeforeMs = this.#clock.monotonicMs() + againMs
    const upgrading = this.#upgrade(authorization).then(frames => {
      if (frames !== null) this.#notBeforeMs = 0
      if (this.#accepted === accepted) accepted.frames = frames
      else frames?.retire()
    })
    if (!hasFailed) this.#waiting = this.#waitFor(upgrading, Math.min(waitMsMax, request.timeoutMs / 4))
    return this.#waiting
  }

  /** Called when the node has served a request over HTTP. */
  served(authorization: string | undefined): void {
    if (this.#accepted !== null && this.#accepted.authorization === authorization) return
    this.retire()
    this.#accepted = { authorization, frames: null }
  }

  /** Sends the next requests over HTTP. Those in flight go on. */
  retire(): void {
    this.#accepted?.frames?.retire()
    this.#accepted = null
  }

  /** Called when the node or the way to it has failed. That may be why an upgrade did, so the next one is not delayed. */
  failed(): void {
    this.retire()
    this.#notBeforeMs = Math.min(this.#notBeforeMs, this.#clock.monotonicMs())
  }

  close(): void {
    this.retire()
    for (const socket of this.#sockets) socket.destroy()
  }

  async #waitFor(upgrading: Promise<void>, waitMs: number): Promise<void> {
    await within(this.#clock, waitMs, upgrading).finally(keepAlive())
    this.#waiting = null
  }

  /** Does not keep the process alive. */
  async #upgrade(authorization: string | undefined): Promise<FrameSocket | null> {
    const headers = { connection: 'Upgrade', upgrade: framesProtocol, 'content-length': 0 }
    const request = this.#post(framesPath, authorization, headers)
    const timer = setWaitTimer(this.#clock, upgradeMsMax, () => request.destroy())
    const socket = await new Promise<Socket | null>(resolve => {
      request.on('socket', socket => socket.unref())
      request.on('upgrade', (_response, socket) => resolve(socket))
      // A proxy may hold the connection for a tunnel although its response does not say so.
      request.on('response', () => request.destroy())
      request.on('error', () => resolve(null))
      request.on('close', () => resolve(null))
      request.end()
    })
    timer.cancel()
    if (socket === null) return null
    this.#sockets.add(socket)
    socket.on('close', () => this.#sockets.delete(socket))
    const frames = new FrameSocket(socket, this.#origin, this.#clock)
    // Some proxies pass the 101 on, and nothing after it.
    const ping = frames.send({ path: 'ping', body: '', timeoutMs: upgradeMsMax })
    socket.unref()
    return ping.then(
      () => frames,
      () => null,
    )
  }
}

function fits({ path, body }: JsonRequest): boolean {
  const bytesMax = requestFrameBytesMax - headBytes - path.length
  return body.length <= bytesMax / 3 || (body.length <= bytesMax && Buffer.byteLength(body) <= bytesMax)
}
