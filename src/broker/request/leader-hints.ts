/**
 * Who leads the partitions that a request was refused for, told in the refusal itself: the client goes there at once, and need
 * not ask for metadata first (KIP-951).
 */
import type { TopicId } from '../../base/ids.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { ZoneView } from './client-zone.ts'
import type { RequestContext } from './context.ts'
import { type NodeEndpoint, nodeSeenBy, sharedListenerOf } from './nodes.ts'

const taught: ReadonlySet<KafkaErrorName> = new Set(['NOT_LEADER_OR_FOLLOWER', 'FENCED_LEADER_EPOCH'])

export class LeaderHints {
  readonly #context: RequestContext
  readonly #nodes = new Map<number, NodeEndpoint>()

  constructor(context: RequestContext) {
    this.#context = context
  }

  /** What goes into the partition's answer: nothing, unless the error is one that the client can learn from. */
  of(error: KafkaErrorName, name: string, id: TopicId, index: number) {
    if (!taught.has(error) || sharedListenerOf(this.#context) !== null) return null
    const { storage } = this.#context.parts
    const partition = (storage.topicByName(name) ?? storage.topicById(id))?.partitions[index]
    if (partition === undefined) return null
    const { leader, leaderEpoch } = partition
    // A client that was sent to the writer would stay there, across zones.
    const leaderId = ZoneView.shownTo(this.#context)?.relayOf(partition) ?? leader
    const node = nodeSeenBy(this.#context, leaderId)
    if (node !== null) this.#nodes.set(leaderId, node)
    return { currentLeader: { leaderId, leaderEpoch } }
  }

  /** What goes into the answer as a whole. */
  get nodes() {
    return this.#nodes.size === 0 ? null : { nodeEndpoints: [...this.#nodes.values()] }
  }
}
