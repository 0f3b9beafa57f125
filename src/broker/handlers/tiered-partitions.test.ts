/** Fetch and ListOffsets over many partitions that only a slow object store has, in simulated time. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { offset } from '../../base/ids.ts'
import { TieredReads } from '../../engine/tiering/tiered-reads.ts'
import { sleep } from '../../io/clock.ts'
import type { Node } from '../../node/node.ts'
import { keyOf, partition, tieredLog } from '../../objects/testing/objects.ts'
import { apis } from '../../wire/api-keys.ts'
import { measureBatches } from '../records/fetch-read.ts'
import { testBroker } from '../testing/test-broker.ts'

const mib = 1 << 20
const getMs = 40
const fetchWaitMs = 500

/** A topic whose first `partitions` are tiered, with a cache of 8 MiB. The `local` ones after them have one record. */
async function tieredTopic({ partitions = 32, batches = 60, batchBytes = 16_000, local = 0 } = {}) {
  const broker = await testBroker()
  const { clock } = broker
  const log = tieredLog({ objects: [{ batches, batchBytes }], partitions, clock, cacheBytes: 8 * mib })
  log.store.latencyMs = getMs
  const chain = [{ id: 1, base: 0, end: log.end, archive: log.ranges }]
  const node = { metadata: { partition: () => ({ chain }) } } as unknown as Node
  const topic = await broker.storage.add('t', partitions + local)
  for (const one of topic.partitions.slice(partitions)) await one.add(['local'])
  for (const [index, one] of topic.partitions.slice(0, partitions).entries()) {
    const deps = { clock, node: () => node, reader: log.reader, fetchWaitMs: () => fetchWaitMs }
    const reads = new TieredReads({ ...partition, index }, deps)
    one.highWatermark = log.end
    one.read = async request => ({ ...(await reads.read(request)), highWatermark: log.end, logStartOffset: offset(0) })
  }

  async function inTime<T>(pending: Promise<T>): Promise<T> {
    let isDone = false
    const done = pending.finally(() => (isDone = true))
    await clock.run(0)
    while (!isDone) await clock.run(10)
    return done
  }

  /** A consumer that always lists its partitions in the same order. `fetch` returns the bytes of each partition. */
  function consumer({ hasSession = false, maxBytes = 4 * mib, partitionMaxBytes = mib } = {}) {
    const positions = topic.partitions.map(() => 0)
    let session = { sessionId: 0, sessionEpoch: hasSession ? 0 : -1 }
    const fetch = async () => {
      const asked = positions.map((fetchOffset, partition) => ({ partition, fetchOffset, partitionMaxBytes }))
      const topics = [{ topic: 't', partitions: asked }]
      const answer = await inTime(
        broker.ask(apis.fetch, 12, { maxWaitMs: 60_000, minBytes: 1, maxBytes, topics, ...session }),
      )
      if (hasSession) session = { sessionId: answer.sessionId, sessionEpoch: session.sessionEpoch + 1 }
      const bytes = positions.map(() => 0)
      for (const one of answer.responses.flatMap(({ partitions }) => partitions)) {
        const at = one.partitionIndex
        assert.deepEqual([one.errorCode, one.highWatermark], [0, topic.partitions[at]!.highWatermark])
        positions[at] = measureBatches(one.records!).end ?? positions[at]!
        bytes[at] = one.records!.length
      }
      return bytes
    }
    return { positions, fetch }
  }

  /** The store never responds for these partitions. */
  function hang(...indexes: number[]): void {
    const keys = indexes.map(index => keyOf(log.ranges[0]!, index))
    const get = log.store.get.bind(log.store)
    log.store.get = (key, range) => (keys.includes(key) ? new Promise(() => {}) : get(key, range))
  }

  return { broker, clock, log, topic, inTime, consumer, hang }
}

const sum = (all: readonly number[]) => all.reduce((a, b) => a + b, 0)

for (const hasSession of [true, false]) {
  const how = hasSession ? 'with a session' : 'without a session'

  for (const limits of [{}, { maxBytes: 50 * mib }, { partitionMaxBytes: 100_000 }]) {
    test(`a consumer ${how} downloads tiered data about once, in parallel: ${JSON.stringify(limits)}`, async () => {
      const { clock, log, consumer } = await tieredTopic()
      const { positions, fetch } = consumer({ hasSession, ...limits })
      let served = 0
      while (positions.some(position => position < log.end)) served += sum(await fetch())
      const { gets, bytes } = log.reader.gets.counts
      assert.equal(served, 32 * sum(log.batches.map(({ length }) => length)))
      assert.ok(bytes < 1.2 * served, `${bytes / served} bytes downloaded for each`)
      assert.ok(clock.monotonicMs() < (gets * getMs) / 2, `${clock.monotonicMs()} ms for ${gets} gets`)
    })
  }

  test(`a consumer ${how} reads the other tiered partitions while the download of one hangs`, async () => {
    const { log, consumer, hang } = await tieredTopic({ partitions: 6, batches: 200, local: 1 })
    hang(0)
    const { positions, fetch } = consumer({ hasSession, maxBytes: 100_000 })
    for (let fetches = 0; fetches < 24; fetches++) await fetch()
    assert.deepEqual(
      positions.map(position => position > 0 && position < log.end / 2),
      [false, true, true, true, true, true, true],
    )
  })

  test(`a consumer ${how} gets tiered batches larger than partitionMaxBytes one per fetch`, async () => {
    const { log, consumer } = await tieredTopic({ batches: 2, batchBytes: 400_000 })
    const { positions, fetch } = consumer({ hasSession, maxBytes: 100_000, partitionMaxBytes: 10_000 })
    for (let fetches = 0; fetches < 64; fetches++) assert.equal((await fetch()).filter(bytes => bytes > 0).length, 1)
    assert.deepEqual(new Set(positions), new Set([log.end]))
    assert.ok(log.reader.gets.counts.gets <= 1.1 * 3 * 32, `${log.reader.gets.counts.gets} gets`)
  })
}

test('a fetch reads several partitions from the object store in parallel until its response is full', async () => {
  const { clock, consumer } = await tieredTopic()
  assert.ok(sum(await consumer({ maxBytes: 6 * mib }).fetch()) >= 3 * mib)
  // Two rounds, each of a directory and a block.
  assert.equal(clock.monotonicMs(), 4 * getMs)
})

test('a fetch that fills its response downloads from at most one partition more than it returns', async () => {
  const { clock, log, consumer } = await tieredTopic()
  const served = (await consumer({ maxBytes: 2 * mib }).fetch()).filter(bytes => bytes > 0).length
  await clock.run(10_000)
  assert.ok(new Set(log.store.asked.map(({ key }) => key)).size <= served + 1)
})

test('a fetch waits only once for a slow object store, and still returns its local records', async () => {
  const { clock, log, consumer } = await tieredTopic({ local: 1 })
  log.store.latencyMs = 2 * fetchWaitMs
  const bytes = await consumer({ maxBytes: 2 * mib }).fetch()
  assert.deepEqual([sum(bytes.slice(0, -1)), bytes.at(-1)! > 0], [0, true])
  assert.ok(clock.monotonicMs() <= fetchWaitMs + 10)
  // Two partitions for this fetch, and four blocks for the next.
  assert.equal(log.store.asked.length, 2 + 4)
})

test('an oversized batch is returned even if the download for an earlier partition hangs', async () => {
  const { consumer, hang } = await tieredTopic({ partitions: 3, batches: 1, batchBytes: 400_000 })
  hang(0)
  const bytes = await consumer({ maxBytes: 100_000, partitionMaxBytes: 10_000 }).fetch()
  assert.deepEqual(
    bytes.map(one => one > 0),
    [false, true, false],
  )
})

test('a consumer makes progress while the cache is full of data prefetched for a stopped consumer', async () => {
  const { log, consumer } = await tieredTopic()
  await consumer({ partitionMaxBytes: 20_000 }).fetch()
  assert.ok(log.reader.cache.spareWantedBytes < mib / 2)
  const { positions, fetch } = consumer({ hasSession: true, partitionMaxBytes: 20_000 })
  positions.fill(80)
  for (let fetches = 0; fetches < 5; fetches++) assert.ok(sum(await fetch()) > 0)
})

test('ListOffsets runs up to 16 timestamp lookups in parallel, and returns the results in request order', async () => {
  const { broker, clock, inTime } = await tieredTopic({ partitions: 1, batches: 1 })
  const names = Array.from({ length: 32 }, (_, i) => `topic-${i}`)
  let running = 0
  let runningMax = 0
  for (const [i, name] of names.entries()) {
    for (const [index, one] of (await broker.storage.add(name, 2)).partitions.entries()) {
      one.highWatermark = offset(100)
      one.findByTime = async timestampMs => {
        runningMax = Math.max(runningMax, ++running)
        await sleep(clock, getMs - 10 * index)
        running--
        return { offset: offset(2 * i + index), timestampMs, leaderEpoch: one.leaderEpoch }
      }
    }
  }
  const partitions = [0, 1].map(partitionIndex => ({ partitionIndex, timestamp: 1 }))
  const request = { replicaId: -1, topics: names.map(name => ({ name, partitions })) }
  const { topics } = await inTime(broker.ask(apis.listOffsets, 7, request))
  assert.deepEqual(
    topics.flatMap(topic => topic.partitions.map(one => one.offset)),
    Array.from({ length: 64 }, (_, i) => i),
  )
  assert.equal(runningMax, 16)
})
