/** What tests with kafkajs have to know of it. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Consumer, ConsumerRunConfig } from 'kafkajs'

/** One that does not fetch any more has nothing to wait for. */
const fetchMsMax = 5_000

/**
 * Stops a consumer whose brokers failed or came back a moment ago. While kafkajs 2.2.4 exchanges its fetchers, because it knows other
 * brokers than before, `disconnect()` stops the old ones only: the new ones go round without ever giving way to anything else in the
 * process, until its memory is used up. That is so with any Kafka cluster. When a fetch has begun no exchange is under way.
 */
export async function leave(consumer: Consumer): Promise<void> {
  const { promise: begun, resolve } = Promise.withResolvers<void>()
  const removeListener = consumer.on(consumer.events.FETCH_START, () => resolve())
  const timer = setTimeout(resolve, fetchMsMax)
  // All of them have begun in the next microtask.
  await begun
  clearTimeout(timer)
  removeListener()
  await consumer.disconnect()
}

const againMs = 100

/**
 * Runs a consumer on through failures of its brokers, until it is over. kafkajs 2.2.4 gives up for good, whatever `restartOnFailure` says, when it
 * loses its connection just while it asks who coordinates a group or a transaction. That is so with any Kafka cluster.
 */
export async function runOn(consumer: Consumer, over: AbortSignal, config: ConsumerRunConfig): Promise<void> {
  consumer.on(consumer.events.CRASH, async ({ payload: { error, restart } }) => {
    if (restart || !(lostCoordinator(error) || usedSeedTooEarly(error))) return
    await sleep(againMs)
    if (!over.aborted) await consumer.run(config)
  })
  await consumer.run(config)
}

/** Whether kafkajs gave up for nothing but that. */
export function lostCoordinator(error: unknown): boolean {
  const { name, cause } = error as Error
  return name === 'KafkaJSGroupCoordinatorNotFound' || (cause instanceof Error && lostCoordinator(cause))
}

/**
 * kafkajs 2.2.4 counts a seed broker as connected before that has responded to ApiVersions. A request that it makes meanwhile, as while the
 * broker is frozen, fails and is not retried. That is so with any Kafka cluster.
 */
export function usedSeedTooEarly(error: unknown): boolean {
  const { message, cause } = error as Error
  return message === 'Broker not connected' || (cause instanceof Error && usedSeedTooEarly(cause))
}

/**
 * The records of each partition, for a `send()` of their own while a node stops and the client has an address for each node. When a
 * partition moves to a broker that has already responded, the retry of kafkajs 2.2.4 leaves it out and reports success. @platformatic/kafka
 * 2.12.1 retries the partitions of one broker together, and fails when they no longer share a leader. That is so with any Kafka cluster.
 */
export function byPartition<T extends { readonly partition: number }>(records: readonly T[]): T[][] {
  return [...Map.groupBy(records, ({ partition }) => partition).values()]
}
