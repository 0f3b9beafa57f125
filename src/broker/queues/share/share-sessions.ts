/**
 * Share sessions (KIP-932): the partitions that a member of a share group fetches from this node, and the epoch of its next request.
 * A session ends with its final request or with its connection, and the member's locks end with it. No session is ever evicted,
 * because that would take records from a consumer that is working on them.
 */
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { QueuePartition, ShareMember } from './share-delivery.ts'

export const shareEpochs = { initial: 0, final: -1 } as const

export interface ShareSession extends ShareMember {
  /** The session's partitions by `partitionKey`, in the order in which the next fetch tries them. */
  readonly partitions: ReadonlyMap<string, QueuePartition>
  /** Aborts when the session ends or is replaced. */
  readonly signal: AbortSignal
}

/** The changes that a ShareFetch makes to its session. A partition in both lists is removed. */
export interface SessionUpdate {
  readonly added: readonly QueuePartition[]
  readonly forgotten: readonly QueuePartition[]
  /** The signal of the request's connection. The session ends when the connection of its latest fetch closes. */
  readonly connection: AbortSignal
}

export interface ShareSessionsDeps {
  readonly sessionsMax: (groupId: string) => number
  readonly onEnd: (member: ShareMember) => void
  /** Overrides the limit on partitions in all sessions, for tests. */
  readonly partitionsMax?: number
}

interface Session extends ShareSession {
  readonly partitions: Map<string, QueuePartition>
  readonly abort: AbortController
  nextEpoch: number
  /** All sessions of the same connection. */
  siblings: Set<Session> | null
}

/** Limit on the partitions of all sessions together. It includes partitions that do not exist on this node yet. */
const partitionsMaxDefault = 500_000
const epochMax = 0x7fff_ffff

export const partitionKey = ({ topicId, partition }: QueuePartition): string => `${topicId} ${partition}`

const memberKey = ({ groupId, memberId }: ShareMember): string => `${memberId.length} ${memberId}${groupId}`

export class ShareSessions {
  readonly #deps: ShareSessionsDeps
  readonly #sessions = new Map<string, Session>()
  readonly #byConnection = new WeakMap<AbortSignal, Set<Session>>()
  #partitionCount = 0

  constructor(deps: ShareSessionsDeps) {
    this.#deps = deps
  }

  get size(): number {
    return this.#sessions.size
  }

  /** Empty if the member has no session. */
  partitionsOf(member: ShareMember): Iterable<QueuePartition> {
    return this.#sessions.get(memberKey(member))?.partitions.values() ?? []
  }

  /**
   * Opens a session, replacing the member's previous one if there is one. The member keeps its locked records, and can
   * acknowledge them in the new session.
   */
  open({ groupId, memberId }: ShareMember, update: SessionUpdate): ShareSession | KafkaErrorName {
    if (update.connection.aborted) return 'SHARE_SESSION_NOT_FOUND'
    const key = memberKey({ groupId, memberId })
    const former = this.#sessions.get(key)
    const isFull = former === undefined && this.#sessions.size >= this.#deps.sessionsMax(groupId)
    if (isFull || !this.#hasRoom(update.added.length - (former?.partitions.size ?? 0)))
      return 'SHARE_SESSION_LIMIT_REACHED'
    if (former !== undefined) this.#drop(former)
    const abort = new AbortController()
    const { signal } = abort
    const session: Session = { groupId, memberId, partitions: new Map(), abort, signal, nextEpoch: 1, siblings: null }
    this.#sessions.set(key, session)
    this.#update(session, update)
    return session
  }

  /**
   * Validates a request of an open session and advances its epoch. After a final request, the caller applies its
   * acknowledgements and calls `end`.
   */
  resume(member: ShareMember, epoch: number, update: SessionUpdate | null): ShareSession | KafkaErrorName {
    if (epoch === shareEpochs.initial) return 'INVALID_SHARE_SESSION_EPOCH'
    const session = this.#sessions.get(memberKey(member))
    if (session === undefined || update?.connection.aborted === true) return 'SHARE_SESSION_NOT_FOUND'
    if (epoch === shareEpochs.final) return session
    if (epoch !== session.nextEpoch) return 'INVALID_SHARE_SESSION_EPOCH'
    if (update !== null) {
      const growth = update.added.filter(id => !session.partitions.has(partitionKey(id))).length
      if (!this.#hasRoom(growth)) return 'SHARE_SESSION_LIMIT_REACHED'
      this.#update(session, update)
    }
    session.nextEpoch = epoch === epochMax ? 1 : epoch + 1
    return session
  }

  /** Moves a partition that returned records to the end, so that a busy partition cannot starve the others. */
  noteServed(session: ShareSession, id: QueuePartition): void {
    const { partitions } = session as Session
    const key = partitionKey(id)
    if (partitions.delete(key)) partitions.set(key, id)
  }

  end(session: ShareSession): void {
    if (session.signal.aborted) return
    this.#drop(session as Session)
    this.#deps.onEnd(session)
  }

  #hasRoom(growth: number): boolean {
    return this.#partitionCount + growth <= (this.#deps.partitionsMax ?? partitionsMaxDefault)
  }

  #update(session: Session, { added, forgotten, connection }: SessionUpdate): void {
    const { partitions } = session
    this.#partitionCount -= partitions.size
    for (const { topicId, partition } of added) {
      const id = { topicId, partition }
      partitions.set(partitionKey(id), id)
    }
    for (const id of forgotten) partitions.delete(partitionKey(id))
    this.#partitionCount += partitions.size
    const siblings = this.#sessionsOf(connection)
    if (siblings === session.siblings) return
    session.siblings?.delete(session)
    session.siblings = siblings.add(session)
  }

  /**
   * Returns a connection's sessions. Only one abort listener is registered per connection, however many sessions it
   * opens.
   */
  #sessionsOf(connection: AbortSignal): Set<Session> {
    const known = this.#byConnection.get(connection)
    if (known !== undefined) return known
    const sessions = new Set<Session>()
    this.#byConnection.set(connection, sessions)
    connection.addEventListener('abort', () => {
      for (const session of sessions) this.end(session)
    })
    return sessions
  }

  #drop(session: Session): void {
    this.#sessions.delete(memberKey(session))
    this.#partitionCount -= session.partitions.size
    session.siblings?.delete(session)
    session.abort.abort()
  }
}
