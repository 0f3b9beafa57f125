/** Where a consumer goes on: commits, seeks, and logs that change under it. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import {
  append,
  committed,
  cutOff,
  deleteRecords,
  deleteTopic,
  fill,
  member,
  never,
  range,
  sorted,
  truncate,
} from '../testing/consumers.ts'
import { rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }
const twoNodes = { nodes: 2, topics: { t: 1 } }

describe('commits', () => {
  it(
    'the consumer commits each second what is handled, and its successor goes on there',
    rigged(one, async rig => {
      await append(rig, range(0, 10))
      const first = member(rig, { graceMs: 0 }, ({ value }) => value === 4 && never())
      await first.has(4)
      await rig.sleep(1010)
      assert.deepEqual(await committed(rig), [4])
      await first.consumer.stop()
      const second = member(rig)
      await second.has(6)
      assert.deepEqual(second.handled, range(4, 10))
    }),
  )

  it(
    'a consumer that has caught up commits within 100 ms',
    rigged({ topics: { t: 2 } }, async rig => {
      const { joined } = member(rig)
      await joined()
      for (const value of range(0, 30)) {
        await append(rig, [value])
        await rig.sleep(100)
        assert.equal((await committed(rig))[0], value + 1)
      }
    }),
  )

  it(
    'a consumer under steady load commits once a second, although it keeps up',
    rigged(one, async rig => {
      const { joined } = member(rig)
      await joined()
      const before = rig.network.sent(apis.offsetCommit).length
      for (const value of range(0, 110)) await append(rig, [value]).then(() => rig.sleep(50))
      assert.equal(rig.network.sent(apis.offsetCommit).length - before, 5)
    }),
  )

  for (const state of ['stuck', 'paused']) {
    it(
      `the lag of a ${state} consumer is current, and null while no broker tells it`,
      rigged(one, async rig => {
        const { consumer, joined } = member(rig, { graceMs: 0 }, never)
        const lag = () => consumer.status.partitions[0]?.lag
        await joined()
        if (state === 'paused') consumer.pause()
        for (const value of range(0, 50)) await append(rig, [{ value: `${value}`.padEnd(900_000) }])
        await rig.sleep(10_000)
        await append(rig, range(50, 100))
        await rig.sleep(5000)
        assert.equal(lag(), 100)
        rig.network.on(apis.listOffsets, () => 'silence')
        await rig.sleep(11_000)
        assert.equal(lag(), null)
      }),
    )
  }

  it(
    'a commit that is lost is repeated, although no more records come',
    rigged(one, async rig => {
      await append(rig, range(0, 3))
      void rig.network.once(
        apis.offsetCommit,
        () => 'cut',
        () => 'cut',
      )
      member(rig)
      await rig.sleep(4000)
      assert.deepEqual(await committed(rig), [3])
    }),
  )

  it(
    'a seek back is committed although the response to a later offset was lost',
    rigged(one, async rig => {
      const { consumer, joined, has } = member(rig)
      await joined()
      await rig.sleep(2000)
      const lost = rig.network.once(apis.offsetCommit, ({ forward }) => forward().then(() => 'cut'))
      await append(rig, range(0, 3))
      await has(3)
      await lost
      consumer.pause()
      consumer.seek({ to: 0 })
      await consumer.stop()
      assert.deepEqual(await committed(rig), [0])
    }),
  )

  it(
    'the last commit is retried for a partition, although another one is deleted',
    rigged({ topics: { t: 2 } }, async rig => {
      await fill(rig, 2, 3)
      const { consumer, has } = member(rig)
      await has(6)
      const codes = [kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION, kafkaErrors.REQUEST_TIMED_OUT]
      const partitions = codes.map((errorCode, partitionIndex) => ({ partitionIndex, errorCode }))
      void rig.network.once(apis.offsetCommit, ({ body }) => ({ topics: [{ ...body.topics[0], partitions }] }))
      await consumer.stop()
      assert.equal((await committed(rig))[1], 3)
    }),
  )

  // confluentinc/confluent-kafka-javascript#476, tulios/kafkajs#659
  it(
    'status has the offset, the commit, the lag and the time of the last fetch',
    rigged(one, async rig => {
      await append(rig, range(0, 10))
      const { consumer } = member(rig, { graceMs: 0 }, ({ value }) => value === 4 && never())
      assert.deepEqual(consumer.status, { state: 'joining', partitions: [], lastError: null })
      await rig.sleep(5000)
      const fetchAgeMs = () => rig.clock.nowMs() - Number(consumer.status.partitions[0]?.fetchedAtMs)
      const { fetchedAtMs } = consumer.status.partitions[0]!
      const partitions = [
        { topic: 't', partition: 0, offset: 4, committed: 4, lag: 6, fetchedAtMs, failingSinceMs: null },
      ]
      assert.deepEqual(consumer.status, { state: 'consuming', partitions, lastError: null })
      assert.ok(fetchAgeMs() < 600)
      rig.network.on(apis.fetch, () => 'silence')
      await rig.sleep(20_000)
      assert.ok(fetchAgeMs() > 19_000)
      const stopped = consumer.stop()
      assert.equal(consumer.status.state, 'stopping')
      await stopped
      assert.deepEqual([consumer.status.state, consumer.status.partitions], ['stopped', []])
    }),
  )
})

describe('seek', () => {
  it(
    'a seek in onAssigned applies before any record is handled',
    rigged({ topics: { t: 3 } }, async rig => {
      await fill(rig, 3, 4)
      const { handled } = member(rig, {
        async onAssigned(_, consumer) {
          await rig.sleep(5000)
          consumer.seek({ topic: 't', partition: 0, to: 3 })
          consumer.seek({ partition: 1, to: 'latest' })
        },
      })
      await rig.sleep(7000)
      assert.deepEqual(
        [sorted(handled), await committed(rig)],
        [
          [3, ...range(2000, 2004)],
          [4, 4, 4],
        ],
      )
    }),
  )

  it(
    'a seek in a handler applies after the running handlers have ended',
    rigged(one, async rig => {
      await append(rig, range(0, 4))
      const { started, handled, consumer } = member(rig, { concurrency: 2 }, async ({ value }) => {
        if (started.length === 2) consumer.seek({ to: 0 })
        await rig.sleep(value === 0 ? 3000 : 10)
      })
      await rig.sleep(2900)
      assert.deepEqual([started.length, await committed(rig)], [2, [0]])
      await rig.sleep(5000)
      assert.deepEqual([handled, await committed(rig)], [[1, 0, 1, 2, 3, 0], [4]])
    }),
  )

  it(
    'a seek to a date goes to the first record at or after it, or else to the end',
    rigged(one, async rig => {
      const nowMs = rig.clock.nowMs()
      await append(
        rig,
        range(0, 4).map(at => ({ value: `${at}`, timestampMs: nowMs + 10 * at })),
      )
      const { handled, has, consumer } = member(rig)
      await has(4)
      consumer.seek({ to: new Date(nowMs + 11) })
      await has(6)
      consumer.seek({ to: new Date(nowMs + 31) })
      await rig.sleep(1000)
      await append(rig, [4])
      await has(7)
      assert.deepEqual(handled, [0, 1, 2, 3, 2, 3, 4])
    }),
  )

  it(
    'a response that was asked for before a seek is not delivered',
    rigged(one, async rig => {
      for (const value of range(0, 5)) await append(rig, [value])
      const asked = rig.network.once(apis.fetch, ({ forward }) => forward().finally(() => rig.sleep(1000)))
      const { handled, consumer } = member(rig, { onAssigned: (_, own) => own.seek({ to: 3 }) })
      await asked
      consumer.seek({ to: 1 })
      await rig.sleep(3000)
      assert.deepEqual(handled, [1, 2, 3, 4])
    }),
  )

  it(
    "a stop right after a seek to 'latest' commits that position",
    rigged(one, async rig => {
      await append(rig, range(0, 5))
      const { has, consumer } = member(rig, {}, ({ value }) => value === 1 && consumer.pause())
      await has(2)
      consumer.seek({ to: 'latest' })
      await consumer.stop()
      assert.deepEqual(await committed(rig), [5])
    }),
  )

  it(
    'a seek throws for a partition that the consumer does not have, and for a wrong position',
    rigged(one, async rig => {
      const { joined, consumer } = member(rig)
      assert.throws(() => consumer.seek({ to: 0 }), { code: 'USAGE', message: /onAssigned/ })
      await joined()
      for (const wrong of [{ to: 0, partition: 1 }, { to: 0, topic: 'u' }, { to: -1 }, { to: new Date(Number.NaN) }]) {
        assert.throws(() => consumer.seek(wrong), { code: 'USAGE' })
      }
    }),
  )
})

describe('a log that changes', () => {
  it(
    'a new group begins at the earliest record that is left, without a report',
    rigged(one, async rig => {
      await append(rig, range(0, 6))
      await deleteRecords(rig, 2)
      void rig.network.once(apis.fetch, () => deleteRecords(rig, 4).then(() => undefined))
      const { handled, errors, has } = member(rig)
      await has(2)
      assert.deepEqual([handled, errors], [[4, 5], []])
    }),
  )

  it(
    "a group whose offset is deleted is told, and goes on from the earliest record, also with 'latest'",
    rigged(one, async rig => {
      const first = member(rig, { from: 'latest' })
      await first.joined()
      await first.consumer.stop()
      await append(rig, range(0, 6))
      await deleteRecords(rig, 4)
      const { handled, errors, has } = member(rig, { from: 'latest' })
      await has(2)
      assert.deepEqual(handled, [4, 5])
      assert.deepEqual(
        errors.map(({ code, partition, offset }) => [code, partition, offset]),
        [['OUT_OF_RANGE', 0, 0]],
      )
    }),
  )

  it(
    'a consumer that began on an empty partition is told of records that it has missed',
    rigged(one, async rig => {
      const { handled, codes, joined, has } = member(rig)
      await joined()
      const reconnect = rig.network.on(apis.fetch, () => 'cut')
      await rig.sleep(600)
      await append(rig, range(0, 6))
      await deleteRecords(rig, 4)
      reconnect()
      await has(2)
      assert.deepEqual([handled, codes()], [[4, 5], ['OUT_OF_RANGE']])
    }),
  )

  it(
    'a change of leader repeats and reports nothing',
    rigged(twoNodes, async rig => {
      const { handled, errors, has } = member(rig)
      await append(rig, [0, 1])
      await has(2)
      rig.cluster.lead('t', 0, 2)
      await append(rig, [2, 3])
      await has(4)
      assert.deepEqual([handled, errors], [range(0, 4), []])
      assert.ok(rig.nowMs < 1000, `it took ${rig.nowMs} ms`)
    }),
  )

  for (const isRunning of [true, false]) {
    it(
      `after a truncation, a ${isRunning ? 'running' : 'restarted'} consumer is told, and gets the records that replace the lost ones`,
      rigged(twoNodes, async rig => {
        await append(rig, [0, 1])
        await append(rig, [2, 3])
        let reader = member(rig)
        await reader.has(4)
        if (!isRunning) await reader.consumer.stop()
        await truncate(rig, 2)
        await append(rig, [12, 13, 14])
        if (!isRunning) reader = member(rig)
        await rig.sleep(5000)
        assert.deepEqual([reader.handled.slice(isRunning ? 4 : 0), reader.codes()], [[12, 13, 14], ['OUT_OF_RANGE']])
        assert.match(reader.errors[0]!.message, /lost the records from offset 2 on.*goes on from offset 2/)
        assert.deepEqual(await committed(rig), [5])
      }),
    )
  }

  it(
    'a consumer waits for its topic without creating it, reports that, and then reads all of it',
    rigged({}, async rig => {
      const { handled, codes, has } = member(rig, { from: 'latest' })
      await rig.sleep(10_000)
      assert.deepEqual(codes(), ['NOT_FOUND'])
      await rig.createTopic('t', 2)
      const values = await fill(rig, 2, 2)
      const createdMs = rig.nowMs
      await has(4)
      assert.deepEqual(sorted(handled), values)
      assert.ok(rig.nowMs - createdMs < 2000)
    }),
  )

  for (const count of [1, 3, 6]) {
    it(
      `a consumer at offset 3 reads all ${count} records of a topic that is created anew`,
      rigged(one, async rig => {
        await append(rig, range(0, 3))
        const { handled, codes, has } = member(rig)
        await has(3)
        await rig.sleep(2000)
        await deleteTopic(rig)
        await rig.sleep(2000)
        await rig.createTopic('t')
        await append(rig, range(10, 10 + count))
        await rig.sleep(5000)
        assert.deepEqual([handled.slice(3), await committed(rig)], [range(10, 10 + count), [count]])
        assert.ok(codes().includes('OUT_OF_RANGE'))
      }),
    )
  }

  for (const [backlog, bytes] of [
    ['a small backlog', 1],
    ['a backlog that stops the fetching', 100_000],
  ] as const) {
    it(
      `an offset of a deleted topic is not committed to its successor, with ${backlog}`,
      rigged(one, async rig => {
        for (const value of range(0, 100)) await append(rig, [{ value: `${value}`.padEnd(bytes) }])
        const first = member(rig, {}, () => rig.sleep(1000))
        await first.has(3)
        await deleteTopic(rig)
        await rig.sleep(2000)
        await rig.createTopic('t')
        await append(rig, range(1000, 1020))
        await rig.sleep(3000)
        await first.consumer.stop()
        const second = member(rig)
        await rig.sleep(2000)
        const values = new Set([...first.handled, ...second.handled].filter(value => Number(value) >= 1000))
        assert.deepEqual(sorted([...values]), range(1000, 1020))
      }),
    )
  }

  it(
    'a topic id that comes and goes, as in an upgrade of Kafka, repeats nothing',
    rigged(one, async rig => {
      await append(rig, range(0, 3))
      const upgrade = rig.network.on(apis.metadata, async ({ forward }) => {
        const response = await forward()
        return { ...response, topics: response.topics.map(({ topicId: _, ...topic }) => topic) }
      })
      const { handled, errors, has } = member(rig)
      await has(3)
      upgrade()
      await rig.sleep(35_000)
      assert.deepEqual([handled, errors], [range(0, 3), []])
    }),
  )

  // confluentinc/confluent-kafka-javascript#476, tulios/kafkajs#659
  it(
    'a consumer reads on after its brokers were silent for five minutes',
    rigged(twoNodes, async rig => {
      await append(rig, [0])
      const { handled, has } = member(rig)
      await has(1)
      await rig.sleep(2000)
      const reconnect = cutOff(rig)
      await rig.sleep(300_000)
      await append(rig, [1])
      reconnect()
      const backMs = rig.nowMs
      await has(2)
      assert.deepEqual(handled, [0, 1])
      assert.ok(rig.nowMs - backMs < 15_000, `it took ${rig.nowMs - backMs} ms`)
    }),
  )
})
