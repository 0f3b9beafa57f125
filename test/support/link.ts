/**
 * A cable between two processes that a test can cut: a TCP proxy on a port of its own. Cut silently, it passes nothing on, not even that
 * somebody is gone, as a network whose packets get lost: both sides believe in their connections, and what they sent comes later or
 * never. Broken, connections end at once and new ones are refused.
 */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'

export type Cut = 'silent' | 'broken'

export class Link implements AsyncDisposable {
  readonly port: number
  /** How long bytes take in each direction. A new connection takes a round trip, as with TCP. */
  oneWayMs = 0
  /** In both directions. */
  bytes = 0
  /** The longest chain of requests, on any connections, of which each was sent after the response to the one before. */
  roundTrips = 0
  readonly #server: Server
  readonly #targetPort: number
  /** By who connected; null while nothing goes through: he waits for an answer. */
  readonly #pairs = new Map<Socket, Socket | null>()
  #cut: Cut | null = null

  private constructor(server: Server, targetPort: number) {
    this.port = (server.address() as AddressInfo).port
    this.#server = server
    this.#targetPort = targetPort
    server.on('connection', near => this.#accept(near))
  }

  static async to(targetPort: number): Promise<Link> {
    const server = createServer({ noDelay: true, pauseOnConnect: true })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return new Link(server, targetPort)
  }

  cut(how: Cut): void {
    this.#cut = how
    for (const [near, far] of this.#pairs) {
      if (how === 'broken') near.resetAndDestroy()
      for (const socket of [near, far]) socket?.pause()
    }
  }

  /** What was held goes on its way. */
  heal(): void {
    this.#cut = null
    for (const [near, far] of this.#pairs) {
      if (far === null) this.#connect(near)
      else this.#goOn(near, far)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#cut = 'broken'
    for (const [near, far] of this.#pairs) for (const socket of [near, far]) socket?.destroy()
    await once(this.#server.close(), 'close')
  }

  #accept(near: Socket): void {
    near.on('error', () => undefined)
    if (this.#cut === 'broken') {
      near.resetAndDestroy()
      return
    }
    this.#pairs.set(near, null)
    if (this.#cut === null) this.#connect(near)
  }

  #connect(near: Socket): void {
    const far = connect({ port: this.#targetPort, host: '127.0.0.1', noDelay: true })
    this.#pairs.set(near, far)
    far.on('error', () => undefined)
    let lastRequest = 0
    this.#pass(near, far, () => {
      const request = this.roundTrips + 1
      return () => (lastRequest = request)
    })
    this.#pass(far, near, () => {
      const answered = lastRequest
      return () => (this.roundTrips = Math.max(this.roundTrips, answered))
    })
    for (const socket of [near, far]) {
      socket.on('close', () => {
        if (this.#cut !== 'silent') this.#goOn(near, far)
      })
    }
    if (this.oneWayMs > 0) near.pause()
    this.#late(() => this.#goOn(near, far), 2)
  }

  /** `onSent` returns what to do when the bytes arrive. */
  #pass(from: Socket, to: Socket, onSent: () => () => void): void {
    from.on('data', bytes => {
      this.bytes += bytes.length
      const onArrival = onSent()
      this.#late(() => {
        onArrival()
        if (!to.write(bytes)) from.pause()
      })
    })
    to.on('drain', () => {
      if (this.#cut === null) from.resume()
    })
  }

  #goOn(near: Socket, far: Socket): void {
    if (!near.destroyed && !far.destroyed) {
      for (const socket of [near, far]) socket.resume()
      return
    }
    this.#pairs.delete(near)
    // What is on its way still arrives.
    for (const socket of [near, far]) this.#late(() => socket.destroySoon())
  }

  #late(task: () => void, times = 1): void {
    if (this.oneWayMs === 0) task()
    else setTimeout(task, times * this.oneWayMs)
  }
}
