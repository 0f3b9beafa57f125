/**
 * Routes the gateway's operations in a cluster. Each becomes the request that a Kafka client would send to the leader
 * or coordinator, even if that is this node. Only reads of a partition that this node leads are served directly.
 */
import type { NodeId, Offset } from '../../base/ids.ts'
import { emptyRope } from '../../base/rope.ts'
import { nothingFound, type ReadResult, upToStable } from '../../broker/records/fetch-read.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { AbortedTransaction, AppendOutcome, PartitionApi, Storage, Topic } from '../../engine/api/storage.ts'
import type { ProducerIdAllocator } from '../../engine/producer-ids.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Random } from '../../io/random.ts'
import { within } from '../../io/waits.ts'
import { apis } from '../../wire/api-keys.ts'
import type { RecordDraft } from '../../wire/build-batch.ts'
import { type KafkaErrorName, kafkaErrorName, leaderMoved } from '../../wire/kafka-errors.ts'
import { TextCursorClient } from './cursor-client.ts'
import { IdempotentAppender } from './idempotent-appender.ts'
import { askFacts, type FactsQuery, type LeaderFacts, type PartitionView, viewOf } from './leader-offsets.ts'
import type { StandaloneRouting } from './local-routing.ts'
import { nearOffsetApi } from './near-offsets.ts'
import { errorOf } from './requests.ts'
import type { FoundOffset, RoutedRead, Routing, Voter } from './routing.ts'

export interface ClusterRoutingDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly forwarder: RequestForwarder
  readonly producerIds: ProducerIdAllocator
  readonly random: Random
  readonly local: StandaloneRouting
  /** Whether the node is up and connected. */
  readonly isReachable: (nodeId: NodeId) => boolean
}

/**
 * Timeout of one metadata catch-up. It is long enough for a live majority to respond, and to elect a new Raft leader if
 * one can be elected.
 */
const catchUpMsMax = 900
const unsureMsMax = 1_900
const unsureAgainMs = 20
const quorumWaitMs = 1_000
const nearOffsetWaitMs = 2_000
/** Time allowed for the leader's fetch response, in addition to the fetch's own maximum wait. */
const answerMs = 10_000

/**
 * Errors after which a read is retried. KAFKA_STORAGE_ERROR is included because a leader returns it while it
 * temporarily lacks a segment that other nodes have.
 */
const unreadable: ReadonlySet<KafkaErrorName> = new Set([...leaderMoved, 'KAFKA_STORAGE_ERROR'])

export class ClusterRouting implements Routing {
  readonly #deps: ClusterRoutingDeps
  readonly #appends: IdempotentAppender
  readonly cursors: TextCursorClient

  constructor(deps: ClusterRoutingDeps) {
    this.#deps = deps
    this.#appends = new IdempotentAppender(deps)
    this.cursors = new TextCursorClient({
      nodeId: deps.storage.nodeId,
      boot: deps.random.bytes(6).readUIntBE(0, 6),
      incarnation: () => deps.storage.incarnation,
      clock: deps.clock,
      forwarder: deps.forwarder,
      isUp: nodeId => deps.storage.nodes().some(node => node.nodeId === nodeId && node.isUp),
      coordinatorOf: groupId => deps.forwarder.coordinatorOf(groupId),
    })
  }

  /**
   * Whether this node is the partition's current leader. That requires a ready partition and a lease: a node that has
   * just started may still have the metadata of its previous run, and a node without a lease may have been replaced.
   */
  leads(topic: Topic, index: number): boolean {
    const { isLeased, nodeId } = this.#deps.storage
    const partition = topic.partitions[index]
    const isCurrent = partition?.isReady === true && (isLeased || partition.isIrreplaceable)
    return isCurrent && this.#deps.forwarder.leaderOf(topic.id, index) === nodeId
  }

  async isSureOf(topicName: string): Promise<boolean> {
    const { storage, clock } = this.#deps
    const endMs = clock.monotonicMs() + unsureMsMax
    while (storage.topicByName(topicName) === undefined) {
      const caughtUp = await within(clock, catchUpMsMax, Promise.all([storage.catchUp()]))
      if (caughtUp !== null && storage.quorum().leaderId >= 0) return true
      if (clock.monotonicMs() >= endMs) return false
      await sleep(clock, unsureAgainMs)
    }
    return true
  }

  append(
    topic: Topic,
    { index }: PartitionApi,
    records: readonly RecordDraft[],
    _nowMs?: number,
    isExempt = false,
    keepsTrying?: () => boolean,
  ): Promise<AppendOutcome> {
    return this.#appends.append(topic, index, records, isExempt, keepsTrying)
  }

  async read(topic: Topic, partition: PartitionApi, request: RoutedRead): Promise<ReadResult> {
    const { index } = partition
    if (!this.leads(topic, index)) return this.#readUntilAborted(topic, index, request)
    const found = await this.#deps.local.read(topic, partition, request)
    if (found.records.length > 0) return found
    const hasMoved = !this.leads(topic, index) || unreadable.has(found.error)
    return hasMoved ? this.#readUntilAborted(topic, index, { ...request, waitMs: 0 }) : found
  }

  /**
   * Reads from the leader with a Fetch request. If the caller aborts, this resolves immediately with no records, but
   * the Fetch request still waits at the leader until it times out.
   */
  async #readUntilAborted(topic: Topic, index: number, ask: RoutedRead): Promise<ReadResult> {
    const { promise: aborted, resolve } = Promise.withResolvers<ReadResult>()
    const abort = () => resolve(nothingFound('NONE'))
    ask.signal.addEventListener('abort', abort, { once: true })
    try {
      return await Promise.race([this.#read(topic, index, ask), aborted])
    } finally {
      ask.signal.removeEventListener('abort', abort)
    }
  }

  async #read(topic: Topic, index: number, ask: RoutedRead): Promise<ReadResult> {
    const { from: fetchOffset, bytesMax, waitMs: maxWaitMs } = ask
    const partitions = [{ partition: index, fetchOffset, partitionMaxBytes: bytesMax }]
    let refusal: KafkaErrorName = 'NOT_LEADER_OR_FOLLOWER'
    const response = await this.#deps.forwarder.ask({
      api: apis.fetch,
      leader: () => this.#deps.forwarder.leaderOf(topic.id, index),
      body: () => {
        const topics = [{ topicId: topic.id, partitions }]
        return { maxWaitMs, minBytes: 1, maxBytes: bytesMax, isolationLevel: +ask.isCommitted, topics }
      },
      hasMoved: ({ responses }) => {
        const answered = responses[0]?.partitions[0]
        const error = errorOf(answered ?? {})
        if (unreadable.has(error)) refusal = error
        return unreadable.has(error) || this.#deps.forwarder.isLeaderStale(topic.id, error)
      },
      waitMs: maxWaitMs + answerMs,
    })
    const found = response?.responses[0]?.partitions[0]
    if (found === undefined) {
      const error = response === null ? refusal : kafkaErrorName(response.errorCode)
      return nothingFound(error)
    }
    const { highWatermark, lastStableOffset, logStartOffset, records } = found
    const aborted = (found.abortedTransactions ?? []) as readonly AbortedTransaction[]
    const offsets = { highWatermark, lastStableOffset, logStartOffset }
    const told = { error: kafkaErrorName(found.errorCode), records: records ?? emptyRope, aborted, ...offsets }
    return ask.isCommitted ? upToStable(told) : told
  }

  async offsetNear(topic: Topic, partition: PartitionApi, nearMs: number): Promise<FoundOffset | null> {
    const { index, leader } = partition
    if (this.leads(topic, index)) return this.#deps.local.offsetNear(topic, partition, nearMs)
    const request = { topicId: topic.id, index, timestampMs: nearMs }
    const isAsked = this.#deps.isReachable(leader)
    const found = isAsked ? await this.#deps.forwarder.askNode(leader, nearOffsetApi, request, nearOffsetWaitMs) : null
    if (found === null || errorOf(found) !== 'NONE') return null
    return { error: 'NONE', offset: found.offset < 0 ? null : (found.offset as Offset) }
  }

  async views(partitions: readonly PartitionApi[]): Promise<readonly PartitionView[]> {
    const facts = await this.facts(partitions.map(partition => ({ partition, timeOf: -1 })))
    return partitions.map((partition, i) => viewOf(partition, facts[i] ?? null))
  }

  /** Call this after the last reply to a client has been sent. */
  close(): Promise<void> {
    return this.cursors.close()
  }

  coordinates(groupId: string): boolean {
    return this.#deps.forwarder.coordinatorOf(groupId) === this.#deps.storage.nodeId
  }

  /**
   * Requests the partitions' offset ranges and sizes from their leaders, in the order of `asked`. An entry is null if
   * this node leads the partition or its leader does not respond.
   */
  facts(asked: readonly FactsQuery[]): Promise<readonly (LeaderFacts | null)[]> {
    return askFacts(this.#deps, asked)
  }

  async voters(): Promise<readonly Voter[] | null> {
    const { leaderId, voters } = this.#deps.storage.quorum()
    if (leaderId === this.#deps.storage.nodeId) return voters
    if (leaderId < 0) return null
    const topics = [{ topicName: '__cluster_metadata', partitions: [{ partitionIndex: 0 }] }]
    const response = await this.#deps.forwarder.askNode(leaderId, apis.describeQuorum, { topics }, quorumWaitMs)
    const told = response?.topics[0]?.partitions[0]
    if (told === undefined || errorOf(told) !== 'NONE') return null
    return told.currentVoters.map(({ replicaId, logEndOffset, lastFetchTimestamp }) => ({
      nodeId: replicaId as NodeId,
      logEndOffset,
      lastFetchMs: lastFetchTimestamp,
    }))
  }
}
