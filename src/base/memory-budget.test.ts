import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import { BufferPool } from './buffer-pool.ts'
import { type MemoryUse, memoryShares, setMemoryLimit, withinBudget } from './memory-budget.ts'

const mib = 1 << 20

describe('the memory budget', () => {
  afterEach(() => setMemoryLimit(0))

  it('leaves part of the memory limit to the rest of the process when all buffers are full', () => {
    for (const [limit, forBuffers] of [
      [256, 128],
      [1024, 800],
    ] as const) {
      setMemoryLimit(limit * mib)
      let bytes = 0
      for (const [use, { holders }] of Object.entries(memoryShares))
        bytes += holders * withinBudget(use as MemoryUse, Number.POSITIVE_INFINITY)
      assert.equal(bytes, forBuffers * mib)
    }
  })

  it('does not reduce a buffer size if there is no limit, or a large one', () => {
    for (const limit of [0, 2 ** 36, 2 ** 64]) {
      setMemoryLimit(limit)
      assert.equal(withinBudget('journal', 128 * mib), 128 * mib)
    }
  })

  it('limits the unused buffers of a pool, even if the pool was created before the limit was set', () => {
    const pool = new BufferPool(16 * mib)
    setMemoryLimit(256 * mib)
    for (const buffer of Array.from({ length: 8 }, () => pool.take(mib))) buffer.release()
    assert.equal(pool.idleBytes, mib)
  })
})
