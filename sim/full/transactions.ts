/**
 * Runs the transactional clients of `../transactions/` against whole nodes. They speak Kafka's protocol and discover
 * leaders and coordinators, and rediscover them after an error or a timeout.
 */
import type { Offset } from '../../src/base/ids.ts'
import { flattenRope, ropeOf } from '../../src/base/rope.ts'
import { retriable } from '../../src/broker/records/produce-order.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { formatError } from '../single/world.ts'
import { startClients } from '../transactions/clients.ts'
import type { ProducerIdentity, ProducerIdResponse, Server, TransactionEnv } from '../transactions/env.ts'
import { inputTopic, outputTopic, TransactionWorkload } from '../transactions/workload.ts'
import type { Feature, NodesCluster } from './cluster.ts'
import { ConnectedClient } from './connected-client.ts'
import { answerMs, groupKeys, KafkaClient, noAnswer, transactionKeys } from './kafka-client.ts'
import { drawTopicConfigs } from './topics.ts'

const quietLimitMs = 60_000
const healedLimitMs = 30_000
const readLimitMs = 120_000

export class Transactions implements Feature {
  readonly #cluster: NodesCluster
  readonly #workload: TransactionWorkload
  #isStopping = false

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
    const { prng } = cluster
    const { hasEverything = false, transactionTimeoutMs } = cluster.plan.wishes
    // kafkajs must get no error in planned moves, although its connections are older than the moves.
    const client = cluster.plan.wishes.isCalm === true ? new ConnectedClient(cluster, null) : new KafkaClient(cluster)
    const ground = groundAt(cluster, client, () => this.#isStopping || cluster.isBroken)
    const clientMix = hasEverything
      ? { producers: 2, loops: prng.between(0, 2), teams: 0, readers: 2, transactionsMax: 100, pauseMs: 250 }
      : {
          producers: prng.between(1, 3),
          loops: prng.between(0, 2),
          teams: prng.between(0, 2),
          readers: prng.between(1, 3),
          transactionsMax: prng.pick([50, 200]),
          pauseMs: prng.pick([10, 50]),
        }
    const timeoutMs = transactionTimeoutMs ?? prng.pick([1000, 5000, 60_000])
    const partitions = prng.pick([1, 2])
    this.#workload = new TransactionWorkload(ground, { ...clientMix, partitions, timeoutMs, segmentBytes: 1 << 20 })
    cluster.eventListeners.push((nodeId, event) => {
      if (event.event !== 'hanging transaction') return
      cluster.broken('sound transaction ended', `by node ${nodeId} in ${event.topic}, though nothing was lost`)
    })
    // No transaction is older than the run, so none may time out before the run has lasted `timeoutMs`.
    cluster.eventListeners.push((nodeId, event) => {
      if (event.event !== 'transaction' || event.news.of !== 'timed out' || ground.nowMs >= timeoutMs) return
      const what = `node ${nodeId} aborts a transaction of ${event.transactionalId} long before its ${timeoutMs} ms are over`
      cluster.broken('young transaction aborted', what)
    })
  }

  get oracle(): TransactionWorkload['oracle'] {
    return this.#workload.oracle
  }

  async begin(): Promise<void> {
    const cluster = this.#cluster
    for (const name of [inputTopic, outputTopic]) {
      const { hasEverything = false, hasRacks = false } = cluster.plan.wishes
      const configs = hasEverything || hasRacks ? drawTopicConfigs(cluster) : {}
      await cluster.createTopic(name, this.#workload.plan.partitions, configs)
    }
    startClients(this.#workload, client => cluster.spawn(client))
  }

  /** Stops the clients, and verifies the combined results of all transactions. */
  async finish(): Promise<void> {
    const cluster = this.#cluster
    const all = this.#workload
    this.#isStopping = true
    if (!(await cluster.until(() => !all.isBusy, quietLimitMs)) && !cluster.isBroken) {
      return cluster.broken('no answer', 'transactional clients do not come to rest')
    }
    const done = await cluster.complete(all.verify(healedLimitMs), readLimitMs)
    if (done?.value !== true && !cluster.isBroken) {
      cluster.broken('stuck', 'transactions cannot be looked at when all is well')
    }
  }
}

export function groundAt(cluster: NodesCluster, client: KafkaClient, isStopping: () => boolean): TransactionEnv {
  const { scheduler } = cluster
  const server = new KafkaServer(client)
  return {
    get isStopping() {
      return isStopping()
    },
    get nowMs() {
      return scheduler.nowMs
    },
    get wallMs() {
      return scheduler.wallMs
    },
    sleep: ms => cluster.sleep(ms),
    count: (what, by) => cluster.count(what, by),
    broken: (kind, text) => cluster.broken(kind, text),
    async ask(what, request) {
      try {
        return await cluster.unlessPaused(() => request(server))
      } catch (error) {
        if (error !== noAnswer) cluster.broken('rejected request', `${what}: ${formatError(error)}`)
        return null
      }
    },
  }
}

export class KafkaServer implements Server {
  readonly #client: KafkaClient

  constructor(client: KafkaClient) {
    this.#client = client
  }

  async init(transactionalId: string, timeoutMs: number): Promise<ProducerIdResponse> {
    const request = { transactionalId, transactionTimeoutMs: timeoutMs }
    const answer = await this.#client.coordinator(transactionKeys, transactionalId, apis.initProducerId, 4, request)
    return { ...answer, error: kafkaErrorName(answer.errorCode) }
  }

  async end({ transactionalId, self, version }: ProducerIdentity, committed: boolean): Promise<ProducerIdResponse> {
    const request = { transactionalId, ...self, committed }
    const answer = await this.#client.coordinator(
      transactionKeys,
      transactionalId,
      apis.endTxn,
      version === 2 ? 5 : 3,
      request,
    )
    return { ...answer, error: this.#checked('EndTxn', kafkaErrorName(answer.errorCode)) }
  }

  async add({ transactionalId, self }: ProducerIdentity, topic: string, partition: number): Promise<KafkaErrorName> {
    const answer = await this.#client.coordinator(transactionKeys, transactionalId, apis.addPartitionsToTxn, 3, {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: self.producerId,
      v3AndBelowProducerEpoch: self.producerEpoch,
      v3AndBelowTopics: [{ name: topic, partitions: [partition] }],
    })
    const code = answer.resultsByTopicV3AndBelow?.[0]?.resultsByPartition[0]?.partitionErrorCode ?? -1
    return this.#checked('AddPartitionsToTxn', kafkaErrorName(code))
  }

  async addOffsets({ transactionalId, self }: ProducerIdentity, groupId: string): Promise<KafkaErrorName> {
    const request = { transactionalId, ...self, groupId }
    const answer = await this.#client.coordinator(transactionKeys, transactionalId, apis.addOffsetsToTxn, 3, request)
    return kafkaErrorName(answer.errorCode)
  }

  async produce({ transactionalId, version }: ProducerIdentity, topic: string, partition: number, batch: Buffer) {
    const answer = await this.#client.leader(topic, partition, apis.produce, version === 2 ? 12 : 9, {
      transactionalId,
      acks: -1,
      timeoutMs: answerMs,
      topicData: [{ name: topic, partitionData: [{ index: partition, records: ropeOf(Buffer.from(batch)) }] }],
    })
    const error = this.#client.noting(topic, partition, answer.responses[0]?.partitionResponses[0]?.errorCode)
    return this.#checked(`${topic}-${partition}`, error)
  }

  /** Without faults, a producer must get no retriable error within a transaction. */
  #checked(what: string, error: KafkaErrorName): KafkaErrorName {
    const { cluster } = this.#client
    if (retriable.has(error) && cluster.plan.wishes.isCalm === true)
      cluster.broken('produce error', `${what} in a transaction: ${error}`)
    return error
  }

  async stage(
    { transactionalId, self, version }: ProducerIdentity,
    consumer: Parameters<Server['stage']>[1],
    offset: number,
  ) {
    const { group: groupId, partition: partitionIndex, member } = consumer
    const partitions = [{ partitionIndex, committedOffset: offset, committedMetadata: null }]
    const answer = await this.#client.coordinator(groupKeys, groupId, apis.txnOffsetCommit, version === 2 ? 5 : 3, {
      transactionalId,
      groupId,
      ...self,
      generationIdOrMemberEpoch: member.generation,
      memberId: member.memberId,
      topics: [{ name: inputTopic, partitions }],
    })
    return kafkaErrorName(answer.topics[0]?.partitions[0]?.errorCode ?? -1)
  }

  async join(groupId: string, sessionTimeoutMs: number) {
    const joined = await this.#client.coordinator(groupKeys, groupId, apis.joinGroup, 3, {
      groupId,
      sessionTimeoutMs,
      rebalanceTimeoutMs: 50,
      memberId: '',
      protocolType: 'stream',
      protocols: [{ name: 'all', metadata: Buffer.alloc(0) }],
    })
    const { memberId, generationId: generation } = joined
    const error = kafkaErrorName(joined.errorCode)
    if (error !== 'NONE') return { error, memberId, generation }
    const assignments = [{ memberId, assignment: Buffer.from('all') }]
    const request = { groupId, generationId: generation, memberId, assignments }
    const synced = await this.#client.coordinator(groupKeys, groupId, apis.syncGroup, 2, request)
    return { error: kafkaErrorName(synced.errorCode), memberId, generation }
  }

  async position(groupId: string, partition: number) {
    const topics = [{ name: inputTopic, partitionIndexes: [partition] }]
    const request = { groups: [{ groupId, topics }], requireStable: true }
    const [group] = (await this.#client.coordinator(groupKeys, groupId, apis.offsetFetch, 8, request)).groups ?? []
    const told = group?.topics[0]?.partitions[0]
    const errorCode = group?.errorCode || told?.errorCode || 0
    return {
      error: told === undefined && errorCode === 0 ? 'UNKNOWN_SERVER_ERROR' : kafkaErrorName(errorCode),
      offset: told?.committedOffset ?? -1,
    } as const
  }

  async read(topic: string, partition: number, from: number, bytesMax: number) {
    const wanted = { partition, fetchOffset: from as Offset, partitionMaxBytes: bytesMax }
    const answer = await this.#client.leader(topic, partition, apis.fetch, 11, {
      maxWaitMs: 0,
      minBytes: 0,
      maxBytes: bytesMax,
      isolationLevel: 1,
      topics: [{ topic, partitions: [wanted] }],
    })
    const told = answer.responses[0]?.partitions[0]
    const error = this.#client.noting(topic, partition, told?.errorCode ?? answer.errorCode)
    const bytes = flattenRope(told?.records ?? ropeOf())
    // A relay that has not heard from the leader reports its offsets as unknown, and consumers then fetch again.
    const { hasZones, hasOneAddress } = this.#client.cluster.plan.wishes
    const isUnknown =
      error === 'NONE' && bytes.length === 0 && told?.highWatermark === -1 && told.lastStableOffset === -1
    if (isUnknown && (hasZones || hasOneAddress)) throw noAnswer
    return {
      error,
      bytes,
      aborted: told?.abortedTransactions ?? [],
      lastStableOffset: told?.lastStableOffset ?? -1,
      highWatermark: told?.highWatermark ?? -1,
    }
  }
}
