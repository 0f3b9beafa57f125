/**
 * The group coordinator. It maps a group to its partition of `__consumer_offsets` and creates that topic on first use.
 * It serves the groups of the partitions that this node leads, once they are loaded. For other groups it responds with
 * NOT_COORDINATOR.
 *
 * Every call resolves, either with a response or, after a bounded wait, with an error that clients retry. A rejection
 * means a broken invariant or a disk failure, and the process must stop.
 */

import { bytesText } from '../../base/bytes-text.ts'
import { type NodeId, noTopicId, type TopicId } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import { isEmbeddedLog } from '../../config/embedded-logs.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import { momentOf } from '../../engine/api/moment.ts'
import type { Storage, Topic, TransactionMarker } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { Random } from '../../io/random.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { PendingRequests } from '../state/pending-requests.ts'
import { CoordinatorStateLog } from '../state/state-log.ts'
import { rewriteBytesWithinBudget, StateMemory } from '../state/state-memory.ts'
import { type Refusal, StateTopicManager } from '../state/topic-manager.ts'
import { recordsOf } from './classic/durable.ts'
import type { DeleteResponse, GroupEvent, GroupResponse } from './classic/events.ts'
import { stepGroup } from './classic/group.ts'
import { whyNotOfKind } from './classic/other-kinds.ts'
import { describe, type FirstOffsets, fetchOffsets, firstOffsets, view } from './classic/queries.ts'
import { type Group, type GroupSettings, groupDefaults, newGroup } from './classic/state.ts'
import { DeletedTopicCleaner } from './deleted-topics.ts'
import { decodeRecord } from './kinds.ts'
import { LostTails } from './lost-tails.ts'
import type { GroupRecord } from './model/group-record.ts'
import { isInternalGroup, retryGroupPrefix } from './model/internal-groups.ts'
import {
  type GroupKind,
  isRefused,
  type KindRequest,
  type Membership,
  type Refused,
  refusal,
} from './model/membership.ts'
import { encodeGroupRecord } from './model/offsets-format.ts'
import type {
  ClassicHeartbeatResult,
  CommitRequest,
  DeleteOffsetsResult,
  DescribedGroup,
  FetchOffsetsRequest,
  FetchOffsetsResult,
  HeartbeatRequest,
  JoinRequest,
  JoinResult,
  LeaveRequest,
  LeaveResult,
  ListedGroup,
  OffsetCommitResult,
  StageRequest,
  SyncRequest,
  SyncResult,
  TopicPartition,
} from './model/requests.ts'
import { restoredOffsetAdjuster } from './restored-offsets.ts'
import { GroupShard, type UntimedGroupEvent, unpackedGroupBytes } from './shard.ts'
import { erasingErrors } from './share/stored-errors.ts'

export interface CoordinatorDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly random: Random
  readonly configs: BrokerConfigs
  /** Reports lost or unexpected data in `__consumer_offsets` to the operator. */
  readonly onReport?: (what: string) => void
  /** Receives group events, such as joins and rebalances. */
  readonly onEvent?: (event: BrokerEvent) => void
  /** Called on a broken invariant or a disk failure. The process must stop. */
  readonly onFatal?: (error: unknown) => void
  /** Overrides the default limits, for tests and the simulator. */
  readonly bounds?: Partial<CoordinatorBounds>
}

export interface CoordinatorBounds {
  /**
   * A partition of `__consumer_offsets` is shortened by rewriting its live records, but never while its log is smaller
   * than this.
   */
  readonly rewriteBytesMin: number
  /**
   * When a partition of `__consumer_offsets` is rewritten to shorten it, batches have about this size, so that other
   * writes can go between them.
   */
  readonly rewriteBatchBytes: number
  /** How long a request waits for its group's partition of `__consumer_offsets` to be loaded. */
  readonly loadWaitMs: number
  /**
   * The maximum number of requests that wait for a partition to load or for their response. Further requests are
   * refused.
   */
  readonly waitingMax: number
  /**
   * The maximum number of groups that exist only in memory, with no record in `__consumer_offsets`. At this limit no
   * new group is created.
   */
  readonly fleetingMax: number
  /** The memory limit for the members of all groups. A join that would exceed it is refused. */
  readonly memberBytesMax: number
  /** How many idle groups of each partition stay unpacked, if they fit into a tenth of `tidelog.groups.bytes`. */
  readonly recentMax: number
  /** The `segment.bytes` of `__consumer_offsets`. Null to use `offsets.topic.segment.bytes`. */
  readonly segmentBytes: number | null
}

const boundsDefault: CoordinatorBounds = {
  rewriteBytesMin: 1 << 20,
  rewriteBatchBytes: 256 * 1024,
  loadWaitMs: 5000,
  waitingMax: 100_000,
  fleetingMax: 100_000,
  memberBytesMax: 256 << 20,
  recentMax: 64,
  segmentBytes: null,
}

export class GroupCoordinator implements AsyncDisposable {
  readonly memory: StateMemory
  readonly deletedTopics: DeletedTopicCleaner
  readonly #deps: CoordinatorDeps
  readonly #settings: GroupSettings
  readonly #bounds: CoordinatorBounds
  readonly #tails: LostTails
  readonly #requests: PendingRequests<GroupResponse>
  readonly #topicManager: StateTopicManager<GroupShard>
  #closing: Promise<void> | null = null

  /** Starts loading the partitions of `__consumer_offsets` that this node leads, if the topic exists. */
  constructor(deps: CoordinatorDeps) {
    this.#deps = deps
    this.#requests = new PendingRequests(error => deps.onFatal?.(error))
    this.#tails = new LostTails(deps)
    this.#settings = groupSettings(deps)
    this.#bounds = { ...boundsDefault, ...deps.bounds }
    this.memory = new StateMemory(deps, {
      what: 'groups',
      config: 'tidelog.groups.bytes',
      advice: 'delete groups that are no longer needed',
      bytesMax: deps.configs.settings.groupsBytesMax,
      shards: () => this.#topicManager.all(),
    })
    this.#topicManager = this.#newHome()
    this.deletedTopics = new DeletedTopicCleaner({
      storage: deps.storage,
      clock: deps.clock,
      shards: () => this.#topicManager.all(),
      fail: error => this.#requests.fail(error),
    })
  }

  /**
   * Returns NONE if this node coordinates the group and is ready, and NOT_COORDINATOR if another node coordinates it.
   */
  async find(groupId: string): Promise<KafkaErrorName> {
    const shard = this.#topicManager.current(await this.#shard(groupId, true))
    if (typeof shard !== 'string') return 'NONE'
    return shard === 'NOT_COORDINATOR' ? shard : 'COORDINATOR_NOT_AVAILABLE'
  }

  /** Whether `__consumer_offsets` exists, as far as this node knows. */
  get hasTopic(): boolean {
    return this.#topicManager.hasTopic
  }

  /**
   * The group's partition and that partition's leader epoch, which is the coordinator epoch. Null if the partition does
   * not exist yet.
   */
  termOf(groupId: string): { readonly partition: number; readonly epoch: number } | null {
    return this.#topicManager.termOf(groupId)
  }

  /**
   * The group's partition of `__consumer_offsets`. Creates the topic if needed. Returns null if the topic is not
   * available yet.
   */
  partitionOf(groupId: string): Promise<number | null> {
    return this.#topicManager.partitionOf(groupId)
  }

  /**
   * Writes a transaction marker to one partition of `__consumer_offsets`. When this resolves with NONE, the
   * transaction's offsets in that partition are committed or dropped. Errors are those of a partition leader, such as
   * NOT_LEADER_OR_FOLLOWER, not NOT_COORDINATOR.
   */
  async appendMarker(partition: number, marker: TransactionMarker): Promise<KafkaErrorName> {
    this.#requests.assertSound()
    if (this.#closing !== null || this.#requests.size >= this.#bounds.waitingMax) return 'NOT_LEADER_OR_FOLLOWER'
    const found = await this.#topicManager.partAt(partition)
    this.#requests.assertSound()
    if (found === null) return 'UNKNOWN_TOPIC_OR_PARTITION'
    const shard = this.#topicManager.current(found)
    if (shard === null || typeof shard === 'string') return 'NOT_LEADER_OR_FOLLOWER'
    return shard.endTransaction(marker)
  }

  /** The node that coordinates the group, or -1 if the group has no coordinator at present. */
  coordinatorOf(groupId: string): NodeId {
    return this.#topicManager.coordinatorOf(groupId)
  }

  async join(request: JoinRequest): Promise<JoinResult> {
    const { groupId, memberId } = request
    // Copy the metadata: the member outlives the request, whose buffers are views of the connection's receive buffer.
    const protocols = request.protocols.map(({ name, metadata }) => ({ name, metadata: Buffer.from(metadata) }))
    const shard = this.#topicManager.current(await this.#shard(groupId, true))
    if (typeof shard === 'string') return refusedJoin(memberId, shard)
    if (this.#whyFull(shard, groupId) !== null) return refusedJoin(memberId, 'POLICY_VIOLATION')
    const bytes = protocols.reduce((sum, { metadata }) => sum + metadata.length, 0)
    if (this.#isCrowded(shard, groupId) || !this.#admitsMember(groupId, bytes))
      return refusedJoin(memberId, 'COORDINATOR_NOT_AVAILABLE')
    const uuid = this.newMemberId()
    const answer = this.#ask(shard, groupId, number => ({
      do: 'join',
      request: number,
      join: { ...request, protocols },
      uuid,
    }))
    return unwrap(await answer, error => refusedJoin(memberId, error))
  }

  async sync(request: SyncRequest): Promise<SyncResult> {
    const assignments = request.assignments.map(({ memberId, assignment }) => ({
      memberId,
      assignment: Buffer.from(assignment),
    }))
    const shard = this.#topicManager.current(await this.#shard(request.groupId, false))
    if (typeof shard === 'string') return refusedSync(shard)
    const sync = { ...request, assignments }
    return unwrap(
      await this.#ask(shard, request.groupId, number => ({ do: 'sync', request: number, sync })),
      refusedSync,
    )
  }

  /** As in Kafka, a heartbeat succeeds while the group's partition is loading, so the member is not disturbed. */
  async heartbeat(request: HeartbeatRequest): Promise<ClassicHeartbeatResult> {
    const shard = this.#topicManager.current(await this.#shard(request.groupId, false))
    if (typeof shard === 'string') return { error: shard === 'COORDINATOR_LOAD_IN_PROGRESS' ? 'NONE' : shard }
    const ask = (number: number): UntimedGroupEvent => ({ do: 'heartbeat', request: number, heartbeat: request })
    return (await this.#ask(shard, request.groupId, ask)) as ClassicHeartbeatResult
  }

  async leave(request: LeaveRequest): Promise<LeaveResult> {
    const shard = this.#topicManager.current(await this.#shard(request.groupId, false))
    if (typeof shard === 'string') return { error: shard, members: [] }
    const ask = (number: number): UntimedGroupEvent => ({ do: 'leave', request: number, leave: request })
    return unwrap<LeaveResult>(await this.#ask(shard, request.groupId, ask), error => ({ error, members: [] }))
  }

  /** Handles a request to a consumer, share or streams group. */
  async ask<M extends Membership, R>(kind: GroupKind<M>, asked: KindRequest<M, R>): Promise<R | Refused> {
    const { groupId, creates, bytes = 0 } = asked
    const shard = this.#topicManager.current(await this.#shard(groupId, creates))
    if (typeof shard === 'string') return refusal(shard)
    const full = creates ? this.#whyFull(shard, groupId) : null
    if (full !== null) return refusal('POLICY_VIOLATION', full)
    if (bytes > 0 && !this.#admitsMember(groupId, bytes)) {
      return refusal('COORDINATOR_NOT_AVAILABLE', 'The coordinator has no memory left for more group members.')
    }
    const answer = await this.#ask(shard, groupId, request => ({
      do: 'ask',
      request,
      type: kind.type,
      create: creates && shard !== null ? () => kind.create(groupId, this.#deps) : null,
      run: (membership, step) => asked.run(membership as M, step, request),
    }))
    return (answer as { response: R | Refused }).response
  }

  /** Reads a consumer, share or streams group without changing it. */
  async read<M extends Membership, R>(
    kind: GroupKind<M>,
    groupId: string,
    read: (membership: M) => R,
  ): Promise<R | Refused> {
    const shard = this.#topicManager.current(await this.#shard(groupId, false))
    if (typeof shard === 'string') return refusal(shard)
    const group = this.#peek(shard, groupId)
    if (group.membership?.type === kind.type) return read(group.membership as M)
    return refusal('GROUP_ID_NOT_FOUND', whyNotOfKind(group, kind.type))
  }

  /** Removes every member from a group of any kind, as if each had left. */
  async dismissMembers(groupId: string): Promise<void> {
    const shard = this.#topicManager.current(await this.#shard(groupId, false))
    if (shard === null || typeof shard === 'string') return
    const { membership, members } = shard.peek(groupId)
    const leaving = Array.from(members.values(), ({ memberId, instanceId }) => ({ memberId, instanceId, reason: null }))
    if (leaving.length > 0) await this.leave({ groupId, members: leaving })
    if (!membership?.hasMembers) return
    await this.#ask(shard, groupId, request => ({
      do: 'ask',
      request,
      type: membership.type,
      create: null,
      run(current, step) {
        current.dismissMembers?.(step)
        step.respond(request, null)
      },
    }))
  }

  /** A consumer group's stored members and assignments, for `adoptMembers` after the reset of an embedded broker. */
  async memberRecords(groupId: string): Promise<GroupRecord[]> {
    const shard = this.#topicManager.current(await this.#shard(groupId, false))
    return typeof shard === 'string' ? [] : recordsOf(this.#peek(shard, groupId)).filter(({ of }) => of !== 'offset')
  }

  async adoptMembers(groupId: string, records: readonly GroupRecord[]): Promise<KafkaErrorName> {
    const shard = this.#topicManager.current(await this.#shard(groupId, true)) ?? 'COORDINATOR_NOT_AVAILABLE'
    return typeof shard === 'string' ? shard : shard.adoptMembers(groupId, records)
  }

  /** Resolves when the offsets are durable. */
  async commit(request: CommitRequest): Promise<OffsetCommitResult> {
    const found = await this.#tails.whenCurrent(request, () => this.#shard(request.groupId, true))
    return this.#commit(this.#topicManager.current(found), request)
  }

  /**
   * Handles TxnOffsetCommit: the offsets take effect when the transaction of `request.producer` commits. If the group's
   * `__consumer_offsets` partition has no record of the transaction yet, `verify` first checks with the transaction
   * coordinator that the partition is part of the transaction. Otherwise a late request would write offsets that no
   * marker ever resolves.
   */
  async stage(
    request: StageRequest,
    verify: (partition: number) => Promise<KafkaErrorName>,
  ): Promise<OffsetCommitResult> {
    const { groupId, producer } = request
    const shard = this.#topicManager.current(await this.#tails.whenCurrent(request, () => this.#shard(groupId, true)))
    if (shard === null || typeof shard === 'string') return refusedCommit(request, shard ?? 'COORDINATOR_NOT_AVAILABLE')
    if (shard.hasTransaction(producer)) return this.#commit(shard, request)
    return shard.verifications.ask(
      producer,
      () => verify(this.#topicManager.termOf(groupId)?.partition ?? 0),
      error =>
        error === 'NONE' ? this.#commit(this.#topicManager.current(shard), request) : refusedCommit(request, error),
    )
  }

  /** Commits offsets. The request reaches the group's state machine synchronously, before the first `await`. */
  async #commit(shard: GroupShard | null | Refusal, request: CommitRequest): Promise<OffsetCommitResult> {
    const { groupId } = request
    if (typeof shard === 'string') return refusedCommit(request, shard)
    if (this.#whyFull(shard, groupId) !== null) return refusedCommit(request, 'POLICY_VIOLATION')
    if (this.#isCrowded(shard, groupId)) return refusedCommit(request, 'COORDINATOR_NOT_AVAILABLE')
    // Skip topics that were deleted while this request waited for the `__consumer_offsets` partition. The group has
    // already handled their deletion, so an offset committed now would never be removed.
    const isThere = request.offsets.map(({ topic, topicId }) => !this.#isTopicGone(topic, topicId))
    const commit = { ...request, offsets: request.offsets.filter((_, i) => isThere[i]).map(this.#tails.stamped) }
    for (const { topicId } of commit.offsets) this.deletedTopics.noteUse(topicId)
    const ask = (number: number): UntimedGroupEvent => ({ do: 'commit', request: number, commit })
    const { errors } = (await this.#ask(shard, groupId, ask)) as OffsetCommitResult
    const outcomes = errors.values()
    return { errors: isThere.map(there => (there ? outcomes.next().value! : 'UNKNOWN_TOPIC_OR_PARTITION')) }
  }

  /** Returns only durable offsets. */
  async fetchOffsets(request: FetchOffsetsRequest): Promise<FetchOffsetsResult> {
    const { groupId, partitions, requireStable } = request
    const shard = this.#topicManager.current(await this.#shard(groupId, false))
    if (typeof shard === 'string') return { error: shard, partitions: [] }
    const group = this.#peek(shard, groupId)
    const error = group.membership?.fetchError(request) ?? 'NONE'
    if (error !== 'NONE') return { error, partitions: [] }
    const result = fetchOffsets(group, partitions, (...topic) => this.#isTopicGone(...topic), requireStable)
    return this.#tails.fetched(group, result, request, offsets => shard?.tell(groupId, { do: 'fallBack', offsets }))
  }

  /**
   * Returns up to `max` of the group's committed offsets for the topics that `isWanted` accepts, sorted by topic and
   * partition, for display.
   */
  async firstOffsets(
    groupId: string,
    isWanted: (topic: string) => boolean,
    max: number,
  ): Promise<FirstOffsets | Refusal> {
    const shard = this.#topicManager.current(await this.#shard(groupId, false))
    if (typeof shard === 'string') return shard
    return this.#tails.shown(firstOffsets({ offsets: shard?.offsetsOf(groupId) ?? new Map() }, isWanted, max))
  }

  /** DescribeGroups, which knows only classic groups and groups with classic members. */
  describe(groupId: string): Promise<DescribedGroup> {
    return this.#describe(groupId, describe)
  }

  /** Describes a group of any kind, for display. */
  view(groupId: string): Promise<DescribedGroup> {
    return this.#describe(groupId, view)
  }

  async #describe(groupId: string, read: (group: Group) => DescribedGroup): Promise<DescribedGroup> {
    const shard = this.#topicManager.current(await this.#shard(groupId, false))
    if (typeof shard === 'string') {
      return { error: shard, message: null, groupId, state: 'Dead', protocolType: '', protocol: '', members: [] }
    }
    return read(this.#peek(shard, groupId))
  }

  /**
   * Lists this node's loaded groups. The error is COORDINATOR_LOAD_IN_PROGRESS if some partitions are not loaded yet.
   */
  async list(): Promise<{ readonly error: KafkaErrorName; readonly groups: readonly ListedGroup[] }> {
    const groups: ListedGroup[] = []
    return { error: await this.forEach(null, group => groups.push(group)), groups }
  }

  /** Like `list`, but passes each group to `visit` in one synchronous pass. `prepare` gets their number before that. */
  async forEach(
    prepare: ((entries: number) => Promise<void>) | null,
    visit: (group: ListedGroup) => void,
  ): Promise<KafkaErrorName> {
    if (this.#closing === null) await this.#topicManager.untilLoaded()
    if (prepare !== null) await prepare(this.#topicManager.all().reduce((sum, { size }) => sum + size, 0))
    if (this.#closing !== null) return 'COORDINATOR_NOT_AVAILABLE'
    const shards = this.#topicManager.all()
    for (const shard of shards) if (shard.isLoaded) for (const group of shard.list()) if (isVisible(group)) visit(group)
    return shards.every(shard => shard.isLoaded) ? 'NONE' : 'COORDINATOR_LOAD_IN_PROGRESS'
  }

  /** The queues of the groups that `list` has. */
  *watchedQueues(): ReturnType<GroupShard['watchedQueues']> {
    for (const shard of this.#topicManager.all())
      if (shard.isLoaded) for (const one of shard.watchedQueues()) if (!one[0].startsWith(retryGroupPrefix)) yield one
  }

  async deleteGroup(groupId: string): Promise<DeleteResponse> {
    const shard = this.#topicManager.current(await this.#shard(groupId, false))
    if (typeof shard === 'string') return { error: shard }
    return (await this.#ask(shard, groupId, number => ({ do: 'delete', request: number }))) as DeleteResponse
  }

  async deleteOffsets(groupId: string, partitions: readonly TopicPartition[]): Promise<DeleteOffsetsResult> {
    const shard = this.#topicManager.current(await this.#shard(groupId, false))
    if (typeof shard === 'string') return { error: shard, partitions: [] }
    const answer = this.#ask(shard, groupId, number => ({ do: 'deleteOffsets', request: number, partitions }))
    return (await answer) as DeleteOffsetsResult
  }

  /** Responds to all waiting requests. Waits for writes in progress until the log reports their outcome. */
  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #close(): Promise<void> {
    this.deletedTopics.close()
    await this.#topicManager.close()
    this.#requests.close()
  }

  /**
   * Returns the loaded state of the `__consumer_offsets` partition that holds the group. Null if that topic does not
   * exist and `makesTopic` is false.
   */
  async #shard(groupId: string, makesTopic: boolean): Promise<GroupShard | null | Refusal> {
    this.#requests.assertSound()
    if (this.#closing !== null || this.#requests.size >= this.#bounds.waitingMax) return 'COORDINATOR_NOT_AVAILABLE'
    const shard = await this.#topicManager.find(groupId, makesTopic)
    this.#requests.assertSound()
    return shard
  }

  #newHome(): StateTopicManager<GroupShard> {
    const { storage, clock, configs } = this.#deps
    const { settings } = configs
    return new StateTopicManager({
      storage,
      clock,
      topicName: offsetsTopicName,
      partitions: settings.offsetsTopicPartitions,
      replicationFactor: settings.offsetsTopicReplicationFactor,
      minInsyncReplicas: null,
      // No record expires by age. Obsolete records are dropped when the log is rewritten (`state-log.ts`).
      configs: new Map([
        ['cleanup.policy', 'compact'],
        ['compression.type', 'producer'],
        ['segment.bytes', String(this.#bounds.segmentBytes ?? settings.offsetsTopicSegmentBytes)],
      ]),
      newShard: (topic, index, isOurs) => this.#newShard(topic, index, isOurs),
      loadWaitMs: this.#bounds.loadWaitMs,
      waitingMax: this.#bounds.waitingMax,
      expiryCheckMs: settings.offsetsRetentionCheckIntervalMs,
      fail: error => this.#requests.fail(error),
    })
  }

  #newShard(topic: Topic, index: number, isOurs: () => boolean): GroupShard {
    const { storage, clock, onReport = () => {}, onEvent = () => {} } = this.#deps
    const fail = (error: unknown) => this.#requests.fail(error)
    const recentBytes = this.#deps.configs.settings.groupsBytesMax / 10 / topic.partitions.length
    return new GroupShard({
      clock,
      isRetentionPaused: () => storage.isRetentionPaused,
      settings: this.#settings,
      kindDeps: this.#deps,
      recentMax: Math.min(this.#bounds.recentMax, Math.floor(recentBytes / unpackedGroupBytes)),
      log: (live, staged) =>
        new CoordinatorStateLog({
          name: `${offsetsTopicName}-${index}`,
          partitionApi: topic.partitions[index] as Topic['partitions'][number],
          clock,
          isOurs,
          batchBytesMax: () => storage.topicById(topic.id)?.settings.maxMessageBytes ?? topic.settings.maxMessageBytes,
          // A classic group's generation is one record, with each member's ids and timeouts beside the counted bytes.
          recordBytesMax: 1.5 * this.#settings.groupBytesMax,
          rewriteBytesMin: this.#bounds.rewriteBytesMin,
          rewriteBatchBytes: rewriteBytesWithinBudget(this.#bounds.rewriteBatchBytes),
          encode: encodeGroupRecord,
          decode: decodeRecord,
          ...erasingErrors(storage, live),
          staged,
          lossMeans: 'groups may resume at older offsets than they committed',
          setBack: restoredOffsetAdjuster(storage, { topicId: topic.id, index }),
          whenStored: () => storage.history.whenStored({ topicId: topic.id, index }),
          report: onReport,
          fail,
        }),
      isTopicGone: (name, topicId) => this.#isTopicGone(name, topicId),
      answer: (request, answer) => this.#requests.answer(request, answer),
      onNews: (group, news) => onEvent({ event: 'group', group, news }),
      fail,
    })
  }

  #isTopicGone(name: string, topicId: TopicId): boolean {
    const found = this.#deps.storage.topicByName(name)
    return found === undefined || (topicId !== noTopicId && found.id !== topicId)
  }

  /** Why the group cannot be created (`tidelog.groups.bytes`). Null if it can, or exists. */
  #whyFull(shard: GroupShard | null, groupId: string): string | null {
    return shard === null || shard.has(groupId) || isInternalGroup(groupId) ? null : this.memory.refusal()
  }

  /** Whether a new group must be refused because too many groups exist only in memory (`fleetingMax`). */
  #isCrowded(shard: GroupShard | null, groupId: string): boolean {
    if (shard === null || shard.has(groupId)) return false
    const fleeting = this.#topicManager.all().reduce((sum, each) => sum + each.fleeting, 0)
    return fleeting >= this.#bounds.fleetingMax
  }

  /** Whether the members of all groups may take `bytes` more. Logs a refusal, because clients retry it silently. */
  #admitsMember(group: string, bytes: number): boolean {
    const bytesMax = withinBudget('ceiling', this.#bounds.memberBytesMax)
    if (this.#memberBytes() + bytes <= bytesMax) return true
    const why = `the members of all this node's groups would take more than ${bytesText(bytesMax)}`
    this.#deps.onEvent?.({ event: 'group', group, news: { of: 'refused', what: 'member', why } })
    return false
  }

  #memberBytes(): number {
    return this.#topicManager.all().reduce((sum, shard) => sum + shard.memberBytes, 0)
  }

  /**
   * Sends a request to the group's state machine and returns its response. If `shard` is null, `__consumer_offsets`
   * does not exist yet, and an empty placeholder group responds.
   */
  #ask(shard: GroupShard | null, groupId: string, ask: (request: number) => UntimedGroupEvent): Promise<GroupResponse> {
    return this.#requests.ask(request => {
      if (shard === null) this.#dispatchUnrequested(groupId, ask(request))
      else shard.tell(groupId, ask(request))
    })
  }

  #dispatchUnrequested(groupId: string, happening: UntimedGroupEvent): void {
    const { clock } = this.#deps
    for (const effect of stepGroup(this.#noGroup(groupId), { at: momentOf(clock), ...happening } as GroupEvent)) {
      if (effect.do === 'answer') this.#requests.answer(effect.request, effect.answer)
    }
  }

  #peek(shard: GroupShard | null, groupId: string): Group {
    return shard === null ? this.#noGroup(groupId) : shard.peek(groupId)
  }

  #noGroup(groupId: string): Group {
    return newGroup(groupId, this.#settings, this.#deps.clock.nowMs())
  }

  /** A random UUID. */
  newMemberId(): string {
    const bytes = this.#deps.random.bytes(16)
    bytes.writeUInt8(((bytes[6] ?? 0) & 0x0f) | 0x40, 6)
    bytes.writeUInt8(((bytes[8] ?? 0) & 0x3f) | 0x80, 8)
    return bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  }
}

function isVisible({ type, groupId }: ListedGroup): boolean {
  return type !== 'share' || !groupId.startsWith(retryGroupPrefix)
}

const noBytes = Buffer.alloc(0)

function groupSettings({ configs: { settings, given }, storage }: CoordinatorDeps): GroupSettings {
  return {
    ...groupDefaults,
    sessionMinMs: settings.groupMinSessionTimeoutMs,
    sessionMaxMs: settings.groupMaxSessionTimeoutMs,
    membersMax: settings.groupSizeMax,
    initialRebalanceDelayMs: settings.groupInitialRebalanceDelayMs,
    offsetsRetentionMs: settings.offsetsRetentionMs,
    keepsOffsetsOf: topic =>
      !given.has('offsets.retention.minutes') && isEmbeddedLog(storage.topicByName(topic)?.configs),
    offsetMetadataMax: settings.offsetMetadataBytesMax,
  }
}

/**
 * Returns the response to a classic-protocol request. A non-classic group wraps its response in an object, which is
 * removed here.
 */
function unwrap<A extends object>(answer: GroupResponse, refused: (error: KafkaErrorName) => A): A {
  const response = ('response' in answer ? answer.response : answer) as A | Refused
  return isRefused(response) ? refused(response.error) : response
}

function refusedSync(error: KafkaErrorName): SyncResult {
  return { error, protocolType: null, protocol: null, assignment: noBytes }
}

function refusedJoin(memberId: string, error: KafkaErrorName): JoinResult {
  const nothing = { protocolType: null, protocol: null, leader: '', skipAssignment: false, members: [] }
  return { error, generation: -1, memberId, ...nothing }
}

function refusedCommit({ offsets }: CommitRequest, error: KafkaErrorName): OffsetCommitResult {
  return { errors: offsets.map(() => error) }
}
