/**
 * The broker as a connection sees it: a frame goes in, a frame comes out. What stands between them, the server's sockets
 * know nothing of: which API and version is meant, who answers it, and what becomes of a request that fails.
 */
import { TidelogError } from '../base/errors.ts'
import { emptyRope, type Rope, sliceRope } from '../base/rope.ts'
import { type ConnectionQuotas, connectionQuotas } from '../config/dynamic-configs.ts'
import type { GroupCoordinator } from '../coordinator/groups/coordinator.ts'
import type { RoutedQueueStore } from '../coordinator/queues/routed-queue-store.ts'
import type { LeftOpen } from '../coordinator/transactions/dangling-transactions.ts'
import type { HangingTransactions } from '../coordinator/transactions/hanging-transactions.ts'
import { within } from '../engine/api/deadline.ts'
import { isFatal, isUndecided } from '../engine/api/faults.ts'
import { type Api, apis, servesVersion } from '../wire/api-keys.ts'
import { decodeRequest, encodeResponse } from '../wire/exchange.ts'
import { type ArrivedFrame, frameLengthBytes } from '../wire/frame.ts'
import { peekRequest, type RequestHeader } from '../wire/headers.ts'
import { ProtocolError } from '../wire/protocol-error.ts'
import type { SentRope } from '../wire/records-in-file.ts'
import type { Access } from './access/api-permissions.ts'
import type { ClientQuotas } from './access/client-quotas.ts'
import type { Activity } from './activity/activity.ts'
import { Door, type DoorParts } from './gateway/gateway.ts'
import { Overview, type OverviewParts } from './gateway/overview.ts'
import { unknownApiVersionsVersion } from './handlers/api-versions.ts'
import { backupHandlers } from './internal/backups.ts'
import type { NodeQueues } from './queues/node-queues.ts'
import type { RecordTimes } from './records/record-times.ts'
import type { Relay } from './relay/relay.ts'
import type { TopicNews } from './request/catch-up.ts'
import { type ConnectionContext, isOfClient, peerConnection, type RequestContext } from './request/context.ts'
import type { Answer, Handler } from './request/handler.ts'
import type { Intercept, Verdict } from './request/intercept.ts'
import { RequestStats } from './request/request-stats.ts'
import { unservedApi, unservedVersion } from './request/unserved.ts'
import type { TakeServer } from './text/take-server.ts'

/**
 * No request waits longer, whatever timeout it states; but members that wait for the rest of their group, whose time for that
 * the group keeps itself.
 */
const requestMsMax = 300_000
/** After that, the last records that `GET` gave out may come again. */
const handOnMsMax = 2_000

/** An answer as it goes on the wire, its length first. */
export interface AnswerFrame extends SentRope {
  /**
   * To be called once when the bytes have been sent, or will not be: the log's memory behind them is used again then. To
   * forget it does no harm but to leave that memory to the garbage collector; files in the answer stay open.
   */
  readonly release?: () => void
  /** For how long nothing more is to be read from the client: it used more than its quota. */
  readonly quietMs?: number
}

/** What `assembly/broker.ts` builds for a broker. */
export interface BrokerDeps {
  /** Of requests that no rule stops: of other nodes, and of the program that has this broker inside. */
  readonly parts: DoorParts & OverviewParts
  /** The handlers of Kafka's APIs, by API key. */
  readonly handlers: ReadonlyMap<number, Handler>
  /** The command line's, which clients are not told of. */
  readonly toolHandlers: ReadonlyMap<number, Handler>
  /** Of requests that only other nodes may send. */
  readonly peerHandlers: ReadonlyMap<number, Handler>
  readonly relay: Relay | null
  readonly queues: NodeQueues
  readonly activity: Activity
  readonly quotas: ClientQuotas
  readonly accessFrom: (clientHost: string, alias?: string) => Access
  readonly recordTimes: RecordTimes
  readonly news: TopicNews
  /** Null for a node by itself, whose text door has the cursors. */
  readonly takes: TakeServer | null
  readonly leftOpen: LeftOpen
  readonly hanging: HangingTransactions
  readonly intercept: Intercept | null
  readonly onFault: (error: unknown, request: RequestFacts) => void
}

export interface RequestFacts {
  readonly api: string
  readonly version: number
  readonly clientId: string | null
}

export class Broker implements AsyncDisposable {
  /** Of all requests since this broker was made. */
  readonly requests = new RequestStats()
  /** Null on a standalone node. */
  readonly relay: Relay | null
  readonly queues: NodeQueues
  readonly activity: Activity
  readonly #deps: BrokerDeps
  readonly #parts: BrokerDeps['parts']
  readonly #quotas: ClientQuotas
  readonly #partsOf = new WeakMap<ConnectionContext, DoorParts>()

  constructor(deps: BrokerDeps) {
    this.#deps = deps
    this.#parts = deps.parts
    this.#quotas = deps.quotas
    this.relay = deps.relay
    this.queues = deps.queues
    this.activity = deps.activity
  }

  /** The broker for somebody who does not speak Kafka's protocol; `principal` is who it is, and `clientHost` where. */
  door(principal: string, clientHost = '', alias?: string): Door {
    return new Door(
      { ...this.#parts, access: this.#deps.accessFrom(clientHost, alias), quotas: this.#quotas, alias },
      principal,
    )
  }

  /** The same for the program that has the broker inside: no rule stops it. */
  ownDoor(principal: string): Door {
    return new Door(this.#parts, principal)
  }

  /** The coordinator of this node's groups, for simulated clients that call it as the handlers do. */
  get groups(): GroupCoordinator {
    return this.#parts.groups
  }

  /** The stored state of queues, for tests and simulated clients. */
  get queueStore(): RoutedQueueStore {
    return this.#parts.queueStore
  }

  /** As they are now: dynamic broker configs change them. */
  get connectionQuotas(): ConnectionQuotas {
    return connectionQuotas(this.#parts.configs)
  }

  /** For how long a new connection from an address is left alone, to be closed then; 0: it may come in. */
  holdMs(address: string): number {
    return this.#quotas.holdMs(address)
  }

  /** The broker as it is shown to people and monitors; `principal` is who looks, and `clientHost` from where. */
  overview(principal: string, clientHost = '', alias?: string): Overview {
    return new Overview(
      { ...this.#parts, access: this.#deps.accessFrom(clientHost, alias) },
      this.#deps.recordTimes,
      principal,
    )
  }

  /** All of it, for metrics and the like. */
  ownOverview(): Overview {
    return new Overview(this.#parts, this.#deps.recordTimes, peerConnection.principal)
  }

  /**
   * Before other nodes take over the groups of this one: commits what was given out to clients of the text protocol, stores what
   * queues have acknowledged, and gives out nothing more.
   */
  async handOver(): Promise<void> {
    await Promise.all([this.#deps.takes?.close(), this.queues.handOver()])
  }

  /** Whether the client may lose records when this node closes its connection under a request. */
  mayDropRecords(connection: ConnectionContext): boolean {
    return this.relay?.mayDropRecords({ parts: this.#parts, connection }) ?? false
  }

  /** Answers what waits for something that will not come any more; what still comes is refused or fails. */
  async close(): Promise<void> {
    this.activity.stop()
    await this.handOver()
    await this.queues.close()
    await this.relay?.close()
    await this.#parts.cluster?.close()
    await this.#handOn()
    this.#deps.leftOpen.close()
    this.#deps.hanging.close()
    await this.#parts.transactions.close()
    await this.#parts.groups.close()
  }

  /** As long as this node can be asked, the next coordinators begin with what it could not commit. */
  async #handOn(): Promise<void> {
    const { cluster, storage, clock } = this.#parts
    if (cluster === null) return
    const begun = (this.#deps.takes?.waiting() ?? []).map(async ({ groupId, topicId }) => {
      const topic = storage.topicById(topicId)
      if (topic !== undefined && !cluster.coordinates(groupId)) await cluster.cursors.take(groupId, topic, 'nothing')
    })
    await within(clock, handOnMsMax, Promise.all(begun))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /**
   * Answers one request. `frame` is what follows the length on the wire; the answer begins with its length. Null when there
   * is nothing to answer (acks=0). The bytes of a produce request belong to the log from now on.
   *
   * Requests of a connection are handed in as they come, without waiting for the answers before: what must keep their order
   * (appends get their offsets) happens within the call, or in its turn behind one that waits for news (`request/catch-up.ts`). Answers
   * must be sent in the order of the requests.
   *
   * A rejection with `ProtocolError` closes the connection, and nothing else. Any other rejection is a broken invariant or a
   * broken disk: the process must stop.
   */
  async handle(frame: ArrivedFrame, connection: ConnectionContext): Promise<AnswerFrame | null> {
    const { apiKey, apiVersion: version, correlationId } = peekRequest(frame)
    const forPeers = connection === peerConnection ? this.#deps.peerHandlers.get(apiKey) : undefined
    const handler =
      this.#deps.handlers.get(apiKey) ?? forPeers ?? this.#deps.toolHandlers.get(apiKey) ?? backupHandlers.get(apiKey)
    if (handler === undefined) throw unservedApi(frame)
    const { api } = handler
    if (!servesVersion(api, version)) return refuseVersion(api, frame, correlationId)
    const { header, body } = decodeRequest(api, version, frame)
    const beganMs = this.#parts.clock.monotonicMs()
    const context = this.#contextOf(header, connection, beganMs, frame.release)
    let busyMs = 0
    const encode = (answer: Answer<Api>) => {
      this.requests.note(api, answer, this.#parts.clock.monotonicMs() - beganMs)
      const plain = answer === null ? null : encodeResponse(api, version, correlationId, answer)
      const hasQuota = this.#quotas.isOn && isOfClient(connection)
      const usage = { api, busyMs, requestBytes: frame.length, answerBytes: plain?.length ?? 0 }
      const quietMs = hasQuota ? this.#quotas.chargeRequest(context, usage) : 0
      if (quietMs === 0) return plain === null ? null : withReleases(plain, context.releases)
      if (answer === null) return { ...emptyRope, quietMs }
      const told = encodeResponse(api, version, correlationId, { ...answer, throttleTimeMs: quietMs })
      return { ...withReleases(told, context.releases), quietMs }
    }
    try {
      const verdict = this.#deps.intercept?.({ api, version, clientId: header.clientId, body, connection }) ?? null
      if (verdict !== null) return encode(await meet(verdict, handler, body, context))
      const turn = this.#deps.news.turn(connection, handler.topicsOf?.(body) ?? [])
      let workMs = beganMs
      if (turn !== null) {
        await turn
        workMs = this.#parts.clock.monotonicMs()
      }
      const answering = handler.handle(body, context)
      // What comes after its first wait is little.
      if (this.#quotas.isOn) busyMs = this.#parts.clock.monotonicMs() - workMs
      return encode(await answering)
    } catch (error) {
      if (error instanceof ProtocolError || isFatal(error)) {
        for (const release of context.releases) release()
        throw error
      }
      if (error instanceof TidelogError && error.code === 'CLOSED') throw new ProtocolError('the broker is stopping')
      const isOurs = !isUndecided(error)
      if (isOurs) this.#deps.onFault(error, { api: api.name, version, clientId: header.clientId })
      const answer = handler.failed(body, isOurs ? 'UNKNOWN_SERVER_ERROR' : 'REQUEST_TIMED_OUT', context)
      if (answer === null) throw new ProtocolError(`${api.name} failed, and no response can be sent`)
      return encode(answer)
    }
  }

  /** Answers a request of another node (`io/network.ts`, `Calls`): neither it nor the answer begins with its length. */
  async handlePeer(frame: ArrivedFrame, connection = peerConnection): Promise<AnswerFrame | null> {
    const answer = await this.handle(frame, connection)
    if (answer === null) return null
    const { release } = answer
    const bare = sliceRope(answer, frameLengthBytes, answer.length)
    return release === undefined ? bare : { ...bare, release }
  }

  /** The rules as they are for a connection, which remembers what they came to. */
  #partsFor(connection: ConnectionContext): DoorParts {
    if (connection === peerConnection) return this.#parts
    const before = this.#partsOf.get(connection)
    if (before !== undefined) return before
    const parts = {
      ...this.#parts,
      access: this.#deps.accessFrom(connection.clientHost, connection.alias),
      quotas: this.#quotas,
    }
    this.#partsOf.set(connection, parts)
    return parts
  }

  #contextOf(
    { apiVersion, clientId }: RequestHeader,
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
      parts: this.#partsFor(connection),
    }
  }
}

async function meet(
  verdict: Verdict | Promise<Verdict | null>,
  handler: Handler,
  body: Parameters<Handler['handle']>[0],
  context: RequestContext,
): Promise<Answer<Api>> {
  const met = verdict instanceof Promise ? await verdict : verdict
  if (met === null) return handler.handle(body, context)
  if (met.do === 'drop') throw new ProtocolError(`${handler.api.name} is dropped by an injected fault`)
  const answer = handler.refused?.(body, met.error, context) ?? handler.failed(body, met.error, context)
  if (answer === null)
    throw new ProtocolError(`the response to ${handler.api.name} cannot carry the error ${met.error}`)
  return answer
}

function withReleases(answer: SentRope, releases: readonly (() => void)[]): AnswerFrame {
  if (releases.length === 0) return answer
  const release = () => {
    for (const one of releases) one()
  }
  return answer.inFiles === undefined
    ? { chunks: answer.chunks, length: answer.length, release }
    : { ...answer, release }
}

/**
 * A version that is not served closes the connection, as with Apache Kafka. Only the question which versions are served is
 * answered always (KIP-511); what follows its header is not looked at.
 */
function refuseVersion(api: Api, frame: Rope, correlationId: number): Rope {
  if (api.key !== apis.apiVersions.key) throw unservedVersion(frame, api)
  return encodeResponse(apis.apiVersions, 0, correlationId, unknownApiVersionsVersion)
}
