/**
 * Leader hints (KIP-951): an error response names the partition's current leader, so that the client can go there
 * without a Metadata request.
 */
import type { TopicId } from '../../base/ids.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { ClientZoneView } from './client-zone.ts'
import type { RequestContext } from './context.ts'
import { type NodeEndpoint, nodeSeenBy, sharedListenerOf } from './nodes.ts'

const taught: ReadonlySet<KafkaErrorName> = new Set(['NOT_LEADER_OR_FOLLOWER', 'FENCED_LEADER_EPOCH'])

export class LeaderHints {
  readonly #context: RequestContext
  readonly #nodes = new Map<number, NodeEndpoint>()

  constructor(context: RequestContext) {
    this.#context = context
  }

  /** Returns the fields to add to a partition's response, or null if the error has no leader hint. */
  of(error: KafkaErrorName, name: string, id: TopicId, index: number) {
    if (!taught.has(error) || sharedListenerOf(this.#context) !== null) return null
    const { storage } = this.#context.deps
    const partition = (storage.topicByName(name) ?? storage.topicById(id))?.partitions[index]
    if (partition === undefined) return null
    const { leader, leaderEpoch } = partition
    // Name the node that forwards for the client in its zone, if there is one. A client that was sent to the real
    // leader would stay there and cause cross-zone traffic.
    const leaderId = ClientZoneView.shownTo(this.#context)?.relayOf(partition) ?? leader
    const node = nodeSeenBy(this.#context, leaderId)
    if (node !== null) this.#nodes.set(leaderId, node)
    return { currentLeader: { leaderId, leaderEpoch } }
  }

  /** The top-level response field with the endpoints of the hinted leaders, or null if there are none. */
  get nodes() {
    return this.#nodes.size === 0 ? null : { nodeEndpoints: [...this.#nodes.values()] }
  }
}
