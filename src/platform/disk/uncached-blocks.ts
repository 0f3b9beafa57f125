/**
 * Reads cold data, which bypassed the page cache when it was written. The first reader bypasses the cache too, with
 * read-ahead, and so uses no cache pages. A second reader reads normally, and the data then stays in the page cache for
 * all later readers.
 *
 * Limit: `blocksMax` blocks for the whole process. A block belongs to a file until its reader has moved on, or has been
 * idle for `idleMsMax`. When all blocks are in use, files are read normally. So is a file whose reader was so slow that it lost a
 * block, because blocks that are read ahead for it would be read twice.
 */

import { registerReused } from '../../base/buffer-pool.ts'
import { invariant } from '../../base/invariant.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { monotonicMs } from '../real-time.ts'
import { bulkMemory, isOutdated } from './aligned-memory.ts'
import { DirectReader } from './direct-reads.ts'
import type { FileCalls } from './file-calls.ts'

const blockBytes = 1 << 20
export const pageBytes = 4096
/** A megabyte that begins inside a page takes one page more. */
const spaceBytes = blockBytes + pageBytes
const blocksMax = 32
/** Blocks read ahead per file, so that the disk works while the consumer is busy. */
const aheadBlocks = 2
const idleMsMax = 1000

interface Block {
  readonly memory: Buffer
  /** The same memory and the page after it. */
  readonly space: Buffer
  /** `space` as responses get it. */
  lent: LentBlock | null
  /** The file that owns the block. Null while it is free. */
  holder: DirectReadAhead | null
  index: number
  /** Resolves to whether the whole block was read. */
  loading: Promise<boolean>
  /** The number of reads that are copying from the block or filling it, and of the holders of a lent block. */
  users: number
  usedAtMs: number
}

/** The process-wide pool of read buffers, allocated at the first read. Empty if no aligned memory is available. */
let blocks: readonly Block[] | null = null

/**
 * Tracks the cold blocks of one file: those written past the page cache through this descriptor, and not read since.
 */
export class DirectReadAhead {
  readonly #calls: () => FileCalls
  readonly #fd: number
  /** One bit for each block, set if it is cold. */
  #cold = 0n
  #hasRead = false
  /** Where a thread's last read past the page cache began. */
  #firstReadAt = -1
  readonly #held = new Map<number, Block>()
  readonly #loading = new Set<Promise<unknown>>()
  /** Open while the file holds or fills a block, so there are no more of these than blocks. */
  #reader: DirectReader | null = null
  #closing: Promise<unknown> | null = null

  constructor(calls: () => FileCalls, fd: number) {
    this.#calls = calls
    this.#fd = fd
  }

  /** Records that `[from, to)` was written past the page cache. A block counts as cold once its end is written. */
  note(from: number, to: number): void {
    for (let i = Math.floor(from / blockBytes); (i + 1) * blockBytes <= to; i++) this.#cold |= bitOf(i)
  }

  /** Called when the file's contents from `position` on change. */
  forgetFrom(position: number): void {
    const first = Math.floor(position / blockBytes)
    if (this.#cold !== 0n) this.#cold &= bitOf(first) - 1n
    for (const index of this.#held.keys()) if (index >= first) this.#forget(index)
  }

  /** Fills `target` from cold blocks. Returns false if the range is not cold or cannot be read this way. */
  async read(target: Buffer, position: number): Promise<boolean> {
    if (this.#cold === 0n || target.length === 0) return false
    const first = Math.floor(position / blockBytes)
    const last = Math.floor((position + target.length - 1) / blockBytes)
    // Release the blocks that the reader has passed. Its next read may start in the block in which the last one ended.
    for (const index of this.#held.keys()) if (index < first) this.#forget(index)
    const wanted: Block[] = []
    // Only a reader that has come back in time for its last block is worth reading ahead for.
    const aheadMax = this.#hasRead ? aheadBlocks : 0
    this.#hasRead = true
    for (let index = first; index <= last; index++) {
      const block = this.#load(index)
      if (block === null) return false
      wanted.push(block)
    }
    for (let ahead = 1; ahead <= aheadMax; ahead++) this.#load(last + ahead)
    for (const block of wanted) block.users++
    try {
      let done = 0
      for (const { loading, memory, index } of wanted) {
        if (!(await loading)) return false
        done += memory.copy(target, done, position + done - index * blockBytes)
      }
      invariant(done === target.length, 'the blocks cover what is read')
      return true
    } finally {
      for (const block of wanted) block.users--
    }
  }

  /**
   * Whether a thread should read the range past the page cache, which counts as its first read. Once a second reader
   * appears, the whole file is read normally, so that readers who follow each other share the cache.
   */
  isFirstRead(position: number, length: number): boolean {
    if (position <= this.#firstReadAt) this.forgetFrom(0)
    if (this.#cold === 0n) return false
    const first = Math.floor(position / blockBytes)
    const wanted = bitOf(Math.ceil((position + length) / blockBytes)) - bitOf(first)
    if ((this.#cold & wanted) !== wanted) return false
    this.#firstReadAt = position
    this.#cold &= -bitOf(first)
    return true
  }

  /**
   * Waits for pending block reads. Must finish before the file's descriptor is closed, because that number may soon
   * refer to another file.
   */
  async close(): Promise<void> {
    this.forgetFrom(0)
    await Promise.all(this.#loading)
    await this.#closing
  }

  #load(index: number): Block | null {
    if ((this.#cold & bitOf(index)) === 0n) return null
    const block = this.#held.get(index) ?? this.#take(index)
    if (block !== null) block.usedAtMs = monotonicMs()
    return block
  }

  #take(index: number): Block | null {
    const block = freeBlock(this)
    if (block === undefined) return null
    block.holder = this
    block.index = index
    this.#held.set(index, block)
    block.users++
    this.#reader ??= new DirectReader(this.#fd)
    const loading = this.#reader.read(this.#calls(), block.memory, index * blockBytes).then(count => {
      const isWhole = count === blockBytes
      block.users--
      this.#loading.delete(loading)
      // Fall back to a normal read, which reports the error.
      if (!isWhole) this.#forget(index)
      this.#closeIdleReader()
      return isWhole
    })
    this.#loading.add(loading)
    block.loading = loading
    return block
  }

  #forget(index: number): void {
    this.#cold &= ~bitOf(index)
    const block = this.#held.get(index)
    if (block !== undefined) this.release(block)
  }

  /** Frees a block for another file. Reads that are still copying from it or filling it continue. */
  release(block: Block): void {
    this.#held.delete(block.index)
    block.holder = null
    this.#closeIdleReader()
  }

  #closeIdleReader(): void {
    if (this.#reader === null || this.#held.size + this.#loading.size > 0) return
    const closing = this.#reader.close()
    this.#closing = this.#closing?.then(() => closing) ?? closing
    this.#reader = null
  }
}

export interface LentBlock {
  readonly bytes: Buffer
  release(): void
}

/**
 * Lends a block that a thread reads into, and that a response is then sent from. Returns null if none is free, as when
 * slow consumers hold them all. `view` gives each block an `ArrayBuffer` of its own, by which `holdMemory` finds it.
 */
export function lendBlock(view: (memory: Buffer) => Buffer): LentBlock | null {
  const block = freeBlock(null)
  if (block === undefined) return null
  if (block.lent === null) {
    const release = () => invariant(--block.users >= 0, 'a block is given back once by each who holds it')
    block.lent = { bytes: view(block.space), release }
    // This also keeps the block's memory alive for as long as its view.
    registerReused(block.lent.bytes, () => {
      block.users++
      return release
    })
  }
  block.users++
  return block.lent
}

/** Takes the block of an idle reader other than `reader` if none is unused. */
function freeBlock(reader: DirectReadAhead | null): Block | undefined {
  if (blocks === null || (blocks[0] !== undefined && isOutdated(blocks[0].memory))) {
    for (const block of blocks ?? []) block.holder?.release(block)
    blocks = makeBlocks()
  }
  const idleBefore = monotonicMs() - idleMsMax
  const block =
    blocks.find(({ users, holder }) => users === 0 && holder === null) ??
    blocks.find(({ users, holder, usedAtMs }) => users === 0 && holder !== reader && usedAtMs < idleBefore)
  block?.holder?.forgetFrom(0)
  return block
}

const bitOf = (index: number): bigint => 1n << BigInt(index)

function makeBlocks(): Block[] {
  const count = Math.floor(withinBudget('coldBlocks', blocksMax * blockBytes) / blockBytes)
  const memory = bulkMemory(count * spaceBytes)
  if (memory === null) return []
  return Array.from({ length: count }, (_, i) => ({
    memory: memory.subarray(i * spaceBytes, i * spaceBytes + blockBytes),
    space: memory.subarray(i * spaceBytes, (i + 1) * spaceBytes),
    lent: null,
    holder: null,
    index: 0,
    loading: Promise.resolve(false),
    users: 0,
    usedAtMs: 0,
  }))
}
