/**
 * Gives each partition its turn in fetches without a session. A session moves the partitions that returned records to its
 * end. Other clients may list their partitions in the same order every time, so the broker begins a connection's next fetch at
 * a partition that it postponed. Responses keep the order of the request.
 */
import type { ReadResult } from './fetch-read.ts'
import type { FetchPartition } from './idle-partitions.ts'

export class FetchRotation {
  readonly #next = new WeakMap<object, FetchPartition>()

  /** Calls `readFrom` with the index of the partition whose turn it is. */
  async read(
    connection: object,
    partitions: readonly FetchPartition[],
    readFrom: (start: number) => Promise<ReadResult[]>,
  ): Promise<ReadResult[]> {
    const start = this.#startOf(connection, partitions)
    const found = await readFrom(start)
    this.#note(connection, partitions, found, start)
    return found
  }

  #startOf(connection: object, partitions: readonly FetchPartition[]): number {
    const next = this.#next.get(connection)
    if (next === undefined) return 0
    const isNext = ({ topic, topicId, partition }: FetchPartition) =>
      partition === next.partition && topic === next.topic && topicId === next.topicId
    return Math.max(partitions.findIndex(isNext), 0)
  }

  /**
   * Remembers the first late partition after one with records. The start thus moves on even if some partition is always
   * late. If only earlier partitions were late, or none returned records, the start stays.
   */
  #note(connection: object, partitions: readonly FetchPartition[], found: readonly ReadResult[], start: number): void {
    let isLate = false
    let hasRecords = false
    for (let step = 0; step < found.length; step++) {
      const position = (start + step) % found.length
      hasRecords ||= found[position]!.records.length > 0
      if (found[position]!.isLate !== true) continue
      isLate = true
      if (!hasRecords) continue
      this.#next.set(connection, partitions[position]!)
      return
    }
    if (!isLate) this.#next.delete(connection)
  }
}
