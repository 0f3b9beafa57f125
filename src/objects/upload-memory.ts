/**
 * The memory of one object while it is uploaded. Its batches are sent from the buffers that already have them, usually
 * the log cache's. The code that builds the object holds those buffers until it makes no further attempt
 * (`UploadMemory`), and each attempt holds them for as long as it may read them (`holdingBody`).
 */
import { type BufferPool, holdMemory } from '../base/buffer-pool.ts'
import { joinNeighbours, type Rope } from '../base/rope.ts'

/** Copying a shorter chunk costs less than writing it to a socket by itself. */
export const uncopiedBytesMin = 8 * 1024
const blockBytes = 256 * 1024

export class UploadMemory {
  readonly #pool: BufferPool
  readonly #held = new Map<ArrayBufferLike, () => void>()
  #heldBytesLeft: number
  /** The unused rest of the block that takes copies. */
  #room: Buffer = Buffer.alloc(0)

  /**
   * A chunk holds the whole buffer under it, even after the log cache has evicted that buffer. So chunks are copied once
   * such buffers total `heldBytesMax`.
   */
  constructor(pool: BufferPool, heldBytesMax: number) {
    this.#pool = pool
    this.#heldBytesLeft = heldBytesMax
  }

  /** Returns the same bytes in chunks that stay valid until `release`. The chunks may end at other places. */
  keep(chunks: readonly Buffer[]): Buffer[] {
    const kept: Buffer[] = []
    for (const chunk of joinNeighbours(chunks)) {
      if (chunk.length >= uncopiedBytesMin && this.#hold(chunk)) kept.push(chunk)
      else for (let at = 0; at < chunk.length; at += (kept.at(-1) as Buffer).length) kept.push(this.#copy(chunk, at))
    }
    return joinNeighbours(kept)
  }

  release(): void {
    for (const release of this.#held.values()) release()
    this.#held.clear()
  }

  #hold(chunk: Buffer): boolean {
    const { buffer } = chunk
    if (this.#held.has(buffer)) return true
    if (buffer.byteLength > this.#heldBytesLeft) return false
    this.#heldBytesLeft -= buffer.byteLength
    this.#held.set(buffer, holdMemory([chunk]))
    return true
  }

  /** Copies as many bytes from `from` on as fit in the block. */
  #copy(chunk: Buffer, from: number): Buffer {
    if (this.#room.length === 0) {
      const block = this.#pool.take(blockBytes)
      this.#held.set(block.bytes.buffer, () => block.release())
      this.#room = block.bytes
    }
    const copy = this.#room.subarray(0, chunk.copy(this.#room, 0, from))
    this.#room = this.#room.subarray(copy.length)
    return copy
  }
}

/**
 * Makes one attempt to put `body`. Only `stored` proves that the store has read all of it. After a timeout, an abort or
 * a refusal, a socket or a thread may still be reading, so the buffers are never reused, and the garbage collector
 * frees them.
 */
export async function holdingBody(body: Rope, put: () => Promise<'stored' | 'exists'>): Promise<'stored' | 'exists'> {
  const release = holdMemory(body.chunks)
  const outcome = await put()
  if (outcome === 'stored') release()
  return outcome
}
