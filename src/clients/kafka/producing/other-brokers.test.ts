/** Produce requests to brokers that behave unlike tidelog. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { encodeRequest } from '../../../wire/exchange.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { failureOf, range, refusing } from '../testing/produce.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }

it(
  'a call waits for a starting broker, which lists no brokers and refuses to create the topic',
  rigged(one, async rig => {
    const topics = [{ name: 't', errorCode: kafkaErrors.INVALID_REPLICATION_FACTOR, partitions: [] }]
    rig.network.on(apis.metadata, () => (rig.nowMs < 20_000 ? { brokers: [], topics } : undefined))
    await rig.connect().topic('t').produce({ value: 1 })
    assert.deepEqual(await rig.values('t'), [1])
    assert.match(String(rig.warnings[0]), /lists no brokers/)
  }),
)

it(
  'a refused producer id names the ACL that Kafka wants before 2.8',
  rigged(one, async rig => {
    const refusal = { errorCode: kafkaErrors.CLUSTER_AUTHORIZATION_FAILED, producerId: -1, producerEpoch: -1 }
    rig.network.on(apis.initProducerId, () => refusal)
    const { message } = await failureOf(rig.connect().topic('t').produce({ value: 1 }))
    assert.match(message, /IdempotentWrite on the cluster/)
  }),
)

describe('the requests of a bulk send', () => {
  const sizesOf = (rig: Rig) =>
    rig.network
      .sent(apis.produce)
      .map(sent => Buffer.concat(encodeRequest(sent.api, sent.version, sent, sent.body).chunks).length)
  const wide = { topics: { t: 8 }, set: { 'message.max.bytes': '5000000' } }

  for (const [compression, count, bytes] of [
    ['none', 5000, 1000],
    ['none', 30, 333_300],
    ['snappy', 30, 249_950],
  ] as const) {
    it(
      `of ${bytes} bytes in a record, with the compression ${compression}, stay below what Event Hubs takes`,
      rigged(wide, async rig => {
        const value = randomBytes(bytes)
        const records = range(count).map(at => ({ value, partition: at % 8 }))
        await rig.connect({ compression }).topic('t', { codec: 'bytes' }).produce(records)
        const largest = Math.max(...sizesOf(rig))
        assert.ok(largest > 600_000 && largest <= 1_000_000, `${largest} bytes`)
      }),
    )
  }

  it(
    'are larger for one large record, which goes alone, or with requestBytes',
    rigged(wide, async rig => {
      const records = [1, 2 << 20, 1].map((bytes, partition) => ({ value: Buffer.alloc(bytes), partition }))
      await rig.connect().topic('t', { codec: 'bytes' }).produce(records)
      await rig
        .connect({ requestBytes: 4 << 20 })
        .topic('t', { codec: 'bytes' })
        .produce(records)
      const batches = rig.network.sent(apis.produce).map(({ body }) => body.topicData[0]!.partitionData.length)
      assert.deepEqual(batches, [2, 1, 3])
    }),
  )
})

describe('a quota', () => {
  it(
    'holds back the next call, whose timeout names it and leaves its record not stored',
    rigged(one, async rig => {
      void rig.network.once(apis.produce, async ({ forward }) => ({ ...(await forward()), throttleTimeMs: 300_000 }))
      const topic = rig.connect().topic('t')
      await topic.produce({ value: 1 })
      const { code, message, outcomes } = await failureOf(topic.produce({ value: 2 }, { timeoutMs: 5000 }))
      assert.deepEqual([code, outcomes[0]?.status], ['TIMED_OUT', 'not stored'])
      assert.match(message, /quota throttles/)
      await topic.produce({ value: 3 }, { timeoutMs: 300_000 })
      assert.deepEqual([await rig.values('t'), rig.warnings], [[1, 3], []])
    }),
  )

  it(
    'that refuses records is waited for, and is not reported as an outage',
    rigged(one, async rig => {
      const refuse = refusing('THROTTLING_QUOTA_EXCEEDED')
      rig.network.on(apis.produce, exchange => (rig.nowMs < 5000 ? refuse(exchange) : undefined))
      await rig.connect().topic('t').produce({ value: 1 })
      assert.deepEqual(
        rig.warnings.map(error => (error as { code: string }).code),
        ['OVERLOADED'],
      )
    }),
  )
})
