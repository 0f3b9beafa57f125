/** Keeps the latest price of each product in memory, from a compacted topic. */
import type { Kafka } from 'tidelog/kafka'

/** The prices, and for each partition the offset after them. */
export interface Snapshot {
  readonly prices: Map<string, number>
  readonly offsets: Record<number, number>
}

/**
 * Resolves when the table has all prices that were set before the call. It then follows the topic until the signal aborts.
 * A saved table saves most of the loading, but must be younger than the topic's `delete.retention.ms`, or it may keep a
 * deleted price.
 */
export async function openPrices(kafka: Kafka, signal: AbortSignal, saved?: Snapshot) {
  const table: Snapshot = structuredClone(saved) ?? { prices: new Map(), offsets: {} }
  const changes = kafka.topic<number>('prices').read({ from: table.offsets, until: 'never', signal })

  async function follow() {
    for await (const { key, value, partition, offset } of changes) {
      table.offsets[partition] = offset + 1
      if (key === null) continue
      if (value === null) table.prices.delete(key)
      else table.prices.set(key, value)
    }
  }

  // It rejects if the read fails, so the table never goes stale unnoticed.
  const done = follow()
  await Promise.race([changes.caughtUp, done])
  return { table, done }
}
