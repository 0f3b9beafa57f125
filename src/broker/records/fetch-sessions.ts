/**
 * Fetch sessions (KIP-227): the broker remembers which partitions a consumer reads, so that requests and responses
 * contain only what has changed.
 *
 * The sessions are a bounded cache. When it is full, a new session is refused and the client falls back to full
 * fetches. A session that was unused for two minutes can be evicted. Each session remembers the offsets last sent to
 * its client. A client that missed a response sends the wrong epoch next, gets an error and starts over, so it never
 * misses an update.
 */
import type { TopicId } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import type { Random } from '../../io/random.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { FetchRotation } from './fetch-rotation.ts'
import { type FetchPartition, IdlePartitions } from './idle-partitions.ts'
import { SessionlessFetchCache } from './sessionless-fetch-cache.ts'

export interface FetchSession {
  readonly id: number
  readonly principal: string
  /**
   * Whether the session identifies topics by id. A client that switches between ids and names must start a new session.
   */
  readonly byTopicId: boolean
  /** The session's partitions, by `partitionKey`. */
  readonly partitions: Map<string, FetchPartition>
  readonly idle: IdlePartitions
  /** The highest `rank` (position in the read order) assigned to a partition so far. */
  lastRank: number
  /** The epoch that the next request must have. */
  epoch: number
  usedMs: number
}

/** The special session epochs: `initial` opens a session, and `final` closes it or uses none. */
export const sessionEpochs = { initial: 0, final: -1 } as const

/** How long a session must be unused before it can be evicted; the same as in Kafka. */
const evictableAfterMs = 120_000
/** Limit on the partitions of all sessions together. Each takes about 600 bytes. */
const partitionsMaxDefault = 500_000

export class FetchSessions {
  /** The last fetches of consumers that have no session. */
  readonly repeated = new SessionlessFetchCache()
  readonly rotation = new FetchRotation()
  readonly #clock: Clock
  readonly #random: Random
  readonly #sessionsMax: number
  readonly #partitionsMax: number
  /** Sessions by id, least recently used first. */
  readonly #sessions = new Map<number, FetchSession>()
  #partitions = 0

  constructor(clock: Clock, random: Random, sessionsMax: number, partitionsMax = partitionsMaxDefault) {
    this.#clock = clock
    this.#random = random
    this.#sessionsMax = sessionsMax
    this.#partitionsMax = partitionsMax
  }

  get size(): number {
    return this.#sessions.size
  }

  /** Empty for an unknown session. */
  partitionsOf(id: number): Iterable<FetchPartition> {
    return this.#sessions.get(id)?.partitions.values() ?? []
  }

  /** Opens a new session. Returns null if the cache is full. */
  open(principal: string, byTopicId: boolean, partitions: Map<string, FetchPartition>): FetchSession | null {
    if (!this.#makeRoom(partitions.size)) return null
    const session: FetchSession = {
      id: this.#freeId(),
      principal,
      byTopicId,
      partitions,
      idle: new IdlePartitions(),
      lastRank: 0,
      epoch: 1,
      usedMs: this.#clock.monotonicMs(),
    }
    for (const partition of partitions.values()) {
      moveToEnd(session, partition)
      session.idle.activate(partition)
    }
    this.#sessions.set(session.id, session)
    this.#partitions += partitions.size
    return session
  }

  /**
   * Finds the session for an incremental fetch and advances its epoch. Only the principal that opened a session can use
   * it.
   */
  resume(id: number, epoch: number, principal: string, byTopicId: boolean): FetchSession | KafkaErrorName {
    const session = this.#sessions.get(id)
    if (session === undefined || session.principal !== principal) return 'FETCH_SESSION_ID_NOT_FOUND'
    if (session.epoch !== epoch) return 'INVALID_FETCH_SESSION_EPOCH'
    if (session.byTopicId !== byTopicId) return 'FETCH_SESSION_TOPIC_ID_ERROR'
    session.epoch = epoch === 0x7fff_ffff ? 1 : epoch + 1
    session.usedMs = this.#clock.monotonicMs()
    this.#sessions.delete(id)
    this.#sessions.set(id, session)
    return session
  }

  /**
   * Adds, updates and removes partitions of a session. If that exceeds the partition limit, it closes the session and
   * returns false.
   */
  update(session: FetchSession, wanted: readonly FetchPartition[], forgotten: readonly string[]): boolean {
    const before = session.partitions.size
    for (const partition of wanted) {
      const known = remember(session.partitions, partition)
      if (known === partition) moveToEnd(session, known)
      session.idle.activate(known)
    }
    for (const key of forgotten) {
      const known = session.partitions.get(key)
      if (known !== undefined) session.idle.remove(known)
      session.partitions.delete(key)
    }
    this.#partitions += session.partitions.size - before
    if (this.#partitions <= this.#partitionsMax) return true
    this.#drop(session)
    return false
  }

  close(id: number, principal: string): void {
    const session = this.#sessions.get(id)
    if (session !== undefined && session.principal === principal) this.#drop(session)
  }

  /** Takes over the sessions of a broker that a reset has replaced. Some clients pause when they lose theirs. */
  inherit(former: FetchSessions): void {
    for (const session of former.#sessions.values()) {
      former.#drop(session)
      this.#sessions.set(session.id, session)
      this.#partitions += session.partitions.size
    }
  }

  #makeRoom(partitions: number): boolean {
    for (const oldest of this.#sessions.values()) {
      if (this.#fits(partitions)) return true
      if (this.#clock.monotonicMs() - oldest.usedMs < evictableAfterMs) return false
      this.#drop(oldest)
    }
    return this.#fits(partitions)
  }

  #fits(partitions: number): boolean {
    return this.#sessions.size < this.#sessionsMax && this.#partitions + partitions <= this.#partitionsMax
  }

  #drop(session: FetchSession): void {
    if (this.#sessions.delete(session.id)) this.#partitions -= session.partitions.size
    session.idle.activateAll()
  }

  /** Returns an unused session id. Ids are random, so that a client cannot guess another client's session. */
  #freeId(): number {
    for (;;) {
      const id = this.#random.bytes(4).readUInt32BE(0) & 0x7fff_ffff
      if (id !== 0 && !this.#sessions.has(id)) return id
    }
  }
}

/** Moves a partition to the end of the session's read order. */
export function moveToEnd(session: FetchSession, partition: FetchPartition): void {
  partition.rank = ++session.lastRank
}

export function partitionKey(topic: string, topicId: TopicId, partition: number): string {
  return `${topic === '' ? topicId : topic}/${partition}`
}

/**
 * Indexes partitions by `partitionKey`. A duplicate keeps the position of its first occurrence and the values of its
 * last.
 */
export function partitionsByKey(partitions: readonly FetchPartition[]): Map<string, FetchPartition> {
  const byKey = new Map<string, FetchPartition>()
  for (const partition of partitions) remember(byKey, partition)
  return byKey
}

function remember(byKey: Map<string, FetchPartition>, wanted: FetchPartition): FetchPartition {
  const key = partitionKey(wanted.topic, wanted.topicId, wanted.partition)
  const known = byKey.get(key)
  if (known === undefined) {
    byKey.set(key, wanted)
    return wanted
  }
  known.fetchOffset = wanted.fetchOffset
  known.bytesMax = wanted.bytesMax
  known.currentLeaderEpoch = wanted.currentLeaderEpoch
  return known
}
