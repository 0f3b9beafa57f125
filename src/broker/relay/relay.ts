/**
 * Forwards clients' requests to other nodes, and serves the requests that other nodes forward
 * (docs/internals/relay.md). It has three uses: batches for a partition whose leader has moved, all requests on a
 * shared listener (one address for all brokers), and clients in a different zone from a diskless partition's writer.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import type { NodeId } from '../../base/ids.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { RelayApi } from '../../engine/api/services.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { Random } from '../../io/random.ts'
import { ProtocolError, UnsupportedRequest } from '../../wire/protocol-error.ts'
import { softwareOf } from '../request/client-software.ts'
import {
  type ConnectionContext,
  isOfClient,
  type ReadHere,
  type Relaying,
  type RequestContext,
  type ZonedRequester,
} from '../request/context.ts'
import { type Handler, handler } from '../request/handler.ts'
import { sharedListenerOf } from '../request/nodes.ts'
import { ForwardedCallTransport, type Serve } from './calls.ts'
import { EnvelopeSender, envelopeHandler } from './envelopes.ts'
import { ForwardedAppends } from './forwarded-appends.ts'
import { LateRequests } from './late-requests.ts'
import { clientRackApi, deliverApi } from './messages.ts'
import { relayedAppendHandler } from './relayed-appends.ts'
import { relayedLookup } from './relayed-lookups.ts'
import { FetchRelay, relayedReadHandler } from './relayed-reads.ts'
import { lookupApis, type Route, routes } from './routes.ts'

export interface ClientRequestRelayDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly random: Random
  readonly forwarder: RequestForwarder
  /** Null without an object store. */
  readonly objects: RelayApi | null
  readonly readHere: ReadHere
  readonly serve: Serve
}

const clientsMax = 10_000
const clientCharsMax = 512
const tellAgainMs = 10_000
/**
 * If sends to a live node fail for this long, this node counts as partitioned. The controller detects a dead node
 * sooner than that.
 */
const unreachableMsMax = 5000
/**
 * How long a node that is partitioned from the cluster still serves requests that need no forwarding on a connection,
 * so that the command line can diagnose the problem.
 */
const cutOffGraceMs = 5000
/** How long a stopping node waits for the outcomes of the producer requests that it has forwarded. */
const closingMsMax = 5000

export class ClientRequestRelay implements Relaying {
  /** Bytes of calls and responses sent to other zones, by destination zone. */
  readonly sentBytes = new Map<string, { network: number; store: number }>()
  readonly handlers: readonly Handler[]
  readonly late: LateRequests
  readonly #deps: ClientRequestRelayDeps
  readonly #appends: ForwardedAppends
  readonly #envelopes: EnvelopeSender
  readonly #racks = new BoundedMap<string, { readonly rack: string; readonly toldMs: number }>(clientsMax)
  readonly #cutOffSinceMs = new WeakMap<ConnectionContext, number>()
  /** This and the next two fields are initialized on first use, because most nodes rarely relay. */
  #madeCalls: ForwardedCallTransport | null = null
  #reads: FetchRelay | null = null
  #lastId: number | null = null
  #isClosed = false

  constructor(deps: ClientRequestRelayDeps) {
    this.#deps = deps
    const { storage, clock, readHere, serve } = deps
    const calls = () => this.#calls
    const nextId = () => this.#nextId()
    const mayWait = () => !this.#isClosed && !storage.isCutOff
    this.#appends = new ForwardedAppends({ storage, clock, calls, nextRoundId: nextId, mayWait })
    this.late = new LateRequests(storage, clock)
    const cannotRetry = (context: RequestContext) => this.mayDropRecords(context)
    this.#envelopes = new EnvelopeSender({ calls, nextId, mayWait, late: this.late, cannotRetry })
    const receive = handler({
      api: deliverApi,
      handle: delivery => {
        this.#calls.receive(delivery)
        return {}
      },
      failed: () => null,
    })
    const learnRack = handler({
      api: clientRackApi,
      handle: ({ client, rack }) => {
        this.#racks.set(client, { rack, toldMs: Number.NEGATIVE_INFINITY })
        return {}
      },
      failed: () => null,
    })
    const served = [relayedAppendHandler(), relayedReadHandler(readHere), envelopeHandler(serve)]
    this.handlers = [receive, learnRack, ...served]
  }

  get hasZones(): boolean {
    return this.#deps.objects !== null
  }

  get forwardedBatches(): number {
    return this.#appends.forwardedCount
  }

  /**
   * Wraps a handler so that a client's request is forwarded if another node must serve it. `routes` has the rule for
   * each API.
   */
  withRelay(given: Handler): Handler {
    const route = routes.get(given.api) as Route
    const plain = lookupApis.includes(given.api) ? relayedLookup(given, this.#deps.forwarder, this.late) : given
    const moving = typeof route === 'object' && route.transaction !== undefined ? route : null
    return {
      ...plain,
      handle: (request, context) => {
        if (sharedListenerOf(context) === null) {
          const follows = moving !== null && isOfClient(context.connection)
          return follows ? this.#envelopes.handle(plain, moving, request, context) : plain.handle(request, context)
        }
        this.#closeIfCutOff(route, context)
        if (route === 'here' || route === 'leaders') return plain.handle(request, context)
        if (route !== 'nowhere') return this.#envelopes.handle(plain, route, request, context)
        if (plain.api.name === 'ShareGroupHeartbeat') return plain.failed(request, 'UNSUPPORTED_VERSION', context)
        throw new UnsupportedRequest(`a shared listener does not serve ${plain.api.name}; see docs/cluster.md`)
      },
    }
  }

  /**
   * Closes a shared listener's connection if this node is partitioned from others. The client can reach another node
   * only by reconnecting.
   */
  #closeIfCutOff(route: Route, { connection }: RequestContext): void {
    const { storage, clock } = this.#deps
    const isCutOff = storage.isCutOff || (this.#madeCalls?.unreachableMs ?? 0) >= unreachableMsMax
    if (!isCutOff) return void this.#cutOffSinceMs.delete(connection)
    const sinceMs = this.#cutOffSinceMs.get(connection) ?? clock.monotonicMs()
    this.#cutOffSinceMs.set(connection, sinceMs)
    if (route === 'here' && clock.monotonicMs() - sinceMs < cutOffGraceMs) return
    throw new ProtocolError('this node is cut off from other nodes, so the client should connect to another one')
  }

  readonly append: Relaying['append'] = (...given) => this.#appends.append(...given)

  readonly read: Relaying['read'] = (partitions, request, context) => {
    this.#reads ??= new FetchRelay(this.#calls, this.#deps.clock, this.#deps.readHere)
    return this.#reads.read(partitions, request, context)
  }

  /**
   * Records a client's rack and broadcasts it to all nodes. The Java consumer follows a preferred read replica only if
   * Metadata lists that node as a replica, and it may send Metadata to any node.
   */
  noteRack(asker: ZonedRequester, rack: string): void {
    const { storage, clock, forwarder } = this.#deps
    const client = nameOf(asker)
    const known = this.#racks.get(client)
    if (known?.rack === rack && clock.monotonicMs() - known.toldMs < tellAgainMs) return
    this.#racks.set(client, { rack, toldMs: clock.monotonicMs() })
    for (const { nodeId, isUp } of storage.nodes()) {
      if (isUp && nodeId !== storage.nodeId)
        void forwarder.askNode(nodeId, clientRackApi, { client, rack }, tellAgainMs)
    }
  }

  rackOf(asker: ZonedRequester): string | null {
    return this.#racks.size === 0 ? null : (this.#racks.get(nameOf(asker))?.rack ?? null)
  }

  /**
   * Whether the client may be kafkajs and connected to several brokers. kafkajs drops the records of a failed request
   * if the other brokers respond. Unlike other current clients, kafkajs does not name its software in ApiVersions.
   */
  mayDropRecords(asker: Pick<RequestContext, 'deps' | 'connection'>): boolean {
    return softwareOf(asker.connection) === undefined && sharedListenerOf(asker) === null
  }

  async close(): Promise<void> {
    await this.#madeCalls?.finish(closingMsMax)
    this.#isClosed = true
    this.late.close()
    this.#reads?.close()
    this.#madeCalls?.close()
  }

  get #calls(): ForwardedCallTransport {
    if (this.#madeCalls !== null) return this.#madeCalls
    const nextId = () => this.#nextId()
    const onSent = this.#count.bind(this)
    this.#madeCalls = new ForwardedCallTransport({ ...this.#deps, nodeId: this.#deps.storage.nodeId, nextId, onSent })
    if (this.#isClosed) this.#madeCalls.close()
    return this.#madeCalls
  }

  /** Ids start at a random value, so that they differ between processes. */
  #nextId(): number {
    this.#lastId ??= Buffer.from(this.#deps.random.bytes(6)).readUIntBE(0, 6) * 16
    return ++this.#lastId
  }

  #count(to: NodeId, via: 'network' | 'store', bytes: number): void {
    const zone = this.#deps.storage.nodes().find(({ nodeId }) => nodeId === to)?.rack ?? ''
    const sent = this.sentBytes.get(zone) ?? { network: 0, store: 0 }
    sent[via] += bytes
    this.sentBytes.set(zone, sent)
  }
}

/**
 * Identifies a client by host and client id, to remember its rack. A collision is harmless: one of the clients sees an
 * extra replica in Metadata and does not use it.
 */
const nameOf = ({ connection, clientId }: ZonedRequester) =>
  `${connection.clientHost} ${clientId}`.slice(0, clientCharsMax)
