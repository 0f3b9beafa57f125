import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { NodeId, TopicId } from '../../base/ids.ts'
import { loadOf, movesOf } from './balance.ts'

const one = 1 as NodeId
const two = 2 as NodeId
const orders = 'a' as TopicId
const hidden = 'b' as TopicId
const balance = {
  loads: [{ nodeId: one, bytesIn: 5, bytesOut: 7 }],
  moves: [orders, hidden].map(topicId => ({ partition: { topicId, index: 3 }, from: one, to: two })),
  isSettled: false,
}

it("a node's load is reported as zero if it has no traffic, and as null if there is no load report", () => {
  assert.deepEqual(loadOf(balance, one), { bytesInPerSecond: 5, bytesOutPerSecond: 7 })
  assert.deepEqual(loadOf(balance, two), { bytesInPerSecond: 0, bytesOutPerSecond: 0 })
  assert.equal(loadOf(null, one), null)
})

it("the balancer's list of partition moves names only topics that the caller may describe", () => {
  const moves = movesOf(balance, [{ id: orders, name: 'orders' }])
  assert.deepEqual(moves, [{ topic: 'orders', partition: 3, from: 1, to: 2 }])
})
