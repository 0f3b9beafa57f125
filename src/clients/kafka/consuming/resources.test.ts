/** What a consumer costs while it is idle, behind a slow handler, and after it is closed. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ropeOf } from '../../../base/rope.ts'
import { collectGarbage, countHeld, heapBytes } from '../../../base/testing/garbage.ts'
import { apis } from '../../../wire/api-keys.ts'
import { buildBatch } from '../../../wire/build-batch.ts'
import { append, member, range } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }
const hourMs = 3_600_000

/** The heap without what the rig has recorded. */
async function heapOf(rig: Rig): Promise<number> {
  rig.network.requests.length = 0
  rig.cluster.partition('t', 0).reads = []
  // Buffers, and the test runner's notes on promises, are freed only a turn after a collection.
  collectGarbage()
  await rig.sleep(0)
  return heapBytes()
}

// tulios/kafkajs#1604, tulios/kafkajs#1556
it(
  'an idle consumer sends only heartbeats, long fetches and refreshes of metadata, and wakes for nothing else',
  rigged({ topics: { t: 3 } }, async rig => {
    await append(rig, [0])
    await member(rig).has(1)
    await rig.sleep(5000)
    rig.network.requests.length = 0
    const { setTimer } = rig.host.clock
    let wakes = 0
    rig.host.clock.setTimer = (delayMs, task) => setTimer(delayMs, () => ++wakes && task())
    await rig.sleep(60_000)
    const counts = Object.entries(Object.groupBy(rig.network.requests, ({ api }) => api.name))
    const limits = { [apis.fetch.name]: 120, [apis.heartbeat.name]: 20, [apis.metadata.name]: 4 }
    assert.deepEqual(counts.map(([name]) => name).toSorted(), Object.keys(limits).toSorted())
    for (const [name, all = []] of counts) assert.ok(all.length <= limits[name]!, `${all.length} times ${name}`)
    assert.ok(wakes <= 50, `${wakes} timers have fired`)
  }),
)

// confluentinc/confluent-kafka-javascript#369
it(
  'the heap stays level through an idle day, after which the consumer still reads',
  rigged({ ...one, limitMs: 25 * hourMs }, async rig => {
    // Without latency, and with fetches that wait longer, a day has few enough events for a test.
    rig.network.latencyMs = 0
    rig.network.on(apis.fetch, ({ body, forward }) => forward({ ...body, maxWaitMs: 25_000 }))
    const { errors, has } = member(rig)
    await rig.sleep(8 * hourMs)
    const dialed = rig.network.dialed.length
    const before = await heapOf(rig)
    await rig.sleep(16 * hourMs)
    assert.deepEqual([rig.network.sent(apis.joinGroup), rig.network.dialed.length, errors], [[], dialed, []])
    const grown = (await heapOf(rig)) - before
    assert.ok(grown < 1 << 20, `the heap has grown by ${grown} bytes`)
    await append(rig, [0])
    await has(1)
  }),
)

// confluentinc/confluent-kafka-javascript#150
it(
  'an open client keeps nothing of 1,000 consumers that have stopped',
  rigged(one, async rig => {
    rig.network.latencyMs = 0
    const topic = rig.connect().topic('t')
    const { signal } = new AbortController()
    await append(rig, [0])
    const run = async () => {
      const { promise, resolve } = Promise.withResolvers()
      await using consumer = topic.consume(resolve, { group: 'g', signal, onAssigned: (_, own) => own.seek({ to: 0 }) })
      await promise
      return new WeakRef(consumer)
    }
    const consumers: WeakRef<object>[] = []
    while (consumers.length < 1000) consumers.push(await run())
    await rig.sleep(60_000)
    // One connection goes to the given address, and one to the leader.
    assert.deepEqual(rig.live, { timers: 0, sockets: 2, keepAlives: 0 })
    assert.equal(await countHeld(consumers), 0)
  }),
)

it(
  'memory stays level behind a slow handler, although the backlog never ends',
  rigged({ topics: { t: 100 } }, async rig => {
    const records = range(0, 4).map(() => ({ value: Buffer.alloc(50_000) }))
    let fetchedBytes = 0
    rig.network.on(apis.fetch, ({ body }) => {
      const asked = body.topics.flatMap(({ partitions }) => partitions).slice(0, body.maxBytes / 200_000)
      const answered = new Map(
        asked.map(({ partition, fetchOffset }) => [partition, buildBatch(records, { baseOffset: fetchOffset })]),
      )
      for (const { length } of answered.values()) fetchedBytes += length
      const partitions = body.topics[0]!.partitions.map(({ partition }) => ({
        partitionIndex: partition,
        errorCode: 0,
        highWatermark: 1e9,
        lastStableOffset: 1e9,
        abortedTransactions: null,
        records: ropeOf(answered.get(partition) ?? Buffer.alloc(0)),
      }))
      return { errorCode: 0, responses: [{ ...body.topics[0], partitions }] }
    })
    const heldBytes = async () => (await heapOf(rig)) + process.memoryUsage().arrayBuffers
    const before = await heldBytes()
    const perPartition = new Map<number, number>()
    const handler = ({ partition }: { partition: number }) => {
      perPartition.set(partition, (perPartition.get(partition) ?? 0) + 1)
      return rig.sleep(10)
    }
    rig.connect().topic('t', { codec: 'bytes' }).consume(handler, { group: 'g' })
    for (let round = 0; round < 3; round++) {
      await rig.sleep(10_000)
      const held = (await heldBytes()) - before
      assert.ok(held < 80 << 20, `the consumer holds ${held} bytes`)
    }
    assert.ok(fetchedBytes > 160 << 20, `it has fetched ${fetchedBytes} bytes`)
    assert.ok(perPartition.size === 100 && Math.min(...perPartition.values()) >= 20, 'the partitions take turns')
  }),
)
