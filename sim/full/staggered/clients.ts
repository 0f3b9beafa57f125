/** The clients of a cluster with staggered backups. They note each request in the history before they send it. */
import type { Offset, TopicId } from '../../../src/base/ids.ts'
import { flattenRope, ropeOf } from '../../../src/base/rope.ts'
import { operations, patternTypes, permissions, resourceTypes } from '../../../src/security/acl.ts'
import type { Gateway } from '../../../src/services/gateway/gateway.ts'
import { addAcls, deleteUser, listAcls, listUsers, removeAcls } from '../../../src/services/gateway/security-admin.ts'
import { apis } from '../../../src/wire/api-keys.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { committedValues, type Producer } from '../../transactions/records.ts'
import { groupKeys, KafkaClient, orNull, transactionKeys } from '../kafka-client.ts'
import { errorIn } from '../response-errors.ts'
import type { NodesRun } from '../run.ts'
import {
  BackupHistory,
  type Change,
  markOf,
  never,
  type PartitionHistory,
  type Transaction,
  type Write,
} from './history.ts'
import type { Shown } from './oracle.ts'

/** The topic in which the groups commit. Its records are written once, so that no committed offset falls back. */
export const consumedTopic = 'consumed'
export const consumedRecords = 20
const principal = 'User:simulated'
const keyCount = 12
const retryMs = 100
/** Longer than a run, so that only the clients and the restore end transactions. */
const transactionTimeoutMs = 900_000

export interface TransactionalProducer {
  readonly transactionalId: string
  /** With version 2, each transaction has its own epoch. */
  readonly version: 1 | 2
  self: Producer | null
  open: Transaction | null
  readonly sequences: Map<PartitionHistory, number>
}

export class BackupClients {
  readonly history = new BackupHistory()
  /** The last error of any request, for the message of a failure. */
  lastError = ''
  readonly #run: NodesRun
  readonly #client: KafkaClient
  #serial = 0

  constructor(run: NodesRun) {
    this.#run = run
    this.#client = new KafkaClient(run)
  }

  // ── topics and records

  async createTopic(name: string, partitions: number, replicationFactor: number, given: Record<string, string>) {
    const configs = Object.entries(given).map(([name, value]) => ({ name, value }))
    const topics = [{ name, numPartitions: partitions, replicationFactor, assignments: [], configs }]
    const { sentMs } = this.#request()
    const create = () => this.#client.call(this.#client.anyNode(), apis.createTopics, 7, { topics, timeoutMs: 3000 })
    let topicId: TopicId | undefined
    // A node that has not yet applied the topic's deletion reports that it exists.
    while (topicId === undefined) {
      await this.#insist(`create ${name}`, create, 'TOPIC_ALREADY_EXISTS')
      topicId = (await this.metadata()).get(`topic ${name}`) as TopicId | undefined
    }
    const change = { sentMs, acknowledgedMs: this.#run.scheduler.nowMs, value: topicId, transaction: null }
    note(this.history.metadata, `topic ${name}`, change)
    const isCompacted = given['cleanup.policy'] === 'compact'
    const retentionBytes = Number(given['retention.bytes'] ?? never)
    for (let index = 0; index < partitions; index++) {
      const partition = { topic: name, topicId, index, isCompacted, retentionBytes }
      this.history.partitions.push({ ...partition, writes: [], trims: [], deletedMs: never })
    }
  }

  async deleteTopic(name: string): Promise<void> {
    for (const partition of this.partitionsOf(name)) partition.deletedMs = this.#run.scheduler.nowMs
    await this.#change(`topic ${name}`, null, gateway => gateway.deleteTopic(name), 'UNKNOWN_TOPIC_OR_PARTITION')
  }

  partitionsOf(...topics: readonly string[]): PartitionHistory[] {
    return this.history.partitions.filter(({ topic, deletedMs }) => topics.includes(topic) && deletedMs === never)
  }

  /** Sends one batch once. Resolves to whether it was acknowledged. */
  async write(partition: PartitionHistory, count: number): Promise<boolean> {
    const { send, acknowledge } = this.#batch(partition, count, null)
    const response = await orNull(send())
    const isWritten = this.#errorOf('produce', response) === undefined
    if (isWritten && response !== null) acknowledge(response)
    return isWritten
  }

  async writeSurely(partition: PartitionHistory, count: number): Promise<void> {
    while (!(await this.write(partition, count))) await this.#run.sleep(retryMs)
  }

  #batch(partition: PartitionHistory, count: number, producer: TransactionalProducer | null) {
    const { prng, scheduler } = this.#run
    const drafts = Array.from({ length: count }, () => {
      const mark = markOf(++this.#serial)
      // Many keys are written once, so that every compacted segment has records that nothing replaces.
      const key = partition.isCompacted ? `key ${prng.chance(0.6) ? prng.between(0, keyCount) : -this.#serial}` : null
      return { mark, key, isTombstone: key !== null && prng.chance(0.25) }
    })
    const records = drafts.map(({ mark, key, isTombstone }) =>
      isTombstone ? { key, value: null, headers: [['mark', mark] as const] } : { key, value: mark },
    )
    const baseSequence = producer?.sequences.get(partition) ?? 0
    producer?.sequences.set(partition, baseSequence + count)
    const options = producer === null ? {} : { ...producer.self, baseSequence, transactional: true }
    const bytes = buildBatch(records, { ...options, baseTimestamp: Math.floor(scheduler.wallMs) })
    const transaction = producer?.open ?? null
    const writes = drafts.map(
      (draft, i): Write => ({
        ...draft,
        ...this.#request(),
        transaction,
        offset: null,
        batchBytes: i ? 0 : bytes.length,
      }),
    )
    partition.writes.push(...writes)
    const { topic, index } = partition
    const send = async () => {
      const response = await this.#client.leader(topic, index, apis.produce, producer?.version === 2 ? 12 : 9, {
        transactionalId: producer?.transactionalId ?? null,
        acks: -1,
        timeoutMs: 3000,
        topicData: [{ name: topic, partitionData: [{ index, records: ropeOf(Buffer.from(bytes)) }] }],
      })
      const { errorCode = -1, baseOffset = -1 } = response.responses[0]?.partitionResponses[0] ?? {}
      return { error: this.#client.noting(topic, index, errorCode), baseOffset }
    }
    const acknowledge = ({ baseOffset }: { readonly baseOffset: number }) => {
      for (const [i, write] of writes.entries())
        Object.assign(write, { offset: baseOffset + i, acknowledgedMs: scheduler.nowMs })
    }
    return { send, acknowledge }
  }

  async trim(partition: PartitionHistory, before: number): Promise<void> {
    const { topic, index } = partition
    const trim = { ...this.#request(), before }
    partition.trims.push(trim)
    const topics = [{ name: topic, partitions: [{ partitionIndex: index, offset: before as Offset }] }]
    await this.#insist('trim', () =>
      new KafkaClient(this.#run).leader(topic, index, apis.deleteRecords, 2, { topics, timeoutMs: 3000 }),
    )
    trim.acknowledgedMs = this.#run.scheduler.nowMs
  }

  /** Reads from the earliest offset with `read_committed`, until no transaction is open and the end is reached. */
  async read({ topic, index: partition }: PartitionHistory): Promise<Shown[]> {
    const shown: Shown[] = []
    const earliest = { name: topic, partitions: [{ partitionIndex: partition, timestamp: -2 }] }
    for (let from = -1; ; ) {
      const client = new KafkaClient(this.#run)
      if (from < 0) {
        const list = () =>
          new KafkaClient(this.#run).leader(topic, partition, apis.listOffsets, 7, {
            replicaId: -1,
            topics: [earliest],
          })
        from = (await this.#insist('list offsets', list)).topics[0]?.partitions[0]?.offset ?? -1
      }
      const topics = [{ topic, partitions: [{ partition, fetchOffset: from as Offset, partitionMaxBytes: 1 << 20 }] }]
      const request = { maxWaitMs: 500, minBytes: 1, maxBytes: 1 << 20, isolationLevel: 1, topics }
      const response = await orNull(client.leader(topic, partition, apis.fetch, 11, request))
      const error = this.#errorOf(`fetch at offset ${from}`, response)
      const fetched = response?.responses[0]?.partitions[0]
      if (error !== undefined || fetched === undefined) {
        // Retention may move the earliest offset.
        if (error === 'OFFSET_OUT_OF_RANGE') {
          from = -1
          shown.length = 0
        }
        await this.#run.sleep(retryMs)
        continue
      }
      const bytes = flattenRope(fetched.records ?? ropeOf())
      const { found, next } = committedValues(bytes, fetched.abortedTransactions ?? [], from)
      for (const { offset, value } of found) shown.push({ offset, mark: value === '' ? null : value })
      from = next
      if (from >= fetched.highWatermark) return shown
      this.lastError = `nothing at offset ${from}; last stable offset ${fetched.lastStableOffset}, end ${fetched.highWatermark}`
    }
  }

  // ── groups

  async commit(groupId: string): Promise<void> {
    const { change, topics } = this.#offsetCommit(groupId, null)
    const request = { groupId, memberId: '', topics }
    await this.#insist(`commit of ${groupId}`, () =>
      this.#coordinator(groupKeys, groupId, apis.offsetCommit, 8, request),
    )
    change.acknowledgedMs = this.#run.scheduler.nowMs
  }

  #offsetCommit(groupId: string, transaction: Transaction | null) {
    const committedOffset = this.#run.prng.between(0, consumedRecords) as Offset
    const committedMetadata = markOf(++this.#serial)
    const change = { ...this.#request(), value: `${committedOffset} ${committedMetadata}`, transaction }
    note(this.history.commits, groupId, change)
    const partitions = [{ partitionIndex: 0, committedOffset, committedMetadata }]
    return { change, topics: [{ name: consumedTopic, partitions }] }
  }

  /** Resolves to the group's offset and mark, once no transaction can change them. */
  async committed(groupId: string): Promise<string | null> {
    const groups = [{ groupId, topics: [{ name: consumedTopic, partitionIndexes: [0] }] }]
    const fetch = () => this.#coordinator(groupKeys, groupId, apis.offsetFetch, 8, { groups, requireStable: true })
    const found = (await this.#insist(`offsets of ${groupId}`, fetch)).groups?.[0]?.topics[0]?.partitions[0]
    return found === undefined || found.committedOffset < 0 ? null : `${found.committedOffset} ${found.metadata}`
  }

  // ── transactions

  /** Starts a new instance of the producer, which aborts the transaction that the previous one has left open. */
  async init(producer: TransactionalProducer): Promise<void> {
    const { transactionalId } = producer
    const request = { transactionalId, transactionTimeoutMs }
    const { producerId, producerEpoch } = await this.#insist(`init of ${transactionalId}`, () =>
      this.#coordinator(transactionKeys, transactionalId, apis.initProducerId, 4, request),
    )
    Object.assign(producer, { self: { producerId, producerEpoch }, open: null })
    producer.sequences.clear()
  }

  /** Adds records, and an offset of the group with the producer's name, to its open transaction or to a new one. */
  async transact(producer: TransactionalProducer, partitions: readonly PartitionHistory[]): Promise<void> {
    if (producer.self === null) await this.init(producer)
    const { transactionalId, version } = producer
    const self = producer.self as Producer
    producer.open ??= { transactionalId, end: null }
    for (const partition of partitions) {
      const add = () =>
        this.#coordinator(transactionKeys, transactionalId, apis.addPartitionsToTxn, 3, {
          v3AndBelowTransactionalId: transactionalId,
          v3AndBelowProducerId: self.producerId,
          v3AndBelowProducerEpoch: self.producerEpoch,
          v3AndBelowTopics: [{ name: partition.topic, partitions: [partition.index] }],
        })
      const errorOfAdd = async () => ({
        errorCode: (await add()).resultsByTopicV3AndBelow?.[0]?.resultsByPartition[0]?.partitionErrorCode ?? -1,
      })
      if (version === 1) await this.#insist('add a partition', errorOfAdd)
      const { send, acknowledge } = this.#batch(partition, this.#run.prng.between(1, 4), producer)
      acknowledge(await this.#insist(`produce of ${transactionalId}`, send))
    }
    const ids = { transactionalId, ...self, groupId: transactionalId }
    const addOffsets = () => this.#coordinator(transactionKeys, transactionalId, apis.addOffsetsToTxn, 3, ids)
    if (version === 1) await this.#insist('add offsets', addOffsets)
    const { change, topics } = this.#offsetCommit(transactionalId, producer.open)
    const request = { ...ids, generationIdOrMemberEpoch: -1, memberId: '', topics }
    await this.#insist(`offsets of ${transactionalId}`, () =>
      this.#coordinator(groupKeys, transactionalId, apis.txnOffsetCommit, version === 2 ? 5 : 3, request),
    )
    change.acknowledgedMs = this.#run.scheduler.nowMs
  }

  async end(producer: TransactionalProducer, isCommit: boolean): Promise<void> {
    const { transactionalId, version, open } = producer
    if (open === null) return
    open.end = { ...this.#request(), isCommit }
    const request = { transactionalId, ...(producer.self as Producer), committed: isCommit }
    const { producerId, producerEpoch } = await this.#insist(`end of ${transactionalId}`, () =>
      this.#coordinator(transactionKeys, transactionalId, apis.endTxn, version === 2 ? 5 : 3, request),
    )
    open.end.acknowledgedMs = this.#run.scheduler.nowMs
    producer.open = null
    if (version === 1) return
    producer.self = { producerId, producerEpoch }
    producer.sequences.clear()
  }

  // ── users and ACLs

  async setUser(name: string, exists: boolean): Promise<void> {
    if (!exists) return this.#change(`user ${name}`, null, gateway => deleteUser(gateway, name), 'RESOURCE_NOT_FOUND')
    const change = note(this.history.metadata, `user ${name}`, { ...this.#request(), value: name, transaction: null })
    const credential = { mechanism: 1, iterations: 4096, salt: Buffer.alloc(16), saltedPassword: Buffer.alloc(32) }
    const request = { deletions: [], upsertions: [{ name, ...credential }] }
    await this.#insist(`user ${name}`, () =>
      this.#client.call(this.#client.anyNode(), apis.alterUserScramCredentials, 0, request),
    )
    change.acknowledgedMs = this.#run.scheduler.nowMs
  }

  setAcl(name: string, exists: boolean): Promise<void> {
    const resource = { resourceType: resourceTypes.TOPIC, patternType: patternTypes.LITERAL, resourceName: name }
    const rule = { principal: `User:${name}`, host: '*', operation: operations.READ, permission: permissions.ALLOW }
    const change = (gateway: Gateway) => (exists ? addAcls : removeAcls)(gateway, [{ ...resource, ...rule }])
    return this.#change(`ACL ${name}`, exists ? name : null, change)
  }

  /** The users, ACLs and topics, with the keys and values of `BackupHistory.metadata`. */
  async metadata(): Promise<Map<string, string>> {
    const list = async (gateway: Gateway) => {
      const users = await listUsers(gateway)
      const acls = await listAcls(gateway)
      if (users.error !== 'NONE' || acls.error !== 'NONE') return { error: errorIn([users, acls]) }
      const found = new Map([
        ...users.users.map(({ name }) => [`user ${name}`, name] as const),
        ...acls.acls.map(({ resourceName: name }) => [`ACL ${name}`, name] as const),
        ...gateway.topics().map(({ name, id }) => [`topic ${name}`, id] as const),
      ])
      return { found }
    }
    const visit = () =>
      this.#client.visit(this.#client.anyNode(), 'list', async (broker, { engine }) =>
        (await engine?.catchUp()) ? list(broker.gateway(principal)) : { error: 'not caught up' },
      )
    return ((await this.#insist('list the metadata', visit)) as { found: Map<string, string> }).found
  }

  async #change(key: string, value: string | null, call: (gateway: Gateway) => Promise<unknown>, harmless?: string) {
    const change = note(this.history.metadata, key, { ...this.#request(), value, transaction: null })
    const visit = () =>
      this.#client.visit(this.#client.anyNode(), key, async (broker, { engine }) =>
        // A node with old metadata would report that there is nothing to delete.
        (await engine?.catchUp()) ? call(broker.gateway(principal)) : { error: 'not caught up' },
      )
    await this.#insist(key, visit, harmless)
    change.acknowledgedMs = this.#run.scheduler.nowMs
  }

  // ── requests

  #request() {
    return { sentMs: this.#run.scheduler.nowMs, acknowledgedMs: never }
  }

  /** Finds the coordinator anew for each request. */
  readonly #coordinator: KafkaClient['coordinator'] = (...request) => new KafkaClient(this.#run).coordinator(...request)

  /** Retries without a limit. The scenario limits the time. */
  async #insist<T>(what: string, request: () => Promise<T>, harmless?: string): Promise<T> {
    for (; ; await this.#run.sleep(retryMs)) {
      const response = await orNull(request())
      const error = this.#errorOf(what, response)
      if (error === undefined || error === harmless) return response as T
    }
  }

  #errorOf(what: string, response: unknown): string | undefined {
    const error = response === null ? 'no leader, coordinator or response' : errorIn(response)
    if (error !== undefined) this.lastError = `${what}: ${error}`
    return error
  }
}

function note(changes: Map<string, Change[]>, key: string, change: Change): Change {
  changes.set(key, [...(changes.get(key) ?? []), change])
  return change
}
