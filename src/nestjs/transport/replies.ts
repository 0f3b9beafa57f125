/**
 * Reads the replies to one pattern. It follows a random partition of their topic without a group, so no other instance can
 * take that partition away while a request waits. Instances that share a partition ignore each other's replies.
 */
import { randomInt } from 'node:crypto'
import { KafkaHeaders } from '@nestjs/microservices'
import type { ConsumedRecord, Kafka, TidelogError } from '../../kafka.ts'
import { headerOf, topicOf } from './messages.ts'

export interface WaitingRequest {
  /** Must not reject. */
  onReply(record: ConsumedRecord<Buffer, Buffer>): Promise<void>
  onError(error: unknown): void
}

export class Replies {
  /** By correlation id. Each leaves at its last reply, or at its timeout. */
  readonly waiting = new Map<string, WaitingRequest>()
  readonly #kafka: Kafka
  readonly #name: string
  #partition: Promise<number> | null = null

  constructor(kafka: Kafka, topic: string) {
    this.#kafka = kafka
    this.#name = topic
  }

  /** Resolves with the partition from which no later reply is missed. */
  open(): Promise<number> {
    if (this.#partition !== null) return this.#partition
    const { promise, resolve, reject } = Promise.withResolvers<number>()
    this.#partition = promise
    this.#follow(resolve).catch(error => {
      this.#partition = null
      reject(error)
      for (const request of this.waiting.values()) request.onError(error)
    })
    return promise
  }

  /** Ends only with an error, which is `CLOSED` when the client closes. */
  async #follow(onReady: (partition: number) => void): Promise<never> {
    const topic = topicOf(this.#kafka, this.#name)
    let partition: number | undefined
    let from: 'latest' | 'earliest' = 'latest'
    for (;;) {
      await this.#kafka.createTopic(this.#name, { ifNotExists: true })
      try {
        const { length } = await topic.partitions()
        partition ??= randomInt(length)
        // The topic has come back with fewer partitions. A server then replies to the first.
        if (partition >= length) partition = 0
        const records = topic.read({ partition, from, until: 'never' })
        await records.ready
        onReady(partition)
        this.#partition = Promise.resolve(partition)
        for await (const record of records)
          await this.waiting.get(headerOf(record, KafkaHeaders.CORRELATION_ID) ?? '')?.onReply(record)
      } catch (error) {
        // The topic was truncated or deleted, as a reset in a test does. What it has now may be a reply that is awaited.
        const isLogGone = ['OUT_OF_RANGE', 'NOT_FOUND'].includes((error as TidelogError).code)
        if (!isLogGone || this.waiting.size === 0) throw error
        from = 'earliest'
      }
    }
  }
}
