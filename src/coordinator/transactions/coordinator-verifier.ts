/**
 * Verifies with the transaction coordinator that partitions belong to a transaction, or adds them. Checks are batched
 * by producer: while one request is in flight, further partitions are collected for the next.
 */
import type { NodeId } from '../../base/ids.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { Clock } from '../../io/clock.ts'
import { transactionApis } from '../../wire/api-keys.ts'
import { coordinatorMoved, type KafkaErrorName, kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { TransactionCoordinator } from './coordinator.ts'
import type { AddPartitionsRequest, TopicPartition } from './requests.ts'
import type { TransactionVerifier, VerificationRequest } from './verifier.ts'

export interface CoordinatorVerifierDeps {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly transactions: Pick<TransactionCoordinator, 'coordinatorOf' | 'addPartitions'>
  /** Null on a standalone broker. */
  readonly forwarder: Pick<RequestForwarder, 'ask' | 'isStandalone'>
}

interface PendingVerification {
  readonly question: VerificationRequest
  readonly resolve: (error: KafkaErrorName) => void
  readonly reject: (error: unknown) => void
}

const waitMsMax = 5_000
/** The maximum number of pending checks. Beyond it, producers get a retriable error. */
const waitingMax = 100_000

export class CoordinatorVerifier implements TransactionVerifier {
  readonly #deps: CoordinatorVerifierDeps
  /** By producer: the checks that arrive while a request for that producer is in flight. */
  readonly #gathering = new Map<string, PendingVerification[]>()
  #waiting = 0

  constructor(deps: CoordinatorVerifierDeps) {
    this.#deps = deps
  }

  async verify(question: VerificationRequest): Promise<KafkaErrorName> {
    if (this.#waiting >= waitingMax) return 'NOT_ENOUGH_REPLICAS'
    const { transactionalId, producerId, producerEpoch, adds } = question
    const key = `${adds} ${producerId} ${producerEpoch} ${transactionalId}`
    this.#waiting++
    try {
      return forProducer(
        await new Promise<KafkaErrorName>((resolve, reject) => {
          const gathering = this.#gathering.get(key)
          if (gathering !== undefined) {
            gathering.push({ question, resolve, reject })
            return
          }
          this.#gathering.set(key, [{ question, resolve, reject }])
          void this.#pump(key)
        }),
      )
    } finally {
      this.#waiting--
    }
  }

  async #pump(key: string): Promise<void> {
    // Yield once, so that checks made in the same tick share a request.
    await null
    for (;;) {
      const asked = this.#gathering.get(key) ?? []
      if (asked.length === 0) break
      this.#gathering.set(key, [])
      try {
        const errors = await this.#ask(asked.map(({ question }) => question))
        for (const [i, { resolve }] of asked.entries()) resolve(errors[i] ?? 'UNKNOWN_SERVER_ERROR')
      } catch (error) {
        for (const { reject } of asked) reject(error)
      }
    }
    this.#gathering.delete(key)
  }

  async #ask(questions: readonly VerificationRequest[]): Promise<readonly KafkaErrorName[]> {
    const { transactions, nodeId, forwarder } = this.#deps
    const { transactionalId, producerId, producerEpoch, adds } = questions[0] as VerificationRequest
    const partitions = questions.map(({ topic, partition }) => ({ topic, partition }))
    const request = { transactionalId, producerId, producerEpoch, partitions, verifyOnly: !adds, version: adds ? 2 : 0 }
    if (forwarder.isStandalone || transactions.coordinatorOf(transactionalId) === nodeId) {
      const { errors } = await transactions.addPartitions(request)
      if (forwarder.isStandalone || !coordinatorMoved.has(errors[0] ?? 'NONE')) return errors
    }
    return this.#askOther(forwarder, request)
  }

  async #askOther(
    forwarder: Pick<RequestForwarder, 'ask'>,
    request: AddPartitionsRequest,
  ): Promise<readonly KafkaErrorName[]> {
    const { partitions, verifyOnly, transactionalId, producerId, producerEpoch } = request
    const topics = partitions.map(({ topic, partition }) => ({ name: topic, partitions: [partition] }))
    const answer = await forwarder.ask({
      api: transactionApis.addPartitionsToTxn,
      body: () => ({ transactions: [{ transactionalId, producerId, producerEpoch, verifyOnly, topics }] }),
      leader: () => this.#deps.transactions.coordinatorOf(transactionalId),
      hasMoved: ({ resultsByTransaction: [result] }) => {
        const code = result?.topicResults[0]?.resultsByPartition[0]?.partitionErrorCode
        return code !== undefined && coordinatorMoved.has(kafkaErrorName(code))
      },
      waitMs: waitMsMax,
    })
    const results = answer?.resultsByTransaction[0]?.topicResults ?? []
    return partitions.map(place => errorOf(results, place))
  }
}

type Results = readonly {
  readonly name: string
  readonly resultsByPartition: readonly { readonly partitionIndex: number; readonly partitionErrorCode: number }[]
}[]

function errorOf(results: Results, { topic, partition }: TopicPartition): KafkaErrorName {
  for (const { name, resultsByPartition } of results) {
    if (name !== topic) continue
    const found = resultsByPartition.find(({ partitionIndex }) => partitionIndex === partition)
    if (found !== undefined) return kafkaErrorName(found.partitionErrorCode)
  }
  return 'COORDINATOR_NOT_AVAILABLE'
}

/**
 * Maps coordinator errors to errors that all producers understand in a Produce response. Producers retry after
 * NOT_ENOUGH_REPLICAS without refreshing their metadata first.
 */
function forProducer(error: KafkaErrorName): KafkaErrorName {
  if (coordinatorMoved.has(error)) return 'NOT_ENOUGH_REPLICAS'
  return error === 'PRODUCER_FENCED' ? 'INVALID_PRODUCER_EPOCH' : error
}
