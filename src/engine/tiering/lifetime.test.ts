import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import { ManualClock } from '../../sim/testing/clock.ts'
import { ServiceLifetime } from './lifetime.ts'

test('a recurring task counts as failing from an unexpected error until its next success', async () => {
  const life = new ServiceLifetime(new ManualClock())
  await assert.rejects(life.watch('uploads', Promise.reject(new TidelogError('STORE_BUSY', 'slow down'))))
  assert.deepEqual(life.failures, [])
  await assert.rejects(life.watch('uploads', Promise.reject(new RangeError('no memory'))))
  await life.watch('sweeps', Promise.resolve())
  assert.deepEqual(life.failures, ['the task "uploads" fails: RangeError: no memory'])
  await life.watch('uploads', Promise.resolve())
  assert.deepEqual(life.failures, [])
})
