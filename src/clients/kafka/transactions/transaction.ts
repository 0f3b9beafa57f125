/** One open transaction: its partitions and offsets at the coordinator, and the calls that must all succeed. */
import { TidelogError } from '../../../base/errors.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { KafkaError } from '../api/errors.ts'
import type { TopicPartition } from '../api/types.ts'
import type { Coordinator } from '../connections/coordinator.ts'
import { byTopic, indexed, requests } from '../connections/requests.ts'
import { type Reporter, retryPassing } from '../core/failures.ts'
import { coalesced } from '../core/waits.ts'
import { type Commit, type Committer, commitOffsets, type TransactionalProducer } from '../groups/offsets.ts'
import type { Producer } from '../producing/producer.ts'
import type { OffsetRange } from '../producing/producer-ids.ts'

export interface Epoch {
  readonly identity: TransactionalProducer
  readonly producer: Producer
  readonly takenMs: number
  /** The requests to coordinators that have no response yet. */
  requests: number
  /** Whether a request with this epoch may still arrive, or the producer's sequence numbers have a gap. */
  isSpent: boolean
}

/** Makes one attempt. After most errors the request may be on its way, also from a broker that has passed it on. */
export async function attemptIn(epoch: Epoch, attempt: () => Promise<void>): Promise<void> {
  epoch.requests++
  try {
    await attempt()
  } catch (error) {
    // Kafka answers so as a matter of routine, while it writes the markers of the last transaction.
    epoch.isSpent ||= (error as KafkaError).brokerError !== 'CONCURRENT_TRANSACTIONS'
    throw error
  } finally {
    epoch.requests--
  }
}

/** The group has gone on without the member, so a retry cannot help. */
const outdated = ['UNKNOWN_MEMBER_ID', 'ILLEGAL_GENERATION', 'REBALANCE_IN_PROGRESS']

export class OpenTransaction {
  /** Whether the coordinator may know of the transaction. If not, there is nothing to end. */
  hasBegun = false
  /** Whether a call was waiting for a broker when the transaction failed. */
  wasWaiting = false
  /** Whether it has failed because its time was over. */
  isOverdue = false
  hasOffsets = false
  readonly #coordinator: Coordinator
  readonly #reporter: Reporter
  readonly #epoch: Epoch
  readonly #failed = new AbortController()
  /** Each partition by its name, and whether the coordinator has confirmed it. */
  readonly #partitions = new Map<string, boolean>()
  readonly #stored = new Map<string, OffsetRange[]>()
  readonly #addSoon: () => void
  #wanted: TopicPartition[] = []
  #calls = 0
  #onIdle: (() => void) | null = null
  #isSealed = false

  constructor(coordinator: Coordinator, reporter: Reporter, epoch: Epoch) {
    this.#coordinator = coordinator
    this.#reporter = reporter
    this.#epoch = epoch
    this.#addSoon = coalesced(reporter.host, () => void this.#addPartitions().catch(error => this.fail(error)))
  }

  /** Aborts, with the first failure as its reason, when the transaction can no longer commit. */
  get signal(): AbortSignal {
    return this.#failed.signal
  }

  get hasOpenCalls(): boolean {
    return this.#calls > 0
  }

  noteStored({ topic, partition }: TopicPartition, offsets: OffsetRange): void {
    const name = `${topic}/${partition}`
    const all = this.#stored.get(name) ?? []
    all.push(offsets)
    this.#stored.set(name, all)
  }

  /** The offsets of its batches in a partition, for as long as its end waits for its callback. */
  storedIn({ topic, partition }: TopicPartition): readonly OffsetRange[] {
    return (!this.#isSealed && !this.signal.aborted && this.#stored.get(`${topic}/${partition}`)) || []
  }

  fail(error: unknown): void {
    if (!this.signal.aborted) this.wasWaiting = this.#calls > 0
    this.#failed.abort(error)
  }

  /** The transaction waits for the call, and fails with it, whether or not the program awaits it. */
  track<T>(call: (producer: Producer) => Promise<T>): Promise<T> {
    if (this.#isSealed && !this.signal.aborted) {
      return Promise.reject(
        new TidelogError('USAGE', 'The transaction has ended. Produce before its callback returns.'),
      )
    }
    const isLate = this.signal.aborted
    const result = isLate ? Promise.reject(this.signal.reason) : call(this.#epoch.producer)
    this.#calls++
    result
      .catch(error => {
        // No batch is numbered or sent before the transaction has begun.
        this.#epoch.isSpent ||= this.hasBegun && !isLate
        this.fail(error)
      })
      .finally(() => {
        if (--this.#calls === 0) this.#onIdle?.()
      })
    return result
  }

  /** Takes no more calls, and resolves when all have settled. */
  async seal(): Promise<void> {
    this.#isSealed = true
    if (this.#calls > 0) await new Promise<void>(resolve => (this.#onIdle = resolve))
  }

  /** Whether a batch may go to the partition. If not, the producer is woken when it may. */
  includes({ topic, partition }: TopicPartition): boolean {
    const name = `${topic}/${partition}`
    if (!this.#partitions.has(name)) {
      this.#partitions.set(name, false)
      this.#wanted.push({ topic, partition })
      this.#addSoon()
    }
    return this.#partitions.get(name) === true
  }

  /** The group's coordinator refuses the offsets of a member that no longer has its partitions. */
  async commitOffsets(
    group: { readonly coordinator: Coordinator; readonly member: Committer },
    commits: readonly Commit[],
  ): Promise<void> {
    const { identity } = this.#epoch
    this.hasOffsets = true
    await this.#retrying(async () => {
      const body = { ...identity, groupId: group.coordinator.key }
      const response = await this.#coordinator.request(requests.addOffsetsToTxn, body)
      if (response.errorCode !== 0) throw this.#coordinator.errorOf('add offsets to', response)
    })
    await this.#retrying(async () => {
      const errors = await commitOffsets(group.coordinator, group.member, commits, identity)
      const error = errors.find(one => one !== null)
      if (error === undefined) return
      if (outdated.includes(error.brokerError as string) || error.code === 'NOT_FOUND') this.fail(error)
      throw error
    })
  }

  async #addPartitions(): Promise<void> {
    const { transactionalId, producerId, producerEpoch } = this.#epoch.identity
    const wanted = this.#wanted.splice(0)
    const body = {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: producerId,
      v3AndBelowProducerEpoch: producerEpoch,
      v3AndBelowTopics: byTopic(
        wanted,
        ({ partition }: TopicPartition) => partition,
        (name, partitions) => ({ name, partitions }),
      ),
    }
    await this.#retrying(async () => {
      const response = await this.#coordinator.request(requests.addPartitionsToTxn, body)
      const partOf = indexed(
        response.resultsByTopicV3AndBelow,
        one => [one.name, one.resultsByPartition],
        one => one.partitionIndex,
      )
      let failure: KafkaError | null = null
      for (const place of wanted) {
        const errorCode = partOf(place)?.partitionErrorCode
        // That code only says that another partition was refused.
        if (errorCode === 0 || (errorCode === kafkaErrors.OPERATION_NOT_ATTEMPTED && failure !== null)) continue
        failure = this.#coordinator.errorOf(
          'add a partition to',
          errorCode === undefined ? undefined : { errorCode },
          place,
        )
      }
      if (failure !== null) throw failure
    })
    for (const { topic, partition } of wanted) this.#partitions.set(`${topic}/${partition}`, true)
    this.#epoch.producer.wake()
  }

  #retrying(attempt: () => Promise<void>): Promise<void> {
    return retryPassing(this.#reporter, this.signal, () => {
      this.hasBegun = true
      return attemptIn(this.#epoch, attempt)
    })
  }
}
