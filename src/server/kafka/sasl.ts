/**
 * SASL authentication of Kafka clients, as a `Service` that wraps the broker's. Each connection goes through these
 * states:
 *
 *     ApiVersions* → SaslHandshake → SaslAuthenticate+ → requests … → SaslHandshake → SaslAuthenticate+ → requests …
 *
 * No other request is served before authentication, or after the session has expired. After SaslHandshake version 0,
 * the SASL messages are sent raw, without a Kafka request header. Re-authentication must use the same principal and
 * mechanism.
 */
import { flattenRope, type Rope, ropeOf } from '../../base/rope.ts'
import type { ConnectionContext } from '../../broker/request/context.ts'
import type { Clock } from '../../io/clock.ts'
import {
  AuthenticationBusy,
  AuthenticationFailed,
  type Authenticator,
  type Login,
  type SaslExchange,
  type SaslMechanism,
} from '../../security/authentication.ts'
import { anonymous } from '../../security/principal.ts'
import { type Api, apis, servesVersion } from '../../wire/api-keys.ts'
import { decodeRequest, encodeResponse } from '../../wire/exchange.ts'
import { peekRequest, type RequestPrefix } from '../../wire/headers.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { clientContextFrom } from '../auth/caller.ts'
import type { AuthenticationLog } from '../logging/authentication-log.ts'
import { unauthenticatedFrameBytesMax } from '../net/connection-limits.ts'
import type { SentResponse, Service } from '../net/service.ts'

export interface KafkaSaslServiceOptions {
  readonly service: Service
  readonly authenticator: Authenticator
  /** The mechanisms enabled on this listener. Only those that the authenticator supports are offered. */
  readonly mechanisms: readonly SaslMechanism[]
  /** Whether clients must authenticate even while no users exist. No client can then connect. */
  readonly isAlwaysAsked: boolean
  /** Whether the listener uses TLS. */
  readonly isEncrypted: boolean
  /** `connections.max.reauth.ms`; 0 for no limit. */
  readonly sessionMsMax: number
  /** Counts an authenticated connection for its tenant, or returns why it is refused. */
  readonly admit?: (connection: ConnectionContext) => string | null
  readonly clock: Clock
  readonly log: AuthenticationLog
}

interface SaslState {
  /** The connection as the wrapped service sees it, with the authenticated principal. */
  readonly context: ConnectionContext
  login: Login | null
  /** The session's expiry on the monotonic clock. Infinite if it does not expire. */
  endsMs: number
  exchange: { readonly mechanism: SaslMechanism; readonly steps: SaslExchange; readonly isBare: boolean } | null
  isBusy: boolean
  hasFailed: boolean
  /** The number of requests received before authentication. */
  rounds: number
}

/**
 * The most requests allowed before authentication. The longest normal exchange has five: ApiVersions (twice if the
 * first version is too new), SaslHandshake, and two SCRAM messages.
 */
const roundsMax = 16

export class KafkaSaslService implements Service {
  readonly #options: KafkaSaslServiceOptions
  readonly #visits = new WeakMap<ConnectionContext, SaslState>()

  constructor(options: KafkaSaslServiceOptions) {
    this.#options = options
  }

  /** Before authentication, requests count as `large`, so that they are processed one at a time. */
  responseSize(frame: Rope, connection: ConnectionContext) {
    return this.isUnauthenticated(connection) ? 'large' : this.#options.service.responseSize(frame, connection)
  }

  /**
   * Whether the client still has to authenticate. A client certificate counts as authentication, except on a SASL
   * listener, where it only permits the connection.
   */
  isUnauthenticated(connection: ConnectionContext): boolean {
    if (this.#visits.get(connection)?.login) return false
    if (this.#options.isAlwaysAsked) return true
    return connection.principal === anonymous && this.#options.authenticator.mechanisms !== null
  }

  isAuthenticating(connection: ConnectionContext): boolean {
    return (this.#visits.get(connection)?.exchange ?? null) !== null
  }

  closeReason(connection: ConnectionContext): string | null {
    const login = this.#visits.get(connection)?.login ?? null
    const isGone = login !== null && !this.#options.authenticator.isStillValid(login)
    return isGone ? `the credentials of ${login.principal} are no longer valid` : null
  }

  /** Deliberately not `async`, because the extra promise would cost every request three more microtasks. */
  respond(frame: Rope, connection: ConnectionContext): Promise<SentResponse | null> {
    try {
      return Promise.resolve(this.#respond(frame, connection))
    } catch (error) {
      return Promise.reject(error)
    }
  }

  #respond(frame: Rope, connection: ConnectionContext): SentResponse | Promise<SentResponse | null> {
    if (this.isUnauthenticated(connection) && ++this.#visitOf(connection).rounds > roundsMax) {
      throw new ProtocolError('it sent too many requests without authenticating')
    }
    const visit = this.#visits.get(connection)
    if (visit?.exchange?.isBare) return this.#bareStep(frame, connection, visit)
    const request = peekRequest(frame)
    if (request.apiKey === apis.saslHandshake.key && this.#asks) return this.#handshake(frame, request, connection)
    if (request.apiKey === apis.saslAuthenticate.key && this.#asks)
      return this.#authenticate(frame, request, connection)
    if (request.apiKey !== apis.apiVersions.key) this.#mustBeIn(connection, visit)
    return this.#options.service.respond(frame, visit?.login ? visit.context : connection)
  }

  get #asks(): boolean {
    return this.#options.isAlwaysAsked || this.#options.authenticator.mechanisms !== null
  }

  #mustBeIn(connection: ConnectionContext, visit: SaslState | undefined): void {
    if (this.isUnauthenticated(connection))
      throw new ProtocolError('it sent a request before authenticating (security.protocol=SASL_…)')
    if (visit !== undefined && visit.endsMs <= this.#options.clock.monotonicMs()) {
      throw new ProtocolError('its session expired, and it did not re-authenticate')
    }
  }

  async #handshake(frame: Rope, request: RequestPrefix, connection: ConnectionContext): Promise<SentResponse> {
    const api = apis.saslHandshake
    const { mechanism: wanted } = bodyOf(api, request, frame)
    const offered = (this.#options.authenticator.mechanisms ?? []).filter(each =>
      this.#options.mechanisms.includes(each),
    )
    const mechanism = offered.find(each => each === wanted)
    const visit = this.#visitOf(connection)
    let error: KafkaErrorName = 'NONE'
    if (visit.exchange !== null) {
      // A second handshake during an exchange fails, as in Kafka. Otherwise one connection could start any number of
      // exchanges.
      error = 'ILLEGAL_SASL_STATE'
      visit.hasFailed = true
      this.#say(connection, 'it started an authentication while another was in progress')
    } else if (mechanism === undefined) {
      error = 'UNSUPPORTED_SASL_MECHANISM'
      visit.hasFailed = visit.login === null
      this.#say(
        connection,
        `it requested the mechanism ${JSON.stringify(wanted.slice(0, 40))}, and the broker has ${offered.join(', ') || 'no user yet'}`,
      )
    } else {
      const steps = this.#options.authenticator.begin(
        mechanism,
        clientContextFrom(connection, this.#options.isEncrypted).place,
      )
      visit.exchange = { mechanism, steps, isBare: request.apiVersion === 0 }
    }
    const body = { errorCode: kafkaErrors[error], mechanisms: [...offered] }
    return { ...encodeResponse(api, request.apiVersion, request.correlationId, body), isLast: visit.hasFailed }
  }

  async #authenticate(frame: Rope, request: RequestPrefix, connection: ConnectionContext): Promise<SentResponse> {
    const api = apis.saslAuthenticate
    const { authBytes } = bodyOf(api, request, frame)
    const response = (error: KafkaErrorName, errorMessage: string | null, bytes: Buffer, sessionLifetimeMs = 0) =>
      encodeResponse(api, request.apiVersion, request.correlationId, {
        errorCode: kafkaErrors[error],
        errorMessage,
        authBytes: bytes,
        sessionLifetimeMs,
      })
    const visit = this.#visits.get(connection)
    if (visit === undefined || visit.exchange === null) {
      return response('ILLEGAL_SASL_STATE', 'SaslHandshake comes first.', Buffer.alloc(0))
    }
    try {
      const { toClient, lifetimeMs } = await this.#step(authBytes, connection, visit)
      return response('NONE', null, toClient, lifetimeMs)
    } catch (error) {
      // Close without a response. Clients treat SASL_AUTHENTICATION_FAILED as fatal, but retry after a closed
      // connection.
      if (error instanceof AuthenticationBusy) return wordless
      if (!(error instanceof AuthenticationFailed)) throw error
      return { ...response('SASL_AUTHENTICATION_FAILED', error.message, Buffer.alloc(0)), isLast: true }
    }
  }

  /**
   * Handles a raw SASL message after SaslHandshake version 0. That format cannot report a failure, so the connection
   * just closes. The authenticator has already logged the failure.
   */
  async #bareStep(frame: Rope, connection: ConnectionContext, visit: SaslState): Promise<SentResponse> {
    try {
      const { toClient } = await this.#step(flattenRope(frame), connection, visit)
      const length = Buffer.alloc(4)
      length.writeInt32BE(toClient.length)
      return ropeOf(Buffer.concat([length, toClient]))
    } catch (error) {
      if (error instanceof AuthenticationFailed) return wordless
      throw error
    }
  }

  async #step(message: Buffer, connection: ConnectionContext, visit: SaslState) {
    const { exchange } = visit
    if (exchange === null || visit.isBusy || visit.hasFailed)
      throw new ProtocolError('it continued an authentication that had already ended')
    if (message.length > unauthenticatedFrameBytesMax) throw new ProtocolError('its SASL message is too long')
    visit.isBusy = true
    try {
      const { toClient, login } = await exchange.steps.next(message)
      if (login === null) return { toClient, lifetimeMs: 0 }
      visit.exchange = null
      if (!isSame(visit.login, login)) {
        this.#say(connection, notTheSame)
        throw new AuthenticationFailed(notTheSame)
      }
      const lifetimeMs = this.#begin(visit, login)
      const crowded = this.#options.admit?.(visit.context) ?? null
      if (crowded === null) return { toClient, lifetimeMs }
      visit.login = null
      this.#say(connection, crowded)
      throw new AuthenticationBusy(crowded)
    } catch (error) {
      visit.exchange = null
      visit.hasFailed = true
      throw error
    } finally {
      visit.isBusy = false
    }
  }

  /** Starts a SASL session. Returns the session lifetime for the response, with 0 for no limit. */
  #begin(visit: SaslState, login: Login): number {
    const { clock, sessionMsMax } = this.#options
    const untilExpiryMs = login.expiresAtMs === null ? Number.POSITIVE_INFINITY : login.expiresAtMs - clock.nowMs()
    const lifetimeMs = Math.max(1, Math.min(untilExpiryMs, sessionMsMax || Number.POSITIVE_INFINITY))
    visit.login = login
    visit.endsMs = clock.monotonicMs() + lifetimeMs
    return Number.isFinite(lifetimeMs) ? Math.floor(lifetimeMs) : 0
  }

  #visitOf(connection: ConnectionContext): SaslState {
    let visit = this.#visits.get(connection)
    if (visit === undefined) {
      const context = ofUser(connection, () => visit?.login ?? null)
      visit = {
        context,
        login: null,
        endsMs: Number.POSITIVE_INFINITY,
        exchange: null,
        isBusy: false,
        hasFailed: false,
        rounds: 0,
      }
      this.#visits.set(connection, visit)
    }
    return visit
  }

  #say({ clientHost }: ConnectionContext, why: string): void {
    this.#options.log.refused(clientHost.slice(1), why)
  }
}

function ofUser(connection: ConnectionContext, login: () => Login | null): ConnectionContext {
  const { clientHost, listener, advertised } = connection
  return {
    clientHost,
    listener,
    advertised,
    get principal() {
      return login()?.principal ?? anonymous
    },
    get groups() {
      return login()?.groups
    },
    get signal() {
      return connection.signal
    },
    get input() {
      return connection.input
    },
    get usesThreads() {
      return connection.usesThreads ?? false
    },
    responseMemory: connection.responseMemory,
  }
}

/** Closes the connection without sending a response. */
const wordless: SentResponse = { ...ropeOf(Buffer.alloc(0)), isLast: true }
const notTheSame = 'Re-authentication must use the same user and the same mechanism'
const isSame = (before: Login | null, { principal, mechanism }: Login) =>
  before === null || (before.principal === principal && before.mechanism === mechanism)

function bodyOf<A extends Api>(api: A, { apiVersion }: RequestPrefix, frame: Rope) {
  if (!servesVersion(api, apiVersion)) throw new ProtocolError(`${api.name} ${apiVersion} is not served`)
  return decodeRequest(api, apiVersion, frame).body
}
