/**
 * Keeps requests that their clients have abandoned from doing more harm than on Kafka, which forwards none of them
 * (docs/internals/relay.md#late-requests).
 *
 * The time at which a request arrives proves nothing. But a client sends it after it has opened the connection, and a
 * request of a transaction after the response to the one before. So a refusal is also a test: a client that is still
 * there sends the request again, and that one is known to be new.
 */
import { transactionTopicName } from '../../cluster/commands.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import { partitionFor } from '../../coordinator/state/topic-manager.ts'
import type { SentAfter } from '../../coordinator/transactions/late-requests.ts'
import type { ChangedTopics, PartitionApi, Storage } from '../../engine/api/storage.ts'
import { type Clock, machineClock } from '../../io/clock.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import type { ConnectionContext, LastExchange, RequestContext } from '../request/context.ts'

/** A node that has had no lease for this long has probably been replaced, and left by its clients. */
const outageMsMin = 2000
/** How long after a planned move a node with older metadata may still name the former coordinator. */
const staleNameMs = 1000
/** The most by which two nodes' readings of the cluster's clock differ. */
const skewMsMax = 500

/** This node's latest time as the leader of a partition of a coordinator's topic. */
interface Tenure {
  readonly leaderEpoch: number
  readonly firstSegment: number
  readonly sinceMs: number
  /** Infinity while it lasts. */
  untilMs: number
  /** Whether it ended without a hand-over. */
  wasReplaced: boolean
}

export class LateRequests {
  readonly close: () => void
  readonly #storage: Storage
  readonly #clock: Clock
  readonly #exchanges = new WeakMap<ConnectionContext, LastExchange>()
  readonly #tenures = new WeakMap<PartitionApi, Tenure>()
  /** When this node last learned that it had been away, or had been replaced as a coordinator. */
  #outageMs = Number.NEGATIVE_INFINITY

  constructor(storage: Storage, clock: Clock) {
    this.#storage = storage
    this.#clock = machineClock(clock)
    this.close = storage.onChange(changed => this.#follow(changed))
    this.#follow(null)
  }

  /** Call when a request arrives. Responses that follow prove nothing about it. */
  lastExchangeOf(connection: ConnectionContext): LastExchange {
    const known = this.#exchanges.get(connection)
    if (known !== undefined) return known
    const nowMs = this.#clock.monotonicMs()
    const { openedMs = nowMs } = connection
    const first = {
      openedMs,
      atMs: openedMs,
      clusterMs: this.#clock.nowMs() - Math.floor(nowMs - openedMs),
      openId: null,
    }
    this.#exchanges.set(connection, first)
    return first
  }

  /** Notes a coordinator's time, which may be ahead of this node's. */
  noteTime(connection: ConnectionContext, clusterMs: number): void {
    const last = this.lastExchangeOf(connection)
    if (clusterMs > last.clusterMs) this.#exchanges.set(connection, { ...last, clusterMs })
  }

  /** Notes the response to a request of a transaction. `openId` is its transactional id, if it was a successful add. */
  noteResponse(connection: ConnectionContext, openId: string | null): void {
    this.noteTime(connection, this.#clock.nowMs())
    this.#exchanges.set(connection, { ...this.lastExchangeOf(connection), atMs: this.#clock.monotonicMs(), openId })
  }

  /**
   * Returns the context for a request of a transaction that starts now. `cannotRetry` is for kafkajs, which looks its
   * coordinator up before each request, and fails after a refusal.
   */
  bounded(context: RequestContext, transactionalId: string, cannotRetry: boolean): RequestContext {
    const last = context.lastExchange ?? this.lastExchangeOf(context.connection)
    const beganMs = this.#clock.monotonicMs()
    const proven = { clusterMs: last.clusterMs, isInTransaction: last.openId === transactionalId }
    const trusted = { clusterMs: Math.max(this.#clock.nowMs() + skewMsMax, last.clusterMs), isInTransaction: false }
    // The answer can change while the request waits, because a node that returns learns only then what has happened.
    const sentAfter = (): SentAfter => {
      const tenure = this.#tenureOf(transactionalId)
      if (tenure === undefined || this.#outageMs > last.atMs) return proven
      const isAsOnKafka = tenure.sinceMs <= last.atMs && tenure.untilMs >= beganMs
      return isAsOnKafka || (cannotRetry && this.isStillNamed(transactionalId, beganMs)) ? trusted : proven
    }
    return { ...context, sentAfter }
  }

  /** Whether this node coordinates the id, or has just handed it over. */
  isStillNamed(transactionalId: string, atMs = this.#clock.monotonicMs()): boolean {
    const tenure = this.#tenureOf(transactionalId)
    return tenure?.wasReplaced === false && tenure.untilMs > atMs - staleNameMs
  }

  /** Whether this node lost the coordination of the id without handing it over, and has not had it since. */
  wasReplaced(transactionalId: string): boolean {
    return this.#tenureOf(transactionalId)?.wasReplaced === true
  }

  /**
   * Closes a connection that is older than an outage of this node. Its client may have gone on elsewhere, and a Kafka
   * broker would have lost the groups and partitions for which the request is meant.
   */
  closeAfterOutage({ connection }: RequestContext): void {
    if (this.#outageMs > this.lastExchangeOf(connection).openedMs)
      throw new ProtocolError('this node was cut off from other nodes, so the client should connect again')
  }

  #tenureOf(transactionalId: string): Tenure | undefined {
    const partitions = this.#storage.topicByName(transactionTopicName)?.partitions
    const partition = partitions?.[partitionFor(transactionalId, partitions.length)]
    return partition && this.#tenures.get(partition)
  }

  /** A node that returns applies what it has missed before it gets a lease, so this sees every outage in time. */
  #follow(changed: ChangedTopics): void {
    const storage = this.#storage
    if (storage.leaselessMs >= outageMsMin) this.#outageMs = this.#clock.monotonicMs()
    for (const name of [transactionTopicName, offsetsTopicName]) {
      const topic = storage.topicByName(name)
      if (topic === undefined || changed?.has(topic.id) === false) continue
      for (const partition of topic.partitions) this.#followLeader(partition)
    }
  }

  #followLeader(partition: PartitionApi): void {
    const { nodeId, isLeased } = this.#storage
    const { leader, leaderEpoch } = partition
    const tenure = this.#tenures.get(partition)
    const lasts = tenure?.untilMs === Number.POSITIVE_INFINITY
    if (leader === nodeId ? lasts && tenure.leaderEpoch === leaderEpoch : !lasts) return
    const nowMs = this.#clock.monotonicMs()
    if (lasts) {
      tenure.untilMs = nowMs
      // A hand-over names the next leader in the same step, and recovers no segment.
      const [sealed] = partition.segments(2)
      const wasRecovered = sealed?.sealReason === 'recovery' && sealed.id >= tenure.firstSegment
      tenure.wasReplaced = leader < 0 || !isLeased || wasRecovered
      if (tenure.wasReplaced) this.#outageMs = nowMs
    }
    if (leader !== nodeId) return
    const begun = { leaderEpoch, firstSegment: partition.segments(1)[0]?.id ?? 0, sinceMs: nowMs }
    this.#tenures.set(partition, { ...begun, untilMs: Number.POSITIVE_INFINITY, wasReplaced: false })
  }
}
