/**
 * A pool of large, reference-counted buffers. Allocating a fresh buffer each time has two costs: the kernel faults its
 * pages in one by one, and the garbage collector scans the whole heap to free it.
 *
 * Bound: idle buffers total at most `idleBytesMax`, and the excess is returned to the system immediately. Callers must
 * bound what they borrow. A buffer that is never given back is garbage-collected.
 */
import { invariant } from './invariant.ts'
import { withinBudget } from './memory-budget.ts'

/** Larger buffers are not pooled: they are rare and would evict many others. */
const pooledBytesMax = 4 << 20
export const pooledBytesMin = 4 * 1024
/** Byte that overwrites released memory when wiping is enabled. */
export const wipedByte = 0xdb

/** Maps an `ArrayBuffer` to its pooled buffer, so that code which has only a view can add a reference to the buffer. */
const byMemory = new WeakMap<ArrayBufferLike, PooledBuffer>()
const reused = new WeakMap<ArrayBufferLike, () => () => void>()

export class BufferPool {
  readonly #idleBytesMax: number
  readonly #wipes: boolean
  /**
   * Idle buffers by size. The least recently used size comes first, and within a size the buffer that has been idle
   * longest.
   */
  readonly #idle = new Map<number, PooledBuffer[]>()
  #idleBytes = 0
  #lentBytes = 0

  /** `wipes`: overwrite released buffers, so that tests detect a use after release. */
  constructor(idleBytesMax: number, wipes = false) {
    this.#idleBytesMax = idleBytesMax
    this.#wipes = wipes
  }

  get idleBytes(): number {
    return this.#idleBytes
  }

  /** Total size of the buffers that callers have taken from the pool and not yet released. */
  get lentBytes(): number {
    return this.#lentBytes
  }

  /** Returns an uninitialized buffer of at least `bytes`. The caller holds one reference to it. */
  take(bytes: number): PooledBuffer {
    const size = sizeFor(bytes)
    const idle = this.#idle.get(size)?.pop()
    if (idle !== undefined) this.#idleBytes -= size
    const buffer = idle ?? new PooledBuffer(size, this)
    this.#lentBytes += size
    buffer.hold()
    return buffer
  }

  /** Called by a `PooledBuffer` when its last reference is released. */
  takeBack(buffer: PooledBuffer): void {
    const size = buffer.bytes.length
    this.#lentBytes -= size
    if (this.#wipes) buffer.bytes.fill(wipedByte)
    if (size > pooledBytesMax) {
      freeMemory(buffer.bytes)
      return
    }
    const idle = this.#idle.get(size) ?? []
    idle.push(buffer)
    this.#idle.delete(size)
    this.#idle.set(size, idle)
    this.#idleBytes += size
    const idleBytesMax = withinBudget('idle', this.#idleBytesMax)
    while (this.#idleBytes > idleBytesMax) this.#freeOldest()
  }

  #freeOldest(): void {
    for (const [size, idle] of this.#idle) {
      const oldest = idle.shift()
      if (oldest === undefined) this.#idle.delete(size)
      else {
        this.#idleBytes -= size
        freeMemory(oldest.bytes)
        return
      }
    }
  }
}

export class PooledBuffer {
  readonly bytes: Buffer
  readonly #pool: BufferPool
  #holders = 0

  /** Only the pool calls this. */
  constructor(size: number, pool: BufferPool) {
    this.bytes = Buffer.allocUnsafeSlow(size)
    this.#pool = pool
    byMemory.set(this.bytes.buffer, this)
    const release = () => this.release()
    registerReused(this.bytes, () => {
      this.hold()
      return release
    })
  }

  /** Adds a reference. The buffer is not reused until every holder has called `release`. */
  hold(): void {
    this.#holders++
  }

  release(): void {
    invariant(this.#holders > 0, 'a buffer is given back once by each who holds it')
    if (--this.#holders === 0) this.#pool.takeBack(this)
  }
}

/**
 * Returns the memory under `bytes` to the system immediately; the buffer must not share that memory. All views of it
 * become empty. The garbage collector would let hundreds of megabytes more accumulate before freeing it.
 */
export function freeMemory(bytes: Buffer): void {
  ;(bytes.buffer as ArrayBuffer).transfer(0)
}

/** Returns the pooled buffer that contains `view`, if any. */
export function pooledUnder(view: Buffer): PooledBuffer | undefined {
  return byMemory.get(view.buffer)
}

/** Lets `holdMemory` protect `bytes`, which are reused without a pool. `hold` returns a function that releases them. */
export function registerReused(bytes: Buffer, hold: () => () => void): void {
  reused.set(bytes.buffer, hold)
}

/**
 * Adds a reference to every pooled or registered buffer under `views`. Returns a function that releases them; call it
 * exactly once.
 */
export function holdMemory(views: readonly Buffer[]): () => void {
  const releases = views.map(view => reused.get(view.buffer)?.())
  return () => {
    for (const release of releases) release?.()
  }
}

/** Rounds up to a power of two. With few distinct sizes, an idle buffer is likely to fit the next request. */
function sizeFor(bytes: number): number {
  if (bytes > pooledBytesMax) return bytes
  return bytes <= pooledBytesMin ? pooledBytesMin : 2 ** Math.ceil(Math.log2(bytes))
}
