/** Deleting and listing topics, their offsets, and a group's lag. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { losingResponse, range } from '../testing/produce.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const set = { 'offsets.topic.num.partitions': '1' }

/** Gives each partition of `t` that many records. */
async function filled(rig: Rig, ...counts: number[]) {
  const kafka = rig.connect({ onError() {} })
  const records = counts.flatMap((count, partition) => range(count).map(value => ({ partition, value })))
  await kafka.topic('t').produce(records)
  return kafka
}

async function commit(rig: Rig, offsets: Record<number, number>): Promise<void> {
  const partitions = Object.entries(offsets).map(([partition, committedOffset]) => {
    return { partitionIndex: Number(partition), committedOffset, committedMetadata: '' }
  })
  const body = { groupId: 'g', memberId: '', topics: [{ name: 't', partitions }] }
  const { topics } = await rig.admin.ask(apis.offsetCommit, 7, body)
  assert.ok(topics[0]?.partitions.every(({ errorCode }) => errorCode === 0))
}

describe('createTopic with ifNotExists', () => {
  it(
    'needs no right to create a topic that exists',
    rigged({ topics: { t: 1 } }, async rig => {
      await rig.connect().createTopic('t', { ifNotExists: true })
      assert.deepEqual(rig.network.sent(apis.createTopics), [])
    }),
  )
})

describe('deleteTopic', () => {
  it(
    'takes a topic off the list, also if the response is lost, and rejects a missing one at once unless ifExists is set',
    rigged({ topics: { c: 1, b: 1, a: 1 } }, async rig => {
      const kafka = rig.connect()
      await kafka.deleteTopic('b')
      assert.deepEqual(await kafka.listTopics(), ['a', 'c'])
      await assert.rejects(kafka.deleteTopic('b'), { code: 'NOT_FOUND', topic: 'b' })
      await kafka.deleteTopic('b', { ifExists: true })
      void rig.network.once(apis.deleteTopics, losingResponse)
      await kafka.deleteTopic('c')
      assert.deepEqual(await kafka.listTopics(), ['a'])
      assert.ok(rig.nowMs < 1000)
    }),
  )

  it(
    'does not retry if the broker forbids deletions',
    rigged({ topics: { t: 1 }, set: { 'delete.topic.enable': 'false' } }, async rig => {
      await assert.rejects(rig.connect().deleteTopic('t'), { code: 'REFUSED', message: /delete\.topic\.enable/ })
    }),
  )
})

describe("a topic's partitions", () => {
  it(
    'have their offsets through a move of a leader, and null where the leader is down or silent',
    rigged({ nodes: 3, topics: { t: 3 } }, async rig => {
      const topic = (await filled(rig, 2, 0, 5)).topic('t')
      const all = [2, 0, 5].map((latest, partition) => ({ partition, earliest: 0, latest }))
      void rig.network.once(apis.listOffsets, async ({ forward }) => {
        const { topics } = await forward()
        const errorCode = kafkaErrors.NOT_LEADER_OR_FOLLOWER
        return {
          topics: topics.map(one => ({ ...one, partitions: one.partitions.map(part => ({ ...part, errorCode })) })),
        }
      })
      assert.deepEqual(await topic.partitions(), all)
      for (const reply of ['cut', 'silence'] as const) {
        const remove = rig.network.on(apis.listOffsets, ({ body }) =>
          body.topics[0]?.partitions[0]?.partitionIndex === 2 ? reply : undefined,
        )
        const expected = all.with(2, { partition: 2, earliest: null, latest: null } as never)
        for (const timeoutMs of [500, 120_000]) assert.deepEqual(await topic.partitions({ timeoutMs }), expected)
        remove()
      }
    }),
  )

  it(
    'are refused for a missing topic, which is not created, and a signal ends the wait for a leader',
    rigged({ topics: { t: 1 } }, async rig => {
      const kafka = rig.connect()
      await assert.rejects(kafka.topic('other').partitions(), { code: 'NOT_FOUND' })
      assert.deepEqual(await kafka.listTopics(), ['t'])
      rig.network.on(apis.listOffsets, () => 'silence')
      const stop = new AbortController()
      void rig.sleep(100).then(() => stop.abort())
      await assert.rejects(kafka.topic('t').partitions({ signal: stop.signal }), { code: 'CANCELLED' })
    }),
  )
})

describe("a group's lag", () => {
  it(
    'counts what waits after its members have gone, and is null wherever it is not known',
    rigged({ set, topics: { t: 3 } }, async rig => {
      const kafka = await filled(rig, 4, 0, 5)
      const lags = async () => {
        const { total, partitions } = await kafka.lag('g')
        return [total, partitions.map(({ lag }) => lag)]
      }
      assert.deepEqual(await lags(), [null, []])
      await commit(rig, { 0: 1 })
      assert.deepEqual(await lags(), [null, [3, 0, null]])
      await commit(rig, { 2: 9 })
      assert.deepEqual(await lags(), [null, [3, 0, null]])
      await commit(rig, { 2: 3 })
      assert.deepEqual(await lags(), [5, [3, 0, 2]])
      const [first] = (await kafka.lag('g')).partitions
      assert.deepEqual(first, { topic: 't', partition: 0, earliest: 0, latest: 4, committed: 1, lag: 3 })
      assert.deepEqual(await kafka.listTopics(), ['t'])
      rig.network.on(apis.listOffsets, () => 'cut')
      assert.deepEqual(await lags(), [null, [null, null, null]])
    }),
  )

  for (const protocol of ['classic', 'consumer'] as const) {
    it(
      `tells how many members the group has, with the ${protocol} protocol`,
      rigged({ set, topics: { t: 1 } }, async rig => {
        const kafka = await filled(rig, 1)
        const members = async () => (await kafka.lag('g')).members
        assert.equal(await members(), 0)
        const consumer = kafka.topic('t').consume(() => {}, { group: 'g', protocol })
        await consumer.ready
        assert.equal(await members(), 1)
        await consumer.stop()
        assert.equal(await members(), 0)
      }),
    )
  }

  it(
    'is no result while the coordinator is loading',
    rigged({ set, topics: { t: 1 } }, async rig => {
      rig.network.on(apis.offsetFetch, () => ({ errorCode: kafkaErrors.COORDINATOR_LOAD_IN_PROGRESS, topics: [] }))
      const lag = rig.connect({ onError() {} }).lag('g', { timeoutMs: 2000 })
      await assert.rejects(lag, { code: 'TIMED_OUT', message: /COORDINATOR_LOAD_IN_PROGRESS/ })
    }),
  )
})
