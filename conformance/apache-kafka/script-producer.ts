/** A transactional producer in a script: each verb is one request, with the producer id, epoch and sequence numbers it has, or told otherwise. */
import { setTimeout as sleep } from 'node:timers/promises'
import { ropeOf } from '../../src/base/rope.ts'
import { apis, transactionApis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import type { KafkaClient } from '../../test/support/kafka-client.ts'
import { eventually } from '../../test/support/waiting.ts'
import type { PutForward } from './transaction-script.ts'

const SETTLED_MS = 20_000
const AGAIN_MS = 50
/** Kafka looks for transactions that have run out every 10 s. */
const EXPIRED_MS = 30_000

/** What a producer asks again after. */
const passing = [
  'CONCURRENT_TRANSACTIONS',
  'COORDINATOR_LOAD_IN_PROGRESS',
  'COORDINATOR_NOT_AVAILABLE',
  'NOT_COORDINATOR',
]

interface Parts {
  readonly name: string
  readonly client: KafkaClient
  readonly transactionalId: string
  readonly topic: string
  readonly group: string
  readonly numberOf: (producerId: number) => string
  readonly putForward: PutForward | null
}

export class ScriptProducer implements AsyncDisposable {
  readonly name: string
  readonly transactionalId: string
  readonly #deps: Parts
  #producerId = -1
  #epoch = -1
  /** By partition, for this epoch. */
  #sequences = new Map<number, number>()
  #written = 0

  constructor(parts: Parts) {
    this.#deps = parts
    this.name = parts.name
    this.transactionalId = parts.transactionalId
  }

  /** The first one makes a broker make `__transaction_state`. */
  async findCoordinator(): Promise<void> {
    await eventually(SETTLED_MS, 'that the transactional id has a coordinator', async () => {
      const { coordinators } = await this.#deps.client.call(apis.findCoordinator, 4, {
        keyType: 1,
        coordinatorKeys: [this.transactionalId],
      })
      if (coordinators[0]!.errorCode !== 0) return false
      const state = await this.#state()
      return state.errorCode === 0 || kafkaErrorName(state.errorCode) === 'TRANSACTIONAL_ID_NOT_FOUND'
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#deps.client[Symbol.asyncDispose]()
  }

  do(verb: string, words: readonly string[]): Promise<string> {
    const options = new Map(
      words.filter(word => word.includes('=')).map(word => word.split('=', 2) as [string, string]),
    )
    const plain = words.filter(word => !word.includes('='))
    const numbers = plain.map(Number)
    switch (verb) {
      case 'init':
        return this.#initUntil(Number(options.get('until') ?? 0), options)
      case 'add':
        return this.#add(numbers, options, false)
      case 'verify':
        return this.#add(numbers, options, true)
      case 'write':
        return this.#write(numbers[0]!, options)
      case 'group':
        return this.#addGroup(options)
      case 'offset':
        return this.#commitOffset(numbers[0]!, options)
      case 'end':
        return this.#end(plain[0] === 'commit', options)
      case 'marker':
        return this.#marker(numbers[0]!, plain[1] === 'commit', options)
      case 'state':
        return this.#shownState()
      case 'becomes':
        return this.#becomes(plain[0]!)
      default:
        throw new Error(`a script says ${this.name} ${verb}`)
    }
  }

  /** As often as it takes to get this epoch. */
  async #initUntil(epoch: number, options: Options): Promise<string> {
    let answer = await this.#init(options)
    if (epoch > 1) await this.#deps.putForward?.(this.transactionalId, this.#producerId, epoch - 1)
    while (this.#epoch < epoch && answer.startsWith('id ')) answer = await this.#init(options)
    return answer
  }

  /** As producers do: again, while the transaction before is being ended or the coordinator is not ready. */
  async #init(options: Options): Promise<string> {
    const untilMs = performance.now() + SETTLED_MS
    for (;;) {
      const answer = await this.#deps.client.call(apis.initProducerId, Number(options.get('version') ?? 5), {
        transactionalId: options.has('id') ? (options.get('id') === 'none' ? null : '') : this.transactionalId,
        transactionTimeoutMs: Number(options.get('timeout') ?? 60_000),
        ...(options.has('known') ? this.#identity(options) : {}),
      })
      const error = kafkaErrorName(answer.errorCode)
      if (passing.includes(error) && performance.now() < untilMs) {
        await sleep(AGAIN_MS)
        continue
      }
      return error === 'NONE' ? this.#goOn(answer) : error
    }
  }

  #goOn({ producerId, producerEpoch }: { readonly producerId: number; readonly producerEpoch: number }): string {
    if (producerId !== this.#producerId || producerEpoch !== this.#epoch) this.#sequences = new Map()
    this.#producerId = producerId
    this.#epoch = producerEpoch
    return `${this.#deps.numberOf(producerId)}, epoch ${producerEpoch}`
  }

  async #add(partitions: readonly number[], options: Options, verifyOnly: boolean): Promise<string> {
    const version = Number(options.get('version') ?? (verifyOnly ? 5 : 3))
    const { producerId, producerEpoch } = this.#identity(options)
    const topics = [{ name: options.get('topic') ?? this.#deps.topic, partitions }]
    const { transactionalId } = this
    const answer = await this.#deps.client.call(
      transactionApis.addPartitionsToTxn,
      version,
      version >= 4
        ? { transactions: [{ transactionalId, producerId, producerEpoch, verifyOnly, topics }] }
        : {
            v3AndBelowTransactionalId: transactionalId,
            v3AndBelowProducerId: producerId,
            v3AndBelowProducerEpoch: producerEpoch,
            v3AndBelowTopics: topics,
          },
    )
    if (answer.errorCode !== 0) return `all ${kafkaErrorName(answer.errorCode)}`
    const results = answer.resultsByTransaction[0]?.topicResults ?? answer.resultsByTopicV3AndBelow
    return results
      .flatMap(({ resultsByPartition }) => resultsByPartition)
      .sort((a, b) => a.partitionIndex - b.partitionIndex)
      .map(({ partitionIndex, partitionErrorCode }) => `${partitionIndex} ${kafkaErrorName(partitionErrorCode)}`)
      .join(', ')
  }

  async #write(partition: number, options: Options): Promise<string> {
    const count = Number(options.get('count') ?? 1)
    const next = this.#sequences.get(partition) ?? 0
    const baseSequence = next + Number(options.get('sequence') ?? 0)
    const transactional = options.get('batch') !== 'plain'
    const key = options.get('key') ?? null
    const values = Array.from({ length: count }, (_, i) => ({ key, value: `${this.name}${this.#written + i + 1}` }))
    const batch = buildBatch(values, {
      ...this.#identity(options),
      baseSequence,
      transactional,
      baseTimestamp: Date.now(),
    })
    const answer = await this.#deps.client.call(apis.produce, Number(options.get('version') ?? 11), {
      transactionalId: options.get('id') === 'none' ? null : this.transactionalId,
      acks: -1,
      timeoutMs: 10_000,
      topicData: [{ name: this.#deps.topic, partitionData: [{ index: partition, records: ropeOf(batch) }] }],
    })
    const { errorCode, baseOffset } = answer.responses[0]!.partitionResponses[0]!
    if (errorCode !== 0) return kafkaErrorName(errorCode)
    this.#sequences.set(partition, Math.max(next, baseSequence + count))
    this.#written += count
    return `offset ${baseOffset}`
  }

  async #addGroup(options: Options): Promise<string> {
    const { errorCode } = await this.#deps.client.call(
      transactionApis.addOffsetsToTxn,
      Number(options.get('version') ?? 3),
      {
        transactionalId: this.transactionalId,
        ...this.#identity(options),
        groupId: options.get('group') ?? this.#deps.group,
      },
    )
    return kafkaErrorName(errorCode)
  }

  async #commitOffset(committedOffset: number, options: Options): Promise<string> {
    const partition = { partitionIndex: 0, committedOffset, committedLeaderEpoch: -1, committedMetadata: '' }
    const { topics } = await this.#deps.client.call(
      transactionApis.txnOffsetCommit,
      Number(options.get('version') ?? 3),
      {
        transactionalId: this.transactionalId,
        ...this.#identity(options),
        groupId: this.#deps.group,
        generationIdOrMemberEpoch: Number(options.get('generation') ?? -1),
        memberId: options.get('member') ?? '',
        topics: [{ name: this.#deps.topic, partitions: [partition] }],
      },
    )
    return kafkaErrorName(topics[0]!.partitions[0]!.errorCode)
  }

  async #end(committed: boolean, options: Options): Promise<string> {
    const version = Number(options.get('version') ?? 3)
    const answer = await this.#deps.client.call(transactionApis.endTxn, version, {
      transactionalId: this.transactionalId,
      ...this.#identity(options),
      committed,
    })
    if (answer.errorCode !== 0) return kafkaErrorName(answer.errorCode)
    await eventually(SETTLED_MS, 'that the transaction has ended everywhere', async () => {
      const { transactionState } = await this.#state()
      return !transactionState.startsWith('Prepare')
    })
    return version >= 5 ? this.#goOn(answer) : 'NONE'
  }

  async #marker(partition: number, transactionResult: boolean, options: Options): Promise<string> {
    const { markers } = await this.#deps.client.call(
      transactionApis.writeTxnMarkers,
      Number(options.get('version') ?? 1),
      {
        markers: [
          {
            ...this.#identity(options),
            transactionResult,
            topics: [{ name: this.#deps.topic, partitionIndexes: [partition] }],
            coordinatorEpoch: Number(options.get('coordinator') ?? 0),
          },
        ],
      },
    )
    return kafkaErrorName(markers[0]!.topics[0]!.partitions[0]!.errorCode)
  }

  async #state() {
    const { transactionStates } = await this.#deps.client.call(transactionApis.describeTransactions, 0, {
      transactionalIds: [this.transactionalId],
    })
    return transactionStates[0]!
  }

  async #shownState(): Promise<string> {
    const state = await this.#state()
    if (state.errorCode !== 0) return kafkaErrorName(state.errorCode)
    const { transactionState, producerId, producerEpoch, transactionTimeoutMs, topics } = state
    const names = topics
      .map(
        ({ topic, partitions }) =>
          `${topic === this.#deps.topic ? 'topic' : topic} ${[...partitions].sort().join(' ')}`,
      )
      // Which partition of it a group belongs to depends on its name.
      .map(name => name.replace(/^__consumer_offsets .*/, '__consumer_offsets'))
      .sort()
    const head = `${transactionState}, ${this.#deps.numberOf(producerId)}, epoch ${producerEpoch}, ${transactionTimeoutMs} ms`
    return [head, ...names].join(', ')
  }

  /** Waits for a state that comes by itself. */
  async #becomes(wanted: string): Promise<string> {
    await eventually(EXPIRED_MS, `the state ${wanted}`, async () => (await this.#state()).transactionState === wanted)
    return this.#shownState()
  }

  /** `epoch=-1` and `producer=+1` count from its own. */
  #identity(options: Options): { readonly producerId: number; readonly producerEpoch: number } {
    return {
      producerId: this.#producerId + Number(options.get('producer') ?? 0),
      producerEpoch: this.#epoch + Number(options.get('epoch') ?? 0),
    }
  }
}

type Options = ReadonlyMap<string, string>
