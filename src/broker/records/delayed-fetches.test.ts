import assert from 'node:assert/strict'
import { test } from 'node:test'
import { offset } from '../../base/ids.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { settle } from '../testing/test-broker.ts'
import { TestStorage } from '../testing/test-storage.ts'
import { DelayedFetches } from './delayed-fetches.ts'
import { type ReadResult, readInOrder, wantedFrom } from './fetch-read.ts'

async function waiting(watchedMax: number, partitions: number) {
  const clock = new ManualClock()
  const storage = await TestStorage.open(clock, brokerConfigs())
  const topic = await storage.add('t', partitions)
  const wanted = topic.partitions.map(partition => wantedFrom(partition, offset(0), 1_000))
  const found: ReadResult[] = await readInOrder(wanted, 1_000, new Set())
  const waits = new DelayedFetches(clock, watchedMax)
  const signal = new AbortController().signal
  const until = (waitMs: number, bytesMissing = 1) => waits.until({ wanted, found, bytesMissing, waitMs, signal })
  return { clock, topic, waits, until }
}

test('the broker watches partitions for new records only while a fetch waits on them', async () => {
  const { clock, topic, waits, until } = await waiting(100, 3)
  const wait = until(1_000)
  assert.equal(waits.watched, 3)
  await clock.run(1_000)
  assert.deepEqual([...(await wait)], [])
  assert.equal(waits.watched, 0)
  for (const { listeners } of topic.partitions) assert.equal(listeners, 0)
})

test('a waiting fetch checks again after 500 ms if the broker already watches too many partitions', async () => {
  const { clock, topic, waits, until } = await waiting(4, 3)
  const first = until(10_000)
  let over = false
  const second = until(10_000).finally(() => {
    over = true
  })
  assert.equal(waits.watched, 3)
  assert.equal(topic.partitions[0]!.listeners, 1)
  await clock.run(499)
  assert.equal(over, false)
  await clock.run(1)
  await second
  assert.equal(waits.watched, 3)
  await clock.run(10_000)
  await first
})

test('appends to several partitions in one event loop iteration wake a waiting fetch only once', async () => {
  const { topic, until } = await waiting(100, 2)
  const wait = until(1_000)
  await Promise.all(topic.partitions.map(partition => partition.add(['a'])))
  assert.deepEqual([...(await wait)].sort(), [0, 1])
})

test('a waiting fetch fails if checking a partition for new records throws an exception', async () => {
  const { clock, topic, until } = await waiting(100, 1)
  const wait = until(1_000, 500)
  topic.partitions[0]!.fault = new Error('a surprise')
  await Promise.all([assert.rejects(wait, /a surprise/), topic.partitions[0]!.add(['a'])])
  await settle()
  assert.equal(clock.pendingTimers, 0)
})
