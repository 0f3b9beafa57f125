import assert from 'node:assert/strict'
import { it } from 'node:test'
import { mayBeOldUnnoticed } from './traffic.ts'

it('a simulated producer gives up on a batch only if it is a retry from before its last five batches', () => {
  const givesUp = (sends: number[], serial = 1) => mayBeOldUnnoticed({ acknowledged: 1, sends }, serial)
  assert.equal(givesUp([1, 2, 1, 1, 1, 1, 1]), true)
  assert.equal(givesUp([1, 2, 1, 1, 1, 1]), false, 'it is one of the last five')
  assert.equal(givesUp([1, 1, 1, 1, 1, 1, 1]), false, 'it was never sent before')
  assert.equal(givesUp([1, 2, 2, 1, 1, 1, 1, 1], 2), false, 'an earlier batch is missing')
})
