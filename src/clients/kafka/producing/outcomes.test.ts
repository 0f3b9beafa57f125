/** What a producer does after failures, and that the outcomes which it reports are true. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import fc from '../../../base/testing/fast-check.ts'
import { apis } from '../../../wire/api-keys.ts'
import { readBatchHeader } from '../../../wire/record-batch.ts'
import { brokerAt } from '../../../wire/routing.ts'
import type { Outcome, ProduceError } from '../api/errors.ts'
import { Reporter } from '../core/failures.ts'
import { batchesIn, endOf, failureOf, losingResponse, range, refusing, sentBatches } from '../testing/produce.ts'
import { type Rig, rigged } from '../testing/rig.ts'
import { Call, entryOf } from './call.ts'
import { PartitionQueue } from './partition-queue.ts'

const one = { topics: { t: 1 } }
const numbersSent = (rig: Rig) =>
  sentBatches(rig).map(batch => `epoch ${batch.producerEpoch}: ${batch.baseSequence}+${batch.recordCount}`)

describe('a batch whose attempt has no certain outcome', () => {
  for (const [what, hook] of [
    ['its request is lost', () => 'cut' as const],
    ['its response is lost', losingResponse],
    ['the broker stays silent', () => 'silence' as const],
    [
      'the response leaves it out',
      ({ forward }: { forward(): Promise<unknown> }) => forward().then(() => ({ responses: [] })),
    ],
  ] as const) {
    it(
      `is sent again as it was, and stored once, if ${what}`,
      rigged(one, async rig => {
        void rig.network.once(apis.produce, hook)
        assert.deepEqual(await rig.connect().topic('t').produce({ value: 1 }), { partition: 0, offset: 0 })
        assert.deepEqual(numbersSent(rig), ['epoch 0: 0+1', 'epoch 0: 0+1'])
        assert.deepEqual(await rig.values('t'), [1])
      }),
    )
  }

  it(
    'is stored once if its leader appends it and then loses the partition',
    rigged({ nodes: 3, ...one }, async rig => {
      rig.cluster.partition('t', 0).hold()
      const call = rig.connect().topic('t').produce({ value: 1 })
      await rig.sleep(100)
      rig.cluster.lead('t', 0, 2)
      assert.equal((await call).offset, 0)
      assert.deepEqual(await rig.values('t'), [1])
      assert.equal(rig.network.sent(apis.produce).at(-1)?.node, 2)
    }),
  )

  for (const error of [
    'MESSAGE_TOO_LARGE',
    'INVALID_RECORD',
    'TOPIC_AUTHORIZATION_FAILED',
    'UNKNOWN_PRODUCER_ID',
  ] as const) {
    it(
      `stays unknown after ${error}, and is neither split nor renumbered`,
      rigged(one, async rig => {
        const topic = rig.connect().topic('t')
        void rig.network.once(apis.produce, losingResponse)
        const stop = rig.network.on(apis.produce, refusing(error))
        assert.equal(await endOf(topic.produce([{ value: 1 }, { value: 2 }])), 'REFUSED: unknown, unknown')
        assert.deepEqual(new Set(numbersSent(rig)), new Set(['epoch 0: 0+2']))
        stop()
        await topic.produce([{ value: 3 }, { value: 4 }])
        assert.deepEqual(await rig.values('t'), [1, 2, 3, 4])
      }),
    )
  }

  it(
    'is not mistaken for the next batch after its deadline',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      const stop = rig.network.on(apis.produce, losingResponse)
      assert.equal(await endOf(topic.produce({ value: 1 }, { timeoutMs: 500 })), 'TIMED_OUT: unknown')
      stop()
      assert.equal((await topic.produce({ value: 2 })).offset, 1)
      assert.deepEqual(await rig.values('t'), [1, 2])
    }),
  )

  it(
    'is retried whole for the call that still waits for it',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      const stop = rig.network.on(apis.produce, losingResponse)
      const hasty = topic.produce({ value: 1 }, { timeoutMs: 500 })
      const patient = topic.produce({ value: 2 })
      assert.equal(await endOf(hasty), 'TIMED_OUT: unknown')
      stop()
      assert.equal((await patient).offset, 1)
      assert.deepEqual(await rig.values('t'), [1, 2])
    }),
  )
})

describe('a refused batch', () => {
  it(
    'fails only the records that the broker names',
    rigged({}, async rig => {
      await rig.createTopic('t', 1, { 'cleanup.policy': 'compact' })
      const topic = rig.connect().topic('t')
      const keys = ['a', null, 'b', null, 'c']
      const ends = await Promise.all(keys.map((key, value) => endOf(topic.produce({ key, value }))))
      assert.deepEqual(
        ends,
        keys.map(key => (key === null ? 'REFUSED: not stored' : 'confirmed')),
      )
      assert.deepEqual(await rig.values('t'), [0, 2, 4])
    }),
  )

  it(
    'is halved until the record that is too large is alone',
    rigged({}, async rig => {
      await rig.createTopic('t', 1, { 'max.message.bytes': '1000' })
      const values = range(9).map(at => (at === 5 ? 'x'.repeat(2000) : at))
      const error = await failureOf(
        rig
          .connect()
          .topic('t')
          .produce(values.map(value => ({ value }))),
      )
      assert.deepEqual(
        [error.code, error.brokerError, error.topic, error.partition],
        ['TOO_LARGE', 'MESSAGE_TOO_LARGE', 't', 0],
      )
      assert.match(error.message, /max\.message\.bytes.*Of 9 records, 8 are stored/)
      assert.deepEqual(
        error.outcomes.map(one => (one.status === 'stored' ? one.offset : one.status)),
        [0, 1, 2, 3, 4, 'not stored', 5, 6, 7],
      )
      assert.deepEqual(await rig.values('t'), values.toSpliced(5, 1))
    }),
  )

  it(
    'does not fail or reorder the batches in flight behind it',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      void rig.network.once(apis.produce, () => undefined, refusing('INVALID_RECORD'))
      const headers = { padding: 'x'.repeat(300_000) }
      const ends = await Promise.all(range(5).map(value => endOf(topic.produce({ value, headers }))))
      assert.deepEqual(
        ends,
        range(5).map(at => (at === 1 ? 'REFUSED: not stored' : 'confirmed')),
      )
      assert.deepEqual(await rig.values('t'), [0, 2, 3, 4])
    }),
  )

  it(
    'changes the epoch of no other partition',
    rigged({ topics: { t: 2 } }, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce({ value: 1, partition: 1 })
      void rig.network.once(apis.produce, refusing('INVALID_RECORD'))
      await failureOf(topic.produce({ value: 2, partition: 0 }))
      for (const partition of [0, 1]) await topic.produce({ value: 3, partition })
      assert.deepEqual(numbersSent(rig).slice(2), ['epoch 1: 0+1', 'epoch 0: 1+1'])
    }),
  )

  it(
    'fails at once after a denial, and names the ACL',
    rigged(one, async rig => {
      rig.network.on(apis.produce, refusing('TOPIC_AUTHORIZATION_FAILED'))
      const error = await failureOf(
        rig
          .connect()
          .topic('t')
          .produce([{ value: 1 }, { value: 2 }]),
      )
      assert.match(`${error.code} ${error.message}`, /^REFUSED.*Write to produce.*No record of this call is stored/)
      assert.equal(sentBatches(rig).length, 1)
    }),
  )

  it(
    'is not stored at its deadline if each attempt lacked replicas, and is never sent again',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      const stop = rig.network.on(apis.produce, refusing('NOT_ENOUGH_REPLICAS'))
      const error = await failureOf(topic.produce({ value: 1 }, { timeoutMs: 3000 }))
      assert.deepEqual(
        [error.code, error.brokerError, error.outcomes[0]?.status],
        ['TIMED_OUT', 'NOT_ENOUGH_REPLICAS', 'not stored'],
      )
      stop()
      await topic.produce({ value: 2 })
      assert.deepEqual(await rig.values('t'), [2])
    }),
  )
})

describe("a producer's identity", () => {
  it(
    'is a new id when its epoch is used up',
    rigged(one, async rig => {
      void rig.network.once(apis.initProducerId, async ({ forward }) => ({
        ...(await forward()),
        producerEpoch: 32_765,
      }))
      void rig.network.once(apis.produce, refusing('INVALID_RECORD'), refusing('INVALID_RECORD'))
      const topic = rig.connect().topic('t')
      for (const value of range(3)) await endOf(topic.produce({ value }))
      assert.deepEqual(numbersSent(rig), ['epoch 32765: 0+1', 'epoch 32766: 0+1', 'epoch 0: 0+1'])
      assert.notEqual(sentBatches(rig)[2]?.producerId, sentBatches(rig)[0]?.producerId)
      assert.deepEqual(await rig.values('t'), [2])
    }),
  )

  for (const error of ['UNKNOWN_PRODUCER_ID', 'OUT_OF_ORDER_SEQUENCE_NUMBER', 'INVALID_PRODUCER_EPOCH'] as const) {
    it(
      `is replaced without an error for the program if the broker keeps answering ${error}`,
      rigged(one, async rig => {
        const topic = rig.connect().topic('t')
        await topic.produce({ value: 1 })
        const forgotten = sentBatches(rig)[0]?.producerId
        rig.network.on(apis.produce, sent =>
          batchesIn(sent)[0]?.producerId === forgotten ? refusing(error)(sent) : undefined,
        )
        await topic.produce({ value: 2 })
        assert.deepEqual([await rig.values('t'), rig.warnings], [[1, 2], []])
      }),
    )
  }

  it(
    'does not repeat its sequence numbers in a topic that it had forgotten',
    rigged({ topics: { t: 1, u: 1 } }, async rig => {
      const kafka = rig.connect()
      for (const name of ['t', 'u', 't']) {
        await kafka.topic(name).produce({ value: 'same', timestampMs: 1 })
        await rig.sleep(400_000)
      }
      assert.deepEqual(await rig.values('t'), ['same', 'same'])
    }),
  )

  it(
    'is asked for again after a passing error, and a denial fails the call',
    rigged(one, async rig => {
      const failing = (errorCode: number) => () => ({ errorCode, producerId: -1, producerEpoch: -1 })
      void rig.network.once(apis.initProducerId, failing(14), () => 'cut', failing(31))
      const topic = rig.connect().topic('t')
      assert.match((await failureOf(topic.produce({ value: 1 }))).message, /CLUSTER_AUTHORIZATION_FAILED.*not stored/)
      await topic.produce({ value: 2 })
      assert.deepEqual(await rig.values('t'), [2])
    }),
  )

  it(
    'has sequence numbers that wrap at 2^31',
    rigged({}, async ({ host }) => {
      const ids = {
        current: { producerId: 1, producerEpoch: 0 },
        transactions: null,
        retire: () => {},
        discard: () => {},
      }
      const deps = {
        codecs: host.codecs,
        ids,
        reporter: new Reporter(host, undefined),
        requestBytes: 1e6,
        release() {},
      }
      const queue = new PartitionQueue(deps, 't', 0)
      const sequences = [2 ** 31 - 2, 1, 5, 1].map(count => {
        const call = new Call({ name: 't', compression: 'none', mayCreate: false }, 1, [0, 0], () => {})
        queue.add(entryOf({ key: null, value: '', headers: [], timestampMs: 0, partition: 0 }, call, 0))
        const batch = queue.next()!
        // No test can send two billion records. So the list claims that length, while its methods see one record.
        const get = (list: never[], key: never) => {
          const member: unknown = key === 'length' ? count : list[key]
          return typeof member === 'function' ? member.bind(list) : member
        }
        Object.assign(batch, { entries: new Proxy(batch.entries, { get }) })
        const bytes = queue.send(batch, brokerAt({ nodeId: 1, host: 'unused.example', port: 1 }))!
        queue.confirm(batch, 0)
        return readBatchHeader(bytes).baseSequence
      })
      assert.deepEqual(sequences, [0, 2 ** 31 - 2, 2 ** 31 - 1, 4])
    }),
  )
})

it('under random faults, a stored record is at its offset and in order, one that is not stored is absent, and none is there twice', async () => {
  const seen = new Set<string>()
  const run = (seed: number) =>
    rigged({ nodes: 3, seed }, async rig => {
      await rig.createTopic('t', 2, { 'max.message.bytes': '6000' })
      const random = new Prng(seed)
      const topic = rig.connect({ requestTimeoutMs: 300, bufferBytes: 20_000 }).topic('t')
      const errors = ['NOT_ENOUGH_REPLICAS', 'NOT_LEADER_OR_FOLLOWER', 'INVALID_RECORD', 'UNKNOWN_PRODUCER_ID'] as const
      rig.network.on(apis.produce, async sent => {
        if (random.chance(0.75)) return rig.sleep(random.between(0, 10)).then(() => undefined)
        if (random.chance(0.2)) rig.cluster.lead('t', random.between(0, 2), random.between(1, 4))
        const late = () => rig.sleep(random.between(200, 900)).then(() => undefined)
        const timedOut = () => sent.forward().then(() => refusing('REQUEST_TIMED_OUT')(sent))
        return random.pick([() => 'cut' as const, losingResponse, late, timedOut, ...errors.map(refusing)])(sent)
      })
      const outcomes: Outcome[] = []
      const calls = []
      for (let next = 0; next < 200; await rig.sleep(random.between(0, 30))) {
        const values = range(random.between(1, 4)).map(() => next++)
        const padding = () => 'x'.repeat(random.chance(0.03) ? 7000 : random.between(0, 500))
        const records = values.map(value => ({ value, partition: value % 2, headers: { padding: padding() } }))
        const call = topic.produce(records, { timeoutMs: random.pick([20, 200, 5000, 5000]) }).then(
          places => places.map((place): Outcome => ({ status: 'stored', ...place })),
          (error: ProduceError) => error.outcomes,
        )
        calls.push(call.then(ends => values.map((value, at) => (outcomes[value] = ends[at]!))))
      }
      await Promise.all(calls)
      await rig.sleep(10_000)
      const logs = [await rig.values('t', 0), await rig.values('t', 1)] as number[][]
      outcomes.forEach((outcome, value) => {
        const log = logs[value % 2]!
        seen.add(outcome.status)
        assert.equal(log.indexOf(value), log.lastIndexOf(value), `${value} is there once`)
        if (outcome.status === 'stored') assert.equal(log[outcome.offset], value)
        if (outcome.status === 'not stored') assert.ok(!log.includes(value), `${value} is not stored`)
      })
      for (const log of logs) {
        const confirmed = log.filter(value => outcomes[value]?.status === 'stored')
        assert.deepEqual(
          confirmed,
          confirmed.toSorted((a, b) => a - b),
        )
      }
    })()
  await fc.assert(fc.asyncProperty(fc.noBias(fc.nat()), run), { numRuns: 10, endOnFailure: true })
  assert.equal(seen.size, 3)
})
