/**
 * A compacted topic under kills: kafkajs writes and deletes a few keys again and again, one request after the other. At the end the topic is the
 * table that its writes make: the newest value of each key, and nothing that a newer one had replaced.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { IHeaders, Kafka, Producer } from 'kafkajs'
import type { Prng } from '../../src/base/prng.ts'
import type { StoredBatch, StoredRecord } from '../support/stored-batches.ts'
import { kafkajsClient } from './kafkajs-client.ts'

export const table = 'table'
/** Sealed, compacted and replaced all the time. */
export const tableConfigs = {
  'cleanup.policy': 'compact',
  'min.cleanable.dirty.ratio': 0,
  'delete.retention.ms': 500,
  'tidelog.segment.records': 100,
  'file.delete.delay.ms': 100,
}
/** Of the brokers. */
export const tableSet = { 'log.cleaner.backoff.ms': 100 }

const keys = 40
const recordsPerSendMax = 20
const deleted = 0.2
const connectTries = 200

interface Write {
  readonly number: number
  readonly isDeletion: boolean
}

export class TableLoad {
  /** By key: the newest write that was acknowledged, and those of which nobody knows what became. */
  readonly #newest = new Map<string, Write>()
  readonly #unknown = new Map<string, Write[]>()
  readonly #kafka: Kafka
  readonly #prng: Prng
  readonly #rests: number
  readonly ended: Promise<void>
  acknowledged = 0
  #number = 0
  #isStopping = false

  constructor(address: string, prng: Prng, rests = 1) {
    this.#kafka = kafkajsClient(address, table)
    this.#prng = prng
    this.#rests = rests
    this.ended = this.#run()
  }

  stop(): void {
    this.#isStopping = true
  }

  async #run(): Promise<void> {
    while (!this.#isStopping) {
      const producer = await this.#connected()
      try {
        while (!this.#isStopping) await this.#write(producer)
      } catch {
        // A new one takes its place; what it sent last may be there, or come yet.
      }
      await producer.disconnect()
    }
  }

  async #connected(): Promise<Producer> {
    for (let attempt = 1; ; attempt++) {
      const producer = this.#kafka.producer({ idempotent: true, maxInFlightRequests: 1 })
      try {
        await producer.connect()
        return producer
      } catch (error) {
        if (attempt === connectTries) throw error
        await sleep(100)
      }
    }
  }

  async #write(producer: Producer): Promise<void> {
    const writes = Array.from({ length: this.#prng.between(1, recordsPerSendMax) }, () => ({
      key: `key ${this.#prng.between(0, keys)}`,
      number: ++this.#number,
      isDeletion: this.#prng.chance(deleted),
    }))
    const messages = writes.map(({ key, number, isDeletion }) => {
      const headers: IHeaders = { number: String(number) }
      return { key, value: isDeletion ? null : `${key} is ${number}`, headers, partition: 0 }
    })
    try {
      await producer.send({ topic: table, acks: -1, messages })
    } catch (error) {
      for (const { key, ...write } of writes) this.#unknown.set(key, [...(this.#unknown.get(key) ?? []), write])
      throw error
    }
    for (const { key, ...write } of writes) this.#newest.set(key, write)
    this.acknowledged += writes.length
    await sleep(this.#prng.between(0, 10) * this.#rests)
  }

  /** What is wrong with everything that was read, from the first offset to the last. */
  judge(batches: readonly StoredBatch[]): string[] {
    const found = new Map<string, Write>()
    const anomalies: string[] = []
    for (const record of batches.flatMap(({ records }) => records)) {
      const { key, write, isWhole } = writeOf(record)
      if (!isWhole) anomalies.push(`${table}: changed: nobody wrote what is at ${record.offset}`)
      found.set(key, write)
    }
    for (const key of new Set([...this.#newest.keys(), ...found.keys()])) {
      const newest = this.#newest.get(key)
      const now = found.get(key)
      const unknown = this.#unknown.get(key) ?? []
      const isGone = newest === undefined || newest.isDeletion || unknown.some(({ isDeletion }) => isDeletion)
      const isRight =
        now === undefined
          ? isGone
          : now.number === newest?.number || unknown.some(({ number }) => number === now.number)
      if (isRight) continue
      const there = now === undefined ? 'nothing' : `write ${now.number}`
      anomalies.push(`${table}: ${key} has ${there}, and write ${newest?.number} was acknowledged`)
    }
    return anomalies
  }
}

function writeOf({ key, value, headers }: StoredRecord) {
  const name = String(key)
  const number = Number(headers[0]?.[1])
  const isWhole = value === null || String(value) === `${name} is ${number}`
  return { key: name, write: { number, isDeletion: value === null }, isWhole }
}

/** How many offsets have no record any more. */
export function compactedAway(batches: readonly StoredBatch[]): number {
  const records = batches.reduce((sum, batch) => sum + batch.records.length, 0)
  return (batches.at(-1)?.endOffset ?? 0) - records
}
