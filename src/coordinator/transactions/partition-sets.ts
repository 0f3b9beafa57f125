/** The partitions that a transaction writes to, by topic. These sets are immutable, except for `PartitionsLeft`. */
import type { TopicPartition } from './requests.ts'

export type Partitions = ReadonlyMap<string, ReadonlySet<number>>

export const noPartitions: Partitions = new Map()

export function withPartitions(partitions: Partitions, added: Iterable<TopicPartition>): Partitions {
  const all = new Map(partitions)
  const grown = new Map<string, Set<number>>()
  for (const { topic, partition } of added) {
    const indexes = grown.get(topic) ?? new Set(all.get(topic))
    indexes.add(partition)
    grown.set(topic, indexes)
    all.set(topic, indexes)
  }
  return all
}

/** A mutable copy from which partitions are removed one by one. */
export type PartitionsLeft = Map<string, Set<number>>

export function copyOf(partitions: Partitions): PartitionsLeft {
  return new Map(Array.from(partitions, ([topic, indexes]) => [topic, new Set(indexes)]))
}

export function takePartition(left: PartitionsLeft, { topic, partition }: TopicPartition): void {
  const indexes = left.get(topic)
  indexes?.delete(partition)
  if (indexes?.size === 0) left.delete(topic)
}

export function hasPartition(partitions: Partitions, { topic, partition }: TopicPartition): boolean {
  return partitions.get(topic)?.has(partition) ?? false
}

export function* eachPartition(partitions: Partitions): Generator<TopicPartition> {
  for (const [topic, indexes] of partitions) for (const partition of indexes) yield { topic, partition }
}

/** An upper bound on the encoded size of a transaction's partition list in its `__transaction_state` record. */
export function partitionsBytes(partitions: Partitions): number {
  let bytes = 0
  for (const [topic, indexes] of partitions) bytes += topicBytes + Buffer.byteLength(topic) + indexBytes * indexes.size
  return bytes
}

/** The overhead of each topic: the lengths of its name and partition list, and tagged fields. */
const topicBytes = 12
const indexBytes = 4
