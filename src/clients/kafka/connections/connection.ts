/**
 * One connection to a broker. It learns the broker's versions, logs in, and matches responses to requests in order. Any
 * failure closes it for good, and rejects all its requests with the same error.
 */
import type { TidelogError } from '../../../base/errors.ts'
import type { Rope } from '../../../base/rope.ts'
import type { Api } from '../../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../../wire/exchange.ts'
import { FrameReader } from '../../../wire/frame.ts'
import type { Body, Draft } from '../../../wire/messages/schema.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import { KafkaError } from '../api/errors.ts'
import { type Address, addressText, type Host, type Socket, type SocketFailure } from '../api/host.ts'
import { closedError, messageOf } from '../core/failures.ts'
import { type Settings, secretFunctionOf } from '../core/settings.ts'
import { Alarm, readMs } from '../core/waits.ts'
import type { Login, Send } from './login.ts'
import { type Request, requests } from './requests.ts'

export interface ConnectionDeps {
  readonly host: Host
  readonly settings: Settings
  readonly login: Login | null
  /** Once a broker has served the client, its options are right, and what looks like a wrong one may pass. */
  readonly hasReached: boolean
  noteThrottle?(untilMs: number): void
}

/** A function gets the version, for a field that the older ones lack. */
export type RequestBody<A extends Api> = Draft<A['request']> | ((version: number) => Draft<A['request']>)

interface Sent {
  readonly api: Api
  readonly version: number
  readonly correlationId: number
  readonly timeoutMs: number
  readonly resolve: (body: never) => void
  readonly reject: (error: unknown) => void
}

const responseBytesMax = 256 << 20
/** The first response lists versions. A longer one means that the server speaks another protocol. */
const firstResponseBytesMax = 1 << 16
/** A response that arrives at least this fast does not time out, however large it is. */
const bytesPerMsMin = 16
/** Routers forget idle connections without telling either end, some after four minutes. */
const idleMsMax = 200_000
const loginMsMin = 100
/** A longer throttle time is not believed. The next response says if more remains. */
export const throttleMsMax = 600_000

export class Connection {
  readonly #deps: ConnectionDeps
  readonly #broker: string
  readonly #onClose: (error: TidelogError) => void
  readonly #socket: Socket
  readonly #frames = new FrameReader({ bytesMin: 4, bytesMax: responseBytesMax })
  readonly #sent: Sent[] = []
  readonly #alarm: Alarm
  readonly #closed = new AbortController()
  #versions = new Map([[requests.apiVersions.api.key, { minVersion: 0, maxVersion: 0 }]])
  #correlationId = 0
  #responses = 0
  #failure: TidelogError | null = null
  /** Set during the handshake and during a later login. Other requests wait for it. */
  #preparing: PromiseWithResolvers<void> | null = null
  #preparedByMs = Number.POSITIVE_INFINITY
  #onDrained: (() => void) | null = null
  #loginAtMs = Number.POSITIVE_INFINITY
  #isRenewable = true
  /** When the oldest request times out. Later ones wait behind it, so their time counts from its response. */
  #dueMs = 0
  #throttledUntilMs = 0
  #usedMs: number

  constructor(deps: ConnectionDeps, address: Address, onClose: (error: TidelogError) => void) {
    const { host, settings } = deps
    this.#deps = deps
    this.#broker = addressText(address)
    this.#onClose = onClose
    this.#usedMs = host.clock.monotonicMs()
    this.#alarm = new Alarm(host.clock, readUntilMs => this.#checkTime(readUntilMs))
    this.#socket = host.dial(address, { onData: chunk => this.#receive(chunk), onClose: why => this.#fail(why) })
    this.#prepare(async () => {
      const { errorCode, apiKeys } = await this.#send(requests.apiVersions, {}, settings.connectTimeoutMs)
      if (errorCode !== 0) throw new ProtocolError(`it answered ApiVersions with error ${errorCode}`)
      this.#versions = new Map(apiKeys.map(range => [range.apiKey, range]))
      await this.#logIn()
    })
  }

  /** Whether a request goes to the socket at once. */
  get isReady(): boolean {
    return this.#failure === null && this.#preparing === null && this.#nowMs() < this.#loginAtMs
  }

  /** A quota keeps the broker from reading requests until then. */
  get throttledUntilMs(): number {
    return this.#throttledUntilMs
  }

  get isStale(): boolean {
    if (this.#sent.length > 0 || this.#preparing !== null) return false
    return this.#nowMs() - this.#usedMs > idleMsMax || (!this.#isRenewable && !this.isReady)
  }

  /**
   * Logs in again if the session nears its end (KIP-368). An idle connection does so before its next request, and the
   * broker then has `timeoutMs` for each response.
   */
  whenReady(timeoutMs = Number.POSITIVE_INFINITY): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure)
    if (this.#preparing === null && !this.isReady) {
      this.#prepare(async () => {
        if (this.#sent.length > 0) await new Promise<void>(resolve => (this.#onDrained = resolve))
        if (this.#isRenewable) await this.#logIn(timeoutMs)
        else this.#fail({ problem: 'the session is about to end', advice: '' })
      })
    }
    return this.#preparing?.promise ?? Promise.resolve()
  }

  request<A extends Api>(
    request: Request<A>,
    body: RequestBody<A>,
    timeoutMs = this.#deps.settings.requestTimeoutMs,
  ): Promise<Body<A['response']>> {
    if (this.isReady) return this.#send(request, body, timeoutMs)
    return this.whenReady(timeoutMs).then(() => this.#send(request, body, timeoutMs))
  }

  /** Sends a request that has no response: a Produce with `acks=0`. Call it while the connection `isReady`. */
  post<A extends Api>(request: Request<A>, body: RequestBody<A>): void {
    this.#socket.write(this.#encode(request, body).chunks)
    this.#usedMs = this.#nowMs()
  }

  close(error: TidelogError = closedError()): void {
    if (this.#failure !== null) return
    this.#failure = error
    this.#alarm.clear()
    this.#socket.close()
    this.#closed.abort(error)
    this.#onClose(error)
    this.#preparing?.reject(error)
    for (const { reject } of this.#sent.splice(0)) reject(error)
  }

  #nowMs(): number {
    return this.#deps.host.clock.monotonicMs()
  }

  #prepare(steps: () => Promise<void>): void {
    const preparing = Promise.withResolvers<void>()
    preparing.promise.catch(() => {})
    this.#preparing = preparing
    steps().then(
      () => {
        this.#preparing = null
        this.#preparedByMs = Number.POSITIVE_INFINITY
        preparing.resolve()
      },
      error => {
        if (!(error instanceof KafkaError)) this.#failMalformed(error)
        else if (error.code !== 'CONFIG' || !this.#deps.hasReached) this.close(error)
        else this.close(new KafkaError('UNREACHABLE', error.message, error))
      },
    )
  }

  async #logIn(timeoutMs = Number.POSITIVE_INFINITY): Promise<void> {
    const { login, settings } = this.#deps
    if (login === null || this.#failure !== null) return
    const beganMs = this.#nowMs()
    // This also limits a token or password function that never returns.
    this.#preparedByMs = beganMs + settings.requestTimeoutMs
    this.#alarm.setBy(this.#preparedByMs)
    const send: Send = (...call) => this.#send(...call, Math.min(timeoutMs, settings.requestTimeoutMs))
    const { lifetimeMs, isRenewable } = await login.run(send, this.#broker, this.#closed.signal)
    this.#isRenewable = isRenewable
    if (lifetimeMs <= 0) this.#loginAtMs = Number.POSITIVE_INFINITY
    else this.#loginAtMs = Math.max(beganMs + 0.8 * lifetimeMs, this.#nowMs() + loginMsMin)
  }

  #send<A extends Api>(request: Request<A>, body: RequestBody<A>, timeoutMs: number): Promise<Body<A['response']>> {
    return new Promise((resolve, reject) => {
      const { version, correlationId, chunks } = this.#encode(request, body)
      this.#sent.push({ api: request.api, version, correlationId, timeoutMs, resolve, reject })
      if (this.#sent.length === 1) this.#awaitOldest()
      this.#socket.write(chunks)
    })
  }

  #encode<A extends Api>(request: Request<A>, body: RequestBody<A>) {
    if (this.#failure !== null) throw this.#failure
    const version = this.#versionOf(request)
    const correlationId = this.#correlationId
    const draft = typeof body === 'function' ? (body as (version: number) => Draft<A['request']>)(version) : body
    const from = { correlationId, clientId: this.#deps.settings.clientId }
    const { chunks } = encodeRequest(request.api, version, from, draft)
    this.#correlationId = (correlationId + 1) & 0x7fff_ffff
    return { version, correlationId, chunks }
  }

  #versionOf({ api, min, max, isUnlisted }: Request): number {
    if (isUnlisted) return max
    const served = this.#versions.get(api.key)
    const version = Math.min(max, served?.maxVersion ?? -1)
    if (version >= Math.max(min, served?.minVersion ?? 0)) return version
    const problem = `The server at ${this.#broker} does not serve ${api.name} in a version from ${min} to ${max}.`
    throw new KafkaError(
      'CONFIG',
      `${problem} Use a broker's client listener. The client needs Kafka 2.4, for transactions 2.5, and for KIP-848 4.0.`,
      {
        brokerError: 'UNSUPPORTED_VERSION',
        reason: `the broker at ${this.#broker} has no usable version of ${api.name}`,
      },
    )
  }

  #awaitOldest(): void {
    const oldest = this.#sent[0]
    this.#usedMs = this.#nowMs()
    if (oldest === undefined) return
    this.#dueMs = Math.max(this.#usedMs, this.#throttledUntilMs) + oldest.timeoutMs
    this.#alarm.setBy(this.#dueMs)
  }

  #checkTime(readUntilMs: number): void {
    const oldest = this.#sent[0]
    const dueMs = oldest === undefined ? this.#preparedByMs : this.#dueMs
    if (this.#nowMs() < dueMs) this.#alarm.setBy(dueMs)
    else if (readUntilMs < dueMs) this.#alarm.setBy(this.#nowMs() + readMs)
    else if (oldest === undefined) {
      const option = secretFunctionOf(this.#deps.settings.credentials) ?? 'token'
      this.#fail({ problem: 'the login took too long', advice: `Check the ${option} function.` })
    } else {
      const advice = this.#responses === 0 ? 'Check the address, and that no firewall drops the packets.' : ''
      this.#fail({ problem: `it did not respond to ${oldest.api.name} in ${Math.round(oldest.timeoutMs)} ms`, advice })
    }
  }

  #receive(chunk: Buffer): void {
    if (this.#failure !== null) return
    const isStart = this.#responses === 0 && this.#frames.pendingBytes === 0 && chunk.length >= 4
    if (isStart && chunk.readUInt32BE() > firstResponseBytesMax) {
      this.#fail(otherProtocol(chunk))
      return
    }
    this.#dueMs += chunk.length / bytesPerMsMin
    try {
      if (this.#sent.length === 0) throw new ProtocolError('no request waits for it')
      this.#frames.push(chunk)
      for (let frame = this.#frames.next(); frame !== null; frame = this.#frames.next()) this.#respond(frame)
    } catch (error) {
      this.#failMalformed(error)
    }
  }

  #respond(frame: Rope): void {
    const oldest = this.#sent[0]
    if (oldest === undefined) throw new ProtocolError('no request waits for it')
    const { correlationId, body } = decodeResponse(oldest.api, oldest.version, frame)
    if (correlationId !== oldest.correlationId) throw new ProtocolError('it answers another request')
    // A broker that enforces a quota reads nothing from the connection for this long (KIP-219).
    const { throttleTimeMs = 0 } = body as { readonly throttleTimeMs?: number }
    if (throttleTimeMs > 0) {
      this.#throttledUntilMs = this.#nowMs() + Math.min(throttleTimeMs, throttleMsMax)
      this.#deps.noteThrottle?.(this.#throttledUntilMs)
    }
    this.#responses++
    this.#sent.shift()
    this.#awaitOldest()
    oldest.resolve(body as never)
    if (this.#sent.length > 0) return
    this.#onDrained?.()
    this.#onDrained = null
  }

  #failMalformed(cause: unknown): void {
    const advice = this.#responses === 0 ? notKafkaAdvice : ''
    this.#fail({ problem: `it sent a malformed response (${messageOf(cause)})`, advice, cause })
  }

  #fail({ problem, advice = this.#closeAdvice(), isMisconfigured = false, cause }: SocketFailure): void {
    const code = isMisconfigured && !this.#deps.hasReached ? 'CONFIG' : 'UNREACHABLE'
    const message = `Cannot use the broker at ${this.#broker}: ${problem}. ${advice}`.trimEnd()
    this.close(new KafkaError(code, message, { reason: problem, cause }))
  }

  /** A broker closes the connection of a client that lacks TLS or a login, and does not say why. */
  #closeAdvice(): string {
    const { hasReached, settings, login } = this.#deps
    const option = secretFunctionOf(settings.credentials)
    const awaitsSecret = Number.isFinite(this.#preparedByMs) && this.#sent.length === 0
    if (awaitsSecret && option !== undefined) return `The ${option} function had not returned.`
    if (hasReached) return ''
    if (this.#responses > 0) return login === null ? 'If it needs a login, give user and password, or a token.' : ''
    if (!settings.hasTls) return 'If that port needs TLS, set tls: true.'
    return 'If that port has no TLS, leave out tls. If it needs a client certificate, set tls.cert and tls.key.'
  }
}

const notKafkaAdvice = "Check that this is the broker's Kafka port, usually 9092."

function otherProtocol(start: Buffer): SocketFailure {
  const isTlsAlert = start.readUInt16BE() === 0x1503
  if (isTlsAlert) return { problem: 'that port uses TLS', advice: 'Set tls: true.', isMisconfigured: true }
  const problem = start.toString('latin1', 0, 4) === 'HTTP' ? 'it speaks HTTP' : "it does not speak Kafka's protocol"
  return { problem, advice: notKafkaAdvice, isMisconfigured: true }
}
