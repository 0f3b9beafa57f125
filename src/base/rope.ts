/**
 * A rope is a list of byte chunks, as received, with their total length. Message bytes travel as ropes from the socket
 * to the journal and back out, so chunks are never concatenated. Only bytes that must outlive their chunk are copied.
 *
 * The list is immutable. The code that appends a batch is its only owner, and may overwrite its bytes in place.
 */
import { crc32cOfRange } from './crc32c.ts'
import { invariant } from './invariant.ts'

export interface Rope {
  readonly chunks: readonly Buffer[]
  readonly length: number
}

export const emptyRope: Rope = { chunks: [], length: 0 }

export function ropeOf(...chunks: Buffer[]): Rope {
  return ropeFrom(chunks)
}

export function ropeFrom(chunks: readonly Buffer[]): Rope {
  let length = 0
  for (const chunk of chunks) length += chunk.length
  return { chunks, length }
}

export function concatRopes(ropes: readonly Rope[]): Rope {
  if (ropes.length === 1) return ropes[0] as Rope
  return ropeFrom(ropes.flatMap(rope => rope.chunks))
}

/** A view of `[from, to)`; no bytes are copied. It scans the chunks from the start, so a loop uses a `RopeCursor`. */
export function sliceRope(rope: Rope, from: number, to: number): Rope {
  invariant(from >= 0 && from <= to && to <= rope.length, 'a slice lies inside its rope')
  if (from === 0 && to === rope.length) return rope
  const chunks: Buffer[] = []
  let start = 0
  for (const chunk of rope.chunks) {
    const end = start + chunk.length
    if (start >= to) break
    if (end > from) chunks.push(chunk.subarray(Math.max(from - start, 0), Math.min(to, end) - start))
    start = end
  }
  return { chunks, length: to - from }
}

/**
 * Cuts many pieces out of one rope. Each call starts at the chunk where the last piece began, so a walk through a rope
 * with a chunk for each batch takes linear time.
 */
export class RopeCursor {
  readonly #rope: Rope
  #index = 0
  /** The position of the chunk at `#index` in the rope. */
  #start = 0

  constructor(rope: Rope) {
    this.#rope = rope
  }

  /** Like `sliceRope`. */
  slice(from: number, to: number): Rope {
    this.#moveTo(from, to)
    const chunks: Buffer[] = []
    for (let index = this.#index, start = this.#start; start < to; index++) {
      const chunk = this.#rope.chunks[index] as Buffer
      const end = start + chunk.length
      chunks.push(start >= from && end <= to ? chunk : chunk.subarray(Math.max(from - start, 0), to - start))
      start = end
    }
    return { chunks, length: to - from }
  }

  /** Like `startingWith`, for the bytes at `from`. */
  startingAt(from: number, bytes: number): Buffer {
    this.#moveTo(from, from + bytes)
    const chunk = this.#rope.chunks[this.#index]
    const at = from - this.#start
    if (chunk === undefined || at + bytes > chunk.length) return flattenRope(this.slice(from, from + bytes))
    return at === 0 ? chunk : chunk.subarray(at)
  }

  #moveTo(from: number, to: number): void {
    const { chunks, length } = this.#rope
    invariant(from >= 0 && from <= to && to <= length, 'a slice lies inside its rope')
    while (this.#start > from) this.#start -= (chunks[--this.#index] as Buffer).length
    for (let chunk = chunks[this.#index]; chunk !== undefined && this.#start + chunk.length <= from; ) {
      this.#start += chunk.length
      chunk = chunks[++this.#index]
    }
  }
}

/** Merges chunks that are adjacent in the same memory. No bytes are copied. */
export function joinNeighbours(chunks: readonly Buffer[]): Buffer[] {
  const joined: Buffer[] = []
  for (let i = 0; i < chunks.length; ) {
    const { buffer, byteOffset } = chunks[i] as Buffer
    let end = byteOffset
    for (; chunks[i]?.buffer === buffer && chunks[i]?.byteOffset === end; i++) end += (chunks[i] as Buffer).length
    joined.push(Buffer.from(buffer, byteOffset, end - byteOffset))
  }
  return joined
}

/** Returns the rope as one buffer, which is a copy unless the rope has a single chunk. Use it only for small ropes. */
export function flattenRope(rope: Rope): Buffer {
  return rope.chunks.length === 1 ? (rope.chunks[0] as Buffer) : Buffer.concat(rope.chunks as Buffer[], rope.length)
}

/** `[from, to)` as one buffer, copied only where it spans chunks. For headers, not for bodies. */
export function peekRope(rope: Rope, from: number, to: number): Buffer {
  const first = rope.chunks[0]
  if (first !== undefined && to <= first.length) return first.subarray(from, to)
  return flattenRope(sliceRope(rope, from, to))
}

/**
 * Returns a buffer that starts with the rope's first `bytes` bytes and may be longer. Creating an exact view would cost
 * more than reading them.
 */
export function startingWith(rope: Rope, bytes: number): Buffer {
  const first = rope.chunks[0]
  return first !== undefined && first.length >= bytes ? first : peekRope(rope, 0, bytes)
}

/** Overwrites bytes in place, across chunk boundaries if necessary. */
export function writeIntoRope(rope: Rope, at: number, bytes: Uint8Array): void {
  invariant(at >= 0 && at + bytes.length <= rope.length, 'a stamp lies inside its rope')
  let start = 0
  let done = 0
  for (const chunk of rope.chunks) {
    const end = start + chunk.length
    const target = at + done
    if (target < end) {
      const count = Math.min(bytes.length - done, end - target)
      for (let i = 0; i < count; i++) chunk[target - start + i] = bytes[done + i] as number
      done += count
      if (done === bytes.length) return
    }
    start = end
  }
}

/** Returns the CRC-32C of `[from, to)`, continuing from `previous`. */
export function crc32cOfRope(rope: Rope, from: number, to: number, previous = 0): number {
  invariant(from >= 0 && from <= to && to <= rope.length, 'a checksum is taken of bytes that are there')
  let crc = previous
  let start = 0
  for (const chunk of rope.chunks) {
    const end = start + chunk.length
    if (start >= to) break
    if (end > from) crc = crc32cOfRange(chunk, Math.max(from - start, 0), to - start, crc)
    start = end
  }
  return crc
}
