/** An agent's shared producer with topics of its own: what it was given, and what it has confirmed. */
import { setTimeout as sleep } from 'node:timers/promises'
import { eventually } from '../../test/support/waiting.ts'
import type { Agent } from '../harness/agent.ts'
import type { Fields, Ok, SendRecord, Verb } from '../harness/protocol.ts'
import { type ProxiedCluster, waitMsMax } from './cluster.ts'
import { type Attempt, batchOf, type History } from './judge.ts'
import { type Direction, Hold } from './network.ts'

export const partitions = [0, 1, 2]
export const requestTimeoutMs = 3_000
const pollMs = 20
let topicCount = 0

export class Producer {
  readonly cluster: ProxiedCluster
  readonly topic = newTopicName()
  /** The outcome of each record by its key: the error, or null if it was confirmed. */
  readonly errors = new Map<string, string | null>()
  /** The keys of the failed records that the library says are not stored. */
  readonly notStored = new Set<string>()
  readonly #records = new Map<string, SendRecord>()
  readonly #agent: Agent
  #lastRequest: Promise<unknown> = Promise.resolve()

  constructor(cluster: ProxiedCluster, agent: Agent) {
    this.cluster = cluster
    this.#agent = agent
  }

  /** Returns once the producer has written to every partition, so that faults meet a working producer. */
  async open(idempotent: boolean): Promise<void> {
    await this.cluster.createTopic(this.topic, partitions.length)
    await this.#ask('openProducer', { idempotent, requestTimeoutMs })
    await eventually(waitMsMax, `the first send of ${this.#agent.client}`, async () => {
      const records = partitions.flatMap(partition => this.records(1, { partition }))
      await this.send(records, waitMsMax)
      return records.every(({ key }) => this.errors.get(key) === null)
    })
  }

  records(count: number, { topic = this.topic, partition = 0, valueBytes = 10 } = {}): SendRecord[] {
    return Array.from({ length: count }, () => {
      const record = { topic, partition, valueBytes, key: `${this.topic}:${this.#records.size}` }
      this.#records.set(record.key, record)
      return record
    })
  }

  /** Waits for the outcome for at most `waitMs`, because it may depend on the caller's next step. */
  async send(records: readonly SendRecord[], waitMs = 0, deadlineMs?: number): Promise<void> {
    await this.#ask('send', { records, deadlineMs })
    await this.waitFor(() => records.every(({ key }) => this.errors.has(key)), waitMs)
  }

  /** Collects outcomes until the condition is true or `waitMs` has passed. Returns whether it came true. */
  async waitFor(isTrue: () => boolean, waitMs: number): Promise<boolean> {
    for (const untilMs = performance.now() + waitMs; !isTrue() && performance.now() < untilMs; ) {
      await sleep(pollMs)
      for (const { key, error, isNotStored } of (await this.#ask('sent', {})).outcomes) {
        this.errors.set(key, error)
        if (isNotStored) this.notStored.add(key)
      }
    }
    return isTrue()
  }

  get pendingCount(): number {
    return this.#records.size - this.errors.size
  }

  /** Holds up the next request with one of these records, or with any of this producer. */
  hold(direction: Direction, records?: readonly SendRecord[]): Hold {
    const hold = new Hold(direction, key => records?.some(record => record.key === key) ?? this.#records.has(key))
    this.cluster.network.holds.add(hold)
    return hold
  }

  attemptsOf(records: readonly SendRecord[]): Attempt[] {
    const keys = new Set(records.map(({ key }) => key))
    return this.cluster.network.attempts(key => keys.has(key))
  }

  /** Ends the agent, and returns the history of each partition. */
  async finish(): Promise<History[]> {
    await this.#agent.kill()
    const groups = Map.groupBy(this.#records.values(), ({ topic, partition }) => `${topic} ${partition}`)
    const histories = [...groups.values()].map(async records => {
      const keys = records.map(({ key }) => key)
      const confirmed = keys.filter(key => this.errors.get(key) === null)
      const notStored = keys.filter(key => this.notStored.has(key))
      const attempts = this.attemptsOf(records)
      const stored = await this.cluster.read(records[0]!.topic, records[0]!.partition)
      return {
        confirmed,
        notStored,
        attempts,
        log: stored.map(batch => ({ ...batchOf(batch), offset: batch.baseOffset })),
      }
    })
    return await Promise.all(histories)
  }

  /** Queues a request, because an agent takes one at a time. */
  #ask<V extends Verb>(verb: V, fields: Fields<V>): Promise<Ok<V>> {
    const response = this.#lastRequest.then(() => this.#agent.ask(verb, fields))
    this.#lastRequest = response
    return response
  }
}

export function newTopicName(): string {
  return `t${++topicCount}`
}
