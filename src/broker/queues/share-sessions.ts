/**
 * Share sessions (KIP-932): the partitions that a member of a share group fetches from this node, and the epoch of its next request.
 * A session ends with its final request or with its connection, and the member's locks end with it. No session is ever evicted,
 * because that would take records from a consumer that is working on them.
 */
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Member, QueuePartition } from './leader-api.ts'

export const shareEpochs = { initial: 0, final: -1 } as const

export interface ShareSession extends Member {
  /** By `partitionKey`, in the order in which the next fetch tries them. */
  readonly partitions: ReadonlyMap<string, QueuePartition>
  /** Aborts when the session ends or is replaced. */
  readonly signal: AbortSignal
}

/** What a ShareFetch changes of its session. A partition that is in both lists is forgotten. */
export interface SessionUpdate {
  readonly added: readonly QueuePartition[]
  readonly forgotten: readonly QueuePartition[]
  /** The signal of the request's connection. The session lives as long as the connection of its latest fetch. */
  readonly connection: AbortSignal
}

export interface ShareSessionsParts {
  readonly sessionsMax: (groupId: string) => number
  readonly onEnd: (member: Member) => void
  /** For tests. */
  readonly partitionsMax?: number
}

interface Session extends ShareSession {
  readonly partitions: Map<string, QueuePartition>
  readonly abort: AbortController
  nextEpoch: number
  /** The sessions of its connection. */
  siblings: Set<Session> | null
}

/** Of all sessions together. A session also keeps partitions that do not exist here yet. */
const partitionsMaxDefault = 500_000
const epochMax = 0x7fff_ffff

export const partitionKey = ({ topicId, partition }: QueuePartition): string => `${topicId} ${partition}`

const memberKey = ({ groupId, memberId }: Member): string => `${memberId.length} ${memberId}${groupId}`

export class ShareSessions {
  readonly #parts: ShareSessionsParts
  readonly #sessions = new Map<string, Session>()
  readonly #byConnection = new WeakMap<AbortSignal, Set<Session>>()
  #partitionCount = 0

  constructor(parts: ShareSessionsParts) {
    this.#parts = parts
  }

  get size(): number {
    return this.#sessions.size
  }

  /** Replaces the member's former session, if it has one. The member keeps its locks, and can acknowledge them in the new session. */
  open({ groupId, memberId }: Member, update: SessionUpdate): ShareSession | KafkaErrorName {
    if (update.connection.aborted) return 'SHARE_SESSION_NOT_FOUND'
    const key = memberKey({ groupId, memberId })
    const former = this.#sessions.get(key)
    const isFull = former === undefined && this.#sessions.size >= this.#parts.sessionsMax(groupId)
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

  /** Counts a request of an open session. After a final request the caller applies its acknowledgements, and calls `end`. */
  resume(member: Member, epoch: number, update: SessionUpdate | null): ShareSession | KafkaErrorName {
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

  /** A partition that gave records goes to the end, so that a busy one cannot starve the others. */
  noteServed(session: ShareSession, id: QueuePartition): void {
    const { partitions } = session as Session
    const key = partitionKey(id)
    if (partitions.delete(key)) partitions.set(key, id)
  }

  end(session: ShareSession): void {
    if (session.signal.aborted) return
    this.#drop(session as Session)
    this.#parts.onEnd(session)
  }

  #hasRoom(growth: number): boolean {
    return this.#partitionCount + growth <= (this.#parts.partitionsMax ?? partitionsMaxDefault)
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

  /** A connection has one listener, however many sessions it opens. */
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
