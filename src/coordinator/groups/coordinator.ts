/**
 * The coordinator of groups: finds the partition of `__consumer_offsets` that a group belongs to, makes that topic when it is first
 * needed, and answers for the groups of those partitions that this node leads, when they are loaded. Of others it says so.
 *
 * Everything resolves: with an answer, or after a bounded wait with an error that clients take for a reason to try again. A
 * rejection is a broken invariant or a broken disk, and the process must stop.
 */
import { type NodeId, noTopicId, type TopicId } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import { momentOf } from '../../engine/api/deadline.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { Storage, Topic, TransactionMarker } from '../../engine/api/storage.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { Random } from '../../io/random.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { OpenRequests } from '../state/open-requests.ts'
import { StateLog } from '../state/state-log.ts'
import { type Refusal, StateHome } from '../state/topic-manager.ts'
import type { DeleteAnswer, GroupAnswer, GroupEvent } from './classic/events.ts'
import { stepGroup } from './classic/group.ts'
import { takeOver, whyNotOfKind } from './classic/other-kinds.ts'
import { describe, type FirstOffsets, fetchOffsets, firstOffsets, listed, view } from './classic/queries.ts'
import { type Group, type GroupSettings, groupDefaults, newGroup } from './classic/state.ts'
import { startTurn } from './classic/step-context.ts'
import { decodeRecord } from './kinds.ts'
import { retryGroupPrefix } from './model/internal-groups.ts'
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
  CommitAnswer,
  CommitRequest,
  DeleteOffsetsAnswer,
  DescribedGroup,
  FetchOffsetsAnswer,
  FetchOffsetsRequest,
  HeartbeatAnswer,
  HeartbeatRequest,
  JoinAnswer,
  JoinRequest,
  LeaveAnswer,
  LeaveRequest,
  ListedGroup,
  StageRequest,
  SyncAnswer,
  SyncRequest,
  TopicPartition,
} from './model/requests.ts'
import { settingBack } from './restored-offsets.ts'
import { type Happening, Part } from './shard.ts'

export interface CoordinatorParts {
  readonly storage: Storage
  readonly clock: Clock
  readonly random: Random
  readonly configs: BrokerConfigs
  /** What a person should hear of: something in the log of groups is lost or odd. */
  readonly onReport?: (what: string) => void
  /** Told of what becomes of groups. */
  readonly onEvent?: (event: BrokerEvent) => void
  /** An invariant is broken, or the disk: the process must stop. */
  readonly onFatal?: (error: unknown) => void
  /** Other than the defaults, for tests and the simulator. */
  readonly bounds?: Partial<CoordinatorBounds>
}

export interface CoordinatorBounds {
  /** A partition of the topic is never rewritten while its log is shorter. */
  readonly rewriteBytesMin: number
  /** It is rewritten in batches of about this size, and other writes come between them. */
  readonly rewriteBatchBytes: number
  /** How long a request waits for its partition to be loaded. */
  readonly loadWaitMs: number
  /** Requests that wait at a time, for a partition or for their answer; beyond that they are sent away. */
  readonly waitingMax: number
  /** Groups of which nothing is durable; beyond that no new one begins. */
  readonly fleetingMax: number
  /** What members of all groups may hold in memory; beyond that nobody joins. */
  readonly memberBytesMax: number
  /** The topic's `segment.bytes`, where it is not `offsets.topic.segment.bytes`. */
  readonly segmentBytes: number | null
}

const boundsDefault: CoordinatorBounds = {
  rewriteBytesMin: 1 << 20,
  rewriteBatchBytes: 256 * 1024,
  loadWaitMs: 5000,
  waitingMax: 100_000,
  fleetingMax: 100_000,
  memberBytesMax: 256 << 20,
  segmentBytes: null,
}

/** How long after a change of the metadata it is looked whether topics went. */
const forgetTopicsMs = 1_000

export class GroupCoordinator implements AsyncDisposable {
  readonly #parts: CoordinatorParts
  readonly #settings: GroupSettings
  readonly #bounds: CoordinatorBounds
  readonly #requests: OpenRequests<GroupAnswer>
  readonly #home: StateHome<Part>
  /** As they were when they were last looked at, to see which are gone. */
  #topics: readonly Topic[]
  #forgetTimer: Timer | null = null
  readonly #unsubscribe: () => void
  #closing: Promise<void> | null = null

  /** Begins to load what there is. */
  constructor(parts: CoordinatorParts) {
    this.#parts = parts
    this.#requests = new OpenRequests(error => parts.onFatal?.(error))
    this.#settings = groupSettings(parts.configs)
    this.#bounds = { ...boundsDefault, ...parts.bounds }
    this.#topics = parts.storage.topics()
    this.#home = this.#newHome()
    this.#unsubscribe = parts.storage.onChange(() => this.#watchTopics())
    this.#watchTopics()
  }

  /** Whether this node coordinates the group, and is ready to; NOT_COORDINATOR where another does. */
  async find(groupId: string): Promise<KafkaErrorName> {
    const part = this.#home.current(await this.#part(groupId, true))
    if (typeof part !== 'string') return 'NONE'
    return part === 'NOT_COORDINATOR' ? part : 'COORDINATOR_NOT_AVAILABLE'
  }

  /** Whether anybody has groups yet, as far as this node knows. */
  get hasTopic(): boolean {
    return this.#home.hasTopic
  }

  /** The partition that the group belongs to, and its leader epoch: the coordinator's term. Null where there is none yet. */
  termOf(groupId: string): { readonly partition: number; readonly epoch: number } | null {
    return this.#home.termOf(groupId)
  }

  /** The partition of the topic that the group belongs to. Makes the topic where there is none; null: not for the moment. */
  partitionOf(groupId: string): Promise<number | null> {
    return this.#home.partitionOf(groupId)
  }

  /**
   * Ends a transaction's part in one partition of the topic: what it staged there holds when this resolves with NONE, or is dropped.
   * Errors are those of a partition.
   */
  async appendMarker(partition: number, marker: TransactionMarker): Promise<KafkaErrorName> {
    this.#requests.assertSound()
    if (this.#closing !== null || this.#requests.size >= this.#bounds.waitingMax) return 'NOT_LEADER_OR_FOLLOWER'
    const found = await this.#home.partAt(partition)
    this.#requests.assertSound()
    if (found === null) return 'UNKNOWN_TOPIC_OR_PARTITION'
    const part = this.#home.current(found)
    if (part === null || typeof part === 'string') return 'NOT_LEADER_OR_FOLLOWER'
    return part.endTransaction(marker)
  }

  /** Who coordinates the group; -1 where nobody does, or nobody has yet. */
  coordinatorOf(groupId: string): NodeId {
    return this.#home.coordinatorOf(groupId)
  }

  async join(request: JoinRequest): Promise<JoinAnswer> {
    const { groupId, memberId } = request
    // The member outlives the request, whose bytes are views of what came over the connection.
    const protocols = request.protocols.map(({ name, metadata }) => ({ name, metadata: Buffer.from(metadata) }))
    const part = this.#home.current(await this.#part(groupId, true))
    if (typeof part === 'string') return refusedJoin(memberId, part)
    const bytes = protocols.reduce((sum, { metadata }) => sum + metadata.length, 0)
    if (
      this.#isCrowded(part, groupId) ||
      this.#memberBytes() + bytes > withinBudget('ceiling', this.#bounds.memberBytesMax)
    ) {
      return refusedJoin(memberId, 'COORDINATOR_NOT_AVAILABLE')
    }
    const uuid = this.newMemberId()
    const answer = this.#ask(part, groupId, number => ({
      do: 'join',
      request: number,
      join: { ...request, protocols },
      uuid,
    }))
    return unwrap(await answer, error => refusedJoin(memberId, error))
  }

  async sync(request: SyncRequest): Promise<SyncAnswer> {
    const assignments = request.assignments.map(({ memberId, assignment }) => ({
      memberId,
      assignment: Buffer.from(assignment),
    }))
    const part = this.#home.current(await this.#part(request.groupId, false))
    if (typeof part === 'string') return refusedSync(part)
    const sync = { ...request, assignments }
    return unwrap(
      await this.#ask(part, request.groupId, number => ({ do: 'sync', request: number, sync })),
      refusedSync,
    )
  }

  /** While its partition is being loaded a member is left in peace, as by Kafka. */
  async heartbeat(request: HeartbeatRequest): Promise<HeartbeatAnswer> {
    const part = this.#home.current(await this.#part(request.groupId, false))
    if (typeof part === 'string') return { error: part === 'COORDINATOR_LOAD_IN_PROGRESS' ? 'NONE' : part }
    const ask = (number: number): Happening => ({ do: 'heartbeat', request: number, heartbeat: request })
    return (await this.#ask(part, request.groupId, ask)) as HeartbeatAnswer
  }

  async leave(request: LeaveRequest): Promise<LeaveAnswer> {
    const part = this.#home.current(await this.#part(request.groupId, false))
    if (typeof part === 'string') return { error: part, members: [] }
    const ask = (number: number): Happening => ({ do: 'leave', request: number, leave: request })
    return unwrap<LeaveAnswer>(await this.#ask(part, request.groupId, ask), error => ({ error, members: [] }))
  }

  /** A request to a group of another kind than the classic one. */
  async ask<M extends Membership, R>(kind: GroupKind<M>, asked: KindRequest<M, R>): Promise<R | Refused> {
    const { groupId, creates, bytes = 0 } = asked
    const part = this.#home.current(await this.#part(groupId, creates))
    if (typeof part === 'string') return refusal(part)
    if (bytes > 0 && this.#memberBytes() + bytes > withinBudget('ceiling', this.#bounds.memberBytesMax)) {
      return refusal('COORDINATOR_NOT_AVAILABLE', 'The coordinator has no memory left for more group members.')
    }
    const answer = await this.#ask(part, groupId, request => ({
      do: 'ask',
      request,
      type: kind.type,
      create: creates && part !== null ? () => kind.create(groupId, this.#parts) : null,
      run: (membership, step) => asked.run(membership as M, step, request),
    }))
    return (answer as { response: R | Refused }).response
  }

  /** Why a group cannot become one of this kind at the moment; null if it can, or is one. Changes nothing. */
  async conversionRefusal(kind: GroupKind, groupId: string): Promise<Refused | null> {
    const part = this.#home.current(await this.#part(groupId, false))
    if (typeof part === 'string') return refusal(part)
    const group = this.#look(part, groupId)
    if (group.membership?.type === kind.type) return null
    const problem = takeOver(startTurn(group, momentOf(this.#parts.clock)), kind.create(groupId, this.#parts))
    return problem === null ? null : refusal('GROUP_ID_NOT_FOUND', problem)
  }

  /** Reads a group of another kind than the classic one, and changes nothing. */
  async read<M extends Membership, R>(
    kind: GroupKind<M>,
    groupId: string,
    read: (membership: M) => R,
  ): Promise<R | Refused> {
    const part = this.#home.current(await this.#part(groupId, false))
    if (typeof part === 'string') return refusal(part)
    const group = this.#look(part, groupId)
    if (group.membership?.type === kind.type) return read(group.membership as M)
    return refusal('GROUP_ID_NOT_FOUND', whyNotOfKind(group, kind.type))
  }

  /** Takes every member out of a group of any kind, as if it had left. */
  async dismissMembers(groupId: string): Promise<void> {
    const part = this.#home.current(await this.#part(groupId, false))
    if (part === null || typeof part === 'string') return
    const { membership, members } = part.look(groupId)
    const leaving = Array.from(members.values(), ({ memberId, instanceId }) => ({ memberId, instanceId, reason: null }))
    if (leaving.length > 0) await this.leave({ groupId, members: leaving })
    if (!membership?.hasMembers) return
    await this.#ask(part, groupId, request => ({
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

  /** Answered when the offsets are durable. */
  async commit(request: CommitRequest): Promise<CommitAnswer> {
    const { groupId } = request
    return this.#commit(this.#home.current(await this.#part(groupId, true)), request)
  }

  /**
   * Commits offsets as part of a transaction (`request.producer`): they hold when that commits. Where this partition of the topic has
   * nothing of it yet, `verify` asks its coordinator whether it is to: what came late would belong to no transaction for ever.
   */
  async stage(request: StageRequest, verify: (partition: number) => Promise<KafkaErrorName>): Promise<CommitAnswer> {
    const { groupId, producer } = request
    const part = this.#home.current(await this.#part(groupId, true))
    if (part === null || typeof part === 'string') return refusedCommit(request, part ?? 'COORDINATOR_NOT_AVAILABLE')
    if (part.hasTransaction(producer)) return this.#commit(part, request)
    return part.verifications.ask(
      producer,
      () => verify(this.#home.termOf(groupId)?.partition ?? 0),
      error => (error === 'NONE' ? this.#commit(this.#home.current(part), request) : refusedCommit(request, error)),
    )
  }

  /** Reaches the group before the first await. */
  async #commit(part: Part | null | Refusal, request: CommitRequest): Promise<CommitAnswer> {
    const { groupId } = request
    if (typeof part === 'string') return refusedCommit(request, part)
    if (this.#isCrowded(part, groupId)) return refusedCommit(request, 'COORDINATOR_NOT_AVAILABLE')
    // A topic that went while the part was waited for was told of before the commit: what came now would stay for ever.
    const isThere = request.offsets.map(({ topic, topicId }) => !this.#isTopicGone(topic, topicId))
    const commit = { ...request, offsets: request.offsets.filter((_, i) => isThere[i]) }
    const ask = (number: number): Happening => ({ do: 'commit', request: number, commit })
    const { errors } = (await this.#ask(part, groupId, ask)) as CommitAnswer
    const outcomes = errors.values()
    return { errors: isThere.map(there => (there ? outcomes.next().value! : 'UNKNOWN_TOPIC_OR_PARTITION')) }
  }

  /** Only what is durable is told. */
  async fetchOffsets(request: FetchOffsetsRequest): Promise<FetchOffsetsAnswer> {
    const { groupId, partitions, requireStable } = request
    const part = this.#home.current(await this.#part(groupId, false))
    if (typeof part === 'string') return { error: part, partitions: [] }
    const group = this.#look(part, groupId)
    const error = group.membership?.fetchError(request) ?? 'NONE'
    if (error !== 'NONE') return { error, partitions: [] }
    return fetchOffsets(group, partitions, (...topic) => this.#isTopicGone(...topic), requireStable)
  }

  /** The first of a group's offsets of some topics, for people; durable ones only. */
  async firstOffsets(
    groupId: string,
    isWanted: (topic: string) => boolean,
    max: number,
  ): Promise<FirstOffsets | Refusal> {
    const part = this.#home.current(await this.#part(groupId, false))
    return typeof part === 'string' ? part : firstOffsets(this.#look(part, groupId), isWanted, max)
  }

  /** DescribeGroups, which knows only classic groups and groups with classic members. */
  describe(groupId: string): Promise<DescribedGroup> {
    return this.#describe(groupId, describe)
  }

  /** A group of any kind, for people. */
  view(groupId: string): Promise<DescribedGroup> {
    return this.#describe(groupId, view)
  }

  async #describe(groupId: string, read: (group: Group) => DescribedGroup): Promise<DescribedGroup> {
    const part = this.#home.current(await this.#part(groupId, false))
    if (typeof part === 'string') {
      return { error: part, message: null, groupId, state: 'Dead', protocolType: '', protocol: '', members: [] }
    }
    return read(this.#look(part, groupId))
  }

  /** This node's groups, as far as they can be told of; with an error when some are not loaded yet. */
  async list(): Promise<{ readonly error: KafkaErrorName; readonly groups: readonly ListedGroup[] }> {
    if (this.#closing !== null) return { error: 'COORDINATOR_NOT_AVAILABLE', groups: [] }
    await this.#home.untilLoaded()
    const parts = this.#home.all()
    const groups = parts.flatMap(part => (part.isLoaded ? [...part.groups()].map(listed) : []))
    const error = parts.every(part => part.isLoaded) ? 'NONE' : 'COORDINATOR_LOAD_IN_PROGRESS'
    return { error, groups: groups.filter(group => group !== null).filter(isVisible) }
  }

  async deleteGroup(groupId: string): Promise<DeleteAnswer> {
    const part = this.#home.current(await this.#part(groupId, false))
    if (typeof part === 'string') return { error: part }
    return (await this.#ask(part, groupId, number => ({ do: 'delete', request: number }))) as DeleteAnswer
  }

  async deleteOffsets(groupId: string, partitions: readonly TopicPartition[]): Promise<DeleteOffsetsAnswer> {
    const part = this.#home.current(await this.#part(groupId, false))
    if (typeof part === 'string') return { error: part, partitions: [] }
    const answer = this.#ask(part, groupId, number => ({ do: 'deleteOffsets', request: number, partitions }))
    return (await answer) as DeleteOffsetsAnswer
  }

  /** A topic is gone: so are the offsets that were committed of it. What is not loaded yet finds out by itself. */
  topicDeleted(topic: string, topicId: TopicId): void {
    for (const part of this.#home.all()) if (part.isLoaded) part.topicDeleted(topic, topicId)
  }

  /** Answers all that waits; what is being written is waited for, as far as the log answers. */
  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #close(): Promise<void> {
    this.#unsubscribe()
    this.#forgetTimer?.cancel()
    await this.#home.close()
    this.#requests.close()
  }

  /** The loaded part that a group belongs to; null where there is no topic and none is to be made. */
  async #part(groupId: string, makesTopic: boolean): Promise<Part | null | Refusal> {
    this.#requests.assertSound()
    if (this.#closing !== null || this.#requests.size >= this.#bounds.waitingMax) return 'COORDINATOR_NOT_AVAILABLE'
    const part = await this.#home.find(groupId, makesTopic)
    this.#requests.assertSound()
    return part
  }

  /** Topics go, too, without this node's doing. */
  #watchTopics(): void {
    if (this.#closing !== null || this.#parts.storage.nodes().length === 1) return
    this.#forgetTimer ??= this.#parts.clock.setTimer(forgetTopicsMs, () => this.#forgetTopics())
  }

  /**
   * What was deleted through another node is found here. Nobody has seen those offsets since: they only go from the log. A topic that
   * was not there for one look takes them along with the next load.
   */
  #forgetTopics(): void {
    this.#forgetTimer = null
    const former = this.#topics
    this.#topics = this.#parts.storage.topics()
    if (former === this.#topics) return
    for (const { name, id } of former) {
      if (this.#parts.storage.topicById(id) === undefined) this.topicDeleted(name, id)
    }
  }

  #newHome(): StateHome<Part> {
    const { storage, clock, configs } = this.#parts
    const { settings } = configs
    return new StateHome({
      storage,
      clock,
      topicName: offsetsTopicName,
      partitions: settings.offsetsTopicPartitions,
      replicationFactor: settings.offsetsTopicReplicationFactor,
      minInsyncReplicas: null,
      // Nothing expires by age: what does not hold any more is left behind by rewriting (`state-log.ts`).
      configs: new Map([
        ['cleanup.policy', 'compact'],
        ['compression.type', 'producer'],
        ['segment.bytes', String(this.#bounds.segmentBytes ?? settings.offsetsTopicSegmentBytes)],
      ]),
      newPart: (topic, index, isOurs) => this.#newPart(topic, index, isOurs),
      loadWaitMs: this.#bounds.loadWaitMs,
      waitingMax: this.#bounds.waitingMax,
      expiryCheckMs: settings.offsetsRetentionCheckIntervalMs,
      fail: error => this.#requests.fail(error),
    })
  }

  #newPart(topic: Topic, index: number, isOurs: () => boolean): Part {
    const { storage, clock, onReport = () => {}, onEvent = () => {} } = this.#parts
    const fail = (error: unknown) => this.#requests.fail(error)
    return new Part({
      clock,
      settings: this.#settings,
      kindParts: this.#parts,
      log: (live, staged) =>
        new StateLog({
          name: `${offsetsTopicName}-${index}`,
          store: topic.partitions[index] as Topic['partitions'][number],
          clock,
          isOurs,
          batchBytesMax: () => storage.topicById(topic.id)?.settings.maxMessageBytes ?? topic.settings.maxMessageBytes,
          rewriteBytesMin: this.#bounds.rewriteBytesMin,
          rewriteBatchBytes: this.#bounds.rewriteBatchBytes,
          encode: encodeGroupRecord,
          decode: decodeRecord,
          live,
          staged,
          lossMeans: 'groups may resume at older offsets than they committed',
          setBack: settingBack(storage, { topicId: topic.id, index }),
          whenStored: () => storage.history?.whenStored({ topicId: topic.id, index }) ?? Promise.resolve(true),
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
    const found = this.#parts.storage.topicByName(name)
    return found === undefined || (topicId !== noTopicId && found.id !== topicId)
  }

  /** A new group is not begun where there are too many that could not be found again. */
  #isCrowded(part: Part | null, groupId: string): boolean {
    if (part === null || part.has(groupId)) return false
    const fleeting = this.#home.all().reduce((sum, each) => sum + each.fleeting, 0)
    return fleeting >= this.#bounds.fleetingMax
  }

  #memberBytes(): number {
    return this.#home.all().reduce((sum, part) => sum + part.memberBytes, 0)
  }

  /** Null: there is no group at all, and the question goes to one that does not exist. */
  #ask(part: Part | null, groupId: string, ask: (request: number) => Happening): Promise<GroupAnswer> {
    return this.#requests.ask(request => {
      if (part === null) this.#askNobody(groupId, ask(request))
      else part.tell(groupId, ask(request))
    })
  }

  #askNobody(groupId: string, happening: Happening): void {
    const { clock } = this.#parts
    for (const effect of stepGroup(this.#noGroup(groupId), { at: momentOf(clock), ...happening } as GroupEvent)) {
      if (effect.do === 'answer') this.#requests.answer(effect.request, effect.answer)
    }
  }

  #look(part: Part | null, groupId: string): Group {
    return part === null ? this.#noGroup(groupId) : part.look(groupId)
  }

  #noGroup(groupId: string): Group {
    return newGroup(groupId, this.#settings, this.#parts.clock.nowMs())
  }

  /** A random UUID. */
  newMemberId(): string {
    const bytes = this.#parts.random.bytes(16)
    bytes.writeUInt8(((bytes[6] ?? 0) & 0x0f) | 0x40, 6)
    bytes.writeUInt8(((bytes[8] ?? 0) & 0x3f) | 0x80, 8)
    return bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  }
}

function isVisible({ type, groupId }: ListedGroup): boolean {
  return type !== 'share' || !groupId.startsWith(retryGroupPrefix)
}

const noBytes = Buffer.alloc(0)

function groupSettings({ settings }: BrokerConfigs): GroupSettings {
  return {
    ...groupDefaults,
    sessionMinMs: settings.groupMinSessionTimeoutMs,
    sessionMaxMs: settings.groupMaxSessionTimeoutMs,
    membersMax: settings.groupSizeMax,
    initialRebalanceDelayMs: settings.groupInitialRebalanceDelayMs,
    offsetsRetentionMs: settings.offsetsRetentionMs,
    offsetMetadataMax: settings.offsetMetadataBytesMax,
  }
}

/** The response to a classic request, which a membership of another kind may have given. */
function unwrap<A extends object>(answer: GroupAnswer, refused: (error: KafkaErrorName) => A): A {
  const response = ('response' in answer ? answer.response : answer) as A | Refused
  return isRefused(response) ? refused(response.error) : response
}

function refusedSync(error: KafkaErrorName): SyncAnswer {
  return { error, protocolType: null, protocol: null, assignment: noBytes }
}

function refusedJoin(memberId: string, error: KafkaErrorName): JoinAnswer {
  const nothing = { protocolType: null, protocol: null, leader: '', skipAssignment: false, members: [] }
  return { error, generation: -1, memberId, ...nothing }
}

function refusedCommit({ offsets }: CommitRequest, error: KafkaErrorName): CommitAnswer {
  return { errors: offsets.map(() => error) }
}
