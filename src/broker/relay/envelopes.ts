/**
 * Forwards a client's request in an envelope to the node that serves it, usually a coordinator. The envelope carries
 * the client's identity, so the serving node runs the normal handler with ACL checks. Only the forwarding node charges
 * quotas.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import type { NodeId } from '../../base/ids.ts'
import { emptyRope, type Rope, sliceRope } from '../../base/rope.ts'
import { machineClock, sleep } from '../../io/clock.ts'
import { areSameGroups, type Identity } from '../../security/principal.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { type ConnectionContext, peerConnection, type RequestContext } from '../request/context.ts'
import { type Handler, type HandlerResponse, internalHandler } from '../request/handler.ts'
import { sharedListenerOf, takesForwarded } from '../request/nodes.ts'
import { type ForwardedCallTransport, type Serve, unsent } from './calls.ts'
import type { LateRequests } from './late-requests.ts'
import { envelopeApi } from './messages.ts'
import type { Enveloped } from './routes.ts'

type Request = Parameters<Handler['handle']>[0]
type Response = { readonly errorCode?: number } & Record<string, unknown>

/** Maximum number of cached client connections. An evicted one loses only its cached ACL decisions. */
const connectionsMax = 10_000
/** A request follows its coordinator only briefly, so that its client rarely gives up on it meanwhile. */
const followMsMax = 3000
/** The pause grows between these bounds, because an overloaded coordinator gives the same errors as one that moves. */
const retryMsMin = 20
const retryMsMax = 200

/** A client's request while it is being served. */
interface Forwarding {
  readonly plain: Handler
  readonly route: Enveloped
  readonly context: RequestContext
  readonly beganMs: number
  /** Whether a later request of the connection has begun, whose effect a repetition of this one could undo. */
  readonly isOvertaken: () => boolean
}

export interface EnvelopeDeps {
  readonly calls: () => ForwardedCallTransport
  readonly nextId: () => number
  /** False if clients should try another node instead of waiting here. */
  readonly mayWait: () => boolean
  readonly late: LateRequests
  /** Whether the client may be kafkajs with an address for each broker. */
  readonly cannotRetry: (context: RequestContext) => boolean
}

/** Sends envelopes. Runs on the node that the client is connected to. */
export class EnvelopeSender {
  readonly #deps: EnvelopeDeps
  readonly #ids = new WeakMap<ConnectionContext, number>()
  /** By connection, how many requests have begun that must keep their order. */
  readonly #turns = new WeakMap<ConnectionContext, number>()

  constructor(deps: EnvelopeDeps) {
    this.#deps = deps
  }

  /** Serves a request here or elsewhere. One within a transaction carries what the connection proves about its age. */
  async handle(
    plain: Handler,
    route: Enveloped,
    request: Request,
    given: RequestContext,
  ): Promise<HandlerResponse<Api>> {
    const { transaction } = route
    if (transaction === undefined) return this.#split(plain, route, request, given)
    const { late } = this.#deps
    const { storage, configs } = given.deps
    const id = transaction.idOf(request)
    const cannotRetry = this.#deps.cannotRetry(given)
    const context = late.bounded(given, id, cannotRetry)
    const isOn = configs.settings.forwardsProduce || sharedListenerOf(given) !== null
    // The client may have heard before this node that it is the next coordinator.
    if (isOn && cannotRetry && !late.isStillNamed(id)) await storage.catchUp()
    const response = await (isOn ? this.#split(plain, route, request, context) : plain.handle(request, context))
    const hasAdded = plain.api !== apis.endTxn && transaction.errorOf(response as Response) === kafkaErrors.NONE
    late.noteResponse(given.connection, hasAdded ? id : null)
    return response
  }

  /**
   * Splits the request by target node and merges the responses. All parts are sent before the first `await`, so a
   * connection's requests start in order at each node.
   */
  async #split(
    plain: Handler,
    route: Enveloped,
    request: Request,
    context: RequestContext,
  ): Promise<HandlerResponse<Api>> {
    const { connection, deps } = context
    const isOrdered = (route.follows?.repeats(request) ?? 'always') !== 'always'
    const turn = (this.#turns.get(connection) ?? 0) + 1
    if (isOrdered) this.#turns.set(connection, turn)
    const isOvertaken = () => isOrdered && this.#turns.get(connection) !== turn
    const responses = await this.#follow(
      { plain, route, context, beganMs: deps.clock.monotonicMs(), isOvertaken },
      request,
    )
    const { list } = route
    if (list === undefined || responses.length === 1) return responses[0] as HandlerResponse<Api>
    const failed = responses.find(({ errorCode = kafkaErrors.NONE }) => errorCode !== kafkaErrors.NONE)
    return { ...(failed ?? responses[0]), [list]: responses.flatMap(one => one[list]) } as HandlerResponse<Api>
  }

  /** Sends each part, and sends again what a moving coordinator has refused, as the client would. */
  async #follow(forwarding: Forwarding, request: Request): Promise<Response[]> {
    const { plain, route, context, beganMs, isOvertaken } = forwarding
    const { storage, clock } = context.deps
    const { follows, unreachable = 'NOT_COORDINATOR' } = route
    const { late } = this.#deps
    if (sharedListenerOf(context) !== null) late.closeAfterOutage(context)
    // Without a lease this node may not know of its outage yet.
    const mayLeave = storage.isLeased || isRead(route, request)
    const responding = route.partsOf(request, context).map(async ([to, part]) => {
      const isHere = to === storage.nodeId
      // A client with an address for each broker can reach a coordinator for which this node forwards nothing.
      const isOwnAddress = route.transaction !== undefined && sharedListenerOf(context) === null
      if (!isHere && isOwnAddress && late.wasReplaced(route.transaction.idOf(part)))
        return [plain.failed(part, 'NOT_COORDINATOR', context) as Response]
      const isReachable = isHere || takesForwarded(storage, to)
      const outcome = await (isHere
        ? plain.handle(part, context)
        : isReachable && mayLeave
          ? this.#send(to, plain.api, route, part, context)
          : unsent)
      const told = outcome === unsent ? null : outcome
      const response = (route.shown?.(told, to) ?? told ?? plain.failed(part, unreachable, context)) as Response
      // A client with an address for each broker can reach a coordinator that takes no envelopes.
      if (follows === undefined || (!isReachable && route.transaction !== undefined)) return [response]
      const rest = follows.rest(part, response)
      const mayRepeat = outcome === unsent || follows.repeats(part) !== 'ifUnsent'
      if (rest === null || !mayRepeat || !this.#deps.mayWait()) return [response]
      await sleep(clock, Math.min(Math.max(Math.floor((clock.monotonicMs() - beganMs) / 8), retryMsMin), retryMsMax))
      const isOver = clock.monotonicMs() >= beganMs + followMsMax || context.connection.signal.aborted
      if (isOver || isOvertaken()) return [response]
      const later = await this.#follow(forwarding, rest.request)
      return rest.settled === undefined ? later : [rest.settled as Response, ...later]
    })
    return (await Promise.all(responding)).flat()
  }

  /**
   * Returns null if there is no response. The request may still have been executed, for example if the coordinator died
   * afterwards. Returns `unsent` if it was certainly not executed.
   */
  async #send(
    to: NodeId,
    api: Api,
    route: Enveloped,
    body: Request,
    context: RequestContext,
  ): Promise<HandlerResponse<Api> | typeof unsent> {
    const { connection, principal, clientId, version, deadlineMs, deps } = context
    const id = this.#ids.get(connection) ?? this.#deps.nextId()
    this.#ids.set(connection, id)
    const request = withoutLength(encodeRequest(api, version, { correlationId: 0, clientId }, body))
    const { alias = null, groups = [], clientHost } = connection
    const how = {
      timeoutMs: Math.max(deadlineMs - deps.clock.monotonicMs(), 0),
      kind: 'direct',
      delaysStop: route.transaction !== undefined,
    } as const
    const { clusterMs: sentAfterMs = -1, isInTransaction = false } = context.sentAfter?.() ?? {}
    const envelope = { connection: id, principal, alias, groups, clientHost, request, sentAfterMs, isInTransaction }
    const told = await this.#deps.calls().call(to, envelopeApi, envelope, how)
    if (told === null || told === unsent) return told
    this.#deps.late.noteTime(connection, told.clusterMs)
    return told.response === null ? null : decodeResponse(api, version, told.response).body
  }
}

type RemoteConnection = ConnectionContext & { groups?: Identity['groups']; sentAfter?: RequestContext['sentAfter'] }

/** Unwraps and executes envelopes. Runs on the node that serves the request. */
export function envelopeHandler(serve: Serve): Handler {
  const connections = new BoundedMap<string, RemoteConnection>(connectionsMax)
  return internalHandler(
    envelopeApi,
    async (
      { connection: id, principal, alias, groups, clientHost, request, sentAfterMs, isInTransaction },
      context,
    ) => {
      const key = `${id} ${principal}`
      const connection: RemoteConnection = connections.get(key) ?? {
        ...peerConnection,
        principal,
        alias: alias ?? undefined,
        clientHost,
      }
      if (!areSameGroups(connection.groups ?? [], groups)) connection.groups = groups
      connection.sentAfter = sentAfterMs < 0 ? undefined : () => ({ clusterMs: sentAfterMs, isInTransaction })
      connections.set(key, connection)
      const response = await serve(request ?? emptyRope, connection)
      if (response?.release !== undefined) context.releases.push(response.release)
      return { response, clusterMs: sentAfterMs < 0 ? -1 : machineClock(context.deps.clock).nowMs() }
    },
  )
}

/** Whether a request stores nothing. Those that never follow a coordinator, and go to several nodes, only list things. */
const isRead = ({ follows, list, transaction }: Enveloped, request: Request) =>
  follows === undefined ? list !== undefined : transaction === undefined && follows.repeats(request) === 'always'

const withoutLength = (frame: Rope) => sliceRope(frame, frameLengthBytes, frame.length)
