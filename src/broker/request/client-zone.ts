/**
 * Finds a client's zone, and the node that serves it there. A zone is a rack. A diskless partition has one writer, so a
 * client in another zone talks to a relay: a node in its own zone that forwards its requests (docs/internals/relay.md).
 */
import { crc32c } from '../../base/crc32c.ts'
import type { NodeId } from '../../base/ids.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import type { ZonedRequester } from './context.ts'
import { nodesSeenBy, sharedListenerOf } from './nodes.ts'

/**
 * Recorded instead of a rack for a share consumer. Nodes do not forward ShareFetch, so Metadata must show such a
 * consumer the real leaders.
 */
export const noRelays = ''

const zoneKey = 'tidelog_zone='
const zoneInClientId = /(?:^|[^A-Za-z0-9])tidelog_zone=([^,;\s]+)/

/**
 * Returns the client's zone, taken from its listener or else from its client id. Returns null if neither names a zone,
 * if there is no object store, or if the listener is shared.
 */
export function zoneOf({ deps, connection, clientId }: ZonedRequester): string | null {
  if (deps.relaying?.hasZones !== true || sharedListenerOf({ deps, connection }) !== null) return null
  const { listenerZones } = deps.configs.settings
  const ofListener = listenerZones.size === 0 ? undefined : listenerZones.get(connection.listener.toUpperCase())
  if (ofListener !== undefined) return ofListener
  return clientId?.includes(zoneKey) === true ? (zoneInClientId.exec(clientId)?.[1] ?? null) : null
}

/** One client's view of the nodes in one zone, valid for one request. */
export class ClientZoneView {
  readonly zone: string
  readonly #asker: ZonedRequester
  readonly #members: readonly NodeId[]
  readonly #outside = new Set<NodeId>()

  constructor(asker: ZonedRequester, zone: string) {
    this.zone = zone
    this.#asker = asker
    this.#members = nodesSeenBy(asker).flatMap(({ nodeId, rack }) => (rack === zone ? [nodeId] : []))
    for (const { nodeId, rack, isUp } of asker.deps.storage.nodes())
      if (isUp && rack !== zone) this.#outside.add(nodeId)
  }

  /** Null for a client without a zone. */
  static of(asker: ZonedRequester): ClientZoneView | null {
    const zone = zoneOf(asker)
    return zone === null ? null : new ClientZoneView(asker, zone)
  }

  /** Like `of`, for responses that name leaders. Also returns null for a share consumer. */
  static shownTo(asker: ZonedRequester): ClientZoneView | null {
    return asker.deps.relaying?.rackOf(asker) === noRelays ? null : ClientZoneView.of(asker)
  }

  /**
   * Returns the relay that the client should use for the partition, or null if the writer serves it directly.
   * Rendezvous hashing makes the choice independent of the writer and of the responding node. A node that joins or
   * leaves affects only its own share of partitions.
   */
  relayOf(partition: PartitionApi): NodeId | null {
    if (!this.#isWrittenOutside(partition)) return null
    const weight = (nodeId: NodeId) =>
      scramble(crc32c(Buffer.from(`${partition.topicId} ${partition.index} ${nodeId}`)))
    return this.#members.reduce<NodeId | null>((a, b) => (a !== null && weight(a) >= weight(b) ? a : b), null)
  }

  /**
   * Whether this node forwards the partition's requests to a writer in another zone. Every node of the client's zone
   * does, not only the one that `relayOf` picks, so a change of that pick needs no new leader epoch.
   */
  isRelayedHere(partition: PartitionApi): boolean {
    return this.#isWrittenOutside(partition) && this.#members.includes(this.#asker.deps.storage.nodeId)
  }

  #isWrittenOutside({ isStored, leader, topicId }: PartitionApi): boolean {
    if (!isStored || !this.#outside.has(leader)) return false
    return this.#asker.deps.storage.topicById(topicId)?.internal === false
  }
}

/** Mixes the hash. A CRC is linear, and alone would rank the nodes the same way for many partitions. */
const scramble = (value: number) => Math.imul(value ^ (value >>> 15), 0x9e37_79b1) >>> 0
