import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ResponseBudget, responseBytesMin } from './response-budget.ts'

const mib = 1 << 20

test('all buffered responses together stay within the response memory limit, plus a small minimum for each', () => {
  const budget = new ResponseBudget(32 * mib)
  const held = Array.from({ length: 500 }, () => {
    const bytes = budget.roomBytes
    budget.charge(bytes)
    return bytes
  })
  assert.deepEqual([held[0], held[1]], [8 * mib, 6 * mib])
  assert.equal(held.at(-1), responseBytesMin)
  assert.ok(budget.usedBytes <= 32 * mib + 500 * responseBytesMin, `${budget.usedBytes} bytes are held`)
  for (const bytes of held) budget.release(bytes)
  assert.deepEqual([budget.usedBytes, budget.roomBytes], [0, 8 * mib])
})

test('memory for responses counts as short when less than a quarter is left', () => {
  const budget = new ResponseBudget(32 * mib)
  budget.charge(24 * mib)
  assert.deepEqual([budget.isShort, budget.fits(1)], [false, false])
  budget.charge(1)
  assert.equal(budget.isShort, true)
})
