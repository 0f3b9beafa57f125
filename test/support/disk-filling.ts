/** Fills a broker's disk with records, and checks them afterwards. */
import assert from 'node:assert/strict'
import { buildBatch } from '../../src/wire/build-batch.ts'
import type { KafkaClient } from './kafka-client.ts'
import { soonMs } from './waiting.ts'

export const mib = 1 << 20
export const sizes = { 'tidelog.journal.bytes': 16 * mib, 'tidelog.log.cache.bytes': 16 * mib }
export const topic = 'tides'
export const valueBytes = 100_000
export const timeoutMs = 1_000

export const batchOf = (name: string) =>
  buildBatch([{ key: name, value: Buffer.alloc(valueBytes, name) }], { baseTimestamp: Date.now() })

/** The batches that a test has sent, and their outcomes. */
export class Sent {
  readonly acknowledged = new Map<number, string>()
  /** The batches that timed out. They may be stored, now or later. */
  readonly #unknown = new Set<string>()

  /** Sends a batch, and returns whether it was acknowledged. A refusal must be retriable, and must come soon. */
  async send(client: KafkaClient, name: string): Promise<boolean> {
    const startedMs = performance.now()
    const { error, baseOffset } = await client.produce(topic, 0, batchOf(name), { timeoutMs })
    if (error === 'NONE') {
      this.acknowledged.set(baseOffset, name)
      return true
    }
    if (error === 'REQUEST_TIMED_OUT') this.#unknown.add(name)
    else assert.equal(error, 'KAFKA_STORAGE_ERROR')
    assert.ok(performance.now() - startedMs < timeoutMs + soonMs, 'refused, not left waiting')
    return false
  }

  /** Sends batches until one is refused. A timeout does not count. */
  async sendUntilRefused(client: KafkaClient, what: string): Promise<void> {
    for (let i = 0; i < 5_000; i++) {
      const name = `${what} ${i}`
      if (!(await this.send(client, name)) && !this.#unknown.has(name)) return
    }
    assert.fail('the disk never was full')
  }

  /** Everything acknowledged is at its offset, and nothing is there that was refused. */
  async assertAllThere(client: KafkaClient, maxWaitMs = 0): Promise<void> {
    const records = (await client.readAll(topic, 0, 0, maxWaitMs)).flatMap(batch => batch.records)
    const read = new Map(records.map(({ offset, key, value }) => [offset, { name: String(key), value }]))
    for (const [offset, name] of this.acknowledged) assert.equal(read.get(offset)?.name, name)
    for (const [offset, { name, value }] of read) {
      assert.ok(this.acknowledged.get(offset) === name || this.#unknown.has(name), `${name} was refused, and is there`)
      assert.ok(value?.equals(Buffer.alloc(valueBytes, name)), `${name} is not what was sent`)
    }
  }
}
