/**
 * kafkajs and @platformatic/kafka with their default settings, sending to twelve partitions in each call. What their applications were told is
 * then compared with what the topic has.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { Producer, stringSerializers } from '@platformatic/kafka'
import { Kafka, logLevel, Partitioners, type ProducerConfig } from 'kafkajs'
import { leaderOf } from '../../conformance/scenarios/stored.ts'
import { followingLeader } from './at-leader.ts'
import { KafkaClient } from './kafka-client.ts'
import type { Machines } from './machines.ts'
import { readCommitted, readEnds } from './read-committed.ts'
import { eventually, within } from './waiting.ts'

export const topic = 'orders'
export const partitions = Array.from({ length: 12 }, (_, partition) => partition)
/** Only ends a wait that hangs. */
export const waitMsMax = 90_000

/** Broker configs. Creating and moving 50 partitions each would keep the nodes of a slow machine busy for seconds. */
export const smallInternalTopics = { 'offsets.topic.num.partitions': 3, 'transaction.state.log.num.partitions': 3 }

/** Keys of this many records reach every partition, with the partitioners of both libraries. */
const recordsPerSend = 60

interface Message {
  readonly key: string
  readonly value: string
}

interface Sender {
  send(messages: Message[]): Promise<unknown>
  close(): Promise<void>
}

interface Client {
  open(brokers: string[]): Promise<Sender>
  /** Calls of `send()` that are under way together. */
  readonly overlap?: number
  /** After a failed `send()` kafkajs does not know its sequence numbers, so an application needs a new producer. */
  readonly isIdempotent?: true
}

export const clients = {
  kafkajs: { open: brokers => openKafkajs(brokers) },
  'kafkajs without keys': { open: brokers => openKafkajs(brokers, {}, ({ value }) => ({ value })) },
  'kafkajs with overlapping calls': { open: brokers => openKafkajs(brokers), overlap: 3 },
  'idempotent kafkajs': { open: brokers => openKafkajs(brokers, { idempotent: true }), isIdempotent: true },
  'transactional kafkajs': {
    open: brokers => openKafkajs(brokers, { idempotent: true, transactionalId: topic }),
    isIdempotent: true,
  },
  '@platformatic/kafka': { open: openPlatformatic },
} satisfies Record<string, Client>

export type ClientName = keyof typeof clients

export const clientNames = Object.keys(clients) as ClientName[]

export interface Outcome {
  /** Records whose `send()` resolved, or whose transaction was committed. */
  readonly resolved: number
  readonly lost: number
  readonly doubled: number
  /** Records that their partition has after a later one of the same producer. Duplicates do not count. */
  readonly reordered: number
  /** The error of each call that was rejected. */
  readonly failed: readonly string[]
}

export class Producers implements AsyncDisposable {
  readonly #loops: readonly Loop[]

  private constructor(loops: readonly Loop[]) {
    this.#loops = loops
  }

  /** Resolves when each of them has sent something. With a pause of 0, a call follows the one before it at once. */
  static async start(address: string, { names = clientNames, pauseMs = 200 } = {}): Promise<Producers> {
    const producers = new Producers(names.map(name => new Loop(name, address.split(','), pauseMs)))
    await producers.progress().catch(async error => {
      await producers.stop()
      throw error
    })
    return producers
  }

  get resolved(): string[] {
    return this.#loops.flatMap(({ resolved }) => resolved)
  }

  /** Resolves when each producer has completed a call that began after this one. */
  async progress(): Promise<void> {
    const waits = this.#loops.map(async loop => {
      const { begun } = loop
      await eventually(waitMsMax, `a send() of ${loop.name}`, () => loop.newestResolved > begun, 5).catch(error => {
        throw new Error(`${error.message}; its last error: ${loop.failed.at(-1)}`)
      })
    })
    await Promise.all(waits)
  }

  /** Stops them and reads the topic, beginning at this port. */
  async outcomes(port: number): Promise<Map<ClientName, Outcome>> {
    await this.stop()
    const stored = await Promise.all(partitions.map(partition => readPartition(port, partition)))
    return new Map(this.#loops.map(loop => [loop.name, loop.outcome(stored)]))
  }

  async stop(): Promise<void> {
    await within(waitMsMax, 'the end of the producers', Promise.all(this.#loops.map(loop => loop.stop())))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }
}

export async function createTopic(cluster: Machines, configs: Record<string, string | number> = {}): Promise<void> {
  await cluster.whole(waitMsMax)
  await using client = await KafkaClient.connect(cluster.node(1).port)
  await client.createTopic(topic, partitions.length, configs)
  await cluster.whole(waitMsMax)
}

export function lineOf(name: string, { resolved, lost, doubled, reordered, failed }: Outcome): string {
  const errors = failed.length === 0 ? '' : ` (${[...new Set(failed)].join('; ')})`
  return `${name}: ${resolved} resolved, ${lost} lost, ${doubled} doubled, ${reordered} reordered, ${failed.length} calls failed${errors}`
}

function readPartition(port: number, partition: number): Promise<string[]> {
  const findLeader = () => leaderOf('127.0.0.1', port, topic, partition)
  return followingLeader({ topic, partition }, findLeader, async client => {
    // A transaction's markers are written after its commit has been acknowledged.
    const isStable = async () => new Set(await readEnds(client, topic, partition)).size === 1
    await eventually(waitMsMax, 'the end of all transactions', isStable)
    return await readCommitted(client, topic, partition)
  })
}

/** One producer. Its values are its name and a rising number. */
class Loop {
  readonly name: ClientName
  readonly resolved: string[] = []
  readonly failed: string[] = []
  /** Calls are numbered from 1. */
  begun = 0
  newestResolved = 0
  readonly #ended: Promise<void>
  #isOver = false

  constructor(name: ClientName, brokers: string[], pauseMs: number) {
    this.name = name
    this.#ended = this.#run(brokers, pauseMs)
  }

  stop(): Promise<void> {
    this.#isOver = true
    return this.#ended
  }

  outcome(stored: readonly string[][]): Outcome {
    const own = stored.map(values => values.filter(value => value.startsWith(`${this.name}/`)))
    const kept = new Set(own.flat())
    const reordered = own.flatMap(values => {
      const numbers = [...new Set(values)].map(value => Number(value.slice(this.name.length + 1)))
      return numbers.filter((number, at) => number < (numbers[at - 1] ?? 0))
    })
    return {
      resolved: this.resolved.length,
      lost: this.resolved.filter(value => !kept.has(value)).length,
      doubled: own.flat().length - kept.size,
      reordered: reordered.length,
      failed: this.failed,
    }
  }

  async #run(brokers: string[], pauseMs: number): Promise<void> {
    const { open, overlap = 1, isIdempotent }: Client = clients[this.name]
    while (!this.#isOver) {
      const sender = await open(brokers).catch(error => void this.failed.push(String(error)))
      if (sender === undefined) continue
      const failures = this.failed.length
      // kafkajs itself reorders calls that begin in the same iteration of the event loop, or that wait for its first connections.
      for (let calls = 1; !this.#isOver && !(isIdempotent && this.failed.length > failures); calls = overlap) {
        const sends = [this.#send(sender)]
        while (sends.length < calls) {
          await sleep(1)
          sends.push(this.#send(sender))
        }
        await Promise.all(sends)
        if (pauseMs > 0) await sleep(pauseMs)
      }
      await sender.close()
    }
  }

  async #send(sender: Sender): Promise<void> {
    const call = ++this.begun
    const messages = Array.from({ length: recordsPerSend }, (_, at) => ({
      key: `customer-${at}`,
      value: `${this.name}/${call * recordsPerSend + at}`,
    }))
    try {
      await sender.send(messages)
      this.resolved.push(...messages.map(({ value }) => value))
      this.newestResolved = Math.max(call, this.newestResolved)
    } catch (error) {
      this.failed.push(String(error))
    }
  }
}

async function openKafkajs(
  brokers: string[],
  config: ProducerConfig = {},
  shape = (message: Message): { value: string } => message,
): Promise<Sender> {
  const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING })
  // Naming the default partitioner only silences a warning.
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner, ...config })
  await producer.connect()
  return {
    async send(messages) {
      const transaction = config.transactionalId === undefined ? null : await producer.transaction()
      await (transaction ?? producer).send({ topic, messages: messages.map(shape) })
      await transaction?.commit()
    },
    close: () => producer.disconnect(),
  }
}

async function openPlatformatic(bootstrapBrokers: string[]): Promise<Sender> {
  const producer = new Producer({ clientId: 'platformatic', bootstrapBrokers, serializers: stringSerializers })
  return {
    send: messages => producer.send({ messages: messages.map(message => ({ topic, ...message })) }),
    close: () => producer.close(),
  }
}
