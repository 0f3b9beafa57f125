import assert from 'node:assert/strict'
import { test } from 'node:test'
import { cover } from './cover.ts'

test('a restore covers a log without compaction in steps that grow with its segments, not with their square', () => {
  const pieces = Array.from({ length: 300 }, (_, id) => {
    const form = { isListed: true, currentThrough: id, endsInTransaction: false, compaction: null }
    return { id, base: 10 * id, end: 10 * id + 10, ...form }
  })
  let steps = 0
  const mustStay = () => ++steps < 0
  const log = { start: 0, end: 3000, promisedEnd: 3000, boundaries: [], isGivenUp: () => false }
  assert.deepEqual(cover({ ...log, pieces, mustStay }), pieces)
  assert.ok(steps <= 2 * pieces.length, `${steps} steps`)
})
