import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Arrivals } from './arrivals.ts'

it("the test clock's compressed list of record arrival times is never early, and less than 100 ms late", () => {
  const arrivals = new Arrivals()
  const partition = { topicId: 't', index: 0 }
  const times = Array.from({ length: 3_000 }, (_, offset) => offset + Math.floor(offset / 100) * 86_400_000)
  for (const [offset, atMs] of times.entries()) arrivals.note(partition, offset, atMs)
  const copy = arrivals.copy()
  arrivals.note(partition, 5, 1e12)
  assert.equal(arrivals.of(partition, 2_000), 1e12)
  for (const [offset, atMs] of times.entries()) {
    const lateMs = (copy.of(partition, offset) ?? -1) - atMs
    assert.ok(lateMs >= 0 && lateMs < 100, `offset ${offset} is ${lateMs} ms late`)
  }
})
