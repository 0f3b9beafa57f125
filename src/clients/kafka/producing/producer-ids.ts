/**
 * The producer id and epoch with which partitions number their batches. A partition keeps its identity until it has to
 * begin again at sequence 0. It then retires that identity, so that no partition gets it a second time. An idempotent
 * producer raises its epoch without asking a broker (KIP-360).
 */
import type { TidelogError } from '../../../base/errors.ts'
import type { TopicPartition } from '../api/types.ts'
import { brokerError } from '../connections/broker-errors.ts'
import type { Cluster } from '../connections/cluster.ts'
import { requests } from '../connections/requests.ts'
import { Failures, isPassing, type Reporter } from '../core/failures.ts'

export interface Identity {
  readonly producerId: number
  readonly producerEpoch: number
}

export interface OffsetRange {
  readonly start: number
  readonly end: number
}

/** A transactional producer has its identity from its coordinator, and cannot change it. */
export interface InTransactions {
  readonly identity: Identity & { readonly transactionalId: string }
  /** Whether the open transaction has the partition. If not, it adds it, and then wakes the producer. */
  includes(partition: TopicPartition): boolean
  /** An attempt to send a batch had no certain outcome, so its request may still arrive. */
  onUncertain(): void
  onStored(partition: TopicPartition, offsets: OffsetRange): void
}

const epochMax = 32_766
/** The identity of a producer that is not idempotent. */
export const anonymous: Identity = { producerId: -1, producerEpoch: -1 }

export class ProducerIds {
  readonly failures: Failures
  readonly transactions: InTransactions | null
  current: Identity | null
  readonly #cluster: Cluster
  #isAsking = false

  constructor(cluster: Cluster, reporter: Reporter, transactions: InTransactions | null) {
    this.#cluster = cluster
    this.failures = new Failures(reporter)
    this.transactions = transactions
    this.current = transactions?.identity ?? (cluster.settings.isIdempotent ? null : anonymous)
  }

  retire(identity: Identity): void {
    if (identity !== this.current || identity === anonymous) return
    const { producerId, producerEpoch } = identity
    this.current = producerEpoch < epochMax ? { producerId, producerEpoch: producerEpoch + 1 } : null
  }

  /** For an id that the broker does not know, or that it may have given to another producer. */
  discard(): void {
    if (this.current !== anonymous && this.transactions === null) this.current = null
  }

  /** Makes one attempt to get an id, unless one is in flight. `onEnd` gets an error only if it is final. */
  async ask(onEnd: (error: TidelogError | null) => void): Promise<void> {
    if (this.#isAsking) return
    this.#isAsking = true
    let final: TidelogError | null = null
    try {
      const asked = { transactionalId: null, transactionTimeoutMs: 60_000 }
      const { errorCode, producerId, producerEpoch } = await this.#cluster.request(requests.initProducerId, asked)
      if (errorCode !== 0 || producerId < 0 || producerEpoch < 0) {
        this.#cluster.moveOn()
        throw brokerError('get a producer id', errorCode === 0 ? undefined : { errorCode })
      }
      this.current = { producerId, producerEpoch }
      this.failures.reset()
    } catch (error) {
      if (isPassing(error)) this.failures.note(error)
      else final = error as TidelogError
    }
    this.#isAsking = false
    onEnd(final)
  }
}
