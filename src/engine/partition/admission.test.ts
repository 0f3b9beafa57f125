import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ropeOf } from '../../base/rope.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { testBatch } from '../../log/testing/log.ts'
import type { AppendOutcome, Batch } from '../api/storage.ts'
import { AppendAdmission, type AppendAdmissionDeps } from './admission.ts'

function begin() {
  const clock = new ManualClock()
  const room = {
    has: true,
    hasRoom: () => room.has,
    isDiskFull: false,
    waiter: () => {},
    onRoom: (waiter: () => void) => {
      room.waiter = waiter
      return () => {}
    },
  }
  const outcomes: string[] = []
  const take = (_: Batch, __: unknown, resolve: (outcome: AppendOutcome) => void) =>
    resolve({ error: 'NONE' } as AppendOutcome)
  const parts = {
    clock,
    room,
    take,
    settings: () => ({ compressionType: 'producer' }),
    ownEpoch: () => 1,
    isOpenFor: () => true,
  }
  const admission = new AppendAdmission(parts as unknown as AppendAdmissionDeps)
  const add = (untilMs?: number) => {
    const { header, bytes } = testBatch()
    const at = outcomes.push('waits') - 1
    admission.add({ header, bytes: ropeOf(Buffer.from(bytes)), untilMs } as Batch, -1, ({ error }) => {
      outcomes[at] = error
    })
  }
  return { clock, room, outcomes, add }
}

it('batches wait in order while the disk hangs for seconds', () => {
  const { clock, room, outcomes, add } = begin()
  room.has = false
  add()
  add()
  clock.advance(8000)
  assert.deepEqual(outcomes, ['waits', 'waits'])
  room.has = true
  room.waiter()
  assert.deepEqual(outcomes, ['NONE', 'NONE'])
})

it('a batch is refused after ten seconds without memory or journal space, and at once on a full disk', () => {
  const { clock, room, outcomes, add } = begin()
  room.has = false
  add()
  clock.advance(10_000)
  room.isDiskFull = true
  add()
  assert.deepEqual(outcomes, ['KAFKA_STORAGE_ERROR', 'KAFKA_STORAGE_ERROR'])
})

it("a batch is refused at the producer's timeout, and is not appended afterwards", () => {
  const { clock, room, outcomes, add } = begin()
  room.has = false
  add()
  add(1000)
  clock.advance(999)
  assert.deepEqual(outcomes, ['waits', 'KAFKA_STORAGE_ERROR'])
  room.has = true
  room.waiter()
  assert.deepEqual(outcomes, ['NONE', 'KAFKA_STORAGE_ERROR'])
})

it('waiting batches do not time out after ten seconds as long as earlier batches are accepted', () => {
  const { clock, room, outcomes, add } = begin()
  let places = 0
  room.hasRoom = () => places > 0 && places-- > 0
  for (let i = 0; i < 3; i++) add()
  for (let i = 0; i < 3; i++) {
    clock.advance(8000)
    places = 1
    room.waiter()
  }
  assert.deepEqual(outcomes, ['NONE', 'NONE', 'NONE'])
})
