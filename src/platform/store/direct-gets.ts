/**
 * Large ranged GETs that read from the socket directly into their final buffers. Node's HTTP client allocates a buffer
 * for every 64 KiB of a response and copies into it. That doubles the engine's CPU time for reading old records;
 * `node bench/store.ts --s3` measures both ways.
 *
 * Only the expected response is handled: status 206 with exactly the requested length. Any other response is discarded,
 * and the request is repeated with Node's client. All GETs then use Node's client for a while, so that a struggling
 * store does not get every request twice.
 *
 * The caller limits the number of requests in flight.
 */

import { connect as connectPlain, isIP, type Socket } from 'node:net'
import { connect as connectSecure } from 'node:tls'
import type { BufferPool, PooledBuffer } from '../../base/buffer-pool.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { areSingleRecordsAwaited, bulkPieceBytes, smallPieceBytes } from '../disk/single-records.ts'
import { setImmediate } from '../real-time.ts'
import { sharedReads } from '../sockets/shared-reads.ts'
import { failureOf } from './failures.ts'
import { InactivityTimer } from './time-limit.ts'

export interface DirectGet {
  readonly url: URL
  readonly headers: Readonly<Record<string, string>>
  /** The lengths of the pieces to read. Each piece gets its own buffer. */
  readonly pieces: readonly number[]
  readonly silenceMsMax: number
  readonly doing: string
}

export interface DirectResponse {
  readonly headers: Readonly<Record<string, string>>
  /** Pooled buffers, whose ownership passes to the caller. */
  readonly memory: readonly PooledBuffer[]
}

const headBytesMax = 16 * 1024
/** After an unexpected response, all GETs use Node's client for this long. */
const otherwiseMs = 10_000
const idleConnectionsMax = 16

export class DirectGetClient {
  readonly #pool: BufferPool
  readonly #clock: Clock
  readonly #idleMsMax: number
  /** The idle keep-alive connections, longest idle first. */
  readonly #idle: DirectGetConnection[] = []
  #otherwiseUntilMs = Number.NEGATIVE_INFINITY
  #isClosed = false

  constructor(pool: BufferPool, clock: Clock, idleMsMax: number) {
    this.#pool = pool
    this.#clock = clock
    this.#idleMsMax = idleMsMax
  }

  /** Returns null if the caller must send the request with Node's HTTP client instead. */
  async get(wanted: DirectGet): Promise<DirectResponse | null> {
    if (this.#clock.monotonicMs() < this.#otherwiseUntilMs) return null
    const kept = this.#idle.pop()
    let answer: Outcome = kept === undefined ? 'nothing' : await this.#ask(kept, wanted)
    // Retry on a new connection: the server may close a keep-alive connection just as it is reused.
    if (answer === 'nothing') answer = await this.#ask(new DirectGetConnection(wanted.url), wanted)
    if (answer === 'nothing') throw failureOf(new Error('the response was truncated'), true, wanted.doing)
    if (answer === 'another') {
      this.#otherwiseUntilMs = this.#clock.monotonicMs() + otherwiseMs
      return null
    }
    return answer
  }

  async #ask(connection: DirectGetConnection, wanted: DirectGet): Promise<Outcome> {
    const answer = await connection.ask(wanted, this.#pool, this.#clock)
    if (connection.isUsable && !this.#isClosed && this.#idle.length < idleConnectionsMax) {
      this.#idle.push(connection)
      connection.rest(this.#clock, this.#idleMsMax, () => {
        const place = this.#idle.indexOf(connection)
        if (place >= 0) this.#idle.splice(place, 1)
      })
    } else connection.end()
    return answer
  }

  close(): void {
    this.#isClosed = true
    for (const connection of this.#idle.splice(0)) connection.end()
  }
}

/** `another`: an unexpected response. `nothing`: the connection closed before the first byte of a response. */
type Outcome = DirectResponse | 'another' | 'nothing'

interface Expected {
  readonly pieces: readonly number[]
  readonly pool: BufferPool
  readonly silence: InactivityTimer
  readonly settle: (outcome: Outcome) => void
  readonly fail: (error: unknown) => void
}

class DirectGetConnection {
  readonly #socket: Socket
  #isConnected = false
  /** Whether the connection can be reused: no response was left partly read. */
  isUsable = true
  #expected: Expected | null = null
  #head: Buffer = Buffer.alloc(0)
  #headers: Record<string, string> | null = null
  #memory: PooledBuffer[] = []
  /** The index of the buffer in `#memory` that is being filled, and the number of bytes in it so far. */
  #piece = 0
  #filled = 0
  /** Bytes read since this connection last yielded to the event loop. */
  #turnBytes = 0
  #restTimer: Timer | null = null
  #onGone = () => {}

  constructor({ protocol, hostname, port }: URL) {
    const isSecure = protocol === 'https:'
    const host = hostname.replace(/^\[|\]$/g, '')
    const onread = sharedReads(
      () => this.#room()?.subarray(0, bulkPieceBytes()) ?? null,
      () => this.#socket,
    )
    const address = { host, port: Number(port) || (isSecure ? 443 : 80), noDelay: true, onread }
    const name = isIP(host) === 0 ? { servername: host } : {}
    this.#socket = isSecure ? connectSecure({ ...address, ...name }) : connectPlain(address)
    this.#socket.once(isSecure ? 'secureConnect' : 'connect', () => {
      this.#isConnected = true
    })
    this.#socket.on('data', (bytes: Buffer) => this.#take(bytes))
    this.#socket.on('error', error => this.#lost(error))
    this.#socket.on('close', () => this.#lost(new Error('the response was truncated')))
  }

  async ask(
    { url, headers, pieces, silenceMsMax, doing }: DirectGet,
    pool: BufferPool,
    clock: Clock,
  ): Promise<Outcome> {
    this.#restTimer?.cancel()
    this.#socket.ref()
    this.#onGone = () => {}
    const { promise, resolve, reject } = Promise.withResolvers<Outcome>()
    const silence = new InactivityTimer(clock, silenceMsMax, error => {
      const expected = this.#endAnswer()
      this.end()
      expected?.fail(error)
    })
    this.#expected = { pieces, pool, silence, settle: resolve, fail: reject }
    const lines = Object.entries({ ...headers, host: url.host }).map(([name, value]) => `${name}: ${value}\r\n`)
    this.#socket.write(`GET ${url.pathname}${url.search} HTTP/1.1\r\n${lines.join('')}\r\n`)
    try {
      return await promise
    } catch (error) {
      throw failureOf(error, this.#isConnected, doing)
    } finally {
      silence.cancel()
    }
  }

  /** Keeps the connection open for the next request, for up to `idleMs`. */
  rest(clock: Clock, idleMs: number, onGone: () => void): void {
    this.#socket.unref()
    this.#onGone = onGone
    this.#restTimer = clock.setTimer(idleMs, () => this.end())
  }

  end(): void {
    this.isUsable = false
    this.#restTimer?.cancel()
    this.#socket.destroy()
  }

  /** The destination of the next body bytes. Null until the response headers have been read. */
  #room(): Buffer | null {
    return this.#memory[this.#piece]?.bytes.subarray(this.#filled, this.#expected?.pieces[this.#piece]) ?? null
  }

  #take(bytes: Buffer): void {
    this.#expected?.silence.progress()
    if (this.#expected === null) this.end()
    else if (this.#headers === null) this.#takeHead(this.#expected, bytes)
    else this.#place(this.#expected, this.#headers, bytes)
    this.#turnBytes += bytes.length
    if (this.#turnBytes >= smallPieceBytes && areSingleRecordsAwaited()) this.#letOthersGo()
  }

  /** Pauses for one event loop iteration. Otherwise the loop reads a busy socket up to 32 times in a row. */
  #letOthersGo(): void {
    this.#turnBytes = 0
    this.#socket.pause()
    setImmediate(() => this.#socket.resume())
  }

  #takeHead(expected: Expected, bytes: Buffer): void {
    const all = this.#head.length === 0 ? bytes : Buffer.concat([this.#head, bytes])
    const end = all.indexOf('\r\n\r\n')
    if (end < 0 && all.length <= headBytesMax) {
      // Copy, because the read buffer is reused.
      this.#head = Buffer.from(all)
      return
    }
    const headers = end < 0 ? null : readHead(all.toString('latin1', 0, end))
    const length = expected.pieces.reduce((sum, piece) => sum + piece, 0)
    if (headers === null || headers['content-length'] !== String(length)) {
      this.#settle('another', false)
      return
    }
    this.#headers = headers
    this.#memory = expected.pieces.map(piece => expected.pool.take(piece))
    this.#place(expected, headers, all.subarray(end + 4))
  }

  #place({ pieces }: Expected, headers: Readonly<Record<string, string>>, bytes: Buffer): void {
    for (let at = 0; at < bytes.length; ) {
      const room = this.#room()
      if (room === null) return
      const count = Math.min(room.length, bytes.length - at)
      const isThere = room.buffer === bytes.buffer && room.byteOffset === bytes.byteOffset + at
      if (!isThere) bytes.copy(room, 0, at, at + count)
      at += count
      this.#filled += count
      if (count < room.length) continue
      this.#piece++
      this.#filled = 0
      if (this.#piece < pieces.length) continue
      const isKept = at === bytes.length && headers['connection']?.toLowerCase() !== 'close'
      this.#settle({ headers, memory: this.#memory }, isKept)
      return
    }
  }

  #settle(outcome: Outcome, isUsable: boolean): void {
    const { settle } = this.#endAnswer() ?? {}
    this.isUsable = isUsable
    settle?.(outcome)
  }

  /** Resets the response state. Partly filled buffers are left to the garbage collector. */
  #endAnswer(): Expected | null {
    const expected = this.#expected
    this.#expected = null
    this.#headers = null
    this.#head = Buffer.alloc(0)
    this.#memory = []
    this.#piece = 0
    this.#filled = 0
    return expected
  }

  #lost(error: unknown): void {
    const hasBegun = this.#headers !== null || this.#head.length > 0
    const expected = this.#endAnswer()
    this.end()
    this.#onGone()
    this.#onGone = () => {}
    if (this.#isConnected && !hasBegun) expected?.settle('nothing')
    else expected?.fail(error)
  }
}

/**
 * Parses the response headers, with names in lowercase. Returns null if the status is not 206, a header is malformed or
 * a transfer encoding is used.
 */
function readHead(text: string): Record<string, string> | null {
  const [status = '', ...lines] = text.split('\r\n')
  if (!/^HTTP\/1\.1 206\b/.test(status)) return null
  const headers: Record<string, string> = {}
  for (const line of lines) {
    const colon = line.indexOf(':')
    if (colon <= 0) return null
    headers[line.slice(0, colon).toLowerCase()] = line.slice(colon + 1).trim()
  }
  return 'transfer-encoding' in headers ? null : headers
}
