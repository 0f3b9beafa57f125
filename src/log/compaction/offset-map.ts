/**
 * Which offset is the newest of each key, in bounded memory: keys stand there as digests of 96 bits, 16 bytes for each key however
 * long it is. When it is full, a round of compaction ends at the record that did not fit.
 *
 * A digest is most of the state of HalfSipHash behind the key, under a secret of the round's own: nobody can make two keys that meet, and by
 * chance they do so once in 10^13 rounds of a hundred million keys.
 *
 * A key lies anywhere in that memory, and to fetch it takes longer than all else. So keys are looked up many at a time: noted, fetched
 * side by side, and then asked for by their numbers.
 */
import { invariant } from '../../base/invariant.ts'
import { NewestOffsets } from './newest-offsets.ts'

/** Three words of digest, then how far the offset lies behind the first one, plus 1. */
const slotWords = 4
const slotBytes = slotWords * 4
const fullShare = 0.9
const slotsMin = 1024
/** Offsets further behind are not taken, as if it were full. */
const distanceMax = 0xffff_fffe

/** Keys that are looked up at a time. */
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
  /** Of the keys that were noted: their digests, and where their search begins. Behind them is what `fetch` leaves. */
  readonly #digests = new Int32Array(keysAtOnce * 3 + 1)
  readonly #starts = new Uint32Array(keysAtOnce)
  #noted = 0
  /** The memory of the last key, to be read by words. */
  #viewed: Uint8Array | null = null
  #view: DataView = new DataView(new ArrayBuffer(0))

  /** For `keys` keys, if that many fit into `bytesMax`, with offsets of `from` and later. */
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

  /** The next keys are noted from number 0 on. */
  restart(): void {
    this.#noted = 0
  }

  /** Notes the key `bytes[from, to)`, up to `keysAtOnce` of them. */
  note(bytes: Uint8Array, from: number, to: number): void {
    this.#digestOf(bytes, from, to)
    const at = this.#noted++
    // As a share of all slots, which takes no division.
    this.#starts[at] = ((this.#digests[at * 3] as number) >>> 0) * this.#slotsPerDigest
  }

  /** Once the keys are noted, before they are asked for. */
  fetch(): void {
    const words = this.#words
    let fetched = 0
    for (let i = 0; i < this.#noted; i++) {
      const at = (this.#starts[i] as number) * slotWords
      // A search often goes on into the next line of the processor's cache.
      fetched ^= (words[at] as number) ^ (words[Math.min(at + 3 * slotWords, words.length - 1)] as number)
    }
    // Reads of which nothing comes would be left out.
    this.#digests[keysAtOnce * 3] = fetched
  }

  /** A newer offset of the key that was noted as number `i`. False when it is a new one and there is no room. */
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

  /** -1 for a key that is not there. */
  get(i: number): number {
    const distance = (this.#words[this.#slotOf(i) + 3] as number) >>> 0
    return distance === 0 ? -1 : this.#from + distance - 1
  }

  /** Of all that were put, which lie before `to`. Null where that would take more than `bytesMax`. */
  newestOffsets(to: number, bytesMax: number): NewestOffsets | null {
    const count = to - this.#from
    if (count > distanceMax || NewestOffsets.bytesFor(count) > bytesMax) return null
    const newest = new NewestOffsets(this.#from, to)
    const words = this.#words
    for (let at = 3; at < words.length; at += slotWords)
      if (words[at] !== 0) newest.add(((words[at] as number) >>> 0) - 1)
    return newest
  }

  /** Where the key's slot begins, or the free one where it would be. */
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
    // Two rounds for each word, the last of them what is left with the length; then twice two more. Both are written out, as a loop of two is slower.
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
