/** Single records: 100 kafkajs producers with default settings. Each has its own connection, and awaits each record of 100 B. */
import { setTimeout as sleep } from 'node:timers/promises'
import kafkajs, { type Producer } from 'kafkajs'
import { addressOf } from './deployments.ts'
import { Kcat } from './kcat.ts'
import type { Clients, Load, Progress } from './load.ts'

const connections = 100
const partitions = 6
/** Of each producer, so all send 2,000 records a second. */
const intervalMs = 50
const value = Buffer.alloc(100, 'x')

export const singleRecords: Load = {
  name: 'kafkajs',
  unit: { cpu: 'µs per record', fromMsPerRecord: 1000 },
  request: 'record',
  partitions,
  settleMs: 2500,
  async open(deployment, topic) {
    const brokers = addressOf(deployment)
    const kafka = new kafkajs.Kafka({ brokers: brokers.split(','), logLevel: kafkajs.logLevel.NOTHING })
    const producers = Array.from({ length: connections }, () => kafka.producer())
    for (const producer of producers) await producer.connect()
    return new Producers(producers, brokers, topic)
  },
}

class Producers implements Clients {
  readonly #producers: readonly Producer[]
  readonly #brokers: string
  readonly #topic: string
  #sending: Promise<PromiseSettledResult<void>[]> = Promise.resolve([])
  #isPaused = true
  #records = 0
  #timesMs: number[] = []

  constructor(producers: readonly Producer[], brokers: string, topic: string) {
    this.#producers = producers
    this.#brokers = brokers
    this.#topic = topic
  }

  async run(): Promise<void> {
    this.#isPaused = false
    this.#sending = Promise.allSettled(this.#producers.map((producer, i) => this.#send(producer, i)))
  }

  /** Each producer keeps to one partition, so that it also needs only one connection to a cluster. */
  async #send(producer: Producer, index: number): Promise<void> {
    const messages = [{ value, partition: index % partitions }]
    for (let dueMs = performance.now() + (index * intervalMs) / connections; !this.#isPaused; dueMs += intervalMs) {
      await sleep(Math.max(0, dueMs - performance.now()))
      const sentMs = performance.now()
      await producer.send({ topic: this.#topic, messages })
      this.#records++
      this.#timesMs.push(performance.now() - sentMs)
      // A producer that is late skips its missed records, which would come as a burst.
      while (dueMs + intervalMs < performance.now()) dueMs += intervalMs
    }
  }

  async progress(): Promise<Progress> {
    const times = this.#timesMs.splice(0).sort((a, b) => a - b)
    const at = (share: number) => times[Math.floor((times.length - 1) * share)] ?? 0
    return { records: this.#records, requests: this.#records, medianMs: at(0.5), p99Ms: at(0.99) }
  }

  async pause(): Promise<void> {
    this.#isPaused = true
    for (const sent of await this.#sending) if (sent.status === 'rejected') throw sent.reason
  }

  async verify(): Promise<void> {
    await using kcat = new Kcat(this.#brokers, this.#topic)
    await kcat.verify(this.#records)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isPaused = true
    await Promise.all(this.#producers.map(producer => producer.disconnect()))
  }
}
