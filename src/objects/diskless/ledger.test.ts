import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { noHistory } from '../../log/producers/producers.ts'
import { SharedObjectPlanner } from './ledger.ts'
import { DisklessUploadQueue, putsMax, type SentObject } from './queue.ts'

const segment = 7 as SegmentId

/** One batch in each object; that of offset n is of producer n. */
function queueOf(count: number) {
  const queue = new DisklessUploadQueue({ objectBytes: 10, ackMs: 250 })
  for (let n = 0; n < count; n++) {
    const producer = { producerId: n, epoch: 0, seenAtMs: 0, batches: [], ...noHistory }
    const base = n as Offset
    const end = (n + 1) as Offset
    queue.add({ segment, base, end, bytes: ropeOf(Buffer.alloc(10)), producer, atBase: n === 0 ? [] : null })
  }
  return { queue, sent: Array.from({ length: count }, () => queue.take(0)) }
}

test('journal uploads are acknowledged in order, and at most eight are in flight', () => {
  const { queue, sent } = queueOf(putsMax + 1)
  assert.equal(sent.at(-1), null)
  assert.deepEqual(queue.stored(1), [])
  assert.equal(queue.take(0), null)
  assert.deepEqual(queue.stored(0), sent.slice(0, 2))
  assert.deepEqual([queue.take(0)?.storedBelow, queue.take(0)], [2, null])
})

test('an uncommitted batch keeps its journal object alive, and is dropped if its segment ends before it', () => {
  const ledger = new SharedObjectPlanner()
  for (const object of queueOf(3).sent) ledger.acknowledged(object as SentObject)
  ledger.settle(() => ({ end: 1, isFinal: false }))
  assert.equal(ledger.gather(() => true).from, 1)
  ledger.settle(() => ({ end: 2, isFinal: true }))
  const { stretches, from } = ledger.gather(() => true)
  const told = stretches.map(({ base, end, producers }) => [base, end, producers.map(one => one.producerId)])
  assert.deepEqual([told, from], [[[1, 2, [0, 1]]], 3])
})

test('an expired producer is left out of later uploads once an upload has its latest state', () => {
  const ledger = new SharedObjectPlanner()
  const listed = queueOf(3).sent.map((object, n) => {
    ledger.acknowledged(object as SentObject)
    ledger.settle(() => ({ end: n + 1, isFinal: false }))
    ledger.expireProducers(segment, 1)
    return ledger.gather(() => true).stretches[0]?.producers.map(one => one.producerId)
  })
  assert.deepEqual(listed, [[0], [1], [2]])
})
