import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { ConcurrentReadLimiter } from './read-slots.ts'

test('HTTP record reads beyond the concurrency limit wait in order, and new ones are refused when the queue is full', async () => {
  const turns = new ConcurrentReadLimiter(2, 1)
  const started: number[] = []
  const ends = [0, 1, 2, 3, 4].map(() => Promise.withResolvers<void>())
  const run = (i: number, isAdmitted = false) =>
    turns.run(() => {
      started.push(i)
      return ends[i]!.promise
    }, isAdmitted)
  const first = run(0)
  const others = [run(1), run(2), run(3, true)]
  await assert.rejects(run(4), /too many requests/)
  assert.deepEqual(started, [0, 1])
  ends[0]!.reject(new Error('failed'))
  await assert.rejects(first, /failed/)
  await setImmediate()
  assert.deepEqual(started, [0, 1, 2])
  for (const { resolve } of ends) resolve()
  await Promise.all(others)
  assert.deepEqual(started, [0, 1, 2, 3])
})
