/**
 * Maps the keys of ids to offsets of one partition, in typed arrays: 20 bytes a slot, and at most 1.6 slots for each
 * entry that was wanted at the last rebuild. A key can have several offsets. Nothing is deleted: the owner says which
 * offsets it still wants, so the end of a job costs no work here and cannot leave its id taken.
 */
import { wordAt } from '../dedup/id-map.ts'

export interface WantedOffsets {
  isWanted(offset: number): boolean
  /** When a key has too many offsets, only these are kept. */
  isPreferred(offset: number): boolean
}

/** Each shard is rebuilt alone, so that growth never stops the event loop for long. */
export const shardCount = 32
/** The offsets of a key are neighbours, so without this bound one id that is used all the time would slow down all. */
const offsetsPerKeyMax = 16
const slotsPerEntry = 1.6
const loadMax = 0.8
const slotsMin = 8
const free = -1

class Shard {
  readonly words: Uint32Array
  readonly offsets: Float64Array
  used = 0

  constructor(entries: number) {
    this.offsets = new Float64Array(Math.max(Math.ceil(entries * slotsPerEntry), slotsMin)).fill(free)
    this.words = new Uint32Array(3 * this.offsets.length)
  }

  slotsOf(a: number, b: number, c: number): number[] {
    const { words, offsets } = this
    const slots: number[] = []
    for (let slot = a % offsets.length; offsets[slot] !== free; slot = (slot + 1) % offsets.length)
      if (words[3 * slot] === a && words[3 * slot + 1] === b && words[3 * slot + 2] === c) slots.push(slot)
    return slots
  }

  put(a: number, b: number, c: number, offset: number): void {
    const { words, offsets } = this
    let slot = a % offsets.length
    while (offsets[slot] !== free) slot = (slot + 1) % offsets.length
    words[3 * slot] = a
    words[3 * slot + 1] = b
    words[3 * slot + 2] = c
    offsets[slot] = offset
    this.used++
  }
}

export class OffsetsByKey {
  readonly #shards = new Map<number, Shard>()
  /** The preferred offsets for which their key had no slot left. */
  readonly #displaced = new Map<string, number[]>()
  readonly #owner: WantedOffsets
  readonly #node: { entries: number }
  #size = 0

  /** `node` counts the entries of all maps. */
  constructor(owner: WantedOffsets, node: { entries: number }) {
    this.#owner = owner
    this.#node = node
  }

  /** Includes the entries that the next sweep will free. */
  get size(): number {
    return this.#size
  }

  /** The key's wanted offsets, highest first. */
  get(key: string): number[] {
    const shard = this.#shards.get(key.charCodeAt(0) % shardCount)
    const offsets = shard?.slotsOf(wordAt(key, 1), wordAt(key, 5), wordAt(key, 9)).map(slot => shard.offsets[slot]!)
    const all = new Set([...(offsets ?? []), ...(this.#displaced.get(key) ?? [])])
    return [...all].filter(offset => this.#owner.isWanted(offset)).sort((a, b) => b - a)
  }

  add(key: string, offset: number): void {
    const index = key.charCodeAt(0) % shardCount
    let shard = this.#shards.get(index) ?? new Shard(0)
    if (shard.used + 1 > shard.offsets.length * loadMax) shard = this.#rebuilt(shard, this.#wantedIn(shard))
    this.#shards.set(index, shard)
    const { offsets } = shard
    const a = wordAt(key, 1)
    const b = wordAt(key, 5)
    const c = wordAt(key, 9)
    const slots = shard.slotsOf(a, b, c)
    if (slots.some(slot => offsets[slot] === offset)) return
    let reused = slots.find(slot => !this.#owner.isWanted(offsets[slot]!))
    if (slots.length >= offsetsPerKeyMax) {
      slots.sort((x, y) => offsets[x]! - offsets[y]!)
      reused ??= slots.find(slot => !this.#owner.isPreferred(offsets[slot]!))
      if (reused === undefined) this.#displace(key, offsets[slots[0]!]!)
      reused ??= slots[0]
    }
    if (reused !== undefined) offsets[reused] = offset
    else {
      shard.put(a, b, c, offset)
      this.#count(1)
    }
  }

  /** Frees the entries of one shard that are no longer wanted. */
  sweep(index: number): void {
    for (const [key, offsets] of this.#displaced) {
      if (key.charCodeAt(0) % shardCount !== index) continue
      const kept = offsets.filter(offset => this.#owner.isPreferred(offset))
      this.#count(kept.length - offsets.length)
      if (kept.length > 0) this.#displaced.set(key, kept)
      else this.#displaced.delete(key)
    }
    const shard = this.#shards.get(index)
    if (shard === undefined) return
    const wanted = this.#wantedIn(shard)
    if (wanted.length < shard.used) this.#shards.set(index, this.#rebuilt(shard, wanted))
    if (wanted.length === 0) this.#shards.delete(index)
  }

  clear(): void {
    this.#shards.clear()
    this.#displaced.clear()
    this.#count(-this.#size)
  }

  #displace(key: string, offset: number): void {
    if (this.#displaced.get(key)?.push(offset) === undefined) this.#displaced.set(key, [offset])
    this.#count(1)
  }

  #wantedIn({ offsets }: Shard): number[] {
    const slots: number[] = []
    for (let slot = 0; slot < offsets.length; slot++)
      if (offsets[slot] !== free && this.#owner.isWanted(offsets[slot]!)) slots.push(slot)
    return slots
  }

  #rebuilt({ words, offsets, used }: Shard, slots: readonly number[]): Shard {
    const shard = new Shard(slots.length)
    for (const slot of slots) shard.put(words[3 * slot]!, words[3 * slot + 1]!, words[3 * slot + 2]!, offsets[slot]!)
    this.#count(shard.used - used)
    return shard
  }

  #count(entries: number): void {
    this.#size += entries
    this.#node.entries += entries
  }
}
