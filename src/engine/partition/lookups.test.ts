import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TestStorage } from '../../broker/testing/test-storage.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { Turns, turnItemsMax } from '../../io/turns.ts'

test('lookups by time in a partition with many segments yield to other requests', async t => {
  const segments = 201
  const lookups = 20
  const clock = new ManualClock()
  const storage = await TestStorage.open(clock, brokerConfigs({}))
  const partition = (await storage.add('tides', 1, { 'tidelog.segment.records': '1' })).partitions[0]!
  for (let i = 0; i < segments; i++) await partition.add(['x'])
  const waits = t.mock.method(Turns.prototype, 'next').mock
  const found = await Promise.all(Array.from({ length: lookups }, () => partition.findByTime(clock.nowMs() + 60_000)))
  assert.deepEqual(found, Array(lookups).fill(null))
  assert.ok((lookups - waits.callCount()) * segments <= turnItemsMax, `${waits.callCount()} lookups waited`)
})
