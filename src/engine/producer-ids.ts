/** Hands out producer ids one by one from blocks, so that most of them cost no metadata command. */
import { invariant } from '../base/invariant.ts'
import type { Storage } from './api/storage.ts'

export class ProducerIdAllocator {
  readonly #storage: Pick<Storage, 'allocateProducerIds'>
  #next = 0
  #end = 0
  #allocating: Promise<void> | null = null

  constructor(storage: Pick<Storage, 'allocateProducerIds'>) {
    this.#storage = storage
  }

  /** Returns an id that was never given out before. A crash loses the rest of the current block, which is harmless. */
  async next(): Promise<number> {
    // A loop, because other callers may use up the new block before this one resumes.
    while (this.#next === this.#end) {
      this.#allocating ??= this.#allocate()
      await this.#allocating
    }
    return this.#next++
  }

  async #allocate(): Promise<void> {
    try {
      const block = await this.#storage.allocateProducerIds()
      invariant(block.count > 0 && block.first >= this.#end, 'a block of producer ids is new and not empty')
      this.#next = block.first
      this.#end = block.first + block.count
    } finally {
      this.#allocating = null
    }
  }
}
