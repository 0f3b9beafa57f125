/**
 * What doors other than Kafka's ask of the broker: the text protocol, HTTP, a program that has the broker inside. One place,
 * over the same parts and rules as the handlers of Kafka's requests, so that no door knows more or may more than another.
 *
 * Outcomes are values: NONE, or Kafka's own name of what went wrong with a sentence. A rejection is a broken invariant or a
 * broken disk: the process stops.
 */
import { TidelogError } from '../../base/errors.ts'
import type { NodeId, Offset, TopicId } from '../../base/ids.ts'
import { partitionOfKey } from '../../base/murmur2.ts'
import { clientAddressesOf, hostSeen } from '../../cluster/metadata.ts'
import { isFatal, isUndecided, isWorthARetry } from '../../engine/api/faults.ts'
import type { PartitionStore, Topic } from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { ScanJob, Scanned, ScanRefused } from '../../io/record-scan.ts'
import type { QuotaKey } from '../../security/quota.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import { type AccessRule, accessRules, allowAll, clusterResource, topicRules } from '../access/api-permissions.ts'
import type { Queues } from '../queues/api.ts'
import type { NodeQueues } from '../queues/node-queues.ts'
import { refuseTopic } from '../records/append.ts'
import { decodeRecords } from '../records/decode-records.ts'
import type { Found } from '../records/fetch-read.ts'
import type { BrokerParts, RequestContext } from '../request/context.ts'
import { findTopic } from '../request/find-partition.ts'
import { type AddedRecord, type AddedRecords, addRecords } from './add-records.ts'
import { describeGroup } from './group-view.ts'
import type { PartitionView } from './leader-offsets.ts'
import type { NewRecord, Produced } from './new-records.ts'
import { commitOffset, committedOffsets, marksOf, offsetAt } from './offsets.ts'
import { type Done, denied, type Refused, refuse, sentenceOf, unknownTopic } from './outcomes.ts'
import { delayConfig, type QueueSettings, setUpQueue } from './queue-setup.ts'
import { timeoutMs } from './requests.ts'
import type { FoundOffset, Marks, OffsetQuery, Routing, Voter } from './routing.ts'
import type { Taken, Wanted } from './take-messages.ts'
import { createTopic, deleteTopic, type NewTopic } from './topics.ts'

export interface DoorParts extends BrokerParts {
  /** The second name of the client's certificate, for quotas: see `Identity`. */
  readonly alias?: string | undefined
  readonly compute: Compute
  readonly routing: Routing
  readonly nodeQueues: Pick<NodeQueues, 'serviceFor'>
  /** Told of what went wrong in a request; the caller gets UNKNOWN_SERVER_ERROR. */
  readonly onFault: (error: unknown, what: string) => void
  readonly onFatal: (error: unknown) => void
}

export interface ReadAsk {
  readonly topic: string
  readonly partition: number
  readonly from: Offset
  /** Of batches as they are stored; at least one comes back, however large. 1 MiB when left out. */
  readonly bytesMax?: number
  readonly recordsMax?: number
  /** How long to wait when there is nothing yet. 0 when left out. */
  readonly waitMs?: number
  /** Records of transactions only when these are committed; up to the first that is open. */
  readonly isCommitted?: boolean
  readonly signal?: AbortSignal
}

export interface ReadRecords {
  readonly records: readonly KafkaRecord[]
  /** Where the next read goes on: behind the last record, or further where there are none. */
  readonly next: Offset
  readonly highWatermark: Offset
  readonly logStartOffset: Offset
}

/** CORRUPT_MESSAGE says where reading can go on behind what cannot be read; null where nobody knows. */
export type ReadDone = ({ readonly error: 'NONE' } & ReadRecords) | (Refused & { readonly next: Offset | null })

/** Those that hold for all doors together. */
export type SharedQuota = Extract<QuotaKey, 'producer_byte_rate' | 'consumer_byte_rate' | 'request_percentage'>

const bytesMaxDefault = 1 << 20
/** How long a read waits for records that the object store has not given yet. */
const lateMsMax = 10_000
const lateAgainMs = 5
const registered = { 'tidelog.segment.writer': 'rotate', 'tidelog.segment.records': '1000000' }
/** Topics whose turn is remembered; beyond that turns begin anew. */
const turnsMax = 10_000
const never = new AbortController().signal

export class Door {
  readonly #parts: DoorParts
  readonly #principal: string
  /** Of each topic, the partition that got the last records without a key. */
  readonly #turns = new Map<TopicId, number>()
  #queues: Queues | null = null
  #authorizedParts: BrokerParts | null = null

  constructor(parts: DoorParts, principal: string) {
    this.#parts = parts
    this.#principal = principal
  }

  principal(): string {
    return this.#principal
  }

  /** Queues, under this caller's ACLs and quotas. */
  get queues(): Queues {
    this.#queues ??= this.#parts.nodeQueues.serviceFor({
      refusal: (rule, name) => this.refusal(rule, name),
      topic: async (rule, name) =>
        (this.#isKnown(name) ? null : await this.#refuseUnsure(name)) ?? this.#topic(rule, name),
      consumed: bytes => this.charge('consumer_byte_rate', bytes),
    })
    return this.#queues
  }

  /** Notes bytes that were sent here or given out, or ms of the event loop, where the client has a quota. */
  charge(quota: SharedQuota, amount: number): void {
    const { quotas = null } = this.#parts
    if (quotas?.isOn === true) quotas.charge(quota, this.#client, amount)
  }

  /** Charges for the event loop what work takes until its first wait; what comes after that is little. */
  timed<T>(work: () => T): T {
    const { clock } = this.#parts
    const beganMs = clock.monotonicMs()
    const result = work()
    this.charge('request_percentage', clock.monotonicMs() - beganMs)
    return result
  }

  /**
   * For how long the client has to wait who used more than his quotas, by whatever door; `charged` are those that his request counts for. Others
   * may go by the same name, and he need not wait for what they do.
   */
  owedMs(charged: readonly SharedQuota[]): number {
    const { quotas = null } = this.#parts
    return quotas?.isOn === true ? Math.max(...charged.map(quota => quotas.owedMs(quota, this.#client))) : 0
  }

  /** Resolves when he may go on; null: at once. */
  quiet(charged: readonly SharedQuota[]): Promise<void> | null {
    const waitMs = this.owedMs(charged)
    return waitMs > 0 ? sleep(this.#parts.clock, waitMs) : null
  }

  get #client() {
    return { principal: this.#principal, alias: this.#parts.alias, clientId: '' }
  }

  /** What the principal is told who may not do this; null when he may. */
  refusal(rule: AccessRule, name: string): Refused | null {
    return this.#parts.access.check(this.#principal, rule, name) ? null : denied(rule, name)
  }

  /** The topic takes requests when this resolves. */
  createTopic(
    name: string,
    { partitions = -1, configs = {} }: NewTopic = {},
  ): Promise<Done<{ readonly topic: Topic }>> {
    return this.#attempt('createTopic', async () => {
      const entries = Object.entries(configs).map(([name, value]) => ({ name, value }))
      const created = await createTopic(this.#context(), { name, partitions, configs: entries })
      if (created.error !== 'NONE') return created
      const topic = this.#parts.storage.topicByName(name)
      return topic === undefined ? unknownTopic(name) : { error: 'NONE', topic }
    })
  }

  /**
   * Makes a topic as `REGISTER` does: one partition, with delays, and in a cluster its writers take turns, in segments that are not too long for
   * that. What the broker is given goes before.
   */
  registerTopic(name: string): Promise<Done<{ readonly topic: Topic }>> {
    const { storage, configs } = this.#parts
    const isCluster = storage.nodes().length > 1
    const wanted = isCluster ? Object.entries(registered).filter(([config]) => !configs.given.has(config)) : []
    return this.createTopic(name, { partitions: 1, configs: { ...Object.fromEntries(wanted), [delayConfig]: 'true' } })
  }

  /** Creates what a queue lacks, and stores the settings of its group that differ. */
  setUpQueue(groupId: string, topic: string, settings: QueueSettings): Promise<Done> {
    return this.#attempt('setUpQueue', () => setUpQueue(this, this.#context(), { groupId, topic, settings }))
  }

  /** Runs work that calls Kafka's handlers, under this caller's ACLs and quotas. A fault becomes a refusal. */
  withContext<D extends { readonly error: KafkaErrorName }>(
    what: string,
    work: (context: RequestContext) => Promise<D>,
  ): Promise<D | Refused> {
    return this.#attempt(what, () => work(this.#context()))
  }

  /** Refuses the id of a group that is not a share group, and fails if that is unknown. Only who may describe the group is told. */
  checkQueueGroup(groupId: string): Promise<Done> {
    return this.#attempt<Done>('checkQueueGroup', async () => {
      if (this.refusal(accessRules.describeGroups, groupId) !== null) return { error: 'NONE' }
      const { error, type = 'classic' } = await describeGroup(this.#authorizedContext(), groupId)
      if (error !== 'NONE' && error !== 'GROUP_ID_NOT_FOUND') return refuse(error, groupId)
      if (error !== 'NONE' || type === 'share') return { error: 'NONE' }
      const kind = type === 'classic' ? 'classic consumer' : type
      const message = `${groupId} is a ${kind} group, not a queue. Give the queue another group.`
      return { error: 'GROUP_ID_NOT_FOUND', message }
    })
  }

  /** The topic is gone when this resolves, and with it what groups had committed of it. */
  deleteTopic(name: string): Promise<Done> {
    return this.#attempt('deleteTopic', async () => {
      const removed = await deleteTopic(this.#context(), name)
      const error = kafkaErrorName(removed?.errorCode ?? -1)
      return error === 'NONE' ? { error } : { error, message: removed?.errorMessage ?? sentenceOf(error, name) }
    })
  }

  /** As `topic`, for one that another node may just have made. */
  async find(name: string): Promise<Done<{ readonly topic: Topic }>> {
    return (await this.#refuseUnsure(name)) ?? this.topic(name)
  }

  /** A topic that the principal may see. */
  topic(name: string): Done<{ readonly topic: Topic }> {
    return this.#topic(accessRules.metadata, name)
  }

  /** All that the principal may see, in order of name. */
  topics(): readonly Topic[] {
    const { storage, access } = this.#parts
    return storage.topics().filter(({ name }) => access.check(this.#principal, accessRules.metadata, name))
  }

  /**
   * Where a record with that key belongs, as Kafka's clients choose by default; without one, the topic's partitions in turn.
   */
  partitionFor(topic: Topic, key: Buffer | null): number {
    const count = topic.partitions.length
    if (key !== null) return partitionOfKey(key, count)
    if (this.#turns.size >= turnsMax) this.#turns.clear()
    const turn = ((this.#turns.get(topic.id) ?? -1) + 1) % count
    this.#turns.set(topic.id, turn)
    return turn
  }

  /**
   * Appends records, all or none of them, in one batch; durable when it resolves. They go to one partition: to `partition`, or
   * with null to where the first record's key belongs. Offsets follow the order of the calls.
   */
  produce(topic: string, partition: number | null, records: readonly NewRecord[]): Promise<Done<Produced>> {
    return this.#attempt('produce', async () => {
      const refusal = this.#isKnown(topic) ? null : await this.#refuseUnsure(topic)
      if (refusal !== null) return refusal
      const found = this.#topic(accessRules.produce, topic)
      if (found.error !== 'NONE') return found
      const index = partition ?? this.partitionFor(found.topic, records[0]?.key ?? null)
      const store = this.#partition(found.topic, index)
      if ('error' in store) return store
      if (records.length === 0) return { error: 'INVALID_RECORD', message: 'There is no record to append.' }
      const outcome = await this.#append(found.topic, store, records)
      if (outcome.error !== 'NONE') return { error: outcome.error, message: outcome.message }
      const { baseOffset, logAppendTimeMs } = outcome
      return { error: 'NONE', partition: index, baseOffset, logAppendTimeMs }
    })
  }

  /** Appends records to the partitions that they belong to, with their delays; see `add-records.ts`. */
  async addRecords(topic: string, records: readonly AddedRecord[]): Promise<AddedRecords> {
    // One rule for known and unknown topics, so that a refusal does not show which of them exist.
    const find = () => this.#topic(accessRules.produce, topic)
    const found = this.#isKnown(topic)
      ? find()
      : await this.#attempt('produce', async () => (await this.#refuseUnsure(topic)) ?? find())
    if (found.error !== 'NONE') return { places: [], refusal: found }
    return addRecords(this, found.topic, records, this.#parts.clock.nowMs())
  }

  /** Records from an offset on; when there are none yet, those that come within `waitMs`, or none. */
  read(ask: ReadAsk): Promise<ReadDone> {
    return this.#attempt<ReadDone, { next: null }>(
      'read',
      async () => {
        const { topic, partition } = ask
        const refusal = this.#isKnown(topic) ? null : await this.#refuseUnsure(topic)
        if (refusal !== null) return { ...refusal, next: null }
        const found = this.#topic(accessRules.fetch, topic)
        if (found.error !== 'NONE') return { ...found, next: null }
        const store = this.#partition(found.topic, partition)
        return 'error' in store ? { ...store, next: null } : this.#read(found.topic, store, ask)
      },
      { next: null },
    )
  }

  /** As `read`, but the batches as they are stored. The caller releases them. */
  readBatches(ask: ReadAsk): Promise<Done<{ readonly found: Found }>> {
    return this.#attempt('read', async () => {
      const allowed = this.readable(ask.topic)
      if (allowed.error !== 'NONE') return allowed
      const store = this.#partition(allowed.topic, ask.partition)
      if ('error' in store) return store
      const found = await this.#find(allowed.topic, store, ask)
      return found.error === 'NONE' ? { error: 'NONE', found } : refuse(found.error, `${ask.topic}-${ask.partition}`)
    })
  }

  /** A topic whose records the principal may read. */
  readable(name: string): Done<{ readonly topic: Topic }> {
    return this.#topic(accessRules.fetch, name)
  }

  /** Selects records from batches that `readBatches` gave, off the event loop. */
  scanRecords(job: ScanJob): Promise<Done<{ readonly scanned: Scanned | ScanRefused }>> {
    return this.#attempt('scanRecords', async () => {
      const refusal = 'this broker does not scan records'
      return { error: 'NONE', scanned: (await this.#parts.compute.scanRecords?.(job)) ?? { refusal } }
    })
  }

  /**
   * The offset of the oldest record, the one behind the newest, or that of the first record at or after a time (ms since
   * 1970); null when no record is that late.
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
      const store = this.#partition(found.topic, partition)
      if ('error' in store) return store
      const { error, offset } = await this.#offsetAt(found.topic, store, at, isCommitted)
      return error === 'NONE' ? { error, offset } : refuse(error, `${topic}-${partition}`)
    })
  }

  async #offsetAt(
    topic: Topic,
    partition: PartitionStore,
    at: OffsetQuery,
    isCommitted: boolean,
  ): Promise<FoundOffset> {
    if (typeof at !== 'object') return offsetAt(this.#authorizedContext(), topic, partition, at, isCommitted)
    const near = await this.#parts.routing.offsetNear(topic, partition, at.nearMs)
    // The exact lookup does as well, and it follows a leader that has moved.
    return near ?? offsetAt(this.#authorizedContext(), topic, partition, at.nearMs)
  }

  /** Where a partition begins and ends, if this node leads it; else null, and `marks` asks who does. */
  marksHere(topic: Topic, partition: PartitionStore): Marks | null {
    return this.#parts.routing.leads(topic, partition.index) ? partition : null
  }

  marks(topic: Topic, partition: PartitionStore): Promise<Done<Marks>> {
    return this.#attempt<Done<Marks>>('marks', async () => {
      const { error, ...marks } = await marksOf(this.#authorizedContext(), topic, partition)
      return error === 'NONE' ? { error, ...marks } : refuse(error, `${topic.name}-${partition.index}`)
    })
  }

  /** A topic's partitions as their leaders know them, in order. */
  views(partitions: readonly PartitionStore[]): Promise<readonly PartitionView[]> {
    return this.#parts.routing.views(partitions)
  }

  /** The members of the metadata's Raft group, as its leader knows them; null where it does not answer. */
  voters(): Promise<readonly Voter[] | null> {
    return this.#parts.routing.voters()
  }

  /** Where that door of another node is reached, `host:port`; null where it has none, or never said. */
  addressOf(nodeId: NodeId, door: string): string | null {
    const nodes = this.#parts.storage.nodes()
    const node = nodes.find(one => one.nodeId === nodeId)
    const address = node && clientAddressesOf(node, nodes).find(({ name }) => name === door)
    return address === undefined ? null : `${hostSeen(address, 'localhost')}:${address.port}`
  }

  /** What a group has committed of each partition of a topic; null where it has nothing. */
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

  /** Moves a group's place in one partition, as somebody who is no member; durable when it resolves. */
  commit(groupId: string, topic: string, partition: number, offset: Offset, metadata = ''): Promise<Done> {
    return this.#attempt('commit', async () => {
      const refusal = this.refusal(accessRules.offsetCommit, groupId)
      if (refusal !== null) return refusal
      const found = this.#topic(topicRules.read, topic)
      if (found.error !== 'NONE') return found
      const store = this.#partition(found.topic, partition)
      if ('error' in store) return store
      const error = await commitOffset(this.#authorizedContext(), groupId, found.topic, { partition, offset, metadata })
      return error === 'NONE' ? { error } : refuse(error, groupId)
    })
  }

  /**
   * The next record of a group, from the node that has its cursors; `settled` says what became of the reply. Null for a node by
   * itself: there the text door has them.
   */
  take(groupId: string, topic: Topic, wanted: Wanted): Promise<Taken> | null {
    const { cursors } = this.#parts.routing
    return cursors === null ? null : this.#take(cursors, groupId, topic, wanted)
  }

  async #take(cursors: NonNullable<Routing['cursors']>, groupId: string, topic: Topic, wanted: Wanted): Promise<Taken> {
    const refusal = this.refusal(accessRules.offsetCommit, groupId)
    if (refusal !== null) return { is: 'refused', refusal }
    const found = this.#topic(topicRules.read, topic.name)
    if (found.error !== 'NONE') return { is: 'refused', refusal: found }
    try {
      return await cursors.take(groupId, topic, wanted)
    } catch (error) {
      return { is: 'refused', refusal: this.#failed('take', error) }
    }
  }

  /** Whether a group has members: then nobody else moves its places. */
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
   * Takes every member out of its group, as if it had left: clients join again, and go on at what is committed. For a state that
   * was put back, to which the positions that they have in mind do not belong.
   */
  dismissMembers(): Promise<Done> {
    return this.#attempt('dismissMembers', async () => {
      const { groups, access } = this.#parts
      if (!access.check(this.#principal, accessRules.listGroups, clusterResource)) {
        return refuse(accessRules.listGroups.refusal, clusterResource)
      }
      const { error, groups: listed } = await groups.list()
      if (error !== 'NONE') return refuse(error, 'groups')
      for (const { groupId } of listed) await groups.dismissMembers(groupId)
      return { error: 'NONE' }
    })
  }

  #append(topic: Topic, partition: PartitionStore, records: readonly NewRecord[]) {
    const nowMs = this.#parts.clock.nowMs()
    const dated = records.map(record => ({ ...record, timestampMs: record.timestampMs ?? nowMs }))
    return this.#parts.routing.append(topic, partition, dated, nowMs)
  }

  async #read(topic: Topic, partition: PartitionStore, ask: ReadAsk): Promise<ReadDone> {
    const found = await this.#find(topic, partition, ask)
    try {
      if (found.error !== 'NONE') {
        return { error: found.error, message: sentenceOf(found.error, `${ask.topic}-${ask.partition}`), next: null }
      }
      const { recordsMax = Number.POSITIVE_INFINITY } = ask
      const bounds = { recordsMax, bytesMax: this.#bytesMax(ask) }
      const { records, next, damage } = await decodeRecords(
        found.records,
        ask.from,
        this.#parts.compute,
        bounds,
        found.aborted,
      )
      if (damage !== null && records.length === 0) {
        const message = `The records at offset ${next} of ${ask.topic}-${ask.partition} do not decode: ${damage.why}.`
        return { error: 'CORRUPT_MESSAGE', message, next: damage.next }
      }
      const isNewest = this.#parts.routing.leads(topic, partition.index) && ask.isCommitted !== true
      const { highWatermark, logStartOffset } = isNewest ? partition : found
      return {
        error: 'NONE',
        records,
        next,
        highWatermark: highWatermark as Offset,
        logStartOffset: logStartOffset as Offset,
      }
    } finally {
      found.release?.()
    }
  }

  /** Who comes by this door takes nothing for the end: what the object store has not given yet is waited for, wherever that is read. */
  async #find(topic: Topic, partition: PartitionStore, ask: ReadAsk): Promise<Found> {
    const { clock, routing } = this.#parts
    const { from, waitMs = 0, isCommitted = false, signal = never } = ask
    const request = { from, bytesMax: this.#bytesMax(ask), waitMs, isCommitted, signal }
    const untilMs = clock.monotonicMs() + lateMsMax
    for (;;) {
      const found = await routing.read(topic, partition, request)
      const isLate = found.error === 'NONE' && found.records.length === 0 && ask.from < found.highWatermark
      if (!isLate || ask.signal?.aborted === true) return found
      if (clock.monotonicMs() >= untilMs) return { ...found, error: 'KAFKA_STORAGE_ERROR' }
      await sleep(clock, lateAgainMs)
    }
  }

  #isKnown(topic: string): boolean {
    return this.#parts.storage.topicByName(topic) !== undefined
  }

  /** Whether there is a topic, a node knows only when it has caught up: until then nobody is told that there is none. */
  async #refuseUnsure(topic: string): Promise<Refused | null> {
    return (await this.#parts.routing.isSureOf(topic)) ? null : unsure
  }

  #bytesMax({ bytesMax = bytesMaxDefault }: ReadAsk): number {
    return Math.min(bytesMax, this.#parts.configs.settings.fetchBytesMax)
  }

  #topic(rule: AccessRule, name: string): Done<{ readonly topic: Topic }> {
    const topic = findTopic({ principal: this.#principal, parts: this.#parts }, rule, false, name, '' as TopicId)
    if (typeof topic !== 'string') {
      const refusal = rule === accessRules.produce ? refuseTopic(topic) : null
      return refusal ?? { error: 'NONE', topic }
    }
    if (topic === rule.refusal) return denied(rule, name)
    return topic === 'UNKNOWN_TOPIC_OR_PARTITION' ? unknownTopic(name) : refuse(topic, name)
  }

  #partition(topic: Topic, index: number): PartitionStore | Refused {
    const partition = topic.partitions[index]
    if (partition !== undefined) return partition
    const count = topic.partitions.length
    const which = count === 1 ? 'partition 0' : `partitions 0 to ${count - 1}`
    const error = 'UNKNOWN_TOPIC_OR_PARTITION'
    return { error, message: `The topic ${topic.name} has no partition ${index}; it has ${which}.` }
  }

  /** What the handlers know of a request; nothing of it is on a connection. */
  #context(parts: BrokerParts = this.#parts): RequestContext {
    const { clock } = this.#parts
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
      parts,
    }
  }

  /** For a request that the gateway has authorized itself. No handler checks it again, whether on this node or on another. */
  #authorizedContext(): RequestContext {
    this.#authorizedParts ??= { ...this.#parts, access: allowAll, forwarder: this.#parts.routing.forwarder }
    return this.#context(this.#authorizedParts)
  }

  /** `more` is what a refusal has besides its error and sentence. */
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
    if (isFatal(error)) {
      this.#parts.onFatal(error)
      throw error
    }
    if (error instanceof TidelogError && error.code === 'CLOSED') {
      return { error: 'BROKER_NOT_AVAILABLE', message: 'The broker is stopping.' }
    }
    if (isUndecided(error)) return { error: 'REQUEST_TIMED_OUT', message: error.message }
    if (isWorthARetry(error)) {
      return { error: 'KAFKA_STORAGE_ERROR', message: 'The disk or the compute thread did not do this; try again.' }
    }
    this.#parts.onFault(error, what)
    return { error: 'UNKNOWN_SERVER_ERROR', message: `The request failed: ${what}.` }
  }
}

const unsure: Refused = {
  error: 'LEADER_NOT_AVAILABLE',
  message: 'No majority of the nodes answers, and this one may not know all topics; try again.',
}
