/**
 * A topic that another node has just created may not be known on this node yet. The broker therefore catches up with
 * the metadata before it reports a topic as unknown, so that it never contradicts what the client learned from another
 * node.
 */
import { noTopicId, type TopicId } from '../../base/ids.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { type ConnectionContext, peerConnection } from './context.ts'

/** A topic that a request refers to, by name or by id, and the partitions that it names. */
export interface NamedTopic {
  readonly name?: string | null
  readonly topicId?: TopicId
  readonly partitions?: readonly number[]
}

export class MetadataCatchUp {
  readonly #storage: Storage
  /** By connection, a promise that resolves when its last request that waits for metadata has proceeded. */
  readonly #lines = new WeakMap<ConnectionContext, Promise<void>>()

  constructor(storage: Storage) {
    this.#storage = storage
  }

  /**
   * Returns a promise that resolves when a request may proceed, or null if it need not wait. A request waits for a
   * metadata catch-up if it names an unknown topic or partition. It also waits behind earlier waiting requests of its
   * connection, so that records and offset commits keep their order.
   */
  turn(connection: ConnectionContext, topics: Iterable<NamedTopic>): Promise<unknown> | null {
    const news = this.#knows(topics) ? null : this.#storage.catchUp()
    // Requests from other nodes have no order to preserve.
    if (connection === peerConnection) return news
    const before = this.#lines.get(connection)
    if (before === undefined && news === null) return null
    const turn = Promise.all([before, news])
    this.#lineUp(connection, turn)
    return turn
  }

  /** Makes the connection's later requests wait until the returned function is called. */
  hold(connection: ConnectionContext): () => void {
    const { promise, resolve } = Promise.withResolvers<void>()
    if (connection !== peerConnection) this.#lineUp(connection, promise)
    return resolve
  }

  #lineUp(connection: ConnectionContext, turn: Promise<unknown>): void {
    const pass = () => {
      if (this.#lines.get(connection) === line) this.#lines.delete(connection)
    }
    const line = turn.then(pass, pass)
    this.#lines.set(connection, line)
  }

  #knows(topics: Iterable<NamedTopic>): boolean {
    for (const named of topics) if (!isKnown(this.#storage, named)) return false
    return true
  }
}

function isKnown(storage: Storage, { name = null, topicId = noTopicId, partitions = [] }: NamedTopic): boolean {
  if (name === null && topicId === noTopicId) return true
  const topic = topicId === noTopicId ? storage.topicByName(name ?? '') : storage.topicById(topicId)
  return topic !== undefined && partitions.every(index => index < topic.partitions.length)
}
