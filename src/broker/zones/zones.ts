/** What a node of a cluster with an object store does for clients with a zone: it relays their requests, and serves other relays. */
import type { NodeId } from '../../base/ids.ts'
import { NewestMap } from '../../base/newest-map.ts'
import type { Forwarder } from '../../engine/api/forward.ts'
import type { RelayStore } from '../../engine/api/services.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { Random } from '../../io/random.ts'
import type { ReadHere, Relaying, ZonedAsker } from '../request/client-zone.ts'
import { type Handler, handler } from '../request/handler.ts'
import { clientRackApi, deliverApi } from './messages.ts'
import { AppendRelay, relayedAppendHandler } from './relayed-appends.ts'
import { lookupApis, relayedLookup } from './relayed-lookups.ts'
import { ReadRelay, relayedReadHandler } from './relayed-reads.ts'
import { ZoneCalls, type ZoneCallsParts } from './zone-calls.ts'

export interface ZonesParts {
  readonly storage: Storage
  readonly clock: Clock
  readonly random: Random
  readonly forwarder: Forwarder
  readonly objects: RelayStore
  readonly readHere: ReadHere
  readonly serve: ZoneCallsParts['serve']
}

interface Relays {
  readonly calls: ZoneCalls
  readonly appends: AppendRelay
  readonly reads: ReadRelay
}

const clientsMax = 10_000
const clientCharsMax = 512
const tellAgainMs = 10_000

export class Zones implements Relaying {
  /** Of relayed calls and responses, by the zone that they went to. */
  readonly sentBytes = new Map<string, { network: number; store: number }>()
  readonly peerHandlers: readonly Handler[]
  readonly #parts: ZonesParts
  readonly #racks = new NewestMap<string, { readonly rack: string; readonly toldMs: number }>(clientsMax)
  #made: Relays | null = null

  constructor(parts: ZonesParts) {
    this.#parts = parts
    const receive = handler({
      api: deliverApi,
      handle: delivery => {
        this.#relays.calls.receive(delivery)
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
    this.peerHandlers = [receive, learnRack, relayedAppendHandler(), relayedReadHandler(parts.readHere)]
  }

  /** The handler itself, unless relays pass its requests on whole. */
  withRelay(plain: Handler): Handler {
    return lookupApis.has(plain.api) ? relayedLookup(plain, this.#parts.forwarder) : plain
  }

  readonly append: Relaying['append'] = (batch, context) => this.#relays.appends.append(batch, context)

  readonly noteOwnAppend: Relaying['noteOwnAppend'] = (connection, partition, appending) =>
    this.#relays.appends.noteUnderWay(connection, partition, appending)

  readonly isAtFormerWriter: Relaying['isAtFormerWriter'] = (connection, partition) =>
    this.#made?.appends.isAtFormerWriter(connection, partition) ?? false

  readonly read: Relaying['read'] = (partitions, request, context) =>
    this.#relays.reads.read(partitions, request, context)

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

  close(): void {
    this.#made?.reads.close()
    this.#made?.calls.close()
  }

  /** Made on first use: most nodes never relay. */
  get #relays(): Relays {
    if (this.#made !== null) return this.#made
    const { storage, clock, random, readHere } = this.#parts
    const firstId = Buffer.from(random.bytes(6)).readUIntBE(0, 6) * 16
    const onSent = this.#count.bind(this)
    const calls = new ZoneCalls({ ...this.#parts, nodeId: storage.nodeId, firstId, onSent })
    this.#made = { calls, appends: new AppendRelay(calls, firstId), reads: new ReadRelay(calls, clock, readHere) }
    return this.#made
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
