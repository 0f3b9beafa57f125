/**
 * Passes clients' requests on to other nodes, and serves what those pass on (docs/internals/relay.md). It has three uses: batches for a
 * partition whose leader has moved, all requests of a shared listener, and clients whose zone is not that of a diskless partition's writer.
 */
import type { NodeId } from '../../base/ids.ts'
import { NewestMap } from '../../base/newest-map.ts'
import type { Forwarder } from '../../engine/api/forward.ts'
import type { RelayStore } from '../../engine/api/services.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { Random } from '../../io/random.ts'
import { ProtocolError, UnservedRequest } from '../../wire/protocol-error.ts'
import {
  type ConnectionContext,
  isOfClient,
  type ReadHere,
  type Relaying,
  type RequestContext,
  type ZonedAsker,
} from '../request/context.ts'
import { type Handler, handler } from '../request/handler.ts'
import { sharedListenerOf } from '../request/nodes.ts'
import { RelayCalls, type Serve } from './calls.ts'
import { Envelopes, envelopeHandler } from './envelopes.ts'
import { ForwardedAppends } from './forwarded-appends.ts'
import { clientRackApi, deliverApi } from './messages.ts'
import { relayedAppendHandler } from './relayed-appends.ts'
import { relayedLookup } from './relayed-lookups.ts'
import { ReadRelay, relayedReadHandler } from './relayed-reads.ts'
import { lookupApis, type Route, routes } from './routes.ts'

export interface RelayParts {
  readonly storage: Storage
  readonly clock: Clock
  readonly random: Random
  readonly forwarder: Forwarder
  /** Null without an object store. */
  readonly objects: RelayStore | null
  readonly readHere: ReadHere
  readonly serve: Serve
}

const clientsMax = 10_000
const clientCharsMax = 512
const tellAgainMs = 10_000
/** The controller takes less to notice a dead node. */
const unreachableMsMax = 5000
/** How long a node that is cut off still answers a connection's other requests: the command line asks it what is wrong. */
const cutOffGraceMs = 5000
/** How long a node that stops waits for the outcomes of what it has forwarded for producers. */
const closingMsMax = 5000

export class Relay implements Relaying {
  /** Of calls and responses between zones, by the zone that they went to. */
  readonly sentBytes = new Map<string, { network: number; store: number }>()
  readonly peerHandlers: readonly Handler[]
  readonly #parts: RelayParts
  readonly #appends: ForwardedAppends
  readonly #envelopes: Envelopes
  readonly #racks = new NewestMap<string, { readonly rack: string; readonly toldMs: number }>(clientsMax)
  readonly #withSoftware = new WeakSet<ConnectionContext>()
  readonly #cutOffSinceMs = new WeakMap<ConnectionContext, number>()
  /** Each is made on first use: most nodes seldom relay. */
  #madeCalls: RelayCalls | null = null
  #reads: ReadRelay | null = null
  #lastId: number | null = null
  #isClosed = false

  constructor(parts: RelayParts) {
    this.#parts = parts
    const { storage, clock, readHere, serve } = parts
    const calls = () => this.#calls
    const nextId = () => this.#nextId()
    const mayWait = () => !this.#isClosed && storage.isCutOff !== true
    this.#appends = new ForwardedAppends({ storage, clock, calls, nextRoundId: nextId, mayWait })
    this.#envelopes = new Envelopes({ calls, nextId, mayWait })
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
    this.peerHandlers = [receive, learnRack, ...served]
  }

  get hasZones(): boolean {
    return this.#parts.objects !== null
  }

  get forwardedBatches(): number {
    return this.#appends.forwardedCount
  }

  /** The handler as clients get it. */
  withRelay(given: Handler): Handler {
    const route = routes.get(given.api) as Route
    const plain = lookupApis.includes(given.api) ? relayedLookup(given, this.#parts.forwarder) : given
    const moving = typeof route === 'object' && route.hasMoved !== undefined ? route : null
    return {
      ...plain,
      handle: (request, context) => {
        if (sharedListenerOf(context) === null) {
          const follows =
            moving !== null && isOfClient(context.connection) && context.parts.configs.settings.forwardsProduce
          return follows ? this.#envelopes.handle(plain, moving, request, context) : plain.handle(request, context)
        }
        this.#closeIfCutOff(route, context)
        if (route === 'here' || route === 'leaders') return plain.handle(request, context)
        if (route !== 'nowhere') return this.#envelopes.handle(plain, route, request, context)
        if (plain.api.name === 'ShareGroupHeartbeat') return plain.failed(request, 'UNSUPPORTED_VERSION', context)
        throw new UnservedRequest(`a shared listener does not serve ${plain.api.name}; see docs/cluster.md`)
      },
    }
  }

  /** A client of a shared listener reaches another node only on a new connection. */
  #closeIfCutOff(route: Route, { connection }: RequestContext): void {
    const { storage, clock } = this.#parts
    const isCutOff = storage.isCutOff === true || (this.#madeCalls?.unreachableMs ?? 0) >= unreachableMsMax
    if (!isCutOff) return void this.#cutOffSinceMs.delete(connection)
    const sinceMs = this.#cutOffSinceMs.get(connection) ?? clock.monotonicMs()
    this.#cutOffSinceMs.set(connection, sinceMs)
    if (route === 'here' && clock.monotonicMs() - sinceMs < cutOffGraceMs) return
    throw new ProtocolError('this node is cut off from other nodes, so the client should connect to another one')
  }

  readonly append: Relaying['append'] = (...given) => this.#appends.append(...given)

  readonly read: Relaying['read'] = (partitions, request, context) => {
    this.#reads ??= new ReadRelay(this.#calls, this.#parts.clock, this.#parts.readHere)
    return this.#reads.read(partitions, request, context)
  }

  /** Java's consumer follows a referral only to a node that Metadata lists as a replica, and it may ask any node for that list. */
  noteRack(asker: ZonedAsker, rack: string): void {
    const { storage, clock, forwarder } = this.#parts
    const client = nameOf(asker)
    const known = this.#racks.get(client)
    if (known?.rack === rack && clock.monotonicMs() - known.toldMs < tellAgainMs) return
    this.#racks.set(client, { rack, toldMs: clock.monotonicMs() })
    for (const { nodeId, isUp } of storage.nodes()) {
      if (isUp && nodeId !== storage.nodeId)
        void forwarder.askNode(nodeId, clientRackApi, { client, rack }, tellAgainMs)
    }
  }

  rackOf(asker: ZonedAsker): string | null {
    return this.#racks.size === 0 ? null : (this.#racks.get(nameOf(asker))?.rack ?? null)
  }

  noteSoftware(connection: ConnectionContext): void {
    this.#withSoftware.add(connection)
  }

  /**
   * Whether the client may be kafkajs, with other brokers to talk to: it drops the records of a request that fails while those respond.
   * kafkajs does not name its software, as current clients do.
   */
  mayDropRecords(asker: Pick<RequestContext, 'parts' | 'connection'>): boolean {
    return !this.#withSoftware.has(asker.connection) && sharedListenerOf(asker) === null
  }

  async close(): Promise<void> {
    await this.#madeCalls?.finish(closingMsMax)
    this.#isClosed = true
    this.#reads?.close()
    this.#madeCalls?.close()
  }

  get #calls(): RelayCalls {
    if (this.#madeCalls !== null) return this.#madeCalls
    const nextId = () => this.#nextId()
    const onSent = this.#count.bind(this)
    this.#madeCalls = new RelayCalls({ ...this.#parts, nodeId: this.#parts.storage.nodeId, nextId, onSent })
    if (this.#isClosed) this.#madeCalls.close()
    return this.#madeCalls
  }

  /** The first is random: ids of different processes must differ. */
  #nextId(): number {
    this.#lastId ??= Buffer.from(this.#parts.random.bytes(6)).readUIntBE(0, 6) * 16
    return ++this.#lastId
  }

  #count(to: NodeId, via: 'network' | 'store', bytes: number): void {
    const zone = this.#parts.storage.nodes().find(({ nodeId }) => nodeId === to)?.rack ?? ''
    const sent = this.sentBytes.get(zone) ?? { network: 0, store: 0 }
    sent[via] += bytes
    this.sentBytes.set(zone, sent)
  }
}

/** Two clients with one name do no harm: one of them is told of a replica that it does not use. */
const nameOf = ({ connection, clientId }: ZonedAsker) => `${connection.clientHost} ${clientId}`.slice(0, clientCharsMax)
