/**
 * Transactional clients at a cluster of whole nodes (`../transactions/`): they speak Kafka's protocol, find the leaders and coordinators
 * they need, and look for them anew when somebody else answers for these, or nobody.
 */
import type { Offset } from '../../base/ids.ts'
import type { Prng } from '../../base/prng.ts'
import { flattenRope, type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import { copyIn } from '../../node/links.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { inFull } from '../single/world.ts'
import { startClients } from '../transactions/clients.ts'
import type { Ground, Identified, Server, Who } from '../transactions/ground.ts'
import { inputTopic, outputTopic, TransactionWorkload } from '../transactions/workload.ts'
import type { Feature, NodesCluster } from './cluster.ts'
import { drawTopicConfigs } from './topics.ts'

/** What a client waits for an answer. */
const answerMs = 4_000
const quietLimitMs = 60_000
const healedLimitMs = 30_000
const readLimitMs = 120_000
const groupKeys = 0
const transactionKeys = 1

/** Thrown where a request gets no answer. */
const noAnswer = new Error('no answer')

export class Transactions implements Feature {
  readonly #cluster: NodesCluster
  readonly #workload: TransactionWorkload
  #isStopping = false

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
    const { prng } = cluster
    const { hasEverything = false, transactionTimeoutMs } = cluster.plan.wishes
    const ground = groundAt(cluster, () => this.#isStopping || cluster.isBroken)
    const crowd = hasEverything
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
    this.#workload = new TransactionWorkload(ground, { ...crowd, partitions, timeoutMs, segmentBytes: 1 << 20 })
    // No transaction is older than the run.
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

  /** What transactions have left is looked at as a whole. */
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

function groundAt(cluster: NodesCluster, isStopping: () => boolean): Ground {
  const { scheduler } = cluster
  const server = new KafkaServer(cluster)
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
        if (error !== noAnswer) cluster.broken('rejected request', `${what}: ${inFull(error)}`)
        return null
      }
    },
  }
}

class KafkaServer implements Server {
  readonly #cluster: NodesCluster
  readonly #latency: Prng
  /** Who answered for what, by the kind of key and the key, or by the partition. */
  readonly #known = new Map<string, number>()
  #correlation = 0

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
    this.#latency = cluster.prng.fork()
  }

  async init(transactionalId: string, timeoutMs: number): Promise<Identified> {
    const request = { transactionalId, transactionTimeoutMs: timeoutMs }
    const answer = await this.#coordinator(transactionKeys, transactionalId, apis.initProducerId, 4, request)
    return { ...answer, error: kafkaErrorName(answer.errorCode) }
  }

  async end({ transactionalId, self, version }: Who, committed: boolean): Promise<Identified> {
    const request = { transactionalId, ...self, committed }
    const answer = await this.#coordinator(
      transactionKeys,
      transactionalId,
      apis.endTxn,
      version === 2 ? 5 : 3,
      request,
    )
    return { ...answer, error: kafkaErrorName(answer.errorCode) }
  }

  async add({ transactionalId, self }: Who, topic: string, partition: number): Promise<KafkaErrorName> {
    const answer = await this.#coordinator(transactionKeys, transactionalId, apis.addPartitionsToTxn, 3, {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: self.producerId,
      v3AndBelowProducerEpoch: self.producerEpoch,
      v3AndBelowTopics: [{ name: topic, partitions: [partition] }],
    })
    return kafkaErrorName(answer.resultsByTopicV3AndBelow?.[0]?.resultsByPartition[0]?.partitionErrorCode ?? -1)
  }

  async addOffsets({ transactionalId, self }: Who, groupId: string): Promise<KafkaErrorName> {
    const request = { transactionalId, ...self, groupId }
    const answer = await this.#coordinator(transactionKeys, transactionalId, apis.addOffsetsToTxn, 3, request)
    return kafkaErrorName(answer.errorCode)
  }

  async produce({ transactionalId, version }: Who, topic: string, partition: number, batch: Buffer) {
    const answer = await this.#leader(topic, partition, apis.produce, version === 2 ? 12 : 9, {
      transactionalId,
      acks: -1,
      timeoutMs: answerMs,
      topicData: [{ name: topic, partitionData: [{ index: partition, records: ropeOf(Buffer.from(batch)) }] }],
    })
    return this.#noting(topic, partition, answer.responses[0]?.partitionResponses[0]?.errorCode)
  }

  async stage({ transactionalId, self, version }: Who, consumer: Parameters<Server['stage']>[1], offset: number) {
    const { group: groupId, partition: partitionIndex, member } = consumer
    const partitions = [{ partitionIndex, committedOffset: offset, committedMetadata: null }]
    const answer = await this.#coordinator(groupKeys, groupId, apis.txnOffsetCommit, version === 2 ? 5 : 3, {
      transactionalId,
      groupId,
      ...self,
      generationId: member.generation,
      memberId: member.memberId,
      topics: [{ name: inputTopic, partitions }],
    })
    return kafkaErrorName(answer.topics[0]?.partitions[0]?.errorCode ?? -1)
  }

  async join(groupId: string, sessionTimeoutMs: number) {
    const joined = await this.#coordinator(groupKeys, groupId, apis.joinGroup, 3, {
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
    const synced = await this.#coordinator(groupKeys, groupId, apis.syncGroup, 2, request)
    return { error: kafkaErrorName(synced.errorCode), memberId, generation }
  }

  async position(groupId: string, partition: number) {
    const topics = [{ name: inputTopic, partitionIndexes: [partition] }]
    const request = { groups: [{ groupId, topics }], requireStable: true }
    const [group] = (await this.#coordinator(groupKeys, groupId, apis.offsetFetch, 8, request)).groups ?? []
    const told = group?.topics[0]?.partitions[0]
    const errorCode = group?.errorCode || told?.errorCode || 0
    return {
      error: told === undefined && errorCode === 0 ? 'UNKNOWN_SERVER_ERROR' : kafkaErrorName(errorCode),
      offset: told?.committedOffset ?? -1,
    } as const
  }

  async read(topic: string, partition: number, from: number, bytesMax: number) {
    const wanted = { partition, fetchOffset: from as Offset, partitionMaxBytes: bytesMax }
    const answer = await this.#leader(topic, partition, apis.fetch, 11, {
      maxWaitMs: 0,
      minBytes: 0,
      maxBytes: bytesMax,
      isolationLevel: 1,
      topics: [{ topic, partitions: [wanted] }],
    })
    const told = answer.responses[0]?.partitions[0]
    const error = this.#noting(topic, partition, told?.errorCode ?? answer.errorCode)
    return {
      error,
      bytes: flattenRope(told?.records ?? ropeOf()),
      aborted: told?.abortedTransactions ?? [],
      lastStableOffset: told?.lastStableOffset ?? -1,
      highWatermark: told?.highWatermark ?? -1,
    }
  }

  #noting(topic: string, partition: number, errorCode = -1): KafkaErrorName {
    const error = kafkaErrorName(errorCode)
    if (error !== 'NONE') this.#known.delete(`${topic}-${partition}`)
    return error
  }

  async #coordinator<A extends Api>(
    keyType: number,
    key: string,
    api: A,
    version: number,
    body: Draft<A['request']>,
  ): Promise<Body<A['response']>> {
    const name = `${keyType} ${key}`
    const known = this.#known.get(name) ?? (await this.#findCoordinator(keyType, key))
    this.#known.set(name, known)
    // The next request looks for it again now and then, as after any error.
    if (this.#latency.chance(0.2)) this.#known.delete(name)
    try {
      return await this.#call(known, api, version, body)
    } catch (error) {
      this.#known.delete(name)
      throw error
    }
  }

  async #findCoordinator(keyType: number, key: string): Promise<number> {
    const answer = await this.#call(this.#anyNode(), apis.findCoordinator, 4, { keyType, coordinatorKeys: [key] })
    const found = answer.coordinators?.[0]
    if (found === undefined || found.errorCode !== 0) {
      this.#cluster.count(`find coordinator: ${kafkaErrorName(found?.errorCode ?? -1)}`)
      throw noAnswer
    }
    return found.nodeId
  }

  async #leader<A extends Api>(topic: string, partition: number, api: A, version: number, body: Draft<A['request']>) {
    const name = `${topic}-${partition}`
    const known = this.#known.get(name) ?? (await this.#findLeader(topic, partition))
    this.#known.set(name, known)
    try {
      return await this.#call(known, api, version, body)
    } catch (error) {
      this.#known.delete(name)
      throw error
    }
  }

  async #findLeader(topic: string, partition: number): Promise<number> {
    const request = { topics: [{ name: topic }], allowAutoTopicCreation: false }
    const answer = await this.#call(this.#anyNode(), apis.metadata, 9, request)
    const found = answer.topics[0]?.partitions.find(one => one.partitionIndex === partition)
    if (found === undefined || found.leaderId < 0) throw noAnswer
    return found.leaderId
  }

  #anyNode(): number {
    return this.#latency.pick([...this.#cluster.machines.keys()])
  }

  /** A request and its answer cross a network that loses either now and then; a node that ended answers nothing. */
  #call<A extends Api>(node: number, api: A, version: number, body: Draft<A['request']>): Promise<Body<A['response']>> {
    const { scheduler, machines, memory } = this.#cluster
    return new Promise((resolve, reject) => {
      scheduler.after(answerMs, () => reject(noAnswer))
      scheduler.after(this.#latencyMs(), () => {
        const life = machines.get(node)?.life ?? null
        // The connection is refused.
        if (life?.isServing !== true || life.broker === null) return reject(noAnswer)
        const whole = encodeRequest(api, version, { correlationId: ++this.#correlation, clientId: 'simulated' }, body)
        const frame = copyIn(memory, sliceRope(whole, frameLengthBytes, whole.length))
        life.broker.handle(frame, life.connection).then(
          answer => {
            if (life.isOver || answer === null || this.#latency.chance(0.002)) return
            const decoded = decodeResponse(api, version, copyOf(answer)).body
            answer.release?.()
            scheduler.after(this.#latencyMs(), () => resolve(decoded))
          },
          error => {
            // One that stops in order closes the connection.
            if (life.isServing) this.#cluster.broken('request failed', `${api.name} at node ${node}: ${inFull(error)}`)
          },
        )
      })
    })
  }

  #latencyMs(): number {
    return 0.1 - Math.log(1 - this.#latency.float()) * 0.4
  }
}

function copyOf(answer: Rope): Rope {
  return ropeOf(Buffer.concat(answer.chunks as Buffer[], answer.length).subarray(frameLengthBytes))
}
