/**
 * Which members hold each partition. A member that has given one up still counts until that is durable. So no two records of members
 * that a load can find, of whichever writes and parts of writes, have the same partition.
 */
import { eachPartition, has } from './assignment.ts'
import type { Progress } from './protocol.ts'

export class Holders<M> {
  /** A member is listed once for each time that it has taken the partition and the release is not durable. */
  readonly #holders = new Map<string, Map<number, M[]>>()

  of(key: string, index: number): readonly M[] {
    return this.#holders.get(key)?.get(index) ?? []
  }

  /** Adds what the member has gained. Returns what frees the partitions that it has lost, to be called when that is durable. */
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
