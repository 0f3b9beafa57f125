/** Transactions of kafkajs: one producer that is asked step by step, and the loop that its documentation shows. */
import { setTimeout as sleep } from 'node:timers/promises'
import kafkajs, { type Kafka, type Producer, type Transaction } from 'kafkajs'
import { runOn } from '../../test/support/kafkajs.ts'
import type { Fields, Ok } from '../harness/protocol.ts'
import { rangeAssigner } from './kafkajs-range.ts'
import { StepwiseTransactions, steppedMs } from './stepwise-transactions.ts'

const transactionMs = 10_000
const sessionMs = 6_000
const retry = { initialRetryTime: 100, maxRetryTime: 800, retries: 25 }

export class Transactions extends StepwiseTransactions<Kafka, Producer, Transaction> {
  protected open = (kafka: Kafka, transactionalId: string) => connected(kafka, transactionalId, steppedMs)
  protected begin = (producer: Producer) => producer.transaction()
  protected send = (transaction: Transaction, { topic, records }: Fields<'writeInTransaction'>) =>
    transaction.send({ topic, acks: -1, messages: [...records] })
  protected shut = (producer: Producer) => producer.disconnect()
}

async function connected(kafka: Kafka, transactionalId: string, transactionTimeout: number): Promise<Producer> {
  const producer = kafka.producer({
    transactionalId,
    idempotent: true,
    maxInFlightRequests: 1,
    transactionTimeout,
    allowAutoTopicCreation: false,
    createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
    retry,
  })
  await producer.connect()
  return producer
}

/**
 * The loop. What a transaction's end was is not always told, and kafkajs asks for committed offsets without waiting for transactions
 * that are being ended. So after an error and after each rebalance, the transaction before is ended first, and then the group's offsets say where
 * to go on.
 */
export async function transform(kafka: Kafka, asked: Fields<'transform'>): Promise<Ok<'transform'>> {
  const { transactionalId, group, from, to, timeoutMs } = asked
  let producer: Producer | null = null
  /** By partition, where the next transaction goes on. */
  const positions = new Map<number, number>()
  let transformed = 0
  const admin = kafka.admin({ retry })
  const consumer = kafka.consumer({
    groupId: group,
    partitionAssigners: [rangeAssigner],
    sessionTimeout: sessionMs,
    heartbeatInterval: 500,
    maxWaitTimeInMs: 200,
    retry: { ...retry, restartOnFailure: async () => true },
  })

  const forget = async () => {
    positions.clear()
    const before = producer
    producer = null
    await before?.disconnect().catch(() => undefined)
  }
  const begin = async (): Promise<Producer> => {
    const made = await connected(kafka, transactionalId, transactionMs)
    await (await made.transaction()).abort()
    const [committed] = await admin.fetchOffsets({ groupId: group, topics: [from] })
    for (const { partition, offset } of committed!.partitions) positions.set(partition, Math.max(0, Number(offset)))
    producer = made
    return made
  }

  await Promise.all([admin.connect(), consumer.connect()])
  await consumer.subscribe({ topics: [from], fromBeginning: true })
  consumer.on(consumer.events.GROUP_JOIN, () => void forget())
  const over = new AbortController()
  await runOn(consumer, over.signal, {
    autoCommit: false,
    eachBatchAutoResolve: false,
    eachBatch: async ({ batch, resolveOffset }) => {
      const { partition } = batch
      try {
        const sender = producer ?? (await begin())
        const next = positions.get(partition) ?? 0
        if (Number(batch.firstOffset()) > next) {
          consumer.seek({ topic: from, partition, offset: `${next}` })
          return
        }
        const fresh = batch.messages.filter(({ offset }) => Number(offset) >= next)
        const end = Number(batch.lastOffset()) + 1
        if (fresh.length > 0) {
          const transaction = await sender.transaction()
          const messages = fresh.map(({ value }) => ({ partition, value: `${value}'` }))
          await transaction.send({ topic: to, acks: -1, messages })
          const topics = [{ topic: from, partitions: [{ partition, offset: `${end}` }] }]
          await transaction.sendOffsets({ consumerGroupId: group, topics })
          await transaction.commit()
          transformed += messages.length
        }
        positions.set(partition, Math.max(next, end))
        resolveOffset(batch.lastOffset())
      } catch (error) {
        process.stderr.write(`transforming: ${error instanceof Error ? error.message : String(error)}\n`)
        await forget()
        throw error
      }
    },
  })
  await sleep(timeoutMs)
  over.abort()
  await Promise.all([consumer.disconnect(), forget(), admin.disconnect()])
  return { transformed }
}
