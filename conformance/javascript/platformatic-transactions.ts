/** Transactions of @platformatic/kafka: one producer that is asked step by step, and a loop with a transaction for each record. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type BaseOptions, FetchIsolationLevels, GenericError, Producer } from '@platformatic/kafka'
import type { Fields, Ok } from '../harness/protocol.ts'
import { heardConsumer } from './platformatic-consumer.ts'
import { StepwiseTransactions, steppedMs } from './stepwise-transactions.ts'

const sessionMs = 6_000
/** Without it, it asks to go on as producer 0, which is refused for an id that somebody has had. */
const anew = { producerId: -1n, producerEpoch: -1 }

type Transaction = Awaited<ReturnType<Producer['beginTransaction']>>

export class Transactions extends StepwiseTransactions<BaseOptions, Producer, Transaction> {
  // This client sends its `timeout` as the transaction timeout.
  protected open = async (base: BaseOptions, transactionalId: string) =>
    new Producer({ ...base, ...anew, timeout: steppedMs, transactionalId, idempotent: true, autocreateTopics: false })
  protected begin = (producer: Producer) => producer.beginTransaction()
  protected send = (transaction: Transaction, { topic, records }: Fields<'writeInTransaction'>) => {
    const messages = records.map(({ partition, value }) => ({ topic, partition, value: Buffer.from(value) }))
    return transaction.send({ messages, acks: -1 })
  }
  protected shut = (producer: Producer) => producer.close()
}

export async function transform(base: BaseOptions, asked: Fields<'transform'>): Promise<Ok<'transform'>> {
  const untilMs = performance.now() + asked.timeoutMs
  let transformed = 0
  while (performance.now() < untilMs) {
    try {
      await transformSome(base, asked, untilMs, () => transformed++)
    } catch (error) {
      // A new member that is refused like this before its first commit will never succeed.
      const isIllegal =
        GenericError.isGenericError(error as Error) && (error as GenericError).findBy('apiId', 'ILLEGAL_GENERATION')
      if (asked.protocol === 'consumer' && transformed === 0 && isIllegal) throw error
      // Fenced, or the outcome is unknown: both clients begin anew, at what is committed.
      process.stderr.write(`transforming: ${error instanceof Error ? error.message : String(error)}\n`)
      await sleep(200)
    }
  }
  return { transformed }
}

async function transformSome(
  base: BaseOptions,
  { transactionalId, group, from, to, protocol }: Fields<'transform'>,
  untilMs: number,
  done: () => void,
): Promise<void> {
  const producer = new Producer({ ...base, ...anew, transactionalId, idempotent: true, autocreateTopics: false })
  const consumer = heardConsumer({
    ...base,
    groupId: group,
    autocommit: false,
    ...(protocol === 'consumer' ? { groupProtocol: protocol } : { sessionTimeout: sessionMs, heartbeatInterval: 500 }),
    maxWaitTime: 200,
    isolationLevel: FetchIsolationLevels.READ_COMMITTED,
  })
  try {
    // Whatever the producer before has left open is ended by this, before offsets are asked for.
    let transaction = await producer.beginTransaction()
    const stream = await consumer.consume({
      topics: [from],
      autocommit: false,
      mode: 'committed',
      fallbackMode: 'earliest',
    })
    for await (const message of stream) {
      const { partition, value } = message
      await transaction.addConsumer(consumer)
      await transaction.send({ messages: [{ topic: to, partition, value: Buffer.from(`${value}'`) }], acks: -1 })
      await transaction.addOffset(message)
      await transaction.commit()
      done()
      transaction = await producer.beginTransaction()
      if (performance.now() > untilMs) break
    }
  } finally {
    await consumer.close(true).catch(() => undefined)
    await producer.close().catch(() => undefined)
  }
}
