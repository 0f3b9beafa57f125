/**
 * Routing in a cluster: the leader or coordinator is sent the request that a Kafka client would send, also if it is this node. Only reads
 * of a partition that this node leads are served directly.
 */
import type { NodeId, Offset } from '../../base/ids.ts'
import { emptyRope } from '../../base/rope.ts'
import type { GroupCoordinator } from '../../coordinator/groups/coordinator.ts'
import { within } from '../../engine/api/deadline.ts'
import { type Forwarded, Forwarder } from '../../engine/api/forward.ts'
import type { AbortedTransaction, AppendOutcome, PartitionStore, Storage, Topic } from '../../engine/api/storage.ts'
import type { ProducerIds } from '../../engine/producer-ids.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Calls } from '../../io/network.ts'
import type { Random } from '../../io/random.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import type { RecordDraft } from '../../wire/build-batch.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../../wire/messages/list-offsets.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { coordinatorMoved, leaderMoved } from '../../wire/moved-errors.ts'
import { type Found, nothingFound, upToStable } from '../records/fetch-read.ts'
import { viewGroupApi } from './group-view.ts'
import { type AskedFacts, askFacts, type LeaderFacts, type PartitionView, viewOf } from './leader-offsets.ts'
import type { LocalRouting } from './local-routing.ts'
import { nearOffsetApi } from './near-offsets.ts'
import type { Committed, FoundOffset, OffsetQuery, RoutedRead, Routing, Voter } from './routing.ts'
import { SequencedAppends } from './sequenced-appends.ts'
import { TakeClient } from './take-client.ts'

export interface ClusterRoutingParts {
  readonly storage: Storage
  readonly clock: Clock
  readonly calls: Calls
  readonly groups: GroupCoordinator
  readonly producerIds: ProducerIds
  readonly random: Random
  readonly local: LocalRouting
  /** False for a node that is down, or of release c701309. */
  readonly knowsNearOffsets: (nodeId: NodeId) => boolean
}

/** A majority that is there has answered by then, and a new leader of Raft is found where there can be one. */
const catchUpMsMax = 900
const unsureMsMax = 1_900
const unsureAgainMs = 20
const waitMs = 30_000
const nobody = -1 as NodeId
const quorumWaitMs = 1_000
const nearOffsetWaitMs = 2_000
/** How long a leader may take for its answer beyond what it is allowed to wait. */
const answerMs = 10_000

/** A leader may lack a segment for a while that others have, and then says that its disk does not give it. */
const unreadable: ReadonlySet<KafkaErrorName> = new Set([...leaderMoved, 'KAFKA_STORAGE_ERROR'])

export class ClusterRouting implements Routing {
  readonly #parts: ClusterRoutingParts
  readonly forwarder: Forwarder
  readonly #appends: SequencedAppends
  readonly cursors: TakeClient

  constructor(parts: ClusterRoutingParts) {
    this.#parts = parts
    this.forwarder = new Forwarder(parts)
    this.#appends = new SequencedAppends({ ...parts, forwarder: this.forwarder })
    this.cursors = new TakeClient({
      nodeId: parts.storage.nodeId,
      boot: parts.random.bytes(6).readUIntBE(0, 6),
      incarnation: () => parts.storage.incarnation,
      clock: parts.clock,
      forwarder: this.forwarder,
      isUp: nodeId => parts.storage.nodes().some(node => node.nodeId === nodeId && node.isUp),
      coordinatorOf: groupId => this.#coordinatorOf(groupId),
    })
  }

  /** A node that has just started may go by the metadata of its last run, and one without a lease may be replaced. */
  leads(topic: Topic, index: number): boolean {
    const { isLeased, nodeId } = this.#parts.storage
    const partition = topic.partitions[index]
    const isCurrent = partition?.isReady === true && (isLeased || partition.isIrreplaceable)
    return isCurrent && this.#leaderOf(topic, index) === nodeId
  }

  async isSureOf(topicName: string): Promise<boolean> {
    const { storage, clock } = this.#parts
    const endMs = clock.monotonicMs() + unsureMsMax
    while (storage.topicByName(topicName) === undefined) {
      const caughtUp = await within(clock, catchUpMsMax, Promise.all([storage.catchUp()]))
      if (caughtUp !== null && storage.quorum().leaderId >= 0) return true
      if (clock.monotonicMs() >= endMs) return false
      await sleep(clock, unsureAgainMs)
    }
    return true
  }

  append(topic: Topic, { index }: PartitionStore, records: readonly RecordDraft[]): Promise<AppendOutcome> {
    return this.#appends.append(topic, index, records)
  }

  async read(topic: Topic, partition: PartitionStore, request: RoutedRead): Promise<Found> {
    const { index } = partition
    if (!this.leads(topic, index)) return this.#readUntilAborted(topic, index, request)
    const found = await this.#parts.local.read(topic, partition, request)
    if (found.records.length > 0) return found
    const hasMoved = !this.leads(topic, index) || unreadable.has(found.error)
    return hasMoved ? this.#readUntilAborted(topic, index, { ...request, waitMs: 0 }) : found
  }

  /** An aborted read resolves with no records at once; its Fetch request at the leader waits to the end. */
  async #readUntilAborted(topic: Topic, index: number, ask: RoutedRead): Promise<Found> {
    const { promise: aborted, resolve } = Promise.withResolvers<Found>()
    const abort = () => resolve(nothingFound('NONE'))
    ask.signal.addEventListener('abort', abort, { once: true })
    try {
      return await Promise.race([this.#read(topic, index, ask), aborted])
    } finally {
      ask.signal.removeEventListener('abort', abort)
    }
  }

  async #read(topic: Topic, index: number, ask: RoutedRead): Promise<Found> {
    const { from: fetchOffset, bytesMax, waitMs: maxWaitMs } = ask
    const partitions = [{ partition: index, fetchOffset, partitionMaxBytes: bytesMax }]
    let refusal: KafkaErrorName = 'NOT_LEADER_OR_FOLLOWER'
    const answer = await this.#askLeader(topic, index, {
      api: apis.fetch,
      body: () => {
        const topics = [{ topicId: topic.id, partitions }]
        return { maxWaitMs, minBytes: 1, maxBytes: bytesMax, isolationLevel: +ask.isCommitted, topics }
      },
      hasMoved: ({ responses }) => {
        const answered = responses[0]?.partitions[0]
        const hasMoved = isAmong(unreadable, answered)
        if (hasMoved && answered !== undefined) refusal = errorOf(answered)
        return hasMoved
      },
      waitMs: maxWaitMs + answerMs,
    })
    const found = answer?.responses[0]?.partitions[0]
    if (found === undefined) {
      const error = answer === null ? refusal : kafkaErrorName(answer.errorCode)
      return nothingFound(error)
    }
    const { highWatermark, lastStableOffset, logStartOffset, records } = found
    const aborted = (found.abortedTransactions ?? []) as readonly AbortedTransaction[]
    const offsets = { highWatermark, lastStableOffset, logStartOffset }
    const told = { error: kafkaErrorName(found.errorCode), records: records ?? emptyRope, aborted, ...offsets }
    return ask.isCommitted ? upToStable(told) : told
  }

  /** Also where this node leads: ListOffsets has a quorum confirm that. */
  async offsetAt(topic: Topic, partition: PartitionStore, at: OffsetQuery, isCommitted: boolean): Promise<FoundOffset> {
    if (typeof at === 'object') return this.#offsetNear(topic, partition, at.nearMs)
    const { index } = partition
    const timestamp = typeof at === 'number' ? at : listOffsetsTimes[at]
    const partitions = [{ partitionIndex: index, timestamp }]
    const answer = await this.#askLeader(topic, index, {
      api: apis.listOffsets,
      body: () => ({
        replicaId: -1,
        isolationLevel: +isCommitted,
        topics: [{ name: topic.name, partitions }],
      }),
      hasMoved: ({ topics }) => isAmong(leaderMoved, topics[0]?.partitions[0]),
      waitMs,
    })
    const found = answer?.topics[0]?.partitions[0]
    const error: KafkaErrorName = found === undefined ? 'NOT_LEADER_OR_FOLLOWER' : kafkaErrorName(found.errorCode)
    return { error, offset: found === undefined || found.offset < 0 ? null : (found.offset as Offset) }
  }

  /** The exact lookup does as well, and it follows a leader that has moved. */
  async #offsetNear(topic: Topic, partition: PartitionStore, nearMs: number): Promise<FoundOffset> {
    const { index, leader } = partition
    if (this.leads(topic, index)) return this.#parts.local.offsetAt(topic, partition, { nearMs }, false)
    const request = { topicId: topic.id, index, timestampMs: nearMs }
    const isAsked = this.#parts.knowsNearOffsets(leader)
    const found = isAsked ? await this.forwarder.askNode(leader, nearOffsetApi, request, nearOffsetWaitMs) : null
    if (found === null || errorOf(found) !== 'NONE') return this.offsetAt(topic, partition, nearMs, false)
    return { error: 'NONE', offset: found.offset < 0 ? null : (found.offset as Offset) }
  }

  async marks(topic: Topic, partition: PartitionStore): ReturnType<Routing['marks']> {
    const [first, last] = await Promise.all([
      this.offsetAt(topic, partition, 'earliest', false),
      this.offsetAt(topic, partition, 'latest', false),
    ])
    const error = first.error === 'NONE' ? last.error : first.error
    return { error, logStartOffset: first.offset as Offset, highWatermark: last.offset as Offset }
  }

  async views(partitions: readonly PartitionStore[]): Promise<readonly PartitionView[]> {
    const facts = await this.facts(partitions.map(partition => ({ partition, timeOf: -1 })))
    return partitions.map((partition, i) => viewOf(partition, facts[i] ?? null))
  }

  async committed(groupId: string, topic: Topic): Promise<Committed> {
    const partitionIndexes = topic.partitions.map(({ index }) => index)
    const answer = await this.#askCoordinator(groupId, {
      api: apis.offsetFetch,
      body: () => ({ groups: [{ groupId, topics: [{ topicId: topic.id, partitionIndexes }] }] }),
      hasMoved: ({ groups }) => isAmong(coordinatorMoved, groups[0]),
    })
    const group = answer?.groups[0]
    if (group === undefined) return { error: 'COORDINATOR_NOT_AVAILABLE', offsets: [] }
    const found = group.topics[0]?.partitions ?? []
    const error = [group, ...found].map(errorOf).find(name => name !== 'NONE') ?? 'NONE'
    const offsets = new Map(found.map(one => [one.partitionIndex, one.committedOffset]))
    const offsetOf = (index: number) => {
      const offset = offsets.get(index) ?? -1
      return offset < 0 ? null : (offset as Offset)
    }
    return { error, offsets: partitionIndexes.map(offsetOf) }
  }

  async commit(groupId: string, topic: Topic, partitionIndex: number, offset: Offset, metadata: string) {
    const partitions = [{ partitionIndex, committedOffset: offset, committedMetadata: metadata }]
    const answer = await this.#askCoordinator(groupId, {
      api: apis.offsetCommit,
      body: () => ({ groupId, memberId: '', topics: [{ topicId: topic.id, partitions }] }),
      hasMoved: ({ topics }) => isAmong(coordinatorMoved, topics[0]?.partitions[0]),
    })
    const done = answer?.topics[0]?.partitions[0]
    return done === undefined ? 'COORDINATOR_NOT_AVAILABLE' : errorOf(done)
  }

  /** After the last reply to a client. */
  close(): Promise<void> {
    return this.cursors.close()
  }

  coordinates(groupId: string): boolean {
    return this.#coordinatorOf(groupId) === this.#parts.storage.nodeId
  }

  /** Null when its coordinator does not answer. */
  viewGroup(asked: Draft<(typeof viewGroupApi)['request']>): Promise<Body<(typeof viewGroupApi)['response']> | null> {
    return this.#askCoordinator(asked.groupId, {
      api: viewGroupApi,
      body: () => asked,
      hasMoved: answer => isAmong(coordinatorMoved, answer),
    })
  }

  /** In order; null for what this node leads, and where the leader does not answer. */
  facts(asked: readonly AskedFacts[]): Promise<readonly (LeaderFacts | null)[]> {
    return askFacts({ storage: this.#parts.storage, forwarder: this.forwarder }, asked)
  }

  async voters(): Promise<readonly Voter[] | null> {
    const { leaderId, voters } = this.#parts.storage.quorum()
    if (leaderId === this.#parts.storage.nodeId) return voters
    if (leaderId < 0) return null
    const topics = [{ topicName: '__cluster_metadata', partitions: [{ partitionIndex: 0 }] }]
    const answer = await this.forwarder.askNode(leaderId, apis.describeQuorum, { topics }, quorumWaitMs)
    const told = answer?.topics[0]?.partitions[0]
    if (told === undefined || errorOf(told) !== 'NONE') return null
    return told.currentVoters.map(({ replicaId, logEndOffset, lastFetchTimestamp }) => ({
      nodeId: replicaId as NodeId,
      logEndOffset,
      lastFetchMs: lastFetchTimestamp,
    }))
  }

  /** How many members a group has, and its state. */
  async describe(groupId: string) {
    const group = await this.viewGroup({ groupId, offsetsMax: 0, lookUpsMax: 0 })
    if (group === null) return { error: 'COORDINATOR_NOT_AVAILABLE' as const, members: [], state: 'Dead' }
    return { error: errorOf(group), type: group.type, members: group.members, state: group.state }
  }

  #askLeader<A extends Api>(topic: Topic, index: number, request: Omit<Forwarded<A>, 'leader'>) {
    return this.forwarder.ask({ ...request, leader: () => this.#leaderOf(topic, index) })
  }

  #askCoordinator<A extends Api>(groupId: string, request: Omit<Forwarded<A>, 'leader' | 'waitMs'>) {
    return this.forwarder.ask({ ...request, leader: () => this.#coordinatorOf(groupId), waitMs })
  }

  #leaderOf({ id }: Topic, index: number): NodeId {
    return this.#parts.storage.topicById(id)?.partitions[index]?.leader ?? nobody
  }

  /** Where there is no topic of offsets yet, this node has it made. */
  #coordinatorOf(groupId: string): NodeId {
    const { groups, storage } = this.#parts
    return groups.hasTopic ? groups.coordinatorOf(groupId) : storage.nodeId
  }
}

interface Coded {
  readonly errorCode: number
}

function errorOf({ errorCode }: Coded): KafkaErrorName {
  return kafkaErrorName(errorCode)
}

function isAmong(names: ReadonlySet<KafkaErrorName>, answer: Coded | undefined): boolean {
  return answer !== undefined && names.has(errorOf(answer))
}
