/**
 * The gateway: the broker's API for clients that do not use the Kafka protocol, namely the text protocol, HTTP and
 * embedding programs. It shares its dependencies and ACL checks with the Kafka handlers, so every protocol has the same
 * visibility and permissions.
 *
 * Errors are returned, not thrown: each result has NONE, or a Kafka error name with a message. A rejected promise means
 * an invariant violation or a disk failure, and the process stops.
 */

import type { NodeId, Offset, TopicId } from '../../base/ids.ts'
import { partitionOfKey } from '../../base/murmur2.ts'
import { outsideTenantHint } from '../../broker/access/acl-authorizer.ts'
import {
  type AccessRule,
  accessRules,
  allowAll,
  clusterResource,
  permits,
  topicRules,
} from '../../broker/access/api-permissions.ts'
import type { AuditEvent } from '../../broker/audit/events.ts'
import { refuseTopic } from '../../broker/records/append.ts'
import type { ReadResult } from '../../broker/records/fetch-read.ts'
import { auditResult } from '../../broker/request/audit.ts'
import type { BrokerDeps, RequestContext } from '../../broker/request/context.ts'
import { findTopic } from '../../broker/request/find-partition.ts'
import { clientAddressesOf, hostSeen } from '../../cluster/metadata.ts'
import type { Done, FaultHooks, Refused } from '../../engine/api/refusals.ts'
import { refusalUnlessFatal } from '../../engine/api/refusals.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { ScanJob, Scanned, ScanRefused } from '../../io/record-scan.ts'
import type { QuotaKey } from '../../security/quota.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../wire/kafka-errors.ts'
import { refuseIdRules } from '../queues/model/group-ids.ts'
import { admitJobOptions } from '../queues/model/job-options.ts'
import type { JobHandles } from '../queues/node/job-handles.ts'
import type { QueueServiceDeps, QueueSubsystem } from '../queues/node/node-queues.ts'
import type { Schedules } from '../queues/schedules/api.ts'
import type { ScheduleSubsystem } from '../queues/schedules/node-schedules.ts'
import {
  type AddedRecord,
  type AddedRecords,
  addRecords,
  type Deduplicating,
  delayedUntilAt,
  type Once,
  plainWriter,
} from './add-records.ts'
import { SharedBatches } from './append-batcher.ts'
import { describeGroup } from './group-view.ts'
import type { PartitionView } from './leader-offsets.ts'
import type { NewRecord, Produced } from './new-records.ts'
import { commitOffset, committedOffsets, marksOf, offsetAt } from './offsets.ts'
import { denied, messageOf, refuse, unknownTopic } from './outcomes.ts'
import { findBatches, never, type ReadDone, type ReadRequest, readRecords } from './read-records.ts'
import { timeoutMs } from './requests.ts'
import type { FoundOffset, OffsetBounds, OffsetQuery, Routing, Voter } from './routing.ts'
import type { TakeKind, Taken } from './take-messages.ts'
import { createTopic, delayConfig, deleteTopic, type NewTopic } from './topics.ts'

export interface GatewayDeps extends BrokerDeps, FaultHooks {
  /** The alternative principal name from the client's certificate, used for quotas. See `Identity`. */
  readonly alias?: string | undefined
  readonly compute: Compute
  readonly routing: Routing
  readonly nodeQueues: Pick<QueueSubsystem, 'service'>
  readonly deduplicator: Deduplicating
  readonly handles: JobHandles
  readonly schedules: Pick<ScheduleSubsystem, 'serviceFor'>
}

/** The quotas whose usage is counted across all protocols. */
export type SharedQuota = Extract<QuotaKey, 'producer_byte_rate' | 'consumer_byte_rate' | 'request_percentage'>

const registered = { 'tidelog.segment.writer': 'rotate', 'tidelog.segment.records': '1000000' }
/** Maximum number of topics whose round-robin position is remembered. At the limit, all positions are reset. */
const turnsMax = 10_000

export class Gateway {
  readonly shared = new SharedBatches(this)
  readonly #deps: GatewayDeps
  readonly #principal: string
  /** Round-robin state: for each topic, the partition that received the last keyless records. */
  readonly #turns = new Map<TopicId, number>()
  #authorizedParts: BrokerDeps | null = null

  constructor(deps: GatewayDeps, principal: string) {
    this.#deps = deps
    this.#principal = principal
  }

  principal(): string {
    return this.#principal
  }

  /** For `queuesOf`, which checks this caller's ACLs. */
  get queueDeps(): QueueServiceDeps {
    return this.#deps.nodeQueues.service
  }

  /** The same caller without ACLs, for what the broker does on its behalf. */
  unchecked(): Gateway {
    return new Gateway({ ...this.#deps, access: allowAll }, this.#principal)
  }

  /** For `queuesOf` too. */
  get handles(): JobHandles {
    return this.#deps.handles
  }

  /** The schedules of topics, subject to this caller's ACLs. */
  get schedules(): Schedules {
    return this.#deps.schedules.serviceFor(this)
  }

  get schemaWork(): Compute['schemaWork'] {
    return this.#deps.compute.schemaWork
  }

  /** Charges bytes produced or consumed, or ms of event loop time, to the client's quota if it has one. */
  charge(quota: SharedQuota, amount: number): void {
    const { quotas = null } = this.#deps
    if (quotas?.isOn === true) quotas.charge(quota, this.#client, amount)
  }

  /**
   * Runs `work` and charges its synchronous part to the request quota. The time after its first `await` is small and is
   * not counted.
   */
  timed<T>(work: () => T): T {
    const { clock } = this.#deps
    const beganMs = clock.monotonicMs()
    const result = work()
    this.charge('request_percentage', clock.monotonicMs() - beganMs)
    return result
  }

  /**
   * Returns the client's throttle time in ms, based on its usage over all protocols. Only the quotas in `charged`,
   * which the request counts towards, are considered. Other clients may share the principal, and their use of other
   * quotas must not throttle this request.
   */
  owedMs(charged: readonly SharedQuota[]): number {
    const { quotas = null } = this.#deps
    return quotas?.isOn === true ? Math.max(...charged.map(quota => quotas.owedMs(quota, this.#client))) : 0
  }

  /** Returns a promise that resolves when the client's throttle time is over, or null if it is not throttled. */
  quiet(charged: readonly SharedQuota[]): Promise<void> | null {
    const waitMs = this.owedMs(charged)
    return waitMs > 0 ? sleep(this.#deps.clock, waitMs) : null
  }

  get #client() {
    return { principal: this.#principal, alias: this.#deps.alias, clientId: '' }
  }

  /** Returns the authorization error if the principal lacks the permission, otherwise null. */
  refusal(rule: AccessRule, name: string): Refused | null {
    return this.#deps.access.check(this.#principal, rule, name) ? null : this.#denied(rule, name)
  }

  /** Checks a permission without auditing it. For checks that refuse no request, such as filtering a list. */
  permits(rule: AccessRule, name: string): boolean {
    return permits(this.#deps.access, this.#principal, rule, name)
  }

  /** Adds an event of this caller to the audit trail, if `error` does not rule out that it happened. */
  audit(event: AuditEvent, error: KafkaErrorName = 'NONE'): void {
    auditResult({ deps: this.#deps, principal: this.#principal, clientId: null }, event, error)
  }

  #denied(rule: AccessRule, name: string): Refused {
    return denied(rule, name, outsideTenantHint(this.#deps.access, this.#principal, rule, name))
  }

  /** Creates a topic. It is ready for requests when the promise resolves. */
  createTopic(
    name: string,
    { partitions = -1, configs = {} }: NewTopic = {},
  ): Promise<Done<{ readonly topic: Topic }>> {
    return this.#attempt('createTopic', async () => {
      const entries = Object.entries(configs).map(([name, value]) => ({ name, value }))
      const created = await createTopic(this.#context(), { name, partitions, configs: entries })
      if (created.error !== 'NONE') return created
      const topic = this.#deps.storage.topicByName(name)
      return topic === undefined ? unknownTopic(name) : { error: 'NONE', topic }
    })
  }

  /**
   * Creates a topic for the text command `REGISTER`: one partition, with delayed delivery enabled. In a cluster, the
   * topic's leader rotates among the nodes, and its segments are short enough for that. Static broker configs take
   * precedence over the rotation and the segment length.
   */
  registerTopic(name: string): Promise<Done<{ readonly topic: Topic }>> {
    const { storage, configs } = this.#deps
    const isCluster = storage.nodes().length > 1
    const wanted = isCluster ? Object.entries(registered).filter(([config]) => !configs.given.has(config)) : []
    return this.createTopic(name, { partitions: 1, configs: { ...Object.fromEntries(wanted), [delayConfig]: 'true' } })
  }

  /**
   * Runs `work` with a request context for Kafka's handlers, subject to this caller's ACLs and quotas. An exception
   * becomes an error result.
   */
  withContext<D extends { readonly error: KafkaErrorName }>(
    what: string,
    work: (context: RequestContext) => Promise<D>,
  ): Promise<D | Refused> {
    return this.#attempt(what, () => work(this.#context()))
  }

  /** Deletes a topic. When the promise resolves, the topic and all committed offsets for it are gone. */
  deleteTopic(name: string): Promise<Done> {
    return this.#attempt('deleteTopic', async () => {
      const removed = await deleteTopic(this.#context(), name)
      const error = kafkaErrorName(removed?.errorCode ?? -1)
      return error === 'NONE' ? { error } : { error, message: removed?.errorMessage ?? messageOf(error, name) }
    })
  }

  /**
   * Like `topic`, but catches up with the metadata if the topic is unknown, because another node may just have created
   * it.
   */
  async find(name: string): Promise<Done<{ readonly topic: Topic }>> {
    return (await this.#refuseUnsure(name)) ?? this.topic(name)
  }

  /** Like `find`, for a topic on which the principal needs another permission. Synchronous if the topic is known. */
  authorized(
    rule: AccessRule,
    name: string,
  ): Done<{ readonly topic: Topic }> | Promise<Done<{ readonly topic: Topic }>> {
    if (this.#isKnown(name)) return this.#topic(rule, name)
    return this.#refuseUnsure(name).then(refusal => refusal ?? this.#topic(rule, name))
  }

  /** Looks up a topic that the principal may describe. */
  topic(name: string): Done<{ readonly topic: Topic }> {
    return this.#topic(accessRules.metadata, name)
  }

  /** Returns all topics that the principal may describe, sorted by name. */
  topics(): readonly Topic[] {
    return this.#deps.storage.topics().filter(({ name }) => this.permits(accessRules.metadata, name))
  }

  /** Chooses a record's partition: by key as Kafka's default partitioner does, or round-robin without a key. */
  partitionFor(topic: Topic, key: Buffer | null): number {
    const count = topic.partitions.length
    if (key !== null) return partitionOfKey(key, count)
    if (this.#turns.size >= turnsMax) this.#turns.clear()
    const turn = ((this.#turns.get(topic.id) ?? -1) + 1) % count
    this.#turns.set(topic.id, turn)
    return turn
  }

  /**
   * Appends the records atomically in one batch. They are durable when the promise resolves. They go to `partition`, or
   * if that is null, to the partition for the first record's key. Offsets follow the order of the calls. See `Routing.append`
   * for `keepsTrying`.
   */
  produce(
    topic: string,
    partition: number | null,
    records: readonly NewRecord[],
    keepsTrying?: () => boolean,
  ): Promise<Done<Produced>> {
    return this.#attempt('produce', async () => {
      const refusal = this.#isKnown(topic) ? null : await this.#refuseUnsure(topic)
      if (refusal !== null) return refusal
      const found = this.#topic(accessRules.produce, topic)
      if (found.error !== 'NONE') return found
      const index = partition ?? this.partitionFor(found.topic, records[0]?.key ?? null)
      const log = this.#partition(found.topic, index)
      if ('error' in log) return log
      if (records.length === 0) return { error: 'INVALID_RECORD', message: 'There is no record to append.' }
      const outcome = await this.#append(found.topic, log, records, keepsTrying)
      if (outcome.error !== 'NONE') return { error: outcome.error, message: outcome.message }
      const { baseOffset, logAppendTimeMs } = outcome
      return { error: 'NONE', partition: index, baseOffset, logAppendTimeMs }
    })
  }

  /**
   * Appends records that may belong to several partitions and may have delivery delays; see `add-records.ts`. With
   * `once` or with ids, none is stored twice. `groupId` is for the records with `ifUnfinished`.
   */
  async addRecords(topic: string, given: readonly AddedRecord[], once?: Once, groupId?: string): Promise<AddedRecords> {
    const { deduplicator, clock } = this.#deps
    // Check the same permission for known and unknown topics, so that a refusal does not reveal whether a topic exists.
    const find = () => this.#topic(accessRules.produce, topic)
    const found = this.#isKnown(topic)
      ? find()
      : await this.#attempt('produce', async () => (await this.#refuseUnsure(topic)) ?? find())
    if (found.error !== 'NONE') return { places: [], refusal: found }
    const refusal = groupId === undefined ? null : refuseIdRules(this, groupId, topic, given)
    if (refusal !== null) return { places: [], refusal }
    const admitting = admitJobOptions(this.#deps.storage, found.topic, given)
    const unfit = admitting instanceof Promise ? await admitting.catch(error => this.#failed('add', error)) : admitting
    if (unfit !== null) return { places: [], refusal: unfit }
    const records = clock.calendar?.isMoved() ? given.map(record => delayedUntilAt(record, clock.nowMs())) : given
    if (!deduplicator.isFor(records, once))
      return addRecords(plainWriter(this, found.topic), found.topic, records, clock.nowMs())
    // These records must not overtake earlier ones.
    this.shared.flush()
    try {
      return await deduplicator.add(found.topic, records, once, groupId)
    } catch (error) {
      return { places: [], refusal: this.#failed('add', error) }
    }
  }

  /** Reads records from an offset. If there are none yet, waits up to `waitMs` for some, and may return none. */
  read(ask: ReadRequest): Promise<ReadDone> {
    return this.#attempt<ReadDone, { next: null }>(
      'read',
      async () => {
        const { topic, partition } = ask
        const refusal = this.#isKnown(topic) ? null : await this.#refuseUnsure(topic)
        if (refusal !== null) return { ...refusal, next: null }
        const found = this.#topic(accessRules.fetch, topic)
        if (found.error !== 'NONE') return { ...found, next: null }
        const log = this.#partition(found.topic, partition)
        return 'error' in log ? { ...log, next: null } : readRecords(this.#deps, found.topic, log, ask)
      },
      { next: null },
    )
  }

  /** Like `read`, but returns the stored batches without decoding them. The caller must release them. */
  readBatches(ask: ReadRequest): Promise<Done<{ readonly found: ReadResult }>> {
    return this.#attempt('read', async () => {
      const allowed = this.readable(ask.topic)
      if (allowed.error !== 'NONE') return allowed
      const log = this.#partition(allowed.topic, ask.partition)
      if ('error' in log) return log
      const found = await findBatches(this.#deps, allowed.topic, log, ask)
      return found.error === 'NONE' ? { error: 'NONE', found } : refuse(found.error, `${ask.topic}-${ask.partition}`)
    })
  }

  /** Looks up a topic that the principal may read. */
  readable(name: string): Done<{ readonly topic: Topic }> {
    return this.#topic(accessRules.fetch, name)
  }

  /** Filters the records of batches from `readBatches` in a worker thread. */
  scanRecords(job: ScanJob): Promise<Done<{ readonly scanned: Scanned | ScanRefused }>> {
    return this.#attempt('scanRecords', async () => {
      const refusal = 'this broker does not scan records'
      const { compute, storage } = this.#deps
      const hasSchemas = storage.metadata.current?.registry.schemas.size !== 0
      return {
        error: 'NONE',
        scanned: (await compute.scanRecords?.({ ...job, hasSchemas }, this.#principal)) ?? { refusal },
      }
    })
  }

  /**
   * Returns the earliest offset, the end offset, or the offset of the first record at or after a time (ms since 1970).
   * The offset is null if no record is that recent.
   */
  offsetAt(
    topic: string,
    partition: number,
    at: OffsetQuery,
    isCommitted = false,
  ): Promise<Done<{ readonly offset: Offset | null }>> {
    return this.#attempt('offsetAt', async () => {
      const refusal = this.#isKnown(topic) ? null : await this.#refuseUnsure(topic)
      if (refusal !== null) return refusal
      const found = this.#topic(accessRules.listOffsets, topic)
      if (found.error !== 'NONE') return found
      const log = this.#partition(found.topic, partition)
      if ('error' in log) return log
      const { error, offset } = await this.#offsetAt(found.topic, log, at, isCommitted)
      return error === 'NONE' ? { error, offset } : refuse(error, `${topic}-${partition}`)
    })
  }

  async #offsetAt(topic: Topic, partition: PartitionApi, at: OffsetQuery, isCommitted: boolean): Promise<FoundOffset> {
    if (typeof at !== 'object') return offsetAt(this.#authorizedContext(), topic, partition, at, isCommitted)
    const near = await this.#deps.routing.offsetNear(topic, partition, at.nearMs)
    // If the approximate lookup is unavailable, use the exact one. Its result is valid too, and it follows a leader
    // change.
    return near ?? offsetAt(this.#authorizedContext(), topic, partition, at.nearMs)
  }

  /**
   * Returns the log start offset and high watermark if this node leads the partition. Otherwise returns null; `marks`
   * gets them from the leader.
   */
  marksHere(topic: Topic, partition: PartitionApi): OffsetBounds | null {
    return this.#deps.routing.leads(topic, partition.index) ? partition : null
  }

  marks(topic: Topic, partition: PartitionApi): Promise<Done<OffsetBounds>> {
    return this.#attempt<Done<OffsetBounds>>('marks', async () => {
      const { error, ...marks } = await marksOf(this.#authorizedContext(), topic, partition)
      return error === 'NONE' ? { error, ...marks } : refuse(error, `${topic.name}-${partition.index}`)
    })
  }

  /** Returns the leaders' views of the partitions, in the given order. */
  views(partitions: readonly PartitionApi[]): Promise<readonly PartitionView[]> {
    return this.#deps.routing.views(partitions)
  }

  /** Returns the members of the metadata quorum as the controller knows them, or null if it does not respond. */
  voters(): Promise<readonly Voter[] | null> {
    return this.#deps.routing.voters()
  }

  /**
   * Returns the `host:port` of a node's listener, or null if the node has not advertised one with that name.
   */
  addressOf(nodeId: NodeId, listener: string): string | null {
    const nodes = this.#deps.storage.nodes()
    const node = nodes.find(one => one.nodeId === nodeId)
    const address = node && clientAddressesOf(node, nodes).find(({ name }) => name === listener)
    return address === undefined ? null : `${hostSeen(address, 'localhost')}:${address.port}`
  }

  /** Returns a group's committed offset for each partition of a topic; null for a partition without one. */
  committed(groupId: string, topic: string): Promise<Done<{ readonly offsets: readonly (Offset | null)[] }>> {
    return this.#attempt('committed', async () => {
      const refusal = this.refusal(accessRules.offsetFetch, groupId)
      if (refusal !== null) return refusal
      const found = this.#topic(topicRules.describe, topic)
      if (found.error !== 'NONE') return found
      const { error, offsets } = await committedOffsets(this.#authorizedContext(), groupId, found.topic)
      return error === 'NONE' ? { error, offsets } : refuse(error, groupId)
    })
  }

  /**
   * Commits a group's offset for one partition without being a member. The offset is durable when the promise resolves.
   */
  commit(groupId: string, topic: string, partition: number, offset: Offset, metadata = ''): Promise<Done> {
    return this.#attempt('commit', async () => {
      const refusal = this.refusal(accessRules.offsetCommit, groupId)
      if (refusal !== null) return refusal
      const found = this.#topic(topicRules.read, topic)
      if (found.error !== 'NONE') return found
      const log = this.#partition(found.topic, partition)
      if ('error' in log) return log
      const error = await commitOffset(this.#authorizedContext(), groupId, found.topic, { partition, offset, metadata })
      return error === 'NONE' ? { error } : refuse(error, groupId)
    })
  }

  /**
   * Takes up to `count` records of a group for the text protocol from the group's coordinator, which holds the cursors. The caller
   * reports through `settled` whether the reply was delivered. Returns null on a standalone broker, where the text
   * service holds the cursors.
   */
  take(groupId: string, topic: Topic, wanted: TakeKind, count: number): Promise<readonly Taken[]> | null {
    const { cursors } = this.#deps.routing
    return cursors === null ? null : this.#take(cursors, groupId, topic, wanted, count)
  }

  async #take(
    cursors: NonNullable<Routing['cursors']>,
    groupId: string,
    topic: Topic,
    wanted: TakeKind,
    count: number,
  ): Promise<readonly Taken[]> {
    const refusal = this.refusal(accessRules.offsetCommit, groupId)
    if (refusal !== null) return [{ is: 'refused', refusal }]
    const found = this.#topic(topicRules.read, topic.name)
    if (found.error !== 'NONE') return [{ is: 'refused', refusal: found }]
    try {
      return await cursors.take(groupId, topic, wanted, count)
    } catch (error) {
      return [{ is: 'refused', refusal: this.#failed('take', error) }]
    }
  }

  /** How long a group without members keeps an offset after its commit, and the time by which that is counted. */
  offsetsRetention(): { readonly retentionMs: number; readonly nowMs: number } {
    return { retentionMs: this.#deps.configs.settings.offsetsRetentionMs, nowMs: this.#deps.clock.nowMs() }
  }

  /** Reports whether a group has members. If it does, only they may commit its offsets. */
  joined(groupId: string): Promise<Done<{ readonly isJoined: boolean }>> {
    return this.#attempt('joined', async () => {
      const refusal = this.refusal(accessRules.describeGroups, groupId)
      if (refusal !== null) return refusal
      const { error, members, state } = await describeGroup(this.#authorizedContext(), groupId)
      if (error !== 'NONE' && error !== 'GROUP_ID_NOT_FOUND') return refuse(error, groupId)
      return { error: 'NONE', isJoined: members.length > 0 || !(state === 'Empty' || state === 'Dead') }
    })
  }

  /**
   * Removes all members from all groups, as if they had left. The clients rejoin and resume from the committed offsets.
   * Used after the broker's state was restored, which invalidates the clients' in-memory positions.
   */
  dismissMembers(): Promise<Done> {
    return this.#attempt('dismissMembers', async () => {
      const { groups, access } = this.#deps
      if (!access.check(this.#principal, accessRules.listGroups, clusterResource)) {
        return refuse(accessRules.listGroups.refusal, clusterResource)
      }
      const { error, groups: listed } = await groups.list()
      if (error !== 'NONE') return refuse(error, 'groups')
      for (const { groupId } of listed) await groups.dismissMembers(groupId)
      return { error: 'NONE' }
    })
  }

  #append(topic: Topic, partition: PartitionApi, records: readonly NewRecord[], keepsTrying?: () => boolean) {
    const nowMs = this.#deps.clock.nowMs()
    const dated = records.map(record => ({ ...record, timestampMs: record.timestampMs ?? nowMs }))
    return this.#deps.routing.append(topic, partition, dated, nowMs, false, keepsTrying)
  }

  #isKnown(topic: string): boolean {
    return this.#deps.storage.topicByName(topic) !== undefined
  }

  /**
   * A node can be sure that a topic does not exist only after catching up with the metadata. If that fails, this
   * returns a retriable error instead of "unknown topic".
   */
  async #refuseUnsure(topic: string): Promise<Refused | null> {
    return (await this.#deps.routing.isSureOf(topic)) ? null : unsure
  }

  #topic(rule: AccessRule, name: string): Done<{ readonly topic: Topic }> {
    const topic = findTopic({ principal: this.#principal, deps: this.#deps }, rule, false, name, '' as TopicId)
    if (typeof topic !== 'string') {
      const refusal = rule === accessRules.produce ? refuseTopic(topic) : null
      return refusal ?? { error: 'NONE', topic }
    }
    if (topic === rule.refusal) return this.#denied(rule, name)
    return topic === 'UNKNOWN_TOPIC_OR_PARTITION' ? unknownTopic(name) : refuse(topic, name)
  }

  #partition(topic: Topic, index: number): PartitionApi | Refused {
    const partition = topic.partitions[index]
    if (partition !== undefined) return partition
    const count = topic.partitions.length
    const which = count === 1 ? 'partition 0' : `partitions 0 to ${count - 1}`
    const error = 'UNKNOWN_TOPIC_OR_PARTITION'
    return { error, message: `The topic ${topic.name} has no partition ${index}; it has ${which}.` }
  }

  /** Builds the request context for calling a Kafka handler, with a placeholder connection. */
  #context(deps: BrokerDeps = this.#deps): RequestContext {
    const { clock } = this.#deps
    return {
      connection: {
        principal: this.#principal,
        clientHost: '',
        listener: '',
        advertised: { host: '', port: 0 },
        signal: never,
      },
      principal: this.#principal,
      clientId: null,
      // `handleHere` sets the version of each request.
      version: 0,
      deadlineMs: clock.monotonicMs() + timeoutMs,
      releases: [],
      deps,
    }
  }

  /**
   * Builds a context that skips ACL checks, here and on other nodes, for a request that the gateway has already
   * authorized.
   */
  #authorizedContext(): RequestContext {
    this.#authorizedParts ??= { ...this.#deps, access: allowAll }
    return this.#context(this.#authorizedParts)
  }

  /** Runs `work` and converts exceptions to refusals. `more` holds extra fields for such a refusal. */
  async #attempt<D extends { readonly error: KafkaErrorName }, More extends object = object>(
    what: string,
    work: () => Promise<D>,
    more?: More,
  ): Promise<D | (Refused & More)> {
    try {
      return await work()
    } catch (error) {
      return { ...this.#failed(what, error), ...(more as More) }
    }
  }

  #failed(what: string, error: unknown): Refused {
    return refusalUnlessFatal(error, what, this.#deps)
  }
}

const unsure: Refused = {
  error: 'LEADER_NOT_AVAILABLE',
  message: 'No majority of the nodes answers, and this one may not know all topics; try again.',
}
