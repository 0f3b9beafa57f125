/**
 * Dispatches Kafka requests: takes a request frame and returns a response frame. The socket layer knows nothing of the
 * steps in between: finding the API and version, choosing the handler, and handling a failed request.
 */

import { asError, isClosed } from '../base/errors.ts'
import { isFatal, isUndecided } from '../base/faults.ts'
import { invariant } from '../base/invariant.ts'
import { emptyRope, type Rope, sliceRope } from '../base/rope.ts'
import { type ConnectionQuotas, connectionQuotas } from '../config/dynamic-configs.ts'
import type { GroupCoordinator } from '../coordinator/groups/coordinator.ts'
import type { RoutedQueueStorage } from '../coordinator/groups/share/routing/routed-queue-storage.ts'
import { asOneService } from '../io/lifetime.ts'
import type { OtherNames } from '../security/principal.ts'
import { type Api, apis, servesVersion } from '../wire/api-keys.ts'
import { decodeRequest, encodeResponse } from '../wire/exchange.ts'
import { type ArrivedFrame, frameLengthBytes } from '../wire/frame.ts'
import { peekRequest, type RequestHeader } from '../wire/headers.ts'
import { isForTools } from '../wire/internal/peer-api.ts'
import { ProtocolError } from '../wire/protocol-error.ts'
import type { Access } from './access/api-permissions.ts'
import type { ClientQuotas } from './access/client-quotas.ts'
import type { TenantTraffic } from './access/tenant-traffic.ts'
import { unknownApiVersionsVersion } from './handlers/api-versions.ts'
import type { ClientRequestRelay } from './relay/relay.ts'
import { clientDeps, originOf } from './request/audit.ts'
import { catchUpFor } from './request/catch-up.ts'
import type { BrokerDeps } from './request/context.ts'
import { type ConnectionContext, isOfClient, peerConnection, type RequestContext } from './request/context.ts'
import type { Handler, HandlerResponse, Subsystem } from './request/handler.ts'
import { handleWith, type Intercept } from './request/intercept.ts'
import { type Overlap, overlapOf, type RequestOrder, type RequestOrders } from './request/request-order.ts'
import { RequestStats } from './request/request-stats.ts'
import { unservedApi, unservedVersion } from './request/unserved.ts'

/**
 * Upper limit on how long a request waits, whatever timeout it states. Group members that wait for a rebalance are
 * exempt, because the group enforces its own timeout.
 */
const requestMsMax = 300_000
/**
 * A request that has waited this long to start is dropped if its client has disconnected. The client may have resent it
 * on another connection, followed by newer requests. After a shorter wait it still runs, because some clients send and
 * close at once.
 */
const staleRequestMs = 1000

/** An encoded response, including its length prefix. */
export interface ResponseFrame extends Rope {
  /**
   * Call once when the bytes have been sent or will never be sent, so that the log can reuse their memory. Without this
   * call, the memory is merely garbage-collected.
   */
  readonly release?: () => void
  /** Throttle time: how long the connection must stop reading, because the client exceeded its quota. */
  readonly throttleMs?: number
}

/** The broker's components, which `assembly/broker.ts` builds. */
export interface BrokerParts {
  /** Dependencies for requests that bypass ACLs: those from other nodes and from the embedding program. */
  readonly deps: BrokerDeps
  /** The handlers of Kafka's APIs. */
  readonly handlers: readonly Handler[]
  /** The broker's subsystems, in shutdown order. */
  readonly subsystems: readonly Subsystem[]
  readonly relay: ClientRequestRelay | null
  readonly quotas: ClientQuotas
  readonly accessFrom: (clientHost: string, names: OtherNames) => Access
  readonly orders: RequestOrders
  readonly intercept: Intercept | null
  readonly onFault: (error: unknown, request: RequestFacts) => void
}

export interface RequestFacts {
  readonly api: string
  readonly version: number
  readonly clientId: string | null
}

export class Broker implements AsyncDisposable {
  /** Statistics of all requests since this broker was created. */
  readonly requests = new RequestStats()
  /** Forwards clients' requests to other nodes. Null on a standalone node. */
  readonly relay: ClientRequestRelay | null
  /** The subsystems' handlers, which are not advertised. */
  readonly internalHandlers: readonly Handler[]
  readonly #clientHandlers: ReadonlyMap<number, Handler>
  readonly #peerHandlers: ReadonlyMap<number, Handler>
  readonly #deps: BrokerParts
  readonly #handlerDeps: BrokerDeps
  readonly #quotas: ClientQuotas
  readonly #depsByConnection = new WeakMap<ConnectionContext, BrokerDeps>()

  constructor(deps: BrokerParts) {
    this.#deps = deps
    this.#handlerDeps = deps.deps
    this.#quotas = deps.quotas
    this.relay = deps.relay
    this.internalHandlers = deps.subsystems.flatMap(subsystem => subsystem.handlers ?? [])
    this.#clientHandlers = handlersByApiKey([
      ...deps.handlers,
      ...this.internalHandlers.filter(({ api }) => isForTools(api)),
    ])
    this.#peerHandlers = handlersByApiKey([...deps.handlers, ...this.internalHandlers])
  }

  /**
   * This node's group coordinator. Exposed for simulated clients, which call it directly as the request handlers do.
   */
  get groups(): GroupCoordinator {
    return this.#handlerDeps.groups
  }

  get transactions(): BrokerDeps['transactions'] {
    return this.#handlerDeps.transactions
  }

  get fetchSessions(): BrokerDeps['fetchSessions'] {
    return this.#handlerDeps.fetchSessions
  }

  /** The stored state of queues, for tests and simulated clients. */
  get queueStorage(): RoutedQueueStorage {
    return this.#handlerDeps.queueStorage
  }

  /** The current connection limits, which dynamic broker configs can change. */
  get connectionQuotas(): ConnectionQuotas {
    return connectionQuotas(this.#handlerDeps.configs)
  }

  get tenantTraffic(): TenantTraffic {
    return this.#quotas.tenants
  }

  /** Returns how long to leave a new connection from `address` unserved before closing it, or 0 to accept it. */
  holdMs(address: string): number {
    return this.#quotas.holdMs(address)
  }

  /**
   * Prepares for other nodes to take over this node's groups: commits the positions delivered to text protocol clients,
   * persists the queues' acknowledgements, and stops delivering records.
   */
  handOver(): Promise<void> {
    return asOneService(this.#deps.subsystems).handOver()
  }

  /** Whether the client may silently drop records if this node closes the connection while a request is in flight. */
  mayDropRecords(connection: ConnectionContext): boolean {
    return this.relay?.mayDropRecords({ deps: this.#handlerDeps, connection }) ?? false
  }

  /**
   * Shuts the broker down. Waiting requests that can no longer complete get a response, and later requests are refused
   * or fail.
   */
  async close(): Promise<void> {
    const services = asOneService(this.#deps.subsystems)
    services.stop()
    await services.handOver()
    await services.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /**
   * Handles one request. `frame` excludes the length prefix, and the response includes it. Returns null if the request
   * has no response (acks=0). The log takes ownership of the bytes of a produce request.
   *
   * The caller passes a connection's requests in as they arrive, without waiting for earlier responses. They take
   * effect in that order (`request/request-order.ts`). The caller must send the responses in request order.
   *
   * A rejection with `ProtocolError` only closes the connection. Any other rejection is an invariant violation or a
   * disk failure, and the process must stop.
   */
  async handle(frame: ArrivedFrame, connection: ConnectionContext): Promise<ResponseFrame | null> {
    const { apiKey, apiVersion: version, correlationId } = peekRequest(frame)
    const handler = (connection === peerConnection ? this.#peerHandlers : this.#clientHandlers).get(apiKey)
    if (handler === undefined) throw unservedApi(frame)
    const { api } = handler
    if (!servesVersion(api, version)) return refuseVersion(api, frame, correlationId)
    const limitError = isOfClient(connection) ? this.tenantTraffic.admit(connection, connection) : null
    if (limitError !== null) throw new ProtocolError(limitError)
    const { header, body } = decodeRequest(api, version, frame)
    const beganMs = this.#handlerDeps.clock.monotonicMs()
    const context = this.#contextOf(header, connection, beganMs, frame.release)
    let busyMs = 0
    const order = this.#deps.orders.of(connection)
    let entered: Overlap | null = null
    const encode = (response: HandlerResponse<Api>) => {
      const plain = response === null ? null : encodeOrFail(api, version, correlationId, response)
      this.requests.note(api, response, this.#handlerDeps.clock.monotonicMs() - beganMs)
      const hasQuota = this.#quotas.isOn && isOfClient(connection)
      const usage = {
        api,
        busyMs: busyMs + (context.laterWork?.ms ?? 0),
        requestBytes: frame.length,
        responseBytes: plain?.length ?? 0,
      }
      const throttleMs = hasQuota ? this.#quotas.chargeRequest(context, usage) : 0
      if (throttleMs === 0) return plain === null ? null : withReleases(plain, context.releases)
      if (response === null) return { ...emptyRope, throttleMs }
      const throttled = encodeOrFail(api, version, correlationId, { ...response, throttleTimeMs: throttleMs })
      return { ...withReleases(throttled, context.releases), throttleMs }
    }
    try {
      const catchUp = catchUpFor(this.#handlerDeps.storage, handler.topicsOf?.(body) ?? [])
      entered = overlapOf(api, connection)
      const turn = order === null ? catchUp : order.enter(entered, catchUp)
      let workMs = beganMs
      if (turn !== null) {
        await turn
        workMs = this.#handlerDeps.clock.monotonicMs()
        // An abandoned request gets a timeout response instead of running. A produce with acks=0 has no response and is
        // never retried, so it still runs.
        const isDropped = order !== null && isAbandoned(order, api, workMs - beganMs, connection)
        const dropped = isDropped ? handler.failed(body, 'REQUEST_TIMED_OUT', context) : null
        if (dropped !== null) return encode(dropped)
      }
      const { intercept } = this.#deps
      if (intercept !== null) {
        const call = { api, version, clientId: header.clientId, body, connection, handler, context }
        const verdict = intercept(call)
        if (verdict !== null) return encode(await handleWith(verdict, call))
      }
      const responding = handler.handle(body, context)
      // The handler's time up to its first `await` counts towards the quota. The rest is small, or in `laterWork`.
      if (this.#quotas.isOn) busyMs = this.#handlerDeps.clock.monotonicMs() - workMs
      return encode(await responding)
    } catch (error) {
      if (error instanceof ProtocolError || isFatal(error)) {
        for (const release of context.releases) release()
        throw error
      }
      if (isClosed(error)) throw new ProtocolError('the broker is stopping')
      const isBrokerFault = !isUndecided(error)
      if (isBrokerFault) this.#deps.onFault(error, { api: api.name, version, clientId: header.clientId })
      const failure = handler.failed(body, isBrokerFault ? 'UNKNOWN_SERVER_ERROR' : 'REQUEST_TIMED_OUT', context)
      if (failure === null) throw new ProtocolError(`${api.name} failed, and no response can be sent`)
      try {
        return encode(failure)
      } catch (encodeError) {
        for (const release of context.releases) release()
        throw isFatal(encodeError)
          ? encodeError
          : new ProtocolError(`${api.name} failed: ${asError(encodeError).message}`)
      }
    } finally {
      if (entered !== null) order?.end(entered)
    }
  }

  /**
   * Handles a request from another node (`Calls` in `io/network.ts`). Neither the request nor the response has a length
   * prefix.
   */
  async handlePeer(frame: ArrivedFrame, connection = peerConnection): Promise<ResponseFrame | null> {
    const response = await this.handle(frame, connection)
    if (response === null) return null
    const { release } = response
    const unframed = sliceRope(response, frameLengthBytes, response.length)
    return release === undefined ? unframed : { ...unframed, release }
  }

  /** Calls a handler for this node itself, without encoding the request and without ACLs. */
  handleHere(api: Api, body: unknown): unknown {
    const header = { apiVersion: api.request.versions[1], clientId: null }
    const context = this.#contextOf(header, peerConnection, this.#handlerDeps.clock.monotonicMs(), undefined)
    return (this.#peerHandlers.get(api.key) as Handler).handle(body, context)
  }

  /** Returns the handler dependencies for a connection, with its own authorizer, which caches ACL decisions. */
  #depsFor(connection: ConnectionContext, clientId: string | null): BrokerDeps {
    if (connection === peerConnection) return this.#handlerDeps
    const before = this.#depsByConnection.get(connection)
    if (before !== undefined) return before
    const access = this.#deps.accessFrom(connection.clientHost, connection)
    const deps = {
      ...this.#handlerDeps,
      ...clientDeps(this.#handlerDeps, access, originOf(connection, clientId)),
      quotas: this.#quotas,
    }
    this.#depsByConnection.set(connection, deps)
    return deps
  }

  #contextOf(
    { apiVersion, clientId }: Pick<RequestHeader, 'apiVersion' | 'clientId'>,
    connection: ConnectionContext,
    beganMs: number,
    releaseRequest: ArrivedFrame['release'],
  ): RequestContext {
    return {
      connection,
      principal: connection.principal,
      clientId,
      version: apiVersion,
      deadlineMs: beganMs + requestMsMax,
      releases: [],
      releaseRequest,
      laterWork: this.#quotas.isOn ? { ms: 0 } : undefined,
      lastExchange: isOfClient(connection) ? this.relay?.late.lastExchangeOf(connection) : undefined,
      sentAfter: connection.sentAfter,
      deps: this.#depsFor(connection, clientId),
    }
  }
}

function handlersByApiKey(handlers: readonly Handler[]): ReadonlyMap<number, Handler> {
  const found = new Map(handlers.map(handler => [handler.api.key, handler]))
  invariant(found.size === handlers.length, 'each API has a key of its own')
  return found
}

/**
 * Whether a request must be dropped because its client disconnected while it waited. Later requests of the connection
 * are then dropped too. An EndTxn is dropped after any wait, because it could end the producer's next transaction.
 */
function isAbandoned(order: RequestOrder, api: Api, waitedMs: number, connection: ConnectionContext): boolean {
  order.isAbandoned ||= (waitedMs >= staleRequestMs || api === apis.endTxn) && connection.signal.aborted
  return order.isAbandoned
}

/** Encodes a response. A violated invariant of the encoder becomes non-fatal, because encoding changes no state. */
function encodeOrFail(api: Api, version: number, correlationId: number, body: HandlerResponse<Api>): Rope {
  try {
    return encodeResponse(api, version, correlationId, body)
  } catch (cause) {
    throw isFatal(cause) ? new Error(`the response cannot be encoded: ${cause}`, { cause }) : cause
  }
}

function withReleases(response: Rope, releases: readonly (() => void)[]): ResponseFrame {
  if (releases.length === 0) return response
  const release = () => {
    for (const one of releases) one()
  }
  return { chunks: response.chunks, length: response.length, release }
}

/**
 * As in Apache Kafka, an unsupported version closes the connection. Only ApiVersions always gets a response (KIP-511),
 * and its body is not parsed.
 */
function refuseVersion(api: Api, frame: Rope, correlationId: number): Rope {
  if (api.key !== apis.apiVersions.key) throw unservedVersion(frame, api)
  return encodeResponse(apis.apiVersions, 0, correlationId, unknownApiVersionsVersion)
}
