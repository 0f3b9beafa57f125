/**
 * Maps each key to its newest offset, in bounded memory. Keys are stored as 96-bit digests, so each takes 16 bytes
 * whatever its length. When the map is full, the compaction round ends at the record that did not fit.
 *
 * A digest is most of the HalfSipHash state after hashing the key with a secret that is random for each round. A
 * producer therefore cannot craft colliding keys. An accidental collision occurs once in 10^13 rounds of a hundred
 * million keys.
 *
 * A key's slot can be anywhere in the table, and the cache miss dominates the cost of a lookup. So keys are looked up
 * in bulk: `note` hashes them, `fetch` prefetches their slots together, and `put` and `get` then refer to them by
 * index.
 */
import { invariant } from '../../base/invariant.ts'
import { NewestOffsetBitmap } from './newest-offsets.ts'

/** A slot has three words of digest, then the offset's distance from the map's first offset, plus 1. */
const slotWords = 4
const slotBytes = slotWords * 4
const fullShare = 0.9
const slotsMin = 1024
/** Offsets at a greater distance are refused, as if the map were full. */
const distanceMax = 0xffff_fffe

/** How many keys are looked up together. */
export const keysAtOnce = 256

export class OffsetMap {
  readonly #from: number
  readonly #slots: number
  readonly #slotsPerDigest: number
  readonly #keysMax: number
  readonly #words: Int32Array
  readonly #secret0: number
  readonly #secret1: number
  #size = 0
  /**
   * The digests of the keys queued by `note`, and the slots at which their probes start. The extra last element takes
   * the result of `fetch`.
   */
  readonly #digests = new Int32Array(keysAtOnce * 3 + 1)
  readonly #starts = new Uint32Array(keysAtOnce)
  #noted = 0
  /** The buffer of the last key, with a view for reading it by words. */
  #viewed: Uint8Array | null = null
  #view: DataView = new DataView(new ArrayBuffer(0))

  /** Sizes the map for `keys` keys, or as many as fit in `bytesMax`. All offsets must be `from` or later. */
  constructor(keys: number, bytesMax: number, secret: Uint8Array, from: number) {
    this.#from = from
    const wanted = Math.max(slotsMin, Math.ceil(keys / fullShare) + 1)
    this.#slots = Math.max(2, Math.min(wanted, Math.floor(bytesMax / slotBytes)))
    this.#slotsPerDigest = this.#slots / 2 ** 32
    this.#keysMax = Math.floor(this.#slots * fullShare)
    this.#words = new Int32Array(this.#slots * slotWords)
    const view = new DataView(secret.buffer, secret.byteOffset, secret.byteLength)
    this.#secret0 = view.getInt32(0, true)
    this.#secret1 = view.getInt32(4, true)
  }

  get size(): number {
    return this.#size
  }

  /** Starts a new set of lookups: the next key passed to `note` gets index 0. */
  restart(): void {
    this.#noted = 0
  }

  /**
   * Hashes the key `bytes[from, to)` and queues it for lookup under the next index. At most `keysAtOnce` keys may be
   * queued between calls of `restart`.
   */
  note(bytes: Uint8Array, from: number, to: number): void {
    this.#digestOf(bytes, from, to)
    const at = this.#noted++
    // Scale the digest to the slot count, which avoids a division.
    this.#starts[at] = ((this.#digests[at * 3] as number) >>> 0) * this.#slotsPerDigest
  }

  /** Prefetches the slots of the queued keys into the CPU cache. Call it after `note` and before `put` or `get`. */
  fetch(): void {
    const words = this.#words
    let fetched = 0
    for (let i = 0; i < this.#noted; i++) {
      const at = (this.#starts[i] as number) * slotWords
      // A probe often continues into the next cache line, so touch that too.
      fetched ^= (words[at] as number) ^ (words[Math.min(at + 3 * slotWords, words.length - 1)] as number)
    }
    // Store the result, or the compiler would optimize the reads away.
    this.#digests[keysAtOnce * 3] = fetched
  }

  /**
   * Records a newer offset for the key that `note` queued at index `i`. Returns false if the key is new and the map is
   * full.
   */
  put(i: number, offset: number): boolean {
    const distance = offset - this.#from
    if (distance > distanceMax) return false
    const at = this.#slotOf(i)
    const words = this.#words
    if (words[at + 3] === 0) {
      if (this.#size >= this.#keysMax) return false
      this.#size++
      words[at] = this.#digests[i * 3] as number
      words[at + 1] = this.#digests[i * 3 + 1] as number
      words[at + 2] = this.#digests[i * 3 + 2] as number
    }
    words[at + 3] = distance + 1
    return true
  }

  /** Returns the newest offset of the key that `note` queued at index `i`, or -1 if the key is not in the map. */
  get(i: number): number {
    const distance = (this.#words[this.#slotOf(i) + 3] as number) >>> 0
    return distance === 0 ? -1 : this.#from + distance - 1
  }

  /**
   * Returns a bitmap of all offsets in the map, which must be below `to`. Returns null if the bitmap would exceed
   * `bytesMax`.
   */
  newestOffsets(to: number, bytesMax: number): NewestOffsetBitmap | null {
    const count = to - this.#from
    if (count > distanceMax || NewestOffsetBitmap.bytesFor(count) > bytesMax) return null
    const newest = new NewestOffsetBitmap(this.#from, to)
    const words = this.#words
    for (let at = 3; at < words.length; at += slotWords)
      if (words[at] !== 0) newest.add(((words[at] as number) >>> 0) - 1)
    return newest
  }

  /** Returns the word index of the key's slot, or of the free slot in which the key would go. */
  #slotOf(i: number): number {
    invariant(
      i < this.#noted && this.#size < this.#slots,
      'a key that was noted is looked for, and a search ends at a free slot',
    )
    const words = this.#words
    const digests = this.#digests
    const digest0 = digests[i * 3]
    const digest1 = digests[i * 3 + 1]
    const digest2 = digests[i * 3 + 2]
    let at = (this.#starts[i] as number) * slotWords
    for (;;) {
      const isSame = words[at] === digest0 && words[at + 1] === digest1 && words[at + 2] === digest2
      if (isSame || words[at + 3] === 0) return at
      at += slotWords
      if (at === words.length) at = 0
    }
  }

  #digestOf(bytes: Uint8Array, from: number, to: number): void {
    if (bytes !== this.#viewed) {
      this.#viewed = bytes
      this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
    }
    const view = this.#view
    let v0 = this.#secret0 | 0
    let v1 = this.#secret1 | 0
    let v2 = 0x6c796765 ^ v0
    let v3 = 0x74656462 ^ v1
    const length = to - from
    const whole = to - (length & 3)
    let last = length << 24
    for (let at = whole; at < to; at++) last |= (bytes[at] as number) << ((at - whole) * 8)
    // HalfSipHash: two rounds for each word, where the last word holds the remaining bytes and the length. Four
    // finalization rounds follow. The two rounds are unrolled because a loop is slower.
    for (let at = from; at <= whole + 8; at += 4) {
      let word = 0
      if (at < whole) word = view.getInt32(at, true)
      else if (at === whole) word = last
      else if (at === whole + 4) v2 ^= 0xff
      v3 ^= word
      v0 = (v0 + v1) | 0
      v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0
      v0 = (v0 << 16) | (v0 >>> 16)
      v2 = (v2 + v3) | 0
      v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2
      v0 = (v0 + v3) | 0
      v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0
      v2 = (v2 + v1) | 0
      v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2
      v2 = (v2 << 16) | (v2 >>> 16)
      v0 = (v0 + v1) | 0
      v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0
      v0 = (v0 << 16) | (v0 >>> 16)
      v2 = (v2 + v3) | 0
      v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2
      v0 = (v0 + v3) | 0
      v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0
      v2 = (v2 + v1) | 0
      v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2
      v2 = (v2 << 16) | (v2 >>> 16)
      v0 ^= word
    }
    const digests = this.#digests
    digests[this.#noted * 3] = v0
    digests[this.#noted * 3 + 1] = v1
    digests[this.#noted * 3 + 2] = v2 ^ v3
  }
}
