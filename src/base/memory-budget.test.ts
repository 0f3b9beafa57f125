import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import { BufferPool } from './buffer-pool.ts'
import { type MemoryUse, memoryShares, setMemoryLimit, withinBudget } from './memory-budget.ts'

const mib = 1 << 20

describe('the memory budget', () => {
  afterEach(() => setMemoryLimit(0))

  it('leaves the program its part of the limit when all buffers are full', () => {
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

  it('changes no size without a limit, or with a large one', () => {
    for (const limit of [0, 2 ** 36, 2 ** 64]) {
      setMemoryLimit(limit)
      assert.equal(withinBudget('journal', 128 * mib), 128 * mib)
    }
  })

  it('bounds what a pool keeps, also one that was made before the limit was known', () => {
    const pool = new BufferPool(16 * mib)
    setMemoryLimit(256 * mib)
    for (const buffer of Array.from({ length: 8 }, () => pool.take(mib))) buffer.giveBack()
    assert.equal(pool.idleBytes, mib)
  })
})
