/**
 * A client's zone, and the node that serves it there. A zone is a rack. A diskless partition has one writer, so a client in another zone
 * talks to a relay: a node of its own zone that passes its requests on (docs/internals/relay.md).
 */
import { crc32c } from '../../base/crc32c.ts'
import type { NodeId } from '../../base/ids.ts'
import type { PartitionStore } from '../../engine/api/storage.ts'
import type { ZonedAsker } from './context.ts'
import { nodesSeenBy, sharedListenerOf } from './nodes.ts'

/** Noted in place of a rack for a share consumer. Relays do not pass ShareFetch on, so it must see the real leaders. */
export const noRelays = ''

const zoneKey = 'tidelog_zone='
const zoneInClientId = /(?:^|[^A-Za-z0-9])tidelog_zone=([^,;\s]+)/

/** Of its listener, else of its client id. Null for none, without an object store, and on a shared listener. */
export function zoneOf({ parts, connection, clientId }: ZonedAsker): string | null {
  if (parts.relaying?.hasZones !== true || sharedListenerOf({ parts, connection }) !== null) return null
  const { listenerZones } = parts.configs.settings
  const ofListener = listenerZones.size === 0 ? undefined : listenerZones.get(connection.listener.toUpperCase())
  if (ofListener !== undefined) return ofListener
  return clientId?.includes(zoneKey) === true ? (zoneInClientId.exec(clientId)?.[1] ?? null) : null
}

/** The nodes of one zone as one client sees them, for the length of a request. */
export class ZoneView {
  readonly zone: string
  readonly #asker: ZonedAsker
  readonly #members: readonly NodeId[]
  readonly #outside = new Set<NodeId>()

  constructor(asker: ZonedAsker, zone: string) {
    this.zone = zone
    this.#asker = asker
    this.#members = nodesSeenBy(asker).flatMap(({ nodeId, rack }) => (rack === zone ? [nodeId] : []))
    for (const { nodeId, rack, isUp } of asker.parts.storage.nodes())
      if (isUp && rack !== zone) this.#outside.add(nodeId)
  }

  /** Null for a client without a zone. */
  static of(asker: ZonedAsker): ZoneView | null {
    const zone = zoneOf(asker)
    return zone === null ? null : new ZoneView(asker, zone)
  }

  /** As `of`, for responses that name leaders. Null also for a share consumer. */
  static shownTo(asker: ZonedAsker): ZoneView | null {
    return asker.parts.relaying?.rackOf(asker) === noRelays ? null : ZoneView.of(asker)
  }

  /**
   * The relay that the client is told to use; null where the writer serves it. The choice depends on neither the writer nor the node that is
   * asked, and a node that comes or goes changes only its own share.
   */
  relayOf(partition: PartitionStore): NodeId | null {
    if (!this.#isWrittenOutside(partition)) return null
    const weight = (nodeId: NodeId) =>
      scramble(crc32c(Buffer.from(`${partition.topicId} ${partition.index} ${nodeId}`)))
    return this.#members.reduce<NodeId | null>((a, b) => (a !== null && weight(a) >= weight(b) ? a : b), null)
  }

  /** Every node of the zone relays, not only the chosen one: a change of the choice then needs no new leader epoch. */
  isRelayedHere(partition: PartitionStore): boolean {
    return this.#isWrittenOutside(partition) && this.#members.includes(this.#asker.parts.storage.nodeId)
  }

  #isWrittenOutside({ isStored, leader, topicId }: PartitionStore): boolean {
    if (isStored !== true || !this.#outside.has(leader)) return false
    return this.#asker.parts.storage.topicById(topicId)?.internal === false
  }
}

/** A CRC is linear, and would rank the nodes alike for many partitions. */
const scramble = (value: number) => Math.imul(value ^ (value >>> 15), 0x9e37_79b1) >>> 0
