/** How the client meets brokers that are silent, gone, old or slow, and what it holds while it is idle or closed. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type Api, apis } from '../../../wire/api-keys.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import type { KafkaError } from '../api/errors.ts'
import { collect } from '../testing/consumers.ts'
import { addressOfNode } from '../testing/network.ts'
import { endOf, failureOf, range, refusing } from '../testing/produce.ts'
import { type Rig, rigged } from '../testing/rig.ts'
import { requests } from './requests.ts'

const one = { topics: { t: 1 } }
const three = { nodes: 3, topics: { t: 3 } }
const toEach = (value: unknown) => range(3).map(partition => ({ value, partition }))

function serveUpTo(rig: Rig, maxOf: (api: Api, min: number) => number | undefined): void {
  rig.network.on(apis.apiVersions, async ({ forward }) => {
    const response = await forward()
    const apiKeys = response.apiKeys.map(served => {
      const used = Object.values(requests).find(({ api }) => api.key === served.apiKey)
      return { ...served, maxVersion: (used && maxOf(used.api, used.min)) ?? served.maxVersion }
    })
    return { ...response, apiKeys }
  })
}

describe('a response that has arrived during a stall counts', () => {
  /** Leaves a call of 1 s open, whose response is read after `readMs`. Returns how to stall the client. */
  async function withOpenCall(rig: Rig, readMs: number) {
    let stalledMs = 0
    rig.host.clock.monotonicMs = () => rig.nowMs + stalledMs
    const topic = rig.connect({ requestTimeoutMs: 1000 }).topic('t')
    await topic.produce({ value: 0 })
    await rig.sleep(2000)
    await topic.produce({ value: 1 }, { timeoutMs: 1000 })
    await rig.sleep(500)
    void rig.network.once(apis.produce, ({ forward }) => rig.sleep(readMs).then(() => forward()))
    const call = topic.produce({ value: 2 }, { timeoutMs: 1000 })
    const stallAfter = (waitMs: number, ms: number) => rig.sleep(waitMs).then(() => (stalledMs += ms))
    return { topic, call, stallAfter }
  }

  it(
    'although a second stall follows the wait for it',
    rigged(one, async rig => {
      const { call, stallAfter } = await withOpenCall(rig, 528)
      // The call before has left the alarms of the producer and the connection at about 1 s. Both then wait for responses.
      await stallAfter(400, 200)
      await stallAfter(110, 5000)
      assert.equal((await call).offset, 2)
      assert.deepEqual([rig.network.sent(apis.produce).length, rig.warnings], [3, []])
    }),
  )

  it(
    'although another call is cancelled first',
    rigged(one, async rig => {
      const { topic, call, stallAfter } = await withOpenCall(rig, 105)
      const stop = new AbortController()
      const other = failureOf(topic.produce({ value: 3 }, { signal: stop.signal }))
      await stallAfter(100, 5000)
      stop.abort()
      assert.equal((await call).offset, 2)
      assert.equal((await other).code, 'CANCELLED')
    }),
  )
})

describe('a client reconnects', () => {
  // kafkajs#907
  it(
    'at once, and reports nothing, after the broker has closed its idle connections',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce({ value: 1 })
      rig.network.cut()
      await rig.sleep(10)
      await topic.produce({ value: 2 }, { timeoutMs: 20 })
      assert.deepEqual(rig.warnings, [])
    }),
  )

  // kafkajs#919
  it(
    'after requestTimeoutMs of silence, and reports that',
    rigged(one, async rig => {
      void rig.network.once(apis.produce, () => 'silence')
      await rig.connect({ requestTimeoutMs: 5000 }).topic('t').produce({ value: 1 }, { timeoutMs: 5100 })
      assert.match(String(rig.warnings), /node-1.example:19091: it did not respond to Produce in 5000 ms/)
    }),
  )

  it(
    'in place of using a connection that a router may have forgotten',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce({ value: 1 })
      const forgotten = rig.network.dialed.length
      rig.network.onAny(({ connection }) => (connection <= forgotten ? 'silence' : undefined))
      await rig.sleep(240_000)
      await topic.produce({ value: 2 }, { timeoutMs: 100 })
      assert.equal(rig.live.sockets, forgotten)
    }),
  )

  // kafkajs#909
  for (const reply of ['cut', 'silence'] as const) {
    it(
      `until the deadline, at a limited rate, if each handshake ends in a ${reply}`,
      rigged(one, async rig => {
        const stop = rig.network.on(apis.apiVersions, () => reply)
        const topic = rig.connect().topic('t')
        assert.equal(await endOf(topic.produce({ value: 1 }, { timeoutMs: 60_000 })), 'TIMED_OUT: not stored')
        assert.equal(rig.nowMs, 60_000)
        assert.ok(rig.network.dialed.length > 3 && rig.network.dialed.length < 100)
        stop()
        await topic.produce({ value: 2 })
      }),
    )
  }

  it(
    'to a broker from the metadata when the one that it was given is gone',
    rigged(three, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce(toEach(1))
      rig.network.refusing.add(1)
      rig.network.cut(1)
      rig.cluster.down(1)
      assert.equal((await topic.produce(toEach(2), { timeoutMs: 1000 })).length, 3)
    }),
  )

  for (const [what, reply] of [
    ['is gone', 'cut'],
    ['is silent', 'silence'],
    ['speaks HTTP', Buffer.from('HTTP/1.1 400')],
  ] as const) {
    it(
      `to the next given address if one ${what}`,
      rigged({ nodes: 2, ...one }, async rig => {
        rig.network.onAny(({ node }) => (node === 2 ? reply : undefined))
        // Each client begins at a random address.
        for (const value of range(6))
          await rig.connect({}, [1, 2].map(addressOfNode)).topic('t').produce({ value }, { timeoutMs: 11_000 })
        assert.ok(rig.network.dialed.includes(addressOfNode(2)))
      }),
    )
  }
})

describe('a connection', () => {
  it(
    'reads responses that arrive byte by byte',
    rigged(three, async rig => {
      rig.network.chunkBytes = 1
      const topic = rig.connect().topic('t')
      await topic.produce(toEach('ä'))
      assert.deepEqual(await collect(topic.read(), ({ value }) => value), ['ä', 'ä', 'ä'])
    }),
  )

  it(
    'works with the oldest versions that the client accepts',
    rigged(one, async rig => {
      serveUpTo(rig, (_, min) => min)
      const kafka = rig.connect()
      await kafka.createTopic('u')
      await kafka.topic('u').produce({ value: 1 })
      const values: unknown[] = []
      const consumer = kafka.topic('u').consume(({ value }) => values.push(value), { group: 'g' })
      await rig.until(() => values.length > 0)
      await consumer.stop()
      assert.deepEqual([values, rig.warnings], [[1], []])
      for (const { api, version } of rig.network.requests)
        assert.equal(version, Object.values(requests).find(used => used.api === api)?.min)
    }),
  )

  for (const api of [apis.metadata, apis.initProducerId]) {
    it(
      `refuses a broker whose ${api.name} is too old, and leaves the record not stored`,
      rigged(one, async rig => {
        serveUpTo(rig, (served, min) => (served === api ? min - 1 : undefined))
        const error = await failureOf(rig.connect().topic('t').produce({ value: 1 }))
        assert.match(`${error.code} ${error.message}`, /^CONFIG.*needs Kafka 2.4.* The record is not stored/)
      }),
    )
  }

  it(
    "does not count a quota's throttle time against the next request",
    rigged(one, async rig => {
      void rig.network.once(
        apis.produce,
        async ({ forward }) => ({ ...(await forward()), throttleTimeMs: 5000 }),
        () => rig.sleep(5000 - rig.nowMs).then(() => undefined),
      )
      const topic = rig.connect({ requestTimeoutMs: 1000 }).topic('t')
      for (const value of [1, 2]) await topic.produce({ value })
      assert.equal(rig.network.sent(apis.produce).length, 2)
    }),
  )

  it(
    'that is silent delays no partition of another broker',
    rigged(three, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce(toEach(1))
      rig.network.onAny(({ node }) => (node === 1 ? 'silence' : undefined))
      const stuck = endOf(topic.produce({ value: 2, partition: 0 }, { timeoutMs: 100_000 }))
      for (; rig.nowMs < 100_000; await rig.sleep(2000))
        await topic.produce({ value: 2, partition: 1 }, { timeoutMs: 10 })
      assert.equal(await stuck, 'TIMED_OUT: unknown')
    }),
  )
})

describe('during an outage, a client', () => {
  it(
    'tells onError after a second, and then every 30 s',
    rigged(one, async rig => {
      const reports: [number, string][] = []
      const onError = (error: unknown) => reports.push([Math.floor(rig.nowMs / 3000) * 3, (error as KafkaError).code])
      rig.network.refusing.add(1)
      await failureOf(rig.connect({ onError, timeoutMs: 70_000 }).topic('t').produce({ value: 1 }))
      assert.deepEqual(
        reports,
        [0, 30, 60].map(second => [second, 'UNREACHABLE']),
      )
      assert.deepEqual(rig.warnings, [])
    }),
  )

  it(
    'goes on if onError throws',
    rigged(one, async rig => {
      rig.network.refusing.add(1)
      void rig.sleep(5000).then(() => rig.network.refusing.clear())
      await rig
        .connect({ onError: () => assert.fail('oops') })
        .topic('t')
        .produce({ value: 1 })
      assert.match(String(rig.warnings), /oops/)
    }),
  )

  const outages: Record<string, (rig: Rig) => unknown> = {
    'no broker listens': rig => [rig.network.refusing.add(1), rig.network.cut()],
    'no partition has a leader': rig => rig.cluster.down(1),
    'replicas are missing': rig => rig.network.on(apis.produce, refusing('NOT_ENOUGH_REPLICAS')),
  }
  for (const [what, begin] of Object.entries(outages)) {
    it(
      `makes few attempts, however many calls wait, if ${what}`,
      rigged({ topics: { t: 3 } }, async rig => {
        const topic = rig.connect({ timeoutMs: 60_000, bufferBytes: 10_000 }).topic('t')
        await topic.produce(toEach(1))
        begin(rig)
        await Promise.all(range(100).map(value => failureOf(topic.produce(toEach(value)))))
        const attempts = rig.network.requests.length
        assert.ok(attempts < 60 * 10, `${attempts} requests in a minute`)
      }),
    )
  }
})

describe('an idle client', () => {
  it(
    'holds nothing before its first call',
    rigged(one, async rig => {
      rig.connect().topic('t')
      await rig.sleep(10)
      assert.deepEqual(rig.live, { timers: 0, sockets: 0, keepAlives: 0 })
    }),
  )

  // kafkajs#1604, #1556
  it(
    'lets the process exit, and soon has no timer and sends nothing',
    rigged(three, async rig => {
      const topic = rig.connect().topic('t')
      const call = topic.produce(toEach(1))
      assert.equal(rig.live.keepAlives, 1)
      await call
      await collect(topic.read(), String)
      assert.equal(rig.live.keepAlives, 0)
      const sent = rig.network.requests.length
      await rig.sleep(121_000)
      assert.deepEqual([rig.live.timers, rig.network.requests.length], [0, sent])
    }),
  )
})

describe('close', () => {
  it(
    'sends what is queued, also what a codec still holds',
    rigged(one, async rig => {
      const kafka = rig.connect()
      const codec = { encode: (value: unknown) => rig.sleep(500).then(() => String(value)), decode: String }
      const calls = [kafka.topic('t').produce({ value: 1 }), kafka.topic<unknown>('t', { codec }).produce({ value: 2 })]
      await kafka.close()
      assert.deepEqual(await rig.values('t'), [1, 2])
      await Promise.all(calls)
    }),
  )

  // kafkajs#918, #1167
  for (const [api, status] of [
    [apis.apiVersions, 'not stored'],
    [apis.metadata, 'not stored'],
    [apis.initProducerId, 'not stored'],
    [apis.produce, 'unknown'],
  ] as const) {
    it(
      `ends in its time limit while ${api.name} gets no response, and rejects the call as ${status}`,
      rigged(one, async rig => {
        rig.network.on(api, () => 'silence')
        const kafka = rig.connect()
        const end = endOf(kafka.topic('t').produce({ value: 1 }))
        await kafka.close({ timeoutMs: 500 })
        assert.deepEqual([rig.nowMs, await end], [500, `CLOSED: ${status}`])
        assert.deepEqual(rig.live, { timers: 0, sockets: 0, keepAlives: 0 })
      }),
    )
  }

  it(
    'makes later calls fail without a connection, and may be called again',
    rigged(one, async rig => {
      const kafka = rig.connect()
      await Promise.all([kafka.close(), kafka.close(), kafka[Symbol.asyncDispose]()])
      const topic = kafka.topic('t')
      assert.equal(await endOf(topic.produce({ value: 1 })), 'CLOSED: not stored')
      await assert.rejects(topic.read().next(), { code: 'CLOSED' })
      assert.throws(() => topic.consume(() => {}, { group: 'g' }), { code: 'CLOSED' })
      assert.deepEqual(rig.network.dialed, [])
    }),
  )
})

// platformatic/kafka#319
describe('a producer waits for better metadata if it lacks', () => {
  type Metadata = Body<typeof apis.metadata.response>
  const eachTopic = (change: (topic: Metadata['topics'][number]) => object) => (all: Metadata) => ({
    topics: all.topics.map(topic => ({ ...topic, ...change(topic) })),
  })
  const gaps: Record<string, (metadata: Metadata) => Partial<Metadata>> = {
    'all brokers': () => ({ brokers: [] }),
    'one leader': ({ brokers }) => ({ brokers: brokers.slice(0, 2) }),
    'the topic': () => ({ topics: [] }),
    "the topic's name": eachTopic(() => ({ name: null })),
    'all partitions': eachTopic(() => ({ partitions: [] })),
    'one partition': eachTopic(({ partitions }) => ({ partitions: partitions.toSpliced(1, 1) })),
  }
  for (const [what, change] of Object.entries(gaps)) {
    it(
      what,
      rigged(three, async rig => {
        const stop = rig.network.on(apis.metadata, ({ forward }) => forward().then(all => ({ ...all, ...change(all) })))
        void rig.sleep(20_000).then(stop)
        await rig.connect().topic('t').produce(toEach(1))
        assert.ok(rig.nowMs > 20_000 && rig.nowMs < 22_000)
        assert.deepEqual(await Promise.all(range(3).map(partition => rig.values('t', partition))), [[1], [1], [1]])
        assert.equal((rig.warnings[0] as KafkaError).code, 'UNREACHABLE')
      }),
    )
  }
})
