import assert from 'node:assert/strict'
import { test } from 'node:test'
import { offset } from '../../../base/ids.ts'
import { TestStorage } from '../../../broker/testing/test-storage.ts'
import { brokerConfigs } from '../../../config/configs.ts'
import { ManualClock } from '../../../io/testing/clock.ts'
import { summaryOf } from './extents.ts'

test("a partition's size is the sum of its retained segments, computed without listing them all", async t => {
  const storage = await TestStorage.open(new ManualClock(), brokerConfigs({}))
  const { id, partitions } = await storage.add('tides', 1, { 'tidelog.segment.records': '2' })
  for (let i = 0; i < 21; i++) await partitions[0]!.add([`${i}`])
  const partition = storage.real.topicById(id)!.partitions[0]!
  await partition.deleteRecords(offset(5))
  const retained = partition.segments().filter(({ base }) => base >= 4)
  const segments = t.mock.method(partition, 'segments').mock
  const { bytes } = summaryOf(partition, new Map([[partition, partition]]))
  const described = segments.calls.flatMap(({ result }) => result)
  assert.deepEqual([bytes, described], [retained.reduce((sum, one) => sum + one.bytes, 0), retained.slice(-1)])
  assert.deepEqual(partition.segments(2, 10), retained.slice(1, 3))
})
