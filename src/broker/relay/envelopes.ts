/**
 * Clients' requests that another node serves, usually a coordinator. The envelope has the client's identity, so that node runs
 * the normal handler, with ACLs. Only the first node charges quotas.
 */
import type { NodeId } from '../../base/ids.ts'
import { NewestMap } from '../../base/newest-map.ts'
import { emptyRope, type Rope, sliceRope } from '../../base/rope.ts'
import { sleep } from '../../io/clock.ts'
import type { Api } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { type ConnectionContext, peerConnection, type RequestContext } from '../request/context.ts'
import { type Answer, type Handler, handler } from '../request/handler.ts'
import { takesForwarded } from '../request/nodes.ts'
import { type RelayCalls, type Serve, unsent } from './calls.ts'
import { envelopeApi } from './messages.ts'
import type { Enveloped } from './routes.ts'

type Request = Parameters<Handler['handle']>[0]
type Response = { readonly errorCode?: number } & Record<string, unknown>

/** A connection that is forgotten loses only its cache of ACL results. */
const connectionsMax = 10_000
const followMsMax = 3000
const retryMs = 20

export interface EnvelopeParts {
  readonly calls: () => RelayCalls
  readonly nextId: () => number
  /** False when clients had better try another node. */
  readonly mayWait: () => boolean
}

/** The side of the node that the client talks to. */
export class Envelopes {
  readonly #parts: EnvelopeParts
  readonly #ids = new WeakMap<ConnectionContext, number>()

  constructor(parts: EnvelopeParts) {
    this.#parts = parts
  }

  /** All parts are on their way before the first wait, so a connection's requests begin in order at each node. */
  async handle(plain: Handler, route: Enveloped, request: Request, context: RequestContext): Promise<Answer<Api>> {
    const responding = route.partsOf(request, context).map(async ([nodeId, part]) => {
      const response = await this.#follow(plain, route, nodeId, part, context)
      const shown = route.shown?.(response, nodeId) ?? response
      return shown ?? plain.failed(part, route.unreachable ?? 'NOT_COORDINATOR', context)
    })
    const responses = (await Promise.all(responding)) as Response[]
    const { list } = route
    if (list === undefined || responses.length === 1) return responses[0] as Answer<Api>
    const failed = responses.find(({ errorCode = kafkaErrors.NONE }) => errorCode !== kafkaErrors.NONE)
    return { ...(failed ?? responses[0]), [list]: responses.flatMap(one => one[list]) } as Answer<Api>
  }

  /** Asks again while the coordinator moves, as the client would. Not for long: a late EndTxn could end the producer's next transaction. */
  async #follow(plain: Handler, route: Enveloped, first: NodeId, request: Request, context: RequestContext) {
    const { storage, clock } = context.parts
    const untilMs = clock.monotonicMs() + followMsMax
    for (let to = first; ; to = route.partsOf(request, context)[0]?.[0] as NodeId) {
      const isHere = to === storage.nodeId
      if (!isHere && !takesForwarded(storage, to)) return null
      const response = await (isHere
        ? plain.handle(request, context)
        : this.#send(to, plain.api, route, request, context))
      const isMoving = route.hasMoved !== undefined && (response === null || route.hasMoved(response))
      if (!isMoving || !this.#parts.mayWait()) return response
      await sleep(clock, retryMs)
      if (clock.monotonicMs() >= untilMs || context.connection.signal.aborted) return response
    }
  }

  /** Null without a response. The request may have been carried out all the same, as when a coordinator dies. */
  async #send(to: NodeId, api: Api, route: Enveloped, body: Request, context: RequestContext): Promise<Answer<Api>> {
    const { connection, principal, clientId, version, deadlineMs, parts } = context
    const id = this.#ids.get(connection) ?? this.#parts.nextId()
    this.#ids.set(connection, id)
    const request = withoutLength(encodeRequest(api, version, { correlationId: 0, clientId }, body))
    const { alias = null, clientHost } = connection
    const how = {
      timeoutMs: Math.max(deadlineMs - parts.clock.monotonicMs(), 0),
      kind: 'direct',
      delaysStop: route.hasMoved !== undefined,
    } as const
    const told = await this.#parts
      .calls()
      .call(to, envelopeApi, { connection: id, principal, alias, clientHost, request }, how)
    if (told === null || told === unsent || told.response === null) return null
    return decodeResponse(api, version, told.response).body
  }
}

/** The serving node's side. */
export function envelopeHandler(serve: Serve): Handler {
  const connections = new NewestMap<string, ConnectionContext>(connectionsMax)
  return handler({
    api: envelopeApi,
    async handle({ connection: id, principal, alias, clientHost, request }, context) {
      const key = `${id} ${principal}`
      const connection = connections.get(key) ?? { ...peerConnection, principal, alias: alias ?? undefined, clientHost }
      connections.set(key, connection)
      const response = await serve(request ?? emptyRope, connection)
      if (response?.release !== undefined) context.releases.push(response.release)
      return { response }
    },
    failed: () => ({ response: null }),
  })
}

const withoutLength = (frame: Rope) => sliceRope(frame, frameLengthBytes, frame.length)
