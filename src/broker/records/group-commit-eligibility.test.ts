import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { ProduceOrderGuard } from './produce-order.ts'

test('a batch may wait to share a disk sync only if its producer pipelines requests or sends infrequently', () => {
  const clock = new ManualClock()
  const order = new ProduceOrderGuard(1, {}, clock)
  const sendAfter = (pauseMs: number) => {
    clock.advance(pauseMs)
    const request = order.begin()
    const { mayWait } = order
    order.end(request)
    return mayWait
  }
  assert.deepEqual([100, 0, 9, 10, 1].map(sendAfter), [false, false, false, true, false])
  const first = order.begin()
  assert.equal(sendAfter(0), true, 'two requests are in flight')
  order.end(first)
  const later = Array.from({ length: 200 }, () => sendAfter(5))
  assert.equal(later.indexOf(false), 199, 'that counts for a second')
})
