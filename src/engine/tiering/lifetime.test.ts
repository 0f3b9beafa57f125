import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import { ManualClock } from '../../sim/testing/clock.ts'
import { ServiceLifetime } from './lifetime.ts'

test('a recurring task counts as failing from an unexpected error until its next success', async () => {
  const lifetime = new ServiceLifetime(new ManualClock())
  await assert.rejects(lifetime.watch('uploads', Promise.reject(new TidelogError('STORE_BUSY', 'slow down'))))
  assert.deepEqual(lifetime.failures, [])
  await assert.rejects(lifetime.watch('uploads', Promise.reject(new RangeError('no memory'))))
  await lifetime.watch('sweeps', Promise.resolve())
  assert.deepEqual(lifetime.failures, ['the task "uploads" fails: RangeError: no memory'])
  await lifetime.watch('uploads', Promise.resolve())
  assert.deepEqual(lifetime.failures, [])
})
