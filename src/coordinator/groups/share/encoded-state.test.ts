import assert from 'node:assert/strict'
import { test } from 'node:test'
import { encodeState } from '../../../queues/encoding.ts'
import { pageSize } from '../../../queues/offset-set.ts'
import { QueueState } from '../../../queues/state.ts'
import type { QueueStateChange } from '../../../queues/types.ts'
import { EncodedQueueState } from './encoded-state.ts'

test("a change to a share partition's state re-encodes only the pages of that state which it affects", () => {
  const nothing: QueueStateChange = { frontier: 0, finished: [], assigned: [], totals: { dead: 0, expired: 0 } }
  const first = new EncodedQueueState(new QueueState())
  first.apply({ ...nothing, frontier: 3 * pageSize + 5 })
  const content = EncodedQueueState.decode(first.parts())
  const { frontier } = content.state
  const retried = { from: pageSize - 1, to: pageSize + 1, deliveryCount: 1, dueMs: 0, dead: null }
  for (const [change, expected] of [
    [() => content.apply({ ...nothing, frontier, finished: [{ from: 2 * pageSize - 9, to: 2 * pageSize }] }), [1]],
    [() => content.apply({ ...nothing, frontier, assigned: [retried] }), [0, 1]],
    [() => content.apply({ ...nothing, frontier: frontier + pageSize }), [3, 4]],
    [() => content.cutBack(2 * pageSize + 1), [2]],
  ] as const) {
    const before = new Set(content.parts())
    change()
    assert.deepEqual(content.parts(), encodeState(content.state))
    assert.deepEqual(
      content.state.pageNumbers().filter(number => !before.has(content.page(number))),
      expected,
    )
    for (const page of content.parts().slice(1)) assert.equal(page.buffer.byteLength, page.length, 'a page is pooled')
  }
})
