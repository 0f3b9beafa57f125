/** Producing to topics that are missing, grow or are replaced, and `createTopic`. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { endOf, failureOf, losingResponse, range, sentBatches } from '../testing/produce.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }
const idOf = (rig: Rig) => rig.cluster.shared.topicByName('t')!.id
const grow = (rig: Rig, partitions: number) => rig.cluster.node(1).createPartitions(idOf(rig), partitions)
const remove = (rig: Rig) => rig.cluster.node(1).deleteTopic(idOf(rig))

describe('a producer', () => {
  it(
    'lets the broker create a missing topic',
    rigged({ set: { 'auto.create.topics.enable': 'true' } }, async rig => {
      await rig.connect().topic('t').produce({ value: 1 })
      assert.deepEqual([await rig.values('t'), rig.warnings], [[1], []])
    }),
  )

  it(
    'fails with NOT_FOUND, long before its deadline, if the broker creates no topics',
    rigged({ set: { 'auto.create.topics.enable': 'false' } }, async rig => {
      const topic = rig.connect().topic('t')
      const error = await failureOf(topic.produce({ value: 1 }))
      assert.match(
        `${error.code} ${error.message}`,
        /^NOT_FOUND.*Check the name of the topic, or create it.*not stored/,
      )
      assert.ok(rig.nowMs < 20_000)
      await rig.createTopic('t')
      await topic.produce({ value: 2 })
      assert.deepEqual(await rig.values('t'), [2])
    }),
  )

  it(
    'uses an added partition at once if a record names it',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce({ value: 1 })
      await grow(rig, 2)
      assert.deepEqual(await topic.produce({ value: 2, partition: 1 }), { partition: 1, offset: 0 })
    }),
  )

  it(
    'spreads keys over added partitions after 30 s',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce({ value: 1 })
      await grow(rig, 3)
      for (; rig.nowMs < 32_000; await rig.sleep(1000)) await topic.produce({ value: 1 })
      const places = await topic.produce(range(30).map(key => ({ key: String(key), value: 1 })))
      assert.equal(new Set(places.map(({ partition }) => partition)).size, 3)
    }),
  )

  it(
    'goes on in a topic that was created anew',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce([{ value: 1 }, { value: 2 }])
      await remove(rig)
      await rig.createTopic('t')
      for (const value of [3, 4]) await topic.produce({ value })
      await rig.sleep(31_000)
      for (const value of [5, 6, 7]) await topic.produce({ value })
      assert.deepEqual(await rig.values('t'), [3, 4, 5, 6, 7])
    }),
  )

  it(
    'fails a record whose topic was missing, and has come back with its former id but without that partition',
    rigged({ topics: { t: 2 } }, async rig => {
      const topic = rig.connect({ onError() {} }).topic('t')
      await topic.produce({ partition: 1, value: 1 })
      const { topicId } = (await rig.admin.ask(apis.metadata, 12, { topics: [{ name: 't' }] })).topics[0]!
      rig.network.on(apis.metadata, async ({ forward }) => {
        const response = await forward()
        return { ...response, topics: response.topics.map(each => ({ ...each, topicId })) }
      })
      await remove(rig)
      await assert.rejects(topic.produce({ partition: 1, value: 2 }), {
        code: 'NOT_FOUND',
        message: /only 1 partition/,
      })
    }),
  )

  it(
    'lets the broker create a deleted topic again, and stores the record there',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce({ value: 1 })
      await remove(rig)
      assert.equal(await endOf(topic.produce({ value: 2 })), 'confirmed')
      assert.deepEqual(await rig.values('t'), [2])
    }),
  )

  it(
    'does not wait until its deadline for a partition that the new topic lacks',
    rigged({ topics: { t: 3 } }, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce({ value: 1 })
      await remove(rig)
      await rig.createTopic('t', 1)
      await Promise.all(range(20).map(key => endOf(topic.produce({ key: String(key), value: 1 }))))
      assert.ok(rig.nowMs < 20_000)
      assert.equal((await topic.produce(range(20).map(key => ({ key: String(key), value: 2 })))).length, 20)
    }),
  )

  it(
    'takes a new id in another cluster at the same address, where its old id belongs to another producer',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce({ value: 1 })
      rig.network.on(apis.metadata, async ({ forward }) => ({ ...(await forward()), clusterId: 'another' }))
      await rig.sleep(31_000)
      for (const value of [2, 3]) await topic.produce({ value })
      const [first, , last] = sentBatches(rig)
      assert.notEqual(last?.producerId, first?.producerId)
      assert.equal(last?.baseSequence, 0)
    }),
  )
})

describe('createTopic', () => {
  it(
    'gives the topic its partitions, replicas and configs',
    rigged({ nodes: 3 }, async rig => {
      await rig.connect().createTopic('t', { partitions: 4, replicationFactor: 2, configs: { 'retention.ms': 60_000 } })
      const { partitions, configs } = rig.cluster.shared.topicByName('t')!
      assert.deepEqual(
        [partitions.length, partitions[0]?.replicas.length, configs.get('retention.ms')],
        [4, 2, '60000'],
      )
    }),
  )

  it(
    "leaves the rest to the broker's defaults",
    rigged({ set: { 'num.partitions': '5' } }, async rig => {
      await rig.connect().createTopic('t')
      assert.equal(rig.cluster.shared.topicByName('t')?.partitions.length, 5)
    }),
  )

  it(
    'rejects an existing topic, unless ifNotExists is set',
    rigged(one, async rig => {
      const kafka = rig.connect()
      await assert.rejects(kafka.createTopic('t'), { code: 'ALREADY_EXISTS', topic: 't' })
      await kafka.createTopic('t', { ifNotExists: true })
    }),
  )

  it(
    'still rejects an existing topic after a connection that failed before the request',
    rigged(one, async rig => {
      void rig.network.once(
        apis.apiVersions,
        () => undefined,
        () => 'cut',
      )
      await assert.rejects(rig.connect().createTopic('t'), { code: 'ALREADY_EXISTS' })
    }),
  )

  it(
    'succeeds if the response to its own creation is lost',
    rigged({}, async rig => {
      void rig.network.once(apis.createTopics, losingResponse)
      await rig.connect().createTopic('t')
      assert.equal(rig.network.sent(apis.createTopics).length, 2)
    }),
  )

  it(
    'asks another broker after NOT_CONTROLLER',
    rigged({ nodes: 3 }, async rig => {
      const refusal = { topics: [{ name: 't', errorCode: kafkaErrors.NOT_CONTROLLER, errorMessage: null }] }
      rig.network.on(apis.createTopics, ({ node }) => (node === 3 ? undefined : refusal))
      await rig.connect().createTopic('t')
      assert.ok(rig.cluster.shared.topicByName('t'))
    }),
  )

  it(
    'resolves only when each partition has a leader',
    rigged({}, async rig => {
      void rig.network.once(apis.createTopics, ({ forward }) => forward().finally(() => rig.cluster.lead('t', 1, -1)))
      void rig.sleep(3000).then(() => rig.cluster.lead('t', 1, 1))
      await rig.connect().createTopic('t', { partitions: 2 })
      assert.ok(rig.nowMs >= 3000)
    }),
  )

  it(
    "quotes the broker's reason for a refusal",
    rigged({}, async rig => {
      const kafka = rig.connect()
      await assert.rejects(kafka.createTopic('t', { replicationFactor: 3 }), {
        code: 'REFUSED',
        message: /INVALID_REPLICATION_FACTOR \(/,
      })
      await assert.rejects(kafka.createTopic('t', { configs: { 'no.such': 1 } }), {
        code: 'REFUSED',
        message: /no\.such/,
      })
    }),
  )

  it(
    'ends at the deadline, with the cause, or when the client closes',
    rigged({}, async rig => {
      rig.network.refusing.add(1)
      const kafka = rig.connect({ timeoutMs: 2000 })
      await assert.rejects(kafka.createTopic('t'), { code: 'TIMED_OUT', message: /nothing listens there/ })
      assert.equal(rig.nowMs, 2000)
      await Promise.all([assert.rejects(kafka.createTopic('t'), { code: 'CLOSED' }), kafka.close()])
      await assert.rejects(kafka.createTopic('t'), { code: 'CLOSED' })
    }),
  )
})
