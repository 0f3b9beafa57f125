/**
 * An LRU cache of blocks of tiered storage objects.
 *
 * `bytesMax` covers cached blocks, blocks being sent to clients, and blocks being fetched from the store. A block in
 * use cannot be evicted, so slow clients reduce the space for all others. Read-ahead is then cut back. A block that a
 * reader is waiting for is admitted regardless, as a read from a segment file would be.
 *
 * A consumer of many partitions returns to each in turn, so LRU alone would evict just the blocks that it needs next. Such
 * blocks are marked as wanted until they are read to their end. They are evicted last, and fetches postpone their GETs
 * while there is no space beside them.
 */
import { BufferPool, type PooledBuffer } from '../base/buffer-pool.ts'
import { invariant } from '../base/invariant.ts'
import type { Rope } from '../base/rope.ts'
import type { Clock } from '../io/clock.ts'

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
  /** When the block stops being wanted. Null if it is not wanted. */
  wantedUntilMs: number | null
}

/** A consumer that has not returned to a block for this long has probably stopped or moved. */
export const wantedMs = 15_000
/** The rest of the cache is left to the readers of single partitions, and to lookups. */
const wantedShareMax = 3 / 4

/** The limit on idle buffers that are kept for reuse. */
const idleBytesMax = 4 << 20

export class BlockCache {
  readonly bytesMax: number
  readonly #pool: BufferPool
  readonly #clock: Clock
  readonly #blocks = new Map<string, Block>()
  /** Each block is in one of these two, least recently used first. */
  readonly #unwanted = new Map<string, Block>()
  readonly #wanted = new Map<string, Block>()
  #blockBytes = 0
  #heldBytes = 0
  #wantedBytes = 0
  #heldOrWantedBytes = 0
  #comingBytes = 0

  /** `wipes` overwrites evicted blocks, so that tests detect a use after release. */
  constructor(clock: Clock, bytesMax: number, wipes = false) {
    this.#clock = clock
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

  /** The bytes available for further wanted blocks. */
  get spareWantedBytes(): number {
    this.#expireWanted()
    return Math.max(this.bytesMax * wantedShareMax - this.#heldOrWantedBytes - this.#comingBytes, 0)
  }

  /** Says whether a fetch of several partitions will return to this block. */
  setWanted(name: string, isWanted: boolean): void {
    const block = this.#blocks.get(name)
    if (block === undefined || (!isWanted && block.wantedUntilMs === null)) return
    this.#enqueue(name, block, isWanted)
    this.#expireWanted()
  }

  has(name: string): boolean {
    return this.#blocks.has(name)
  }

  hold(name: string): HeldBlock | null {
    const block = this.#blocks.get(name)
    if (block === undefined) return null
    this.#enqueue(name, block, block.wantedUntilMs !== null)
    block.isRead = true
    this.#addHolders(block, 1)
    let isHeld = true
    const release = () => {
      invariant(isHeld, 'a block is released once by each who holds it')
      isHeld = false
      this.#addHolders(block, -1)
      this.#makeRoom()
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
      buffer.release()
      return false
    }
    const block = { buffer, length: bytes.length, onUnread, holders: 0, isRead: false, wantedUntilMs: null }
    this.#blocks.set(name, block)
    this.#unwanted.set(name, block)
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
    this.#expireWanted()
    for (const queue of [this.#unwanted, this.#wanted]) {
      for (const [name, block] of queue) {
        if (block.holders > 0 || block === newest) continue
        this.#forget(name, block)
        if (this.bytes <= this.bytesMax) return
      }
    }
  }

  #forget(name: string, block: Block): void {
    this.#dequeue(name, block)
    this.#blocks.delete(name)
    this.#blockBytes -= block.buffer.bytes.length
    if (!block.isRead) block.onUnread()
    block.buffer.release()
  }

  #expireWanted(): void {
    const nowMs = this.#clock.monotonicMs()
    for (const [name, block] of this.#wanted) {
      if (nowMs < (block.wantedUntilMs as number) && this.#wantedBytes <= this.bytesMax * wantedShareMax) return
      this.#enqueue(name, block, false)
    }
  }

  #enqueue(name: string, block: Block, isWanted: boolean): void {
    this.#dequeue(name, block)
    block.wantedUntilMs = isWanted ? this.#clock.monotonicMs() + wantedMs : null
    this.#queueOf(block).set(name, block)
    this.#count(block, 1)
  }

  #dequeue(name: string, block: Block): void {
    this.#queueOf(block).delete(name)
    this.#count(block, -1)
  }

  #queueOf({ wantedUntilMs }: Block): Map<string, Block> {
    return wantedUntilMs === null ? this.#unwanted : this.#wanted
  }

  #addHolders(block: Block, count: number): void {
    this.#count(block, -1)
    block.holders += count
    this.#count(block, 1)
  }

  #count({ buffer, holders, wantedUntilMs }: Block, sign: 1 | -1): void {
    const bytes = sign * buffer.bytes.length
    if (holders > 0) this.#heldBytes += bytes
    if (wantedUntilMs !== null) this.#wantedBytes += bytes
    if (holders > 0 || wantedUntilMs !== null) this.#heldOrWantedBytes += bytes
  }
}
