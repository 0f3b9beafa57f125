/**
 * Reads of what went past the page cache when it was written, past it, too, and ahead of the reader. The first who reads it takes no pages
 * so; for a second one it is read in the ordinary way, and stays in the cache for all who follow.
 *
 * Bound: `blocksMax` blocks for the whole process. A block is a file's until its reader has gone on, or has not come for `idleMsMax`.
 * When all are in use, files are read in the ordinary way.
 */

import { invariant } from '../../base/invariant.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { monotonicMs } from '../real-time.ts'
import { alignedMemory } from './aligned-memory.ts'
import { readDirect } from './direct-reads.ts'
import type { FileCalls } from './file-calls.ts'

const blockBytes = 1 << 20
const blocksMax = 32
/** Of each file, so that the disk is at work while a consumer is. */
const aheadBlocks = 2
const idleMsMax = 1000

interface Block {
  readonly memory: Buffer
  /** Null while it is free. */
  holder: ColdBlocks | null
  index: number
  /** Whether the file had all of it. */
  loading: Promise<boolean>
  /** Those who copy from it, and who fills it. */
  users: number
  usedAtMs: number
}

/** Made at the first read; none where there is no such memory. */
let blocks: readonly Block[] | null = null

/** What of a file is cold: written past the page cache through this descriptor, and not read since. */
export class ColdBlocks {
  readonly #calls: () => FileCalls
  readonly #fd: number
  /** Numbers of blocks. */
  readonly #cold = new Set<number>()
  readonly #held = new Map<number, Block>()
  readonly #loading = new Set<Promise<unknown>>()

  constructor(calls: () => FileCalls, fd: number) {
    this.#calls = calls
    this.#fd = fd
  }

  /** `[from, to)` went past the cache. A block counts once its end has. */
  note(from: number, to: number): void {
    for (let i = Math.floor(from / blockBytes); (i + 1) * blockBytes <= to; i++) this.#cold.add(i)
  }

  /** What lies from `position` on changes. */
  forgetFrom(position: number): void {
    const first = Math.floor(position / blockBytes)
    for (const index of this.#cold) if (index >= first) this.#forget(index)
  }

  /** Fills the target; false where that is not cold, or cannot be read so. */
  async read(target: Buffer, position: number): Promise<boolean> {
    if (this.#cold.size === 0 || target.length === 0) return false
    const first = Math.floor(position / blockBytes)
    const last = Math.floor((position + target.length - 1) / blockBytes)
    // The reader has gone on. It may begin anew in the block that its last read ended in.
    for (const index of this.#held.keys()) if (index < first) this.#forget(index)
    const wanted: Block[] = []
    for (let index = first; index <= last; index++) {
      const block = this.#load(index)
      if (block === null) return false
      wanted.push(block)
    }
    for (let ahead = 1; ahead <= aheadBlocks; ahead++) this.#load(last + ahead)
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

  /** Before the descriptor is closed: its number may soon be another file's. */
  async close(): Promise<void> {
    this.forgetFrom(0)
    await Promise.all(this.#loading)
  }

  #load(index: number): Block | null {
    if (!this.#cold.has(index)) return null
    const block = this.#held.get(index) ?? this.#take(index)
    if (block !== null) block.usedAtMs = monotonicMs()
    return block
  }

  #take(index: number): Block | null {
    blocks ??= makeBlocks()
    const idleBefore = monotonicMs() - idleMsMax
    const block = blocks.find(({ users, holder, usedAtMs }) => users === 0 && (!holder || usedAtMs < idleBefore))
    if (block === undefined) return null
    block.holder?.release(block)
    block.holder = this
    block.index = index
    this.#held.set(index, block)
    block.users++
    const loading = readDirect(this.#calls(), this.#fd, block.memory, index * blockBytes).then(count => {
      const isWhole = count === blockBytes
      block.users--
      this.#loading.delete(loading)
      // The ordinary way says what is wrong there.
      if (!isWhole) this.#forget(index)
      return isWhole
    })
    this.#loading.add(loading)
    block.loading = loading
    return block
  }

  #forget(index: number): void {
    this.#cold.delete(index)
    const block = this.#held.get(index)
    if (block !== undefined) this.release(block)
  }

  /** For other files: they need a block that this one has left. Who copies from it, or fills it, still does. */
  release(block: Block): void {
    this.#held.delete(block.index)
    block.holder = null
  }
}

function makeBlocks(): Block[] {
  const count = Math.floor(withinBudget('coldBlocks', blocksMax * blockBytes) / blockBytes)
  const memory = alignedMemory(count * blockBytes)
  if (memory === null) return []
  return Array.from({ length: count }, (_, i) => ({
    memory: memory.subarray(i * blockBytes, (i + 1) * blockBytes),
    holder: null,
    index: 0,
    loading: Promise.resolve(false),
    users: 0,
    usedAtMs: 0,
  }))
}
