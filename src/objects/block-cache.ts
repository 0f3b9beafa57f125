/**
 * An LRU cache of blocks of tiered storage objects.
 *
 * `bytesMax` covers cached blocks, blocks being sent to clients, and blocks being fetched from the store. A block in
 * use cannot be evicted, so slow clients reduce the space for all others. Read-ahead is then cut back. A block that a
 * reader is waiting for is admitted regardless, as a read from a segment file would be.
 */
import { BufferPool, type PooledBuffer } from '../base/buffer-pool.ts'
import { invariant } from '../base/invariant.ts'
import type { Rope } from '../base/rope.ts'

/** A block in use. Its bytes stay valid until `release`, which must be called exactly once. */
export interface HeldBlock {
  readonly bytes: Buffer
  readonly release: () => void
}

export interface NewBlock {
  readonly bytes: Rope
  /**
   * The pooled buffer that holds exactly these bytes from its start, if there is one. The cache takes ownership of it.
   */
  readonly memory?: PooledBuffer | undefined
  /** Verifies the bytes once they are in the cache's memory. */
  readonly isSound: (bytes: Buffer) => boolean
  /** Called if the block is evicted without ever having been read. */
  readonly onUnread: () => void
}

interface Block {
  readonly buffer: PooledBuffer
  readonly length: number
  readonly onUnread: () => void
  holders: number
  isRead: boolean
}

/** The limit on idle buffers that are kept for reuse. */
const idleBytesMax = 4 << 20

export class BlockCache {
  readonly bytesMax: number
  readonly #pool: BufferPool
  /** Least recently used first. */
  readonly #blocks = new Map<string, Block>()
  #blockBytes = 0
  #heldBytes = 0
  #comingBytes = 0

  /** `wipes` overwrites evicted blocks, so that tests detect a use after release. */
  constructor(bytesMax: number, wipes = false) {
    this.bytesMax = bytesMax
    this.#pool = new BufferPool(Math.min(idleBytesMax, bytesMax / 16), wipes)
  }

  /** All bytes that count toward `bytesMax`. */
  get bytes(): number {
    return this.#blockBytes + this.#comingBytes
  }

  /** The bytes available for read-ahead. */
  get spareBytes(): number {
    return Math.max(this.bytesMax - this.#heldBytes - this.#comingBytes, 0)
  }

  has(name: string): boolean {
    return this.#blocks.has(name)
  }

  hold(name: string): HeldBlock | null {
    const block = this.#blocks.get(name)
    if (block === undefined) return null
    this.#blocks.delete(name)
    this.#blocks.set(name, block)
    block.isRead = true
    if (block.holders++ === 0) this.#heldBytes += block.buffer.bytes.length
    let isHeld = true
    const release = () => {
      invariant(isHeld, 'a block is released once by each who holds it')
      isHeld = false
      this.#release(block)
    }
    return { bytes: block.buffer.bytes.subarray(0, block.length), release }
  }

  /**
   * Reserves space for bytes requested from the store. Returns a function that releases the reservation and must be
   * called once.
   */
  expect(bytes: number): () => void {
    this.#comingBytes += bytes
    this.#makeRoom()
    return () => {
      this.#comingBytes -= bytes
    }
  }

  /**
   * Verifies and caches a block. Returns false, and keeps nothing, if it is corrupt. Each block gets its own buffer, so
   * that it never keeps the rest of its response alive.
   */
  add(name: string, { bytes, memory, isSound, onUnread }: NewBlock): boolean {
    invariant(!this.#blocks.has(name), 'a block comes once')
    const buffer = memory ?? this.#copy(bytes)
    if (!isSound(buffer.bytes.subarray(0, bytes.length))) {
      buffer.giveBack()
      return false
    }
    const block = { buffer, length: bytes.length, onUnread, holders: 0, isRead: false }
    this.#blocks.set(name, block)
    this.#blockBytes += buffer.bytes.length
    this.#makeRoom(block)
    return true
  }

  #copy(bytes: Rope): PooledBuffer {
    const buffer = this.#pool.take(bytes.length)
    let at = 0
    for (const chunk of bytes.chunks) at += chunk.copy(buffer.bytes, at)
    return buffer
  }

  #makeRoom(newest: Block | null = null): void {
    if (this.bytes <= this.bytesMax) return
    for (const [name, block] of this.#blocks) {
      if (block.holders > 0 || block === newest) continue
      this.#forget(name, block)
      if (this.bytes <= this.bytesMax) return
    }
  }

  #forget(name: string, block: Block): void {
    this.#blocks.delete(name)
    this.#blockBytes -= block.buffer.bytes.length
    if (!block.isRead) block.onUnread()
    block.buffer.giveBack()
  }

  #release(block: Block): void {
    if (--block.holders > 0) return
    this.#heldBytes -= block.buffer.bytes.length
    this.#makeRoom()
  }
}
