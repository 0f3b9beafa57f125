/**
 * The Kafka clients that `clients.ts` compares. Each takes and gives bytes, and produces idempotently with `acks=all`.
 * Each consumer commits every second.
 */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as KafkaJs from 'kafkajs'
import { loadConfluent } from '../../test/support/confluent.ts'
import { columns } from '../table/figures.ts'

export interface Pair {
  readonly key: Buffer
  readonly value: Buffer
}

export interface Sender {
  send(records: Pair[]): Promise<unknown>
  close(): Promise<unknown>
}

export interface Client {
  /** `isAlone` says that no second call will come while one is awaited. */
  sender(topic: string, isAlone: boolean): Promise<Sender>
  /** Joins a new group, and returns the function that commits and leaves it. */
  consume(
    topic: string,
    group: string,
    handle: (value: Buffer | null) => Promise<void>,
  ): Promise<() => Promise<unknown>>
}

/** Imports the library. `built` is the folder of tidelog's package. */
type Library = (built: string) => Promise<(address: string) => Client>

const commitMs = 1000

const tidelog: Library = async built => {
  const { connect }: typeof import('../../src/kafka.ts') = await import(
    pathToFileURL(join(built, 'dist/kafka.js')).href
  )
  const bytes = { codec: 'bytes', keyCodec: 'bytes' } as const
  return address => ({
    async sender(name) {
      const kafka = connect(address)
      const topic = kafka.topic<Buffer>(name, bytes)
      return {
        send: records => (records.length === 1 ? topic.produce(records[0]!) : topic.produce(records)),
        close: () => kafka.close(),
      }
    },
    async consume(name, group, handle) {
      const kafka = connect(address)
      kafka.topic(name, bytes).consume(({ value }) => handle(value), { group })
      return () => kafka.close()
    },
  })
}

const kafkajs: Library = async () => {
  const { Kafka, logLevel, Partitioners } = (await import('kafkajs')).default
  return address => {
    const kafka = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING })
    return {
      sender: topic =>
        senderOf(kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner }), topic),
      async consume(topic, groupId, handle) {
        // It stops only when its last fetch has returned.
        const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 500 })
        await consumer.connect()
        await consumer.subscribe({ topics: [topic], fromBeginning: true })
        await consumer.run({ autoCommitInterval: commitMs, eachMessage: ({ message }) => handle(message.value) })
        return () => consumer.disconnect()
      },
    }
  }
}

const platformatic: Library = async () => {
  const { Consumer, Producer } = await import('@platformatic/kafka')
  return address => {
    const options = { clientId: 'bench', bootstrapBrokers: [address] }
    return {
      async sender(topic) {
        const producer = new Producer({ ...options, idempotent: true, acks: -1 })
        return {
          send: records => producer.send({ messages: records.map(({ key, value }) => ({ topic, key, value })) }),
          close: () => producer.close(),
        }
      },
      async consume(topic, groupId, handle) {
        const consumer = new Consumer({ ...options, groupId, maxWaitTime: 500 })
        const stream = await consumer.consume({ topics: [topic], mode: 'earliest', autocommit: commitMs })
        const ended = (async () => {
          for await (const { value } of stream) await handle(value)
        })()
        return async () => {
          await Promise.all([stream.close(), ended])
          await consumer.close()
        }
      },
    }
  }
}

const confluent: Library = async () => {
  const { Kafka, logLevel } = loadConfluent('optimized')
  return address => {
    const kafka = new Kafka({ kafkaJS: { brokers: [address], logLevel: logLevel.NOTHING } })
    return {
      // A lone send would wait for the linger timer in vain.
      sender: (topic, isAlone) =>
        senderOf(
          kafka.producer({ kafkaJS: { idempotent: true, acks: -1 }, ...(isAlone && { 'linger.ms': 0 }) }),
          topic,
        ),
      async consume(topic, groupId, handle) {
        const consumer: KafkaJs.Consumer = kafka.consumer({
          kafkaJS: { groupId, fromBeginning: true, autoCommitInterval: commitMs, maxWaitTimeInMs: 500 },
        })
        await consumer.connect()
        await consumer.subscribe({ topics: [topic] })
        await consumer.run({ eachMessage: ({ message }) => handle(message.value) })
        return () => consumer.disconnect()
      },
    }
  }
}

async function senderOf(producer: KafkaJs.Producer, topic: string): Promise<Sender> {
  await producer.connect()
  return { send: messages => producer.send({ topic, messages }), close: () => producer.disconnect() }
}

export const libraries = {
  [columns.tidelog]: tidelog,
  [columns.kafkajs]: kafkajs,
  [columns.platformatic]: platformatic,
  [columns.confluent]: confluent,
}

export type LibraryName = keyof typeof libraries
