import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from '../../base/testing/fast-check.ts'
import { NewestOffsetBitmap } from './newest-offsets.ts'

test('the compaction bitmap finds each added offset, and the last one in any range, also above 2^32', () => {
  const first = 2 ** 40 + 5
  const count = 200
  const distance = fc.nat(count - 1)
  const property = fc.property(fc.uniqueArray(distance, { maxLength: 20 }), distance, distance, (added, a, b) => {
    const newest = new NewestOffsetBitmap(first, first + count)
    for (const one of added) newest.add(one)
    const from = Math.min(a, b)
    const to = Math.max(a, b) + 1
    const within = added.filter(one => from <= one && one < to)
    assert.equal(newest.lastIn(first + from, first + to), within.length === 0 ? -1 : first + Math.max(...within))
    assert.equal(newest.has(first + a), added.includes(a))
  })
  fc.assert(property, { numRuns: 2000, seed: 1 })
})
