/** Which handlers run when: concurrency, order, the window, pauses and batches. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { apis } from '../../../wire/api-keys.ts'
import { InvalidRecordError } from '../api/errors.ts'
import type { BatchHandler, ConsumeBatchesOptions, TopicOptions } from '../api/types.ts'
import {
  append,
  commitsOf,
  committed,
  errorLog,
  fill,
  generationOf,
  member,
  never,
  range,
  sorted,
} from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const otherCopy: typeof import('../api/errors.ts') = await import(`../api/errors.ts?${'copy'}`)
const one = { topics: { t: 1 } }
const keyed = (values: number[], keys: number) => values.map(value => ({ key: `k${value % keys}`, value: `${value}` }))

describe('concurrency and order', () => {
  // confluentinc/confluent-kafka-javascript#223
  for (const [partitions, order, slots] of [
    [1, 'key', 20],
    [4, 'key', 20],
    [4, 'partition', 4],
    [25, 'partition', 20],
  ] as const) {
    it(
      `a concurrency of 20 runs ${slots} handlers on ${partitions} partitions in the order of each ${order}`,
      rigged({ topics: { t: partitions } }, async rig => {
        for (const partition of range(0, partitions)) await append(rig, keyed(range(0, 80), 40), { partition })
        const { started, handled } = member(rig, { concurrency: 20, order }, () => rig.sleep(1000))
        for (let second = 0; second < 3; second++) {
          await rig.sleep(second === 0 ? 900 : 1000)
          assert.deepEqual([started.length - handled.length, handled.length], [slots, second * slots])
        }
        assert.equal(new Set(started.map(({ record }) => record.partition)).size, partitions)
      }),
    )
  }

  it(
    'the records of a key run in order through failures, and no commit passes an unfinished record',
    rigged(one, async rig => {
      const random = new Prng(7)
      const draw = () => random.bytes(1).readUInt8()
      for (const batch of range(0, 10)) await append(rig, keyed(range(50 * batch, 50 * batch + 50), 13))
      const running = new Set<unknown>()
      let overlaps = 0
      const { handled, has, consumer } = member(rig, { concurrency: 8 }, async ({ key }) => {
        if (running.has(key)) overlaps++
        running.add(key)
        await rig.sleep(draw())
        running.delete(key)
        if (draw() < 50) throw new Error('again')
      })
      const early: number[] = []
      rig.network.on(apis.offsetCommit, ({ body }) => {
        early.push(...range(0, body.topics[0]!.partitions[0]!.committedOffset).filter(at => !handled.includes(at)))
        return undefined
      })
      await has(500)
      await consumer.stop()
      assert.deepEqual([overlaps, early, sorted(handled), await committed(rig)], [0, [], range(0, 500), [500]])
      assert.notDeepEqual(handled, sorted(handled))
      for (const values of Map.groupBy(handled, value => Number(value) % 13).values())
        assert.deepEqual(values, sorted(values))
    }),
  )

  it(
    'a failing record holds back its own key, and no record without a key',
    rigged(one, async rig => {
      await append(rig, [...keyed(range(0, 6), 2), 6, 7, 8])
      const { handled } = member(rig, { concurrency: 2 }, ({ value }) => assert.ok(value !== 0 && value !== 6))
      await rig.sleep(5000)
      assert.deepEqual([sorted(handled), await committed(rig)], [[1, 3, 5, 7, 8], [0]])
    }),
  )

  for (const [concurrency, window] of [
    [2, 100],
    [30, 300],
  ] as const) {
    it(
      `with ${concurrency} slots, a partition gets ${window} records ahead of its oldest unfinished one`,
      rigged(one, async rig => {
        await append(rig, range(0, 1000))
        const first = Promise.withResolvers<void>()
        const { started, has } = member(rig, { concurrency }, ({ offset }) => offset === 0 && first.promise)
        await rig.sleep(5000)
        assert.deepEqual([started.length, await committed(rig)], [window, [0]])
        first.resolve()
        await has(1000)
      }),
    )
  }

  it(
    'a stop runs the records in the gaps, so that the commit covers all that were handled',
    rigged(one, async rig => {
      await append(rig, [...keyed([0, 1, 2], 1), 3, ...keyed([4, 5], 1)])
      const { handled, has, consumer } = member(
        rig,
        { concurrency: 2, order: 'key' },
        ({ key }) => key && rig.sleep(1000),
      )
      await has(1)
      await consumer.stop()
      assert.deepEqual([handled, await committed(rig)], [[3, 0, 1, 2], [4]])
    }),
  )

  for (const [kind, result] of [
    ['synchronous', undefined],
    ['asynchronous', Promise.resolve()],
  ] as const) {
    it(
      `${kind} handlers that never wait for I/O leave time for heartbeats and commits`,
      rigged(one, async rig => {
        await append(rig, range(0, 3000))
        const { errors, onError } = errorLog()
        let count = 0
        const compute = () => {
          count++
          rig.clock.advance(10)
          return result
        }
        rig.connect({ onError }).topic('t').consume(compute, { group: 'g', sessionTimeoutMs: 6000 })
        await rig.until(() => count >= 2500)
        assert.ok((await committed(rig))[0]! > 2000)
        await rig.sleep(20_000)
        assert.deepEqual([count, errors, generationOf(rig)], [3000, [], 1])
      }),
    )
  }
})

describe("a handler's record", () => {
  it(
    'keeps its signal and its tx in a copy',
    rigged({ topics: { t: 1, out: 1 } }, async rig => {
      await append(rig, [7])
      const kafka = rig.connect({ transactionalId: 'x' })
      const signals: unknown[] = []
      kafka.topic('t').consume(
        record => {
          const { signal, tx, value } = { ...record }
          signals.push(signal, record.signal)
          return tx.produce(kafka.topic('out'), { value })
        },
        { group: 'g', transactional: true },
      )
      await rig.sleep(1000)
      assert.deepEqual([await rig.values('out'), signals[0] === signals[1]], [[7], true])
    }),
  )

  for (const thrower of ['handler', 'codec']) {
    it(
      `is invalid if the ${thrower} throws the InvalidRecordError of another copy of the package`,
      rigged({ topics: { t: 1, dead: 1 } }, async rig => {
        await append(rig, [7])
        const decode = () => {
          throw new otherCopy.InvalidRecordError('The order is empty.')
        }
        const format = thrower === 'codec' ? { codec: { encode: String, decode } } : {}
        member(rig, { deadLetters: 'dead', format }, decode)
        await rig.sleep(1000)
        assert.deepEqual(await rig.values('dead'), [7])
      }),
    )
  }
})

describe('pause', () => {
  it(
    'a paused consumer starts no handler, keeps its partition, and goes on at resume()',
    rigged(one, async rig => {
      await append(rig, range(0, 5))
      const { handled, has, consumer } = member(
        rig,
        { sessionTimeoutMs: 6000 },
        ({ value }) => value === 1 && consumer.pause(),
      )
      await rig.sleep(20_000)
      assert.deepEqual([consumer.isPaused, handled, await committed(rig), generationOf(rig)], [true, [0, 1], [2], 1])
      consumer.resume()
      await has(5)
      assert.deepEqual(handled, range(0, 5))
    }),
  )

  // confluentinc/confluent-kafka-javascript#404
  it(
    'a pause lasts through a rebalance, and no commit goes back before the stop',
    rigged(one, async rig => {
      await append(rig, range(0, 100))
      const { handled, has, consumer } = member(rig, {}, () => rig.sleep(100))
      await has(25)
      await rig.sleep(50)
      consumer.pause()
      await rig.createTopic('other')
      member(rig, { topics: ['other'] })
      await rig.sleep(10_000)
      assert.equal(generationOf(rig), 2)
      await consumer.stop()
      const commits = commitsOf(rig).flatMap(({ body }) => body.topics)
      const offsets = commits.map(({ partitions }) => partitions[0]?.committedOffset)
      assert.deepEqual(
        [offsets.at(-1), offsets, handled, await committed(rig)],
        [26, sorted(offsets), range(0, 26), [26]],
      )
    }),
  )
})

describe('consumeBatches', () => {
  function batches(
    rig: Rig,
    options: Partial<ConsumeBatchesOptions>,
    handler?: BatchHandler,
    format: TopicOptions<unknown, string> = {},
  ) {
    const calls: unknown[][] = []
    const log = errorLog()
    const record: BatchHandler = (records, batch) => {
      calls.push(records.map(({ value }) => value))
      return handler?.(records, batch)
    }
    const consumer = rig
      .connect({ onError: log.onError })
      .topic('t', format)
      .consumeBatches(record, { group: 'g', ...options })
    return { calls, consumer, ...log }
  }

  it(
    'a batch has up to size consecutive records, and does not wait for more',
    rigged(one, async rig => {
      for (const from of [0, 3, 6]) await append(rig, range(from, from + 3))
      const { calls, consumer } = batches(rig, { size: 4 })
      await rig.sleep(100)
      await consumer.stop()
      assert.deepEqual([calls, await committed(rig)], [[range(0, 4), range(4, 8), [8]], [9]])
    }),
  )

  it(
    'each partition has one batch at a time',
    rigged({ topics: { t: 2 } }, async rig => {
      await fill(rig, 2, 4)
      const places: unknown[] = []
      const { calls } = batches(rig, { size: 2, concurrency: 5 }, (_, { topic, partition, attempt }) => {
        places.push([topic, partition, attempt])
        return never()
      })
      await rig.sleep(5000)
      assert.deepEqual(
        [calls, places],
        [
          [
            [0, 1],
            [1000, 1001],
          ],
          [
            ['t', 0, 1],
            ['t', 1, 1],
          ],
        ],
      )
      assert.deepEqual(await committed(rig), [0, 0])
    }),
  )

  const slowJson = { encode: String, decode: async (bytes: Buffer) => JSON.parse(String(bytes)) }
  for (const [kind, codec] of [
    ['an invalid record', 'json'],
    ['a record that an asynchronous codec rejects', slowJson],
  ] as const) {
    it(
      `a batch ends before ${kind}, which alone becomes a dead letter`,
      rigged({ topics: { t: 1, dead: 1 } }, async rig => {
        await append(rig, [0, 1, { value: '{' }, { value: '[' }, 4, 5])
        const { calls, consumer } = batches(rig, { deadLetters: 'dead', attempts: 2 }, undefined, { codec })
        await rig.sleep(2000)
        await consumer.stop()
        assert.deepEqual(
          [calls, await committed(rig)],
          [
            [
              [0, 1],
              [4, 5],
            ],
            [6],
          ],
        )
        assert.deepEqual(
          (await rig.records('dead')).map(({ value }) => String(value)),
          ['{', '['],
        )
      }),
    )
  }

  it(
    'a failing batch is retried whole, then record by record, and later batches are whole again',
    rigged({ topics: { t: 1, dead: 1 } }, async rig => {
      await append(rig, range(0, 6))
      const options = { size: 3, attempts: 2, deadLetters: 'dead' }
      const { calls, consumer } = batches(rig, options, records => assert.ok(records.every(({ value }) => value !== 1)))
      await rig.sleep(2000)
      await consumer.stop()
      assert.deepEqual(calls, [[0, 1, 2], [0, 1, 2], [0], [1], [1], [2], [3, 4, 5]])
      assert.deepEqual([await rig.values('dead'), await committed(rig)], [[1], [6]])
    }),
  )

  it(
    'a handler that shortens or reorders its list changes neither the retry nor the commit',
    rigged(one, async rig => {
      await append(rig, range(0, 3))
      const { calls, consumer } = batches(rig, {}, (records, { attempt }) => {
        ;(records as unknown[]).reverse().pop()
        assert.equal(attempt, 2)
      })
      await rig.sleep(500)
      await consumer.stop()
      assert.deepEqual(
        [calls, await committed(rig)],
        [
          [
            [0, 1, 2],
            [0, 1, 2],
          ],
          [3],
        ],
      )
    }),
  )

  it(
    "a handler's InvalidRecordError has its batch tried record by record at once",
    rigged({ topics: { t: 1, dead: 1 } }, async rig => {
      await append(rig, range(0, 3))
      const { calls } = batches(rig, { deadLetters: 'dead' }, records => {
        if (records.some(({ value }) => value === 1)) throw new InvalidRecordError('The order is empty.')
      })
      await rig.sleep(90)
      assert.deepEqual([calls, await rig.values('dead')], [[[0, 1, 2], [0], [1], [2]], [1]])
    }),
  )
})
