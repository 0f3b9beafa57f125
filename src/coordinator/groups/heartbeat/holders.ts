/**
 * Tracks which members own each partition. A member that has released a partition still counts as its owner until the
 * release is durable. So a coordinator that loads the log never finds one partition in the records of two members,
 * whichever writes or partial writes survived.
 */
import { eachPartition, has } from './assignment.ts'
import type { Progress } from './protocol.ts'

export class PartitionHolders<M> {
  /**
   * The owners of each partition. A member is listed twice if it regained the partition before its earlier release was
   * durable.
   */
  readonly #holders = new Map<string, Map<number, M[]>>()

  of(key: string, index: number): readonly M[] {
    return this.#holders.get(key)?.get(index) ?? []
  }

  /**
   * Records the partitions that the member gained. Returns a function that frees the partitions it lost, to be called
   * once the change is durable, or null if it lost none.
   */
  move(member: M, from: Progress, to: Progress): (() => void) | null {
    for (const [key, index] of difference(to, from)) {
      const byIndex = this.#holders.get(key) ?? new Map<number, M[]>()
      this.#holders.set(key, byIndex.set(index, [...this.of(key, index), member]))
    }
    const lost = difference(from, to)
    if (lost.length === 0) return null
    return () => {
      for (const [key, index] of lost) this.#free(member, key, index)
    }
  }

  #free(member: M, key: string, index: number): void {
    const holders = this.of(key, index)
    const byIndex = this.#holders.get(key)
    if (holders.length > 1) byIndex?.set(index, holders.toSpliced(holders.indexOf(member), 1))
    else byIndex?.delete(index)
    if (byIndex?.size === 0) this.#holders.delete(key)
  }
}

function difference(a: Progress, b: Progress) {
  return [...eachPartition(a.assigned), ...eachPartition(a.revoking)].filter(
    ([key, index]) => !has(b.assigned, key, index) && !has(b.revoking, key, index),
  )
}
