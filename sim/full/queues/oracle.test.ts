/** What the oracle of queues excuses, and what it still refuses. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Delivery, type End, type Letter, QueueOracle } from './oracle.ts'

const log = [0, 1].map(offset => ({
  job: { serial: offset, key: 'k', dueMs: 0, visibleFromMs: 0 },
  partition: 0,
  offset,
}))

/** A delivery that its worker ends a millisecond later. */
function delivery(offset: number, atMs: number, type: End['type'], count = 1): Delivery {
  const end = { type, sentMs: atMs + 1, delayMs: 0, confirmedMs: atMs + 1 }
  return {
    ...log[offset]!,
    askedMs: atMs,
    lockedMs: atMs,
    ownerEpoch: 1,
    lockId: atMs,
    count,
    heldUntilMs: atMs + 1,
    end,
  }
}

function findings(seen: Partial<QueueOracle>, letters: Letter[] = []): string[] {
  const oracle = Object.assign(new QueueOracle({ isOrdered: true, deliveryLimit: 3 }), seen)
  return [...oracle.violations(log, letters)].map(({ kind }) => kind)
}

test("the queue checker lets a key's next job run without a dead letter only if a restore may have lost that letter", () => {
  const after = (first: Delivery, lettersLostMs: number) =>
    findings({ deliveries: [first, delivery(1, 20, 'accept')], lettersLostMs })
  assert.deepEqual(after(delivery(0, 10, 'reject'), 30), [])
  assert.deepEqual(after(delivery(0, 10, 'release', 3), 30), [])
  assert.deepEqual(after(delivery(0, 10, 'reject'), 5), ['key out of order'])
  assert.deepEqual(after(delivery(0, 10, 'release', 2), 30), ['key out of order'])
})

test("the queue checker lets a key's next job run after a cancellation, and reports a delivery of the cancelled job", () => {
  const cancelled = (offset: number) =>
    findings({ deliveries: [delivery(1, 20, 'accept')], cancellations: [{ partition: 0, offset, confirmedMs: 10 }] })
  assert.deepEqual(cancelled(0), [])
  assert.deepEqual(cancelled(1), ['cancelled job delivered', 'key out of order'])
})

test('the queue checker accepts another delivery of a dead job only after an operator has begun to retry it', () => {
  const again = (type: End['type'], beganMs: number) =>
    findings(
      {
        deliveries: [delivery(0, 10, type), delivery(0, 30, 'accept')],
        revivals: [{ of: 'dead', beganMs, endedMs: 50 }],
      },
      [{ serial: 0, partition: 0, offset: 0, writtenMs: 11 }],
    )
  assert.deepEqual(again('reject', 20), [])
  assert.deepEqual(again('reject', 40), ['finished job came again'])
  assert.deepEqual(again('accept', 20), ['finished job came again'])
})
