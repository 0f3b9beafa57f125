/**
 * Memory for large stretches of bytes, used again once nobody holds it. Fresh memory for each is dear twice: the system hands out
 * its pages one by one, and the garbage collector looks through the whole heap to get rid of it.
 *
 * Bound: what lies idle is at most `idleBytesMax`, and what is more goes back to the system at once; what is lent is bounded by those
 * who take it. A buffer that somebody never gives back is left to the garbage collector.
 */
import { invariant } from './invariant.ts'
import { withinBudget } from './memory-budget.ts'

/** Larger ones are rare, and would push many others out. */
const pooledBytesMax = 4 << 20
export const pooledBytesMin = 4 * 1024
/** What memory is filled with that nobody should look at any more, where that is asked for. */
export const wipedByte = 0xdb

/** By the memory itself, so that whoever is given a view of it can hold it. */
const byMemory = new WeakMap<ArrayBufferLike, PooledBuffer>()

export class BufferPool {
  readonly #idleBytesMax: number
  readonly #wipes: boolean
  /** By their size: the size that nobody has used for longest is first, and of each the longest idle. */
  readonly #idle = new Map<number, PooledBuffer[]>()
  #idleBytes = 0
  #lentBytes = 0

  /** `wipes`: overwrites what is given back, so that a test sees who still looks at it. */
  constructor(idleBytesMax: number, wipes = false) {
    this.#idleBytesMax = idleBytesMax
    this.#wipes = wipes
  }

  get idleBytes(): number {
    return this.#idleBytes
  }

  /** What was taken and not given back. */
  get lentBytes(): number {
    return this.#lentBytes
  }

  /** A buffer of at least `bytes`, with anything in it, held by the caller. */
  take(bytes: number): PooledBuffer {
    const size = sizeFor(bytes)
    const idle = this.#idle.get(size)?.pop()
    if (idle !== undefined) this.#idleBytes -= size
    const buffer = idle ?? new PooledBuffer(size, this)
    this.#lentBytes += size
    buffer.hold()
    return buffer
  }

  /** For its buffers: nobody holds this one any more. */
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

  /** Made by its pool. */
  constructor(size: number, pool: BufferPool) {
    this.bytes = Buffer.allocUnsafeSlow(size)
    this.#pool = pool
    byMemory.set(this.bytes.buffer, this)
  }

  /** Once more: it stays as it is until each of its holders has given it back. */
  hold(): void {
    this.#holders++
  }

  giveBack(): void {
    invariant(this.#holders > 0, 'a buffer is given back once by each who holds it')
    if (--this.#holders === 0) this.#pool.takeBack(this)
  }
}

/**
 * Gives memory that is a buffer's own back to the system now. Nobody may look at it any more: all views of it are empty from now on. The
 * collector would take hundreds of megabytes more before it notices.
 */
export function freeMemory(bytes: Buffer): void {
  ;(bytes.buffer as ArrayBuffer).transfer(0)
}

/** The pooled buffer that a view lies in, if any. */
export function pooledUnder(view: Buffer): PooledBuffer | undefined {
  return byMemory.get(view.buffer)
}

/** Holds all pooled memory that the views lie in; what it returns gives it back, and is called once. */
export function holdMemory(views: readonly Buffer[]): () => void {
  const held = views.map(pooledUnder).filter(buffer => buffer !== undefined)
  for (const buffer of held) buffer.hold()
  return () => {
    for (const buffer of held) buffer.giveBack()
  }
}

/** Few sizes, so that a buffer fits the next one who asks, too. */
function sizeFor(bytes: number): number {
  if (bytes > pooledBytesMax) return bytes
  return bytes <= pooledBytesMin ? pooledBytesMin : 2 ** Math.ceil(Math.log2(bytes))
}
