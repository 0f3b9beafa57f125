/**
 * The job ids that one node remembers, as digests in typed arrays: 32 bytes a slot, and at most 1.6 slots for each id
 * that was live at the last rebuild. The map has 256 shards, so that growing it never stops the event loop for long.
 * Nothing is deleted in place. An entry that has expired, or whose owner is gone, is left out of the next rebuild.
 */

/** One byte selects the shard, and twelve are stored. Two of a million ids share a key with a chance of 1 in 10^19. */
export const idKeyBytes = 13

export interface IdEntry {
  /** Names the partition and the leader epoch under which the id was noted. Never 0, which marks a free slot. */
  readonly owner: number
  readonly offset: number
  readonly expiresMs: number
}

const slotsPerId = 1.6
const loadMax = 0.8
const slotsMin = 8

class Shard {
  /** For each slot, three words of the key, and the owner. */
  readonly words: Uint32Array
  /** For each slot, the offset and the time of expiry. */
  readonly numbers: Float64Array
  readonly slots: number
  used = 0

  constructor(ids: number) {
    this.slots = Math.max(Math.ceil(ids * slotsPerId), slotsMin)
    this.words = new Uint32Array(4 * this.slots)
    this.numbers = new Float64Array(2 * this.slots)
  }

  /** Returns the slot that has the key, or else the free slot where it belongs. */
  slotOf(a: number, b: number, c: number): number {
    const { words, slots } = this
    for (let slot = a % slots; ; slot = (slot + 1) % slots) {
      const at = 4 * slot
      if (words[at + 3] === 0 || (words[at] === a && words[at + 1] === b && words[at + 2] === c)) return slot
    }
  }

  ownerAt(slot: number): number {
    return this.words[4 * slot + 3] as number
  }

  entryAt(slot: number): IdEntry {
    const { numbers } = this
    return {
      owner: this.ownerAt(slot),
      offset: numbers[2 * slot] as number,
      expiresMs: numbers[2 * slot + 1] as number,
    }
  }

  put(a: number, b: number, c: number, { owner, offset, expiresMs }: IdEntry): void {
    const { words, numbers } = this
    const slot = this.slotOf(a, b, c)
    if (this.ownerAt(slot) === 0) this.used++
    words[4 * slot] = a
    words[4 * slot + 1] = b
    words[4 * slot + 2] = c
    words[4 * slot + 3] = owner
    numbers[2 * slot] = offset
    numbers[2 * slot + 1] = expiresMs
  }
}

export class IdMap {
  readonly #shards = new Map<number, Shard>()
  readonly #owners: { has(owner: number): boolean }
  #size = 0

  constructor(owners: { has(owner: number): boolean }) {
    this.#owners = owners
  }

  /** Includes the entries that have expired since the last `sweep`. */
  get size(): number {
    return this.#size
  }

  get bytes(): number {
    let bytes = 0
    for (const { words, numbers } of this.#shards.values()) bytes += words.byteLength + numbers.byteLength
    return bytes
  }

  get(key: string, nowMs: number): IdEntry | null {
    const shard = this.#shards.get(key.charCodeAt(0))
    if (shard === undefined) return null
    const slot = shard.slotOf(wordAt(key, 1), wordAt(key, 5), wordAt(key, 9))
    return this.#isLive(shard, slot, nowMs) ? shard.entryAt(slot) : null
  }

  set(key: string, entry: IdEntry, nowMs: number): void {
    const index = key.charCodeAt(0)
    let shard = this.#shards.get(index) ?? new Shard(0)
    if (shard.used + 1 > shard.slots * loadMax) shard = this.#rebuilt(shard, this.#liveIn(shard, nowMs))
    this.#shards.set(index, shard)
    this.#size -= shard.used
    shard.put(wordAt(key, 1), wordAt(key, 5), wordAt(key, 9), entry)
    this.#size += shard.used
  }

  /** Frees the dead entries of one shard, which is a number from 0 to 255. */
  sweep(index: number, nowMs: number): void {
    const shard = this.#shards.get(index)
    if (shard === undefined) return
    const live = this.#liveIn(shard, nowMs)
    if (live.length < shard.used) this.#shards.set(index, this.#rebuilt(shard, live))
    if (live.length === 0) this.#shards.delete(index)
  }

  #isLive(shard: Shard, slot: number, nowMs: number): boolean {
    return (shard.numbers[2 * slot + 1] as number) > nowMs && this.#owners.has(shard.ownerAt(slot))
  }

  #liveIn(shard: Shard, nowMs: number): number[] {
    const live: number[] = []
    for (let slot = 0; slot < shard.slots; slot++) if (this.#isLive(shard, slot, nowMs)) live.push(slot)
    return live
  }

  #rebuilt(old: Shard, live: readonly number[]): Shard {
    const shard = new Shard(live.length)
    const word = (at: number) => old.words[at] as number
    for (const slot of live) shard.put(word(4 * slot), word(4 * slot + 1), word(4 * slot + 2), old.entryAt(slot))
    this.#size += shard.used - old.used
    return shard
  }
}

export const wordAt = (key: string, at: number) =>
  (key.charCodeAt(at) |
    (key.charCodeAt(at + 1) << 8) |
    (key.charCodeAt(at + 2) << 16) |
    (key.charCodeAt(at + 3) << 24)) >>>
  0
