/**
 * A producer with a transactional id, on the wire: by `transaction.version` 1 or 2, and as patient as a client has to be while brokers die.
 * It finds leaders and coordinators itself, repeats what was not answered, and says what it was told in the end.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { ropeOf } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { KafkaClient } from './kafka-client.ts'

/** No answer came. */
type Told = KafkaErrorName | 'closed'

const comeAgain: ReadonlySet<Told> = new Set([
  ...(['closed', 'CONCURRENT_TRANSACTIONS', 'REQUEST_TIMED_OUT', 'NOT_ENOUGH_REPLICAS'] as const),
  ...(['NOT_COORDINATOR', 'COORDINATOR_NOT_AVAILABLE', 'COORDINATOR_LOAD_IN_PROGRESS'] as const),
  ...(['NOT_LEADER_OR_FOLLOWER', 'LEADER_NOT_AVAILABLE', 'KAFKA_STORAGE_ERROR'] as const),
])
const waitMsMax = 30_000
const backoffMs = 20

export interface TransactionalProducerOptions {
  /** `host:port` of each broker, in order of their ids from 1 on. */
  readonly brokers: readonly string[]
  readonly transactionalId: string
  readonly topic: string
  readonly version: 1 | 2
  readonly timeoutMs: number
}

export class TransactionalProducer implements AsyncDisposable {
  readonly #options: TransactionalProducerOptions
  readonly #clients = new Map<number, KafkaClient>()
  #identity = { producerId: -1, producerEpoch: -1 }
  readonly #sequences = new Map<number, number>()
  #coordinator = 1
  #leaders: ReadonlyMap<number, number> = new Map()

  private constructor(options: TransactionalProducerOptions) {
    this.#options = options
  }

  static async open(options: TransactionalProducerOptions): Promise<TransactionalProducer> {
    const producer = new TransactionalProducer(options)
    const { transactionalId, timeoutMs: transactionTimeoutMs } = options
    await producer.#coordinated('init', async client => {
      const answer = await client.call(apis.initProducerId, 4, { transactionalId, transactionTimeoutMs })
      if (answer.errorCode === 0) producer.#become(answer)
      return kafkaErrorName(answer.errorCode)
    })
    return producer
  }

  /** Writes a record in the running transaction, which begins with the first. Throws when the transaction is lost. */
  async send(partition: number, value: string, baseTimestamp = Date.now()): Promise<void> {
    const { topic: name, transactionalId, version } = this.#options
    if (version === 1) await this.#add(partition)
    const baseSequence = this.#sequences.get(partition) ?? 0
    const options = { ...this.#identity, baseSequence, transactional: true, baseTimestamp }
    const batch = buildBatch([{ value }], options)
    await this.#patiently(
      'produce',
      async () => {
        const leader = this.#leaders.get(partition)
        if (leader === undefined) return 'LEADER_NOT_AVAILABLE'
        const partitionData = [{ index: partition, records: ropeOf(Buffer.from(batch)) }]
        const request = { transactionalId, acks: -1, timeoutMs: 3_000, topicData: [{ name, partitionData }] }
        const answer = await (await this.#client(leader)).call(apis.produce, version === 2 ? 12 : 9, request)
        return kafkaErrorName(answer.responses[0]!.partitionResponses[0]!.errorCode)
      },
      () => this.#findLeaders(),
    )
    this.#sequences.set(partition, baseSequence + 1)
  }

  async end(committed: boolean): Promise<void> {
    const { transactionalId, version } = this.#options
    const request = { transactionalId, ...this.#identity, committed }
    await this.#coordinated('end', async client => {
      const answer = await client.call(apis.endTxn, version === 2 ? 5 : 3, request)
      if (answer.errorCode === 0 && version === 2) this.#become(answer)
      return kafkaErrorName(answer.errorCode)
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clients.values()) await client[Symbol.asyncDispose]()
  }

  #become({ producerId, producerEpoch }: { readonly producerId: number; readonly producerEpoch: number }): void {
    this.#identity = { producerId, producerEpoch }
    this.#sequences.clear()
  }

  async #add(partition: number): Promise<void> {
    const { topic: name, transactionalId } = this.#options
    const { producerId, producerEpoch } = this.#identity
    const request = {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: producerId,
      v3AndBelowProducerEpoch: producerEpoch,
      v3AndBelowTopics: [{ name, partitions: [partition] }],
    }
    await this.#coordinated('add', async client => {
      const { resultsByTopicV3AndBelow } = await client.call(apis.addPartitionsToTxn, 3, request)
      return kafkaErrorName(resultsByTopicV3AndBelow[0]!.resultsByPartition[0]!.partitionErrorCode)
    })
  }

  #coordinated(what: string, ask: (client: KafkaClient) => Promise<KafkaErrorName>): Promise<void> {
    const again = () => this.#findCoordinator()
    return this.#patiently(what, async () => ask(await this.#client(this.#coordinator)), again)
  }

  async #patiently(what: string, ask: () => Promise<KafkaErrorName>, again: () => Promise<unknown>): Promise<void> {
    const untilMs = performance.now() + waitMsMax
    for (;;) {
      const told: Told = await ask().catch(() => 'closed')
      if (told === 'NONE') return
      if (!comeAgain.has(told) || performance.now() > untilMs) throw new Error(`${what}: ${told}`)
      await sleep(backoffMs)
      await again()
    }
  }

  async #findCoordinator(): Promise<void> {
    const request = { keyType: 1, coordinatorKeys: [this.#options.transactionalId] }
    for (const client of await this.#reachable()) {
      const found = await client.call(apis.findCoordinator, 4, request).catch(() => null)
      const [coordinator] = found?.coordinators ?? []
      if (coordinator?.errorCode === 0) this.#coordinator = coordinator.nodeId
      if (coordinator?.errorCode === 0) return
    }
  }

  async #findLeaders(): Promise<void> {
    for (const client of await this.#reachable()) {
      const answer = await client.call(apis.metadata, 9, { topics: [{ name: this.#options.topic }] }).catch(() => null)
      const partitions = answer?.topics[0]?.partitions ?? []
      const led = partitions.filter(({ leaderId }) => leaderId >= 0)
      if (led.length === 0) continue
      this.#leaders = new Map(led.map(({ partitionIndex, leaderId }) => [partitionIndex, leaderId]))
      return
    }
  }

  async #reachable(): Promise<readonly KafkaClient[]> {
    const all = await Promise.all(this.#options.brokers.map((_, i) => this.#client(i + 1).catch(() => null)))
    return all.filter(client => client !== null)
  }

  async #client(broker: number): Promise<KafkaClient> {
    const known = this.#clients.get(broker)
    if (known !== undefined && !known.isClosed) return known
    const [host = '', port] = this.#options.brokers[broker - 1]!.split(':')
    const client = await KafkaClient.connect(Number(port), host)
    this.#clients.set(broker, client)
    return client
  }
}
