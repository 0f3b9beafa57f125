/**
 * The log cache: one memory budget per process for record batches, first the unflushed ones and then recent ones. A
 * large batch stays in the buffer in which it arrived, and others are copied into slabs. Both kinds of memory are
 * reused. The budget thus counts the memory that is really held, and does not depend on the garbage collector, which is
 * slow to free large buffers.
 *
 * Limit: `bytesMax`, counted in whole slabs. Flushed batches are evicted to make space, starting with those flushed
 * first, and their bookkeeping overhead counts toward eviction too. Unflushed batches are never evicted. When they
 * alone fill the budget, `makeRoom` returns false and appends wait for the flusher.
 */
import { freeMemory, type PooledBuffer, pooledUnder, registerReused, wipedByte } from '../../base/buffer-pool.ts'
import { invariant } from '../../base/invariant.ts'
import { type Rope, ropeFrom } from '../../base/rope.ts'

/** A buffer that several batches share. */
export interface Slab {
  readonly bytes: Buffer
  /** How many cached batches it holds. */
  batches: number
  /** How many reads may still be using its bytes. */
  readers: number
  /**
   * A callback that recycles the slab. It is set when the slab holds no batch but still has readers, and called when
   * the last reader is done.
   */
  onUnread: (() => void) | null
}

export interface CachedBytes {
  readonly rope: Rope
  readonly slabs: readonly Slab[]
}

/** A batch that may be evicted once its segment file has it. */
export interface Evictable {
  readonly cached: CachedBytes
  /** Forgets the batch; its owner reads it from the segment file from now on. */
  evict(): void
}

const slabBytesMax = 1 << 20
const slabBytesMin = 4096
const slabsMin = 64
/**
 * Batches up to this size are kept in other slabs than longer ones. They often belong to low-traffic partitions and
 * stay longest, so they would keep shared slabs alive.
 */
const shortBatchBytes = 16 * 1024
/**
 * The measured memory overhead of a batch besides its bytes (header, ropes, positions). For short batches it exceeds
 * the payload.
 */
const batchOverheadBytes = 640
/**
 * The share of the cache's budget that the batches' bookkeeping objects may take. The garbage collector scans each of
 * these objects repeatedly.
 */
const overheadShareMax = 1 / 8
/** Flushed batches are evicted above this fill level, so that new batches need not wait for an eviction. */
const evictAbove = 0.75

/**
 * A batch stays in the buffer in which it arrived if it fills at least this share of it. Otherwise too much memory
 * would be held unused.
 */
const keptShareMin = 0.75

/** The slab and position at which the next short, or long, batch is stored. */
interface SlabCursor {
  slab: Slab | null
  at: number
}

export class LogCache {
  readonly #bytesMax: number
  readonly #slabBytes: number
  readonly #wipes: boolean
  readonly #short: SlabCursor = { slab: null, at: 0 }
  readonly #long: SlabCursor = { slab: null, at: 0 }
  /** Request buffers that the cache holds because batches stay in them. */
  readonly #arrived = new Map<PooledBuffer, Slab>()
  #arrivedBytes = 0
  /** Empty slabs. Together with the memory in use, they never exceed the budget. */
  #free: Slab[] = []
  #slabsInUse = 0
  #batches = 0
  #unflushedBytes = 0
  #flushed: (Evictable | undefined)[] = []
  #flushedFrom = 0

  /** `wipes` overwrites memory before it is reused, so that tests detect a use after release. */
  constructor(bytesMax: number, wipes = false) {
    this.#bytesMax = bytesMax
    this.#wipes = wipes
    this.#slabBytes = Math.min(slabBytesMax, Math.max(slabBytesMin, Math.floor(bytesMax / slabsMin / 4096) * 4096))
  }

  /** The memory in use, in whole slabs. */
  get bytes(): number {
    return this.#slabsInUse * this.#slabBytes + this.#arrivedBytes
  }

  get bytesMax(): number {
    return this.#bytesMax
  }

  get unflushedBytes(): number {
    return this.#unflushedBytes
  }

  /**
   * Evicts flushed batches to make space for a batch of `bytes`, and returns whether it may be admitted. A batch larger
   * than the budget is admitted when nothing else is unflushed.
   */
  makeRoom(bytes: number): boolean {
    this.#trim(this.#bytesMax - bytes)
    return this.#unflushedBytes === 0 || this.bytes + bytes <= this.#bytesMax
  }

  /** The share of the budget taken by batches that cannot be evicted. Normally 0 to 1, but it can exceed 1. */
  get pressure(): number {
    const isAllUnflushed = this.#flushedFrom === this.#flushed.length
    return (
      (isAllUnflushed ? Math.max(this.bytes - 2 * this.#slabBytes, this.#unflushedBytes) : this.#unflushedBytes) /
      this.#bytesMax
    )
  }

  /**
   * Caches a batch. It stays in the buffer in which it arrived if that buffer is pooled and the batch nearly fills it.
   * Otherwise it is copied.
   */
  admit(rope: Rope): CachedBytes {
    const cached = this.#keep(rope) ?? this.#copy(rope)
    this.#batches++
    this.#unflushedBytes += rope.length
    this.#trim()
    return cached
  }

  #keep(rope: Rope): CachedBytes | null {
    if (rope.length <= shortBatchBytes) return null
    const buffers = new Set<PooledBuffer>()
    for (const chunk of rope.chunks) {
      const buffer = pooledUnder(chunk)
      if (buffer === undefined) return null
      buffers.add(buffer)
    }
    let bytes = 0
    for (const buffer of buffers) bytes += buffer.bytes.length
    if (rope.length < bytes * keptShareMin) return null
    const slabs = Array.from(buffers, buffer => this.#arrived.get(buffer) ?? this.#hold(buffer))
    for (const slab of slabs) slab.batches++
    return { rope, slabs }
  }

  #hold(buffer: PooledBuffer): Slab {
    const slab = { bytes: buffer.bytes, batches: 0, readers: 0, onUnread: null }
    buffer.hold()
    this.#arrived.set(buffer, slab)
    this.#arrivedBytes += buffer.bytes.length
    while (this.#free.length > 0 && !this.#hasRoomForFree(0)) freeMemory((this.#free.pop() as Slab).bytes)
    return slab
  }

  #copy(rope: Rope): CachedBytes {
    const filling = rope.length <= shortBatchBytes ? this.#short : this.#long
    let chunks: Buffer[] | null = null
    let slabs: Slab[] | null = null
    let left = rope.length
    let chunkIndex = 0
    let chunkAt = 0
    while (left > 0) {
      const slab = this.#slabFor(filling, left)
      const count = Math.min(left, this.#slabBytes - filling.at)
      const target = slab.bytes.subarray(filling.at, filling.at + count)
      for (let at = 0; at < count; ) {
        const chunk = rope.chunks[chunkIndex] as Buffer
        const copied = chunk.copy(target, at, chunkAt, Math.min(chunk.length, chunkAt + count - at))
        at += copied
        chunkAt += copied
        if (chunkAt === chunk.length) {
          chunkIndex++
          chunkAt = 0
        }
      }
      slab.batches++
      // Use array literals, because nearly every batch has one slab, and a push onto an empty array allocates sixteen
      // more slots.
      if (slabs === null) slabs = [slab]
      else slabs.push(slab)
      if (chunks === null) chunks = [target]
      else chunks.push(target)
      filling.at += count
      left -= count
    }
    return { rope: ropeFrom(chunks ?? []), slabs: slabs ?? [] }
  }

  /** Called when the batch is in its segment file and synced. From then on it may be evicted. */
  flushed(batch: Evictable): void {
    this.#unflushedBytes -= batch.cached.rope.length
    invariant(this.#unflushedBytes >= 0, 'no batch is flushed twice')
    this.#flushed.push(batch)
    this.#trim()
  }

  /** Releases a batch that was never flushed, as when its segment is deleted. */
  dropUnflushed(cached: CachedBytes): void {
    this.#unflushedBytes -= cached.rope.length
    this.#release(cached)
  }

  #trim(bytesTarget = this.#bytesMax * evictAbove): void {
    const isOver = () => {
      const overheadBytes = this.#batches * batchOverheadBytes
      return this.bytes + overheadBytes > bytesTarget || overheadBytes > this.#bytesMax * overheadShareMax
    }
    while (isOver() && this.#flushedFrom < this.#flushed.length) {
      const oldest = this.#flushed[this.#flushedFrom]
      this.#flushed[this.#flushedFrom++] = undefined
      invariant(oldest !== undefined, 'a batch is evicted once')
      this.#release(oldest.cached)
      oldest.evict()
    }
    if (this.#flushedFrom > 1024 && this.#flushedFrom * 2 > this.#flushed.length) {
      this.#flushed = this.#flushed.slice(this.#flushedFrom)
      this.#flushedFrom = 0
    }
  }

  /**
   * Returns the slab that is being filled, or starts the next one. A batch that fits in one slab is not split just to
   * use a slab's last few bytes.
   */
  #slabFor(filling: SlabCursor, bytes: number): Slab {
    const room = this.#slabBytes - filling.at
    const isWorthCutting = room >= this.#slabBytes / 8 && bytes > this.#slabBytes / 8
    if (filling.slab !== null && room > 0 && (bytes <= room || isWorthCutting)) return filling.slab
    const full = filling.slab
    filling.slab = this.#free.pop() ?? this.#newSlab()
    filling.at = 0
    this.#slabsInUse++
    if (full !== null && full.batches === 0) this.#recycle(full)
    return filling.slab
  }

  #newSlab(): Slab {
    const slab = { bytes: Buffer.allocUnsafeSlow(this.#slabBytes), batches: 0, readers: 0, onUnread: null }
    registerReused(slab.bytes, () => lend([slab]))
    return slab
  }

  #release(cached: CachedBytes): void {
    this.#batches--
    for (const slab of cached.slabs) {
      slab.batches--
      invariant(slab.batches >= 0, 'only what is kept is let go')
      if (slab.batches > 0 || slab === this.#short.slab || slab === this.#long.slab) continue
      const buffer = pooledUnder(slab.bytes)
      if (buffer === undefined) this.#recycle(slab)
      else this.#letGo(slab, buffer)
    }
  }

  #letGo(slab: Slab, buffer: PooledBuffer): void {
    this.#arrived.delete(buffer)
    this.#arrivedBytes -= buffer.bytes.length
    whenUnread(slab, () => buffer.release())
  }

  #recycle(slab: Slab): void {
    this.#slabsInUse--
    whenUnread(slab, () => {
      if (!this.#hasRoomForFree(1)) return freeMemory(slab.bytes)
      if (this.#wipes) slab.bytes.fill(wipedByte)
      this.#free.push(slab)
    })
  }

  #hasRoomForFree(more: number): boolean {
    return this.bytes + (this.#free.length + more) * this.#slabBytes <= this.#bytesMax
  }
}

/**
 * Runs `use` once the slab has no readers. If a reader never releases the slab, the slab is left to the garbage
 * collector.
 */
function whenUnread(slab: Slab, use: () => void): void {
  if (slab.readers === 0) use()
  else slab.onUnread = use
}

/** Registers a reader of these slabs. The reader calls the returned function once, when it is done with the bytes. */
export function lend(slabs: readonly Slab[]): () => void {
  for (const slab of slabs) slab.readers++
  let isLent = true
  return () => {
    invariant(isLent, 'bytes are given back once')
    isLent = false
    for (const slab of slabs) {
      if (--slab.readers > 0) continue
      slab.onUnread?.()
      slab.onUnread = null
    }
  }
}
