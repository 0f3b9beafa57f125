/**
 * Forwards a client's request in an envelope to the node that serves it, usually a coordinator. The envelope carries
 * the client's identity, so the serving node runs the normal handler with ACL checks. Only the forwarding node charges
 * quotas.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import type { NodeId } from '../../base/ids.ts'
import { emptyRope, type Rope, sliceRope } from '../../base/rope.ts'
import { sleep } from '../../io/clock.ts'
import type { Api } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { type ConnectionContext, peerConnection, type RequestContext } from '../request/context.ts'
import { type Handler, type HandlerResponse, internalHandler } from '../request/handler.ts'
import { takesForwarded } from '../request/nodes.ts'
import { type ForwardedCallTransport, type Serve, unsent } from './calls.ts'
import { envelopeApi } from './messages.ts'
import type { Enveloped } from './routes.ts'

type Request = Parameters<Handler['handle']>[0]
type Response = { readonly errorCode?: number } & Record<string, unknown>

/** Maximum number of cached client connections. An evicted one loses only its cached ACL decisions. */
const connectionsMax = 10_000
const followMsMax = 3000
const retryMs = 20

export interface EnvelopeDeps {
  readonly calls: () => ForwardedCallTransport
  readonly nextId: () => number
  /** False if clients should try another node instead of waiting here. */
  readonly mayWait: () => boolean
}

/** Sends envelopes. Runs on the node that the client is connected to. */
export class EnvelopeSender {
  readonly #deps: EnvelopeDeps
  readonly #ids = new WeakMap<ConnectionContext, number>()

  constructor(deps: EnvelopeDeps) {
    this.#deps = deps
  }

  /**
   * Splits the request by target node and merges the responses. All parts are sent before the first `await`, so a
   * connection's requests start in order at each node.
   */
  async handle(
    plain: Handler,
    route: Enveloped,
    request: Request,
    context: RequestContext,
  ): Promise<HandlerResponse<Api>> {
    const responding = route.partsOf(request, context).map(async ([nodeId, part]) => {
      const response = await this.#follow(plain, route, nodeId, part, context)
      const shown = route.shown?.(response, nodeId) ?? response
      return shown ?? plain.failed(part, route.unreachable ?? 'NOT_COORDINATOR', context)
    })
    const responses = (await Promise.all(responding)) as Response[]
    const { list } = route
    if (list === undefined || responses.length === 1) return responses[0] as HandlerResponse<Api>
    const failed = responses.find(({ errorCode = kafkaErrors.NONE }) => errorCode !== kafkaErrors.NONE)
    return { ...(failed ?? responses[0]), [list]: responses.flatMap(one => one[list]) } as HandlerResponse<Api>
  }

  /**
   * Sends the request, and retries while the coordinator moves, as the client would. Retries are brief, because a late
   * EndTxn could end the producer's next transaction.
   */
  async #follow(plain: Handler, route: Enveloped, first: NodeId, request: Request, context: RequestContext) {
    const { storage, clock } = context.deps
    const untilMs = clock.monotonicMs() + followMsMax
    for (let to = first; ; to = route.partsOf(request, context)[0]?.[0] as NodeId) {
      const isHere = to === storage.nodeId
      if (!isHere && !takesForwarded(storage, to)) return null
      const response = await (isHere
        ? plain.handle(request, context)
        : this.#send(to, plain.api, route, request, context))
      const isMoving = route.hasMoved !== undefined && (response === null || route.hasMoved(response))
      if (!isMoving || !this.#deps.mayWait()) return response
      await sleep(clock, retryMs)
      if (clock.monotonicMs() >= untilMs || context.connection.signal.aborted) return response
    }
  }

  /**
   * Returns null if there is no response. The request may still have been executed, for example if the coordinator died
   * afterwards.
   */
  async #send(
    to: NodeId,
    api: Api,
    route: Enveloped,
    body: Request,
    context: RequestContext,
  ): Promise<HandlerResponse<Api>> {
    const { connection, principal, clientId, version, deadlineMs, deps } = context
    const id = this.#ids.get(connection) ?? this.#deps.nextId()
    this.#ids.set(connection, id)
    const request = withoutLength(encodeRequest(api, version, { correlationId: 0, clientId }, body))
    const { alias = null, clientHost } = connection
    const how = {
      timeoutMs: Math.max(deadlineMs - deps.clock.monotonicMs(), 0),
      kind: 'direct',
      delaysStop: route.hasMoved !== undefined,
    } as const
    const told = await this.#deps
      .calls()
      .call(to, envelopeApi, { connection: id, principal, alias, clientHost, request }, how)
    if (told === null || told === unsent || told.response === null) return null
    return decodeResponse(api, version, told.response).body
  }
}

/** Unwraps and executes envelopes. Runs on the node that serves the request. */
export function envelopeHandler(serve: Serve): Handler {
  const connections = new BoundedMap<string, ConnectionContext>(connectionsMax)
  return internalHandler(envelopeApi, async ({ connection: id, principal, alias, clientHost, request }, context) => {
    const key = `${id} ${principal}`
    const connection = connections.get(key) ?? { ...peerConnection, principal, alias: alias ?? undefined, clientHost }
    connections.set(key, connection)
    const response = await serve(request ?? emptyRope, connection)
    if (response?.release !== undefined) context.releases.push(response.release)
    return { response }
  })
}

const withoutLength = (frame: Rope) => sliceRope(frame, frameLengthBytes, frame.length)
