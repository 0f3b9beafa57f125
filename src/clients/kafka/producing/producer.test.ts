/** What `produce` promises about order, batches, partitions, memory and time. */
import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { describe, it } from 'node:test'
import kafkajs from 'kafkajs'
import { apis } from '../../../wire/api-keys.ts'
import { codecOfBatch } from '../../../wire/record-batch.ts'
import { endOf, failureOf, range, sentBatches } from '../testing/produce.ts'
import { rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }
const three = { nodes: 3, topics: { t: 3 } }

describe('concurrent calls of produce', () => {
  // platformatic/kafka#326, kafkajs#1005
  it(
    'get an offset each, in their order, and share batches',
    rigged(three, async rig => {
      const topic = rig.connect().topic('t')
      const places = await Promise.all(range(1000).map(value => topic.produce({ value, partition: value % 3 })))
      assert.deepEqual(
        places,
        range(1000).map(at => ({ partition: at % 3, offset: Math.floor(at / 3) })),
      )
      for (const partition of range(3))
        assert.deepEqual(
          await rig.values('t', partition),
          range(1000).filter(at => at % 3 === partition),
        )
      assert.equal(sentBatches(rig).length, 3)
    }),
  )

  // kafkajs#598
  it(
    'meet no sequence error when they follow each other closely, over a connection that breaks',
    rigged(one, async rig => {
      rig.network.latencyMs = 5
      const topic = rig.connect().topic('t')
      const calls = []
      for (const value of range(300)) {
        calls.push(topic.produce({ value }))
        if (value % 70 === 69) rig.network.cut()
        await rig.sleep(1)
      }
      assert.deepEqual(
        (await Promise.all(calls)).map(({ offset }) => offset),
        range(300),
      )
      assert.deepEqual(await rig.values('t'), range(300))
      assert.deepEqual(rig.warnings, [])
    }),
  )

  it(
    'keep at most five batches of a partition in flight',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      rig.network.latencyMs = 50
      await topic.produce(range(12).map(() => ({ value: 'x'.repeat(300_000) })))
      const times = Map.groupBy(rig.network.sent(apis.produce), ({ atMs }) => atMs)
      assert.deepEqual(
        Array.from(times.values(), ({ length }) => length),
        [1, 5, 5, 1],
      )
    }),
  )

  for (const part of ['codec', 'keyCodec', 'schema']) {
    it(
      `stay in order if an asynchronous ${part} ends the later ones first`,
      rigged(one, async rig => {
        const slowly = (value: unknown) => rig.sleep(100 - Number(value)).then(() => String(value))
        const codec = { encode: slowly, decode: String }
        const schema = { '~standard': { validate: async (value: unknown) => ({ value: await slowly(value) }) } }
        const kafka = rig.connect()
        const slow = kafka.topic<unknown, unknown>('t', { [part]: part === 'schema' ? schema : codec })
        const topicOf = (value: number) => (value % 3 === 2 ? kafka.topic<unknown, unknown>('t', {}) : slow)
        await Promise.all(range(20).map(value => topicOf(value).produce({ key: String(value), value })))
        assert.deepEqual(await rig.values('t'), range(20))
      }),
    )
  }

  it(
    'go on after the deadline of a call whose codec never returns',
    rigged(one, async rig => {
      const kafka = rig.connect()
      const codec = { encode: () => new Promise<string>(() => {}), decode: String }
      const stuck = failureOf(kafka.topic('t', { codec }).produce({ value: 'a' }, { timeoutMs: 500 }))
      await kafka.topic('t').produce({ value: 'b' })
      assert.match((await stuck).message, /codec or schema has not returned\. The record is not stored/)
      assert.deepEqual(await rig.values('t'), ['b'])
    }),
  )
})

describe('a lone call of produce', () => {
  // confluent-kafka-javascript#335, #42
  it(
    'takes one round trip and one request',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce({ value: 0 })
      const beganMs = rig.nowMs
      const requests = rig.network.requests.length
      for (const value of range(50)) await topic.produce({ value })
      assert.equal(rig.nowMs - beganMs, 50 * 2 * rig.network.latencyMs)
      assert.equal(rig.network.requests.length - requests, 50)
    }),
  )

  it(
    'sends nothing for an empty list',
    rigged(one, async rig => {
      assert.deepEqual(await rig.connect().topic('t').produce([]), [])
      assert.deepEqual(rig.network.dialed, [])
    }),
  )
})

describe("a record's partition", () => {
  it(
    "follows its key as with kafkajs 2's partitioner, which is Java's",
    rigged({ topics: { t: 7 } }, async rig => {
      const keys = ['', 'ä€😀', ...range(100).map(at => `key-${at}`)]
      const places = await rig
        .connect()
        .topic('t')
        .produce(keys.map(key => ({ key, value: 1 })))
      const theirs = kafkajs.Partitioners.DefaultPartitioner()
      const partitionMetadata = range(7).map(partitionId => ({ partitionId, leader: 1 })) as kafkajs.PartitionMetadata[]
      assert.deepEqual(
        places.map(({ partition }) => partition),
        keys.map(key => theirs({ topic: 't', partitionMetadata, message: { key, value: null } })),
      )
    }),
  )

  it(
    'stays that of its key while the partition has no leader',
    rigged(three, async rig => {
      const { partition } = await rig.connect().topic('t').produce({ key: 'ada', value: 1 })
      rig.cluster.lead('t', partition, -1)
      const call = rig.connect().topic('t').produce({ key: 'ada', value: 2 })
      await rig.sleep(5000)
      rig.cluster.lead('t', partition, 2)
      assert.deepEqual(await call, { partition, offset: 1 })
    }),
  )

  it(
    'is the one that it names, or else that of the partitioner, or else that of its key',
    rigged(three, async rig => {
      const kafka = rig.connect()
      const { partition: usual } = await kafka.topic('t').produce({ key: 'usual', value: 0 })
      const topic = kafka.topic('t', {
        partitioner: ({ key, partitions }) => (String(key) === 'usual' ? undefined : (usual + 1) % partitions),
      })
      const places = await topic.produce([
        { key: 'a', value: 0, partition: (usual + 2) % 3 },
        { value: 0 },
        { key: 'usual', value: 0 },
      ])
      assert.deepEqual(
        places.map(({ partition }) => partition),
        [(usual + 2) % 3, (usual + 1) % 3, usual],
      )
    }),
  )

  it(
    'rotates over the partitions that have a leader if it has no key',
    rigged(three, async rig => {
      rig.cluster.lead('t', 1, -1)
      const topic = rig.connect().topic('t')
      for (const value of range(10)) await topic.produce({ value })
      assert.deepEqual(await Promise.all(range(3).map(async at => (await rig.values('t', at)).length)), [5, 0, 5])
    }),
  )

  const wrong = [
    ['a partition that the topic lacks', () => 3, /NOT_FOUND.*has no partition 3; it has 3/],
    ['a negative number', () => -1, /USAGE.*returned -1/],
    ['a fraction', () => 0.5, /USAGE.*returned 0.5/],
    ['an exception', () => assert.fail('oops'), /USAGE.*partitioner failed: oops/],
  ] as const
  for (const [what, choose, expected] of wrong) {
    it(
      `fails only its own call, and all of it, if the partitioner gives ${what}`,
      rigged(three, async rig => {
        const topic = rig.connect().topic('t', { partitioner: ({ key }) => (key === null ? 0 : choose()) })
        const [, error] = await Promise.all([
          topic.produce({ value: 'before' }),
          failureOf(topic.produce([{ value: 'good' }, { key: 'k', value: 'bad' }])),
          topic.produce({ value: 'after' }),
        ])
        assert.match(`${error.code} ${error.message}`, expected)
        assert.deepEqual(
          error.outcomes.map(({ status }) => status),
          ['not stored', 'not stored'],
        )
        assert.deepEqual(await rig.values('t'), ['before', 'after'])
      }),
    )
  }
})

describe("the connection's options", () => {
  it(
    'are by default idempotence and acks=all, with the id tidelog-kafka',
    rigged(one, async rig => {
      await rig.connect().topic('t').produce({ value: 1 })
      const { body, clientId } = rig.network.sent(apis.produce)[0]!
      assert.deepEqual([body.acks, clientId, sentBatches(rig)[0]?.baseSequence], [-1, 'tidelog-kafka', 0])
    }),
  )

  it(
    'put clientId into every request',
    rigged(three, async rig => {
      await rig.connect({ clientId: 'billing' }).topic('t').produce({ value: 1 })
      assert.deepEqual(new Set(rig.network.requests.map(({ clientId }) => clientId)), new Set(['billing']))
    }),
  )

  it(
    'need no producer id with acks: 1, and still keep the order',
    rigged(one, async rig => {
      const topic = rig.connect({ acks: 1 }).topic('t')
      void rig.network.once(
        apis.produce,
        () => undefined,
        () => 'cut',
      )
      await topic.produce(range(5).map(at => ({ value: at, headers: { padding: 'x'.repeat(300_000) } })))
      assert.deepEqual(await rig.values('t'), range(5))
      assert.deepEqual(rig.network.sent(apis.initProducerId), [])
      assert.deepEqual(new Set(rig.network.sent(apis.produce).map(({ body }) => body.acks)), new Set([1]))
      assert.ok(sentBatches(rig).every(({ producerId, baseSequence }) => producerId === -1 && baseSequence === -1))
    }),
  )

  for (const compression of ['gzip', 'snappy', 'lz4', 'zstd'] as const) {
    it(
      `compress with ${compression}, unless the topic's own option replaces it`,
      rigged(one, async rig => {
        const kafka = rig.connect({ compression })
        const value = 'x'.repeat(10_000)
        await Promise.all([kafka.topic('t'), kafka.topic('t', { compression: 'none' })].map(t => t.produce({ value })))
        const batches = sentBatches(rig).map(batch => [codecOfBatch(batch), batch.bytes < 1000])
        assert.deepEqual(batches, [
          [compression, true],
          ['none', false],
        ])
        assert.deepEqual(await rig.values('t'), [value, value])
      }),
    )
  }
})

describe('the buffer', () => {
  const value = 'x'.repeat(1000)

  it(
    'holds at most bufferBytes, and later calls wait for room in their order',
    rigged({ topics: { t: 8 } }, async rig => {
      const topic = rig.connect({ bufferBytes: 10_000 }).topic('t')
      const calls = range(100).map(at => topic.produce({ value, partition: at % 8 }))
      assert.deepEqual(
        (await Promise.all(calls)).map(({ offset }) => offset),
        range(100).map(at => at >> 3),
      )
      for (const requests of Map.groupBy(rig.network.sent(apis.produce), ({ atMs }) => atMs).values()) {
        const records = requests.flatMap(({ body }) => body.topicData.flatMap(({ partitionData }) => partitionData))
        assert.ok(records.reduce((sum, one) => sum + one.records!.length, 0) <= 10_000)
      }
    }),
  )

  it(
    'lets a call through that is larger than itself',
    rigged(one, async rig => {
      const places = await rig
        .connect({ bufferBytes: 4000 })
        .topic('t')
        .produce(range(50).map(() => ({ value })))
      assert.deepEqual(
        places.map(({ offset }) => offset),
        range(50),
      )
    }),
  )

  it(
    'refuses a record that can never fit',
    rigged(one, async rig => {
      const error = await failureOf(rig.connect({ bufferBytes: 1024 }).topic('t').produce({ value }))
      assert.equal(error.code, 'TOO_LARGE')
      assert.match(error.message, /bufferBytes \(1024\)/)
    }),
  )

  it(
    'fails a call that has had no room by its deadline',
    rigged(one, async rig => {
      const topic = rig.connect({ bufferBytes: 2000 }).topic('t')
      void rig.network.once(apis.produce, () => rig.sleep(5000).then(() => undefined))
      const first = topic.produce({ value })
      assert.equal(await endOf(topic.produce({ value }, { timeoutMs: 1000 })), 'OVERLOADED: not stored')
      assert.equal(rig.nowMs, 1000)
      await Promise.all([first, topic.produce({ value })])
      assert.equal((await rig.values('t')).length, 2)
    }),
  )

  it(
    "does not let one topic's small records starve another's large one",
    rigged({ topics: { t: 1, u: 1 } }, async rig => {
      const kafka = rig.connect({ bufferBytes: 10_000 })
      const small = Promise.all(range(2000).map(value => kafka.topic('t').produce({ value })))
      await rig.sleep(20)
      await kafka.topic('u').produce({ value: 'x'.repeat(9000) })
      assert.ok((await rig.values('t')).length < 1000)
      await small
    }),
  )

  it(
    'refuses calls once the waiting ones hold 256 MiB, and has room again when those have ended',
    rigged(one, async rig => {
      const topic = rig.connect({ bufferBytes: 2 << 20 }).topic('t', { codec: 'string' })
      const large = { value: 'x'.repeat(1 << 20) }
      rig.network.refusing.add(1)
      const ends = await Promise.all(range(260).map(() => endOf(topic.produce(large, { timeoutMs: 1000 }))))
      assert.deepEqual(
        ends,
        range(260).map(at => `${at < 256 ? 'TIMED_OUT' : 'OVERLOADED'}: not stored`),
      )
      rig.network.refusing.clear()
      await topic.produce(range(3).map(() => ({ value: large.value.slice(1000) })))
    }),
  )
})

describe("a call's deadline and signal", () => {
  it(
    'end it on time, with the failure that was being retried',
    rigged(one, async rig => {
      rig.network.refusing.add(1)
      const error = await failureOf(rig.connect({ timeoutMs: 5000 }).topic('t').produce({ value: 1 }))
      assert.deepEqual([error.code, rig.nowMs], ['TIMED_OUT', 5000])
      assert.match(error.message, /within 5000 ms.*node-1.example:19091: nothing listens there.*not stored/)
    }),
  )

  it(
    'take an unsent record out of a batch that it shares',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      rig.cluster.lead('t', 0, -1)
      const aborting = new AbortController()
      const options = [{}, { timeoutMs: 500 }, { signal: aborting.signal }, {}]
      const ends = Promise.all(options.map((how, value) => endOf(topic.produce({ value }, how))))
      await rig.sleep(1000)
      aborting.abort()
      rig.cluster.lead('t', 0, 1)
      assert.deepEqual(await ends, ['confirmed', 'TIMED_OUT: not stored', 'CANCELLED: not stored', 'confirmed'])
      assert.deepEqual(await rig.values('t'), [0, 3])
    }),
  )

  it(
    'cannot recall a record that has been sent',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      const aborting = new AbortController()
      void rig.network.once(apis.produce, () => rig.sleep(1000).then(() => undefined)).then(() => aborting.abort('why'))
      const error = await failureOf(topic.produce({ value: 1 }, { signal: aborting.signal }))
      assert.deepEqual([error.code, error.outcomes[0]?.status, error.cause], ['CANCELLED', 'unknown', 'why'])
      assert.ok(rig.nowMs < 1000)
      assert.equal((await topic.produce({ value: 2 })).offset, 1)
    }),
  )

  it(
    'send nothing if the signal has aborted before',
    rigged(one, async rig => {
      const call = rig.connect().topic('t').produce({ value: 1 }, { signal: AbortSignal.abort() })
      assert.equal(await endOf(call), 'CANCELLED: not stored')
      assert.deepEqual(rig.network.dialed, [])
    }),
  )

  it(
    'need only one listener on a signal that many calls share',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      const { signal } = new AbortController()
      const calls = range(50).map(value => topic.produce({ value }, { signal }))
      assert.equal(getEventListeners(signal, 'abort').length, 1)
      await Promise.all(calls)
    }),
  )
})

it(
  'a burst of records without keys is spread over the partitions, and still fills its batches',
  rigged({ topics: { t: 6 } }, async rig => {
    const topic = rig.connect().topic('t')
    const places = await topic.produce(range(2000).map(() => ({ value: 'x'.repeat(500) })))
    const counts = range(6).map(partition => places.filter(place => place.partition === partition).length)
    assert.ok(Math.min(...counts) > 300, `${counts}`)
    assert.equal(sentBatches(rig).length, 6)
  }),
)
