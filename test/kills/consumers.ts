/**
 * Two consumers of kafkajs in one group, and what feeds them. Each commits behind every record that it has processed. A
 * record may be processed twice, when its commit was not answered; none may be passed over: at the end each partition's
 * records were all processed up to the group's position.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Consumer, Kafka, logLevel } from 'kafkajs'
import { leave, lostCoordinator, runOn, usedSeedTooEarly } from '../support/kafkajs.ts'
import { within } from '../support/waiting.ts'
import type { Positions } from './positions.ts'

export interface Consumption {
  readonly group: string
  /** All of them are connected: kafkajs gives up when its very first connection breaks. */
  readonly begun: Promise<void>
  stop(): void
  readonly ended: Promise<void>
}

const topic = 'tides'
const group = 'kafkajs'
const consumersCount = 2
const endMsMax = 60_000

/** `rests`: so many times longer than usual between two sends. */
export function consumeWithKafkajs(address: string, positions: Positions, rests = 1): Consumption {
  const kafka = new Kafka({
    clientId: 'consumers',
    brokers: address.split(','),
    logLevel: logLevel.NOTHING,
    retry: { retries: 1_000, initialRetryTime: 30, maxRetryTime: 300 },
  })
  const processed = new Map<number, Set<number>>()
  let stopped = false
  const begun = Promise.withResolvers<void>()
  let connecting = 1 + consumersCount
  const connected = () => {
    connecting--
    if (connecting === 0) begun.resolve()
  }

  const produce = async () => {
    const newProducer = async () => {
      const producer = kafka.producer({ allowAutoTopicCreation: false })
      await producer.connect()
      return producer
    }
    let producer = await newProducer()
    connected()
    while (!stopped) {
      try {
        await producer.send({ topic, messages: Array.from({ length: 6 }, (_, i) => ({ value: `${i}` })) })
      } catch (error) {
        if (!usedSeedTooEarly(error)) throw new Error('the producer of the group gave up', { cause: error })
        await producer.disconnect()
        producer = await newProducer()
      }
      await sleep(20 * rests)
    }
    await producer.disconnect()
  }

  const consume = async (consumer: Consumer) => {
    const crashed = new Promise<never>((_, reject) => {
      consumer.on(consumer.events.CRASH, ({ payload }) => {
        if (!payload.restart && !lostCoordinator(payload.error) && !usedSeedTooEarly(payload.error))
          reject(new Error('a consumer gave up', { cause: payload.error }))
      })
    })
    await consumer.connect()
    await consumer.subscribe({ topic, fromBeginning: true })
    connected()
    const over = new AbortController()
    await runOn(consumer, over.signal, {
      autoCommit: false,
      eachMessage: async ({ partition, message }) => {
        const offset = Number(message.offset)
        let seen = processed.get(partition)
        if (seen === undefined) {
          seen = new Set()
          processed.set(partition, seen)
        }
        seen.add(offset)
        try {
          await consumer.commitOffsets([{ topic, partition, offset: String(offset + 1) }])
          positions.acknowledge(group, partition, offset + 1)
        } catch (error) {
          // kafkajs joins again when its coordinator has moved, and sends what it was about to commit in the name of its old generation, or of the
          // member that it was until it came too late for a rebalance.
          if (!isOfFormerMember(error)) throw error
        }
      },
    })
    while (!stopped) await Promise.race([sleep(50), crashed])
    over.abort()
    await leave(consumer)
  }

  const run = async () => {
    const consumers = Array.from({ length: consumersCount }, () =>
      kafka.consumer({
        groupId: group,
        sessionTimeout: 6_000,
        rebalanceTimeout: 2_000,
        heartbeatInterval: 300,
        maxWaitTimeInMs: 200,
      }),
    )
    await Promise.all([produce(), ...consumers.map(consume)])
    for (const [partition, seen] of processed) {
      const end = Math.max(...seen) + 1
      const missed = Array.from({ length: end }, (_, offset) => offset).filter(offset => !seen.has(offset))
      if (missed.length > 0)
        positions.anomalies.push(`${group}: ${missed.length} records of ${partition} were passed over`)
    }
  }

  const stopping = Promise.withResolvers<void>()
  const running = run()
  const ended = Promise.race([
    running,
    stopping.promise.then(() => within(endMsMax, 'the end of the consumers', running)),
  ])
  const stop = () => {
    stopped = true
    stopping.resolve()
  }
  return { group, begun: begun.promise, stop, ended }
}

function isOfFormerMember(error: unknown): boolean {
  const { type = '', cause } = error as { readonly type?: string; readonly cause?: unknown }
  const isFormer = ['ILLEGAL_GENERATION', 'UNKNOWN_MEMBER_ID'].includes(type)
  return isFormer || (cause instanceof Error && isOfFormerMember(cause))
}
