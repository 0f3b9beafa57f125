import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import type { ReadOptions } from '../api/types.ts'
import { append, collect, cutOff, fill, read, sorted } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

/** Follows the topic `t` with a slow loop, until the client is closed. */
function follow(rig: Rig, options: ReadOptions = {}) {
  const reading = rig
    .connect()
    .topic('t')
    .read({ until: 'never', ...options })
  const values: unknown[] = []
  collect(reading, ({ value }) => rig.sleep(100).then(() => values.push(value))).catch(() => {})
  return { reading, values }
}

it(
  'a read of one partition throws if its topic comes back without it and without a new id, but outlasts stale metadata',
  rigged({ topics: { t: 2 } }, async rig => {
    const reading = rig
      .connect({ onError() {} })
      .topic('t')
      .read({ partition: 1, until: 'never' })
    let error: unknown
    collect(reading).catch(thrown => (error = thrown))
    await reading.ready
    const shrink = () => {
      const remove = rig.network.on(apis.metadata, async ({ forward }) => {
        const response = await forward()
        const topics = response.topics.map(topic => ({ ...topic, partitions: topic.partitions.slice(0, 1) }))
        return { ...response, topics }
      })
      rig.network.cut()
      return remove
    }
    const restore = shrink()
    await rig.sleep(1000)
    restore()
    await rig.sleep(5000)
    assert.equal(error, undefined)
    shrink()
    await rig.sleep(10_000)
    assert.match(String(error), /has no partition 1; it has 1/)
  }),
)

describe('from for each partition', () => {
  it(
    'starts the others at their earliest record',
    rigged({ topics: { t: 3 } }, async rig => {
      await fill(rig, 3, 2)
      assert.deepEqual(sorted(await read(rig, { from: { 0: 1, 2: 'latest' } })), [1, 1000, 1001])
    }),
  )

  it(
    'refuses what is no position, and a partition that the topic lacks',
    rigged({ topics: { t: 1 } }, async rig => {
      for (const from of [{ 0: '5' }, { offset: 5 }, new Map([[0, 5]]), [5]])
        assert.throws(() => read(rig, { from } as ReadOptions), { code: 'USAGE' })
      await assert.rejects(read(rig, { from: { 1: 0 } }), { code: 'NOT_FOUND' })
    }),
  )
})

describe("a read's ready", () => {
  it(
    'begins the read, and resolves when it misses no more',
    rigged({ topics: { t: 2 } }, async rig => {
      await append(rig, [1])
      rig.network.on(apis.listOffsets, () => rig.sleep(700).then(() => undefined))
      const reading = rig.connect().topic('t').read({ from: 'latest', until: 'never' })
      await reading.ready
      await append(rig, [2])
      assert.equal((await reading.next()).value?.value, 2)
    }),
  )

  it(
    'leaves nothing running if the read is ended without a loop',
    rigged({ topics: { t: 1 } }, async rig => {
      const reading = rig.connect().topic('t').read({ until: 'never' })
      await reading.ready
      await reading.return()
      const fetches = rig.network.sent(apis.fetch).length
      await rig.sleep(5000)
      assert.equal(rig.network.sent(apis.fetch).length, fetches)
      await assert.rejects(reading.caughtUp, { code: 'CANCELLED' })
    }),
  )

  it(
    'rejects for a missing topic, at the signal, and after timeoutMs',
    rigged({ topics: { t: 1 } }, async rig => {
      const kafka = rig.connect({ clientId: 'member', timeoutMs: 5000, onError() {} })
      await assert.rejects(kafka.topic('missing').read().ready, { code: 'NOT_FOUND' })
      const signal = AbortSignal.abort()
      await assert.rejects(kafka.topic('t').read({ until: 'never', signal }).ready, { code: 'CANCELLED' })
      cutOff(rig)
      await assert.rejects(kafka.topic('t').read({ until: 'never' }).ready, { code: 'TIMED_OUT' })
    }),
  )
})

describe("a read's caughtUp", () => {
  for (const until of ['never', 'end'] as const) {
    it(
      `resolves when the loop has handled the earlier records of all partitions, with until: '${until}'`,
      rigged({ topics: { t: 3 } }, async rig => {
        const all = await fill(rig, 2, 3)
        const { reading, values } = follow(rig, { until })
        await reading.caughtUp
        assert.deepEqual(sorted(values), all)
      }),
    )
  }

  it(
    'waits for the records behind an open transaction',
    rigged({ topics: { t: 1 } }, async rig => {
      const kafka = rig.connect({ transactionalId: 'x' })
      const committing = kafka.transaction(tx => tx.produce(kafka.topic('t'), { value: 1 }).then(() => rig.sleep(9000)))
      await rig.sleep(3000)
      await append(rig, [2])
      const { reading, values } = follow(rig)
      await reading.caughtUp
      assert.deepEqual(values, [1, 2])
      await committing
    }),
  )

  it(
    'rejects if the start is beyond the end',
    rigged({ topics: { t: 1 } }, async rig => {
      rig.network.on(apis.fetch, () => rig.sleep(700).then(() => undefined))
      await assert.rejects(follow(rig, { from: { 0: 5 } }).reading.caughtUp, { code: 'OUT_OF_RANGE' })
    }),
  )
})
