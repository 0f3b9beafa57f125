/**
 * Tracks one partition's pending transaction verifications (checks with the coordinator that the partition is part of a
 * transaction, KIP-890) and the markers that arrive meanwhile. A marker invalidates a verification that started before
 * it. A batch appended after such a stale verification would open a transaction that no coordinator ends, or would
 * become part of the next transaction.
 */

import type { TransactionMarker } from '../../engine/api/storage.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { ProducerIdentity } from './requests.ts'

interface VerificationAttempt {
  readonly producerEpoch: number
  isOvertaken: boolean
}

/** The maximum number of attempts for one verification. A retry happens only if another marker has arrived. */
const questionsMax = 3

export class TransactionVerifications {
  readonly #underWay = new Map<number, Set<VerificationAttempt>>()
  /** The number of marker writes in flight, by producer id. */
  readonly #ending = new Map<number, number>()

  /**
   * Verifies that the partition belongs to a producer's transaction, and verifies again if a marker arrived before the
   * response. `act` is called synchronously after that check, so a batch that it appends precedes the next marker.
   */
  async ask<T>(
    { producerId, producerEpoch }: ProducerIdentity,
    verify: () => Promise<KafkaErrorName>,
    act: (answer: KafkaErrorName) => T | Promise<T>,
  ): Promise<T> {
    for (let questions = 0; questions < questionsMax; questions++) {
      const question = { producerEpoch, isOvertaken: false }
      const all = this.#underWay.get(producerId) ?? new Set()
      this.#underWay.set(producerId, all.add(question))
      try {
        const answer = await verify()
        if (answer !== 'NONE' || !question.isOvertaken) return act(answer)
      } finally {
        all.delete(question)
        if (all.size === 0) this.#underWay.delete(producerId)
      }
    }
    return act('NOT_ENOUGH_REPLICAS')
  }

  /** Whether a marker for this producer is being written, so that its open transaction may be over. */
  isEnding(producerId: number): boolean {
    return this.#ending.has(producerId)
  }

  /**
   * Invalidates the producer's pending verifications. Call before appending a marker, and call the returned function
   * when the append has succeeded or failed.
   */
  markerComes({ producerId, producerEpoch, transactionVersion = 1 }: TransactionMarker): () => void {
    for (const question of this.#underWay.get(producerId) ?? []) {
      // With transaction version 2 a marker ends only lower epochs, so a delayed marker does not affect the next
      // transaction.
      if (transactionVersion < 2 || question.producerEpoch < producerEpoch) question.isOvertaken = true
    }
    this.#ending.set(producerId, (this.#ending.get(producerId) ?? 0) + 1)
    return () => {
      const left = (this.#ending.get(producerId) ?? 1) - 1
      if (left === 0) this.#ending.delete(producerId)
      else this.#ending.set(producerId, left)
    }
  }
}
