import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TidelogError } from '../base/errors.ts'
import { asOneService, ServiceLifetime } from './lifetime.ts'
import { ManualClock } from './testing/clock.ts'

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

test('stopping a background service cancels its timers and waits, and runs each cleanup once', async () => {
  const clock = new ManualClock()
  const lifetime = new ServiceLifetime(clock)
  const done: string[] = []
  lifetime.schedule(10, () => done.push('timer'))
  lifetime.onEnd(() => done.push('cleanup'))
  const waits = [lifetime.sleep(10), lifetime.within(() => new Promise(() => {}))]
  lifetime.end()
  lifetime.end()
  lifetime.schedule(10, () => done.push('late timer'))
  lifetime.onEnd(() => done.push('late cleanup'))
  for (const wait of waits) await assert.rejects(wait, { code: 'CLOSED' })
  await clock.run(100)
  assert.deepEqual(done, ['cleanup', 'late cleanup'])
})

test("a service's `schedule` keeps an already pending timer, and only `scheduleBy` moves it earlier", async () => {
  const clock = new ManualClock()
  const lifetime = new ServiceLifetime(clock)
  const done: string[] = []
  lifetime.schedule(20, () => done.push('first'))
  lifetime.schedule(5, () => done.push('shared'))
  lifetime.scheduleBy(clock.monotonicMs() + 10, () => done.push('earlier'))
  lifetime.scheduleBy(clock.monotonicMs() + 15, () => done.push('later'))
  await clock.run(100)
  assert.deepEqual(done, ['earlier'])
})

test('the runs of a repeated task do not overlap, and stop when its condition is false', async () => {
  const clock = new ManualClock()
  const lifetime = new ServiceLifetime(clock)
  const { promise: slow, resolve } = Promise.withResolvers<void>()
  let runs = 0
  const task = () => (++runs === 1 ? slow : undefined)
  for (let i = 0; i < 3; i++) {
    lifetime.repeat(10, task, () => runs < 3)
    await clock.run(100)
  }
  assert.equal(runs, 1)
  resolve()
  for (let i = 0; i < 5; i++) await clock.run(100)
  assert.equal(runs, 3)
})

test('a repeated task does not run again after a fatal error, even if it is resumed', async () => {
  const clock = new ManualClock()
  const lifetime = new ServiceLifetime(clock)
  const errors: unknown[] = []
  let runs = 0
  const task = () => (++runs < 2 ? Promise.resolve() : Promise.reject(`run ${runs}`))
  for (let i = 0; i < 5; i++) {
    lifetime.repeatOrFail(10, task, error => errors.push(error))
    await clock.run(100)
  }
  assert.deepEqual(errors, ['run 2'])
})

test('combined services close one after another, in order', async () => {
  const done: number[] = []
  const slow = { close: () => Promise.resolve().then(() => void done.push(1)) }
  await asOneService([slow, {}, { close: () => void done.push(2) }]).close()
  assert.deepEqual(done, [1, 2])
})
