/** `read()`: where it begins and ends, and what it throws. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { transactionalBatch } from '../../../broker/testing/committed-reader.ts'
import { apis } from '../../../wire/api-keys.ts'
import type { ReadOptions } from '../api/types.ts'
import {
  addPartitions,
  append,
  collect,
  cutOff,
  deleteRecords,
  deleteTopic,
  fill,
  member,
  range,
  read,
  sorted,
  truncate,
} from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }

/** Reads for ever in the background. `ended` resolves with the loop's error, if it has one. */
function follow(rig: Rig, options: ReadOptions = {}) {
  const kafka = rig.connect()
  const values = [] as unknown[]
  const loop = async () => {
    for await (const { value } of kafka.topic('t').read({ until: 'never', ...options })) values.push(value)
  }
  return { kafka, values, ended: loop().catch(error => error) }
}

describe('read to the end', () => {
  it(
    'gives all partitions of all brokers, each in order, or those that are selected',
    rigged({ nodes: 3, topics: { t: 4 } }, async rig => {
      const values = await fill(rig, 3, 5)
      const byPartition = (all: unknown[]) =>
        (all as number[]).toSorted((a, b) => Math.floor(a / 1000) - Math.floor(b / 1000))
      assert.deepEqual(byPartition(await read(rig)), values)
      assert.deepEqual(await read(rig, { partition: 1 }), range(1000, 1005))
      assert.deepEqual(sorted(await read(rig, { partition: [2, 0, 2], from: 4 })), [4, 2004])
      assert.deepEqual([await read(rig, { partition: 3 }), await read(rig, { partition: [] })], [[], []])
      assert.ok(rig.nowMs < 500, 'no read waits for more records')
    }),
  )

  it(
    'gives the fields of a record, and a null value for a tombstone',
    rigged(one, async rig => {
      const timestampMs = rig.clock.nowMs() - 5
      await append(rig, [
        {
          key: 'ada',
          value: null,
          timestampMs,
          headers: [
            ['a', 'x'],
            ['a', null],
          ],
        },
      ])
      const headers = [
        ['a', Buffer.from('x')],
        ['a', null],
      ]
      const expected = { topic: 't', partition: 0, offset: 0, timestampMs, key: 'ada', value: null, headers }
      assert.deepEqual(await collect(rig.connect().topic('t').read()), [expected])
    }),
  )

  it(
    'begins at an offset or a date, also inside a batch',
    rigged(one, async rig => {
      const nowMs = rig.clock.nowMs()
      await append(
        rig,
        range(0, 4).map(at => ({ value: `${at}`, timestampMs: nowMs + 10 * at })),
      )
      const starts = [
        [1, 1],
        [4, 4],
        ['latest', 4],
        [new Date(-1), 0],
        [new Date(nowMs + 20), 2],
        [new Date(nowMs + 31), 4],
      ] as const
      for (const [from, first] of starts) assert.deepEqual(await read(rig, { from }), range(first, 4), String(from))
    }),
  )

  it(
    'ends at the offsets that apply when the loop begins',
    rigged(one, async rig => {
      const records = rig.connect().topic('t').read()
      await append(rig, [0, 1])
      void rig.network.once(apis.fetch, () => append(rig, [2]).then(() => undefined))
      assert.deepEqual(await collect(records, ({ value }) => value), [0, 1])
    }),
  )

  it(
    'lets the body of the loop take longer than timeoutMs, but not a silent broker',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      const topic = rig.connect({ timeoutMs: 2000, clientId: 'member' }).topic('t')
      assert.deepEqual(await collect(topic.read(), ({ value }) => rig.sleep(5000).then(() => value)), [0, 1])
      cutOff(rig)
      const beganMs = rig.nowMs
      await assert.rejects(topic.read().next(), { code: 'TIMED_OUT' })
      assert.equal(rig.nowMs - beganMs, 2000)
    }),
  )

  it(
    'throws CANCELLED at its signal: before it begins, while it waits, or between two records',
    rigged(one, async rig => {
      await append(rig, range(0, 3))
      const waiting = new AbortController()
      const busy = new AbortController()
      const records = rig.connect().topic('t').read({ signal: busy.signal })
      await assert.rejects(
        collect(records, () => busy.abort('why')),
        { code: 'CANCELLED', cause: 'why' },
      )
      await assert.rejects(read(rig, { signal: busy.signal }), { code: 'CANCELLED' })
      rig.network.on(apis.fetch, () => void waiting.abort())
      await assert.rejects(read(rig, { signal: waiting.signal }), { code: 'CANCELLED' })
    }),
  )

  it(
    'throws NOT_FOUND for a missing topic or partition, and creates none',
    rigged(one, async rig => {
      await assert.rejects(read(rig, { partition: 1 }), { code: 'NOT_FOUND', message: /no partition 1; it has 1/ })
      await assert.rejects(rig.connect().topic('u').read().next(), { code: 'NOT_FOUND', topic: 'u' })
      assert.equal(rig.cluster.shared.topicByName('u'), undefined)
    }),
  )

  it(
    'gives the records before an invalid one, and then throws with its place',
    rigged(one, async rig => {
      await append(rig, [0, { value: '{' }, 2])
      const records = rig.connect().topic('t').read()
      assert.equal((await records.next()).value?.value, 0)
      await assert.rejects(records.next(), { code: 'INVALID_RECORD', topic: 't', partition: 0, offset: 1 })
    }),
  )

  it(
    'throws OUT_OF_RANGE for an offset that is deleted',
    rigged(one, async rig => {
      await append(rig, range(0, 4))
      await deleteRecords(rig, 2)
      await assert.rejects(read(rig, { from: 1 }), { code: 'OUT_OF_RANGE', partition: 0, offset: 1 })
      assert.deepEqual(await read(rig), [2, 3])
    }),
  )

  it(
    'refuses wrong options before the loop begins',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      for (const wrong of [
        { from: -1 },
        { from: '3' },
        { until: 5 },
        { partition: 0.5 },
        { group: 'g' },
        { signal: {} },
      ]) {
        assert.throws(() => topic.read(wrong as ReadOptions), { code: 'USAGE' })
      }
    }),
  )
})

describe('read for ever', () => {
  it(
    "from 'latest' gets only later records, at once, and all those of an added partition",
    rigged(one, async rig => {
      await append(rig, [0])
      const { values } = follow(rig, { from: 'latest' })
      await rig.sleep(1234)
      await append(rig, [1])
      await rig.sleep(10)
      assert.deepEqual(values, [1])
      await addPartitions(rig, 2)
      await append(rig, [2], { partition: 1 })
      await rig.sleep(31_000)
      assert.deepEqual(values, [1, 2])
    }),
  )

  it(
    'outlasts an outage that is longer than timeoutMs, and reports it',
    rigged(one, async rig => {
      await append(rig, [0])
      const { values } = follow(rig)
      await rig.until(() => values.length === 1)
      const reconnect = rig.network.onAny(() => 'silence')
      await rig.sleep(200_000)
      reconnect()
      await append(rig, [1])
      await rig.until(() => values.length === 2)
      assert.deepEqual([values, (rig.warnings[0] as { code: string }).code], [[0, 1], 'UNREACHABLE'])
    }),
  )

  it(
    'ends without an error at its signal, while it waits or between two records',
    rigged(one, async rig => {
      await append(rig, range(0, 3))
      const waiting = new AbortController()
      const busy = new AbortController()
      const { ended, values } = follow(rig, { signal: waiting.signal })
      await rig.sleep(1000)
      waiting.abort()
      assert.deepEqual([await ended, values], [undefined, [0, 1, 2]])
      const records = rig.connect().topic('t').read({ until: 'never', signal: busy.signal })
      assert.equal((await collect(records, () => busy.abort())).length, 1)
      assert.deepEqual(await read(rig, { until: 'never', signal: busy.signal }), [])
    }),
  )

  it(
    'throws CLOSED when the client closes, and a loop that was left open holds nothing',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      const { kafka, ended } = follow(rig)
      const leftOpen = kafka.topic('t').read({ until: 'never' })
      await leftOpen.next()
      await kafka.close()
      assert.equal((await ended).code, 'CLOSED')
      assert.deepEqual(rig.live, { timers: 0, sockets: 0, keepAlives: 0 })
      await assert.rejects(leftOpen.next(), { code: 'CLOSED' })
      await assert.rejects(kafka.topic('t').read().next(), { code: 'CLOSED' })
    }),
  )

  it(
    'sends no more requests after a break, and lets the process exit',
    rigged(one, async rig => {
      await append(rig, [0])
      for await (const _ of rig.connect().topic('t').read({ until: 'never' })) break
      const count = rig.network.requests.length
      await rig.sleep(60_000)
      assert.deepEqual([rig.network.requests.length, rig.live.timers, rig.live.keepAlives], [count, 0, 0])
    }),
  )

  const changes = {
    'is truncated': [(rig: Rig) => truncate(rig, 2), 'OUT_OF_RANGE'],
    'is deleted': [deleteTopic, 'NOT_FOUND'],
    'is created anew': [(rig: Rig) => deleteTopic(rig).then(() => rig.createTopic('t')), 'OUT_OF_RANGE'],
  } as const
  for (const [what, [change, code]] of Object.entries(changes)) {
    it(
      `throws ${code} if the topic ${what}`,
      rigged({ ...one, nodes: 2 }, async rig => {
        for (const batch of [
          [0, 1],
          [2, 3],
        ])
          await append(rig, batch)
        const { values, ended } = follow(rig)
        await rig.until(() => values.length === 4)
        await change(rig)
        if (code !== 'NOT_FOUND') await append(rig, range(10, 20))
        assert.deepEqual([(await ended).code, values], [code, range(0, 4)])
      }),
    )
  }
})

describe('transactions', () => {
  /** A letter is a record of that producer; `+` commits and `-` aborts its transaction; `.` is a record without one. */
  const log = 'a b a- . b a b+ c a+ c- c- b b- b c b+ c- a . b b+'.split(' ')
  const visible = [1, 3, 4, 5, 13]

  async function write(rig: Rig): Promise<void> {
    const partition = rig.cluster.partition('t', 0)
    const sequences = new Map<number, number>()
    for (const [offset, step] of log.entries()) {
      const producerId = step.charCodeAt(0)
      const baseSequence = sequences.get(producerId) ?? 0
      if (step === '.') await append(rig, [offset])
      else if (step.length === 2) {
        await partition.appendMarker({ producerId, producerEpoch: 0, coordinatorEpoch: 1, isCommit: step[1] === '+' })
      } else {
        await partition.append(transactionalBatch({ producerId, baseSequence, values: [`${offset}`] }), -1)
        sequences.set(producerId, baseSequence + 1)
      }
    }
    assert.equal(partition.highWatermark, log.length)
  }

  // platformatic/kafka#391
  for (const maxBytes of [1, 200, 1 << 20]) {
    it(
      `a read from any offset, in fetches of ${maxBytes} bytes, has the committed records, also behind an open transaction`,
      rigged(one, async rig => {
        await write(rig)
        rig.network.on(apis.fetch, ({ forward, body }) => forward({ ...body, maxBytes }))
        const reads = range(0, log.length + 1).map(from => read(rig, { from }))
        await rig.sleep(2000)
        await append(rig, [log.length])
        const abort = { producerId: 97, producerEpoch: 0, coordinatorEpoch: 1, isCommit: false }
        await rig.cluster.partition('t', 0).appendMarker(abort)
        for (const from of range(0, log.length + 1)) {
          assert.deepEqual(
            await reads[from],
            [...visible, 18, 19].filter(offset => offset >= from),
            `from ${from}`,
          )
        }
      }),
    )
  }

  it(
    'a read to the end throws if a transaction stays open for timeoutMs, also from a date behind it',
    rigged(one, async rig => {
      await write(rig)
      await rig.sleep(10)
      const date = new Date(rig.clock.nowMs())
      await append(rig, [log.length])
      for (const from of [0, date]) {
        const records = rig.connect({ timeoutMs: 5000 }).topic('t').read({ from })
        await assert.rejects(collect(records), { code: 'TIMED_OUT', offset: 17, message: /transaction is still open/ })
      }
    }),
  )

  it(
    "a read to the end waits for no transaction of its caller, and throws if that hides others' records",
    rigged(one, async rig => {
      await append(rig, [0])
      const kafka = rig.connect({ transactionalId: 'x' })
      const topic = kafka.topic('t')
      const values = () => collect(topic.read(), ({ value }) => value)
      await kafka.transaction(async tx => {
        await tx.produce(topic, [{ value: 1 }, { value: 2 }])
        const beganMs = rig.nowMs
        assert.deepEqual([await values(), await read(rig)], [[0], [0]])
        void rig.network.once(apis.produce, ({ forward }) => forward().finally(() => rig.sleep(100)))
        void tx.produce(topic, { value: 3 })
        await rig.sleep(10)
        assert.deepEqual(await values(), [0])
        await append(rig, [4])
        await assert.rejects(values(), { code: 'USAGE', offset: 1, message: /own transaction/ })
        assert.ok(rig.nowMs - beganMs < 300)
      })
      assert.deepEqual(await values(), range(0, 5))
    }),
  )

  it(
    'a read to the end waits for a transaction of its client that it is not part of',
    rigged(one, async rig => {
      const kafka = rig.connect({ transactionalId: 'x' })
      const topic = kafka.topic('t')
      void kafka.transaction(tx => tx.produce(topic, { value: 0 }).then(() => rig.sleep(5000)))
      await rig.sleep(1000)
      await append(rig, [1])
      assert.deepEqual(await collect(topic.read(), ({ value }) => value), [0, 1])
    }),
  )

  it(
    "isolation: 'uncommitted' has all records, and no marker",
    rigged(one, async rig => {
      await write(rig)
      const all = range(0, log.length).filter(offset => log[offset]?.length === 1)
      const { handled } = member(rig, { isolation: 'uncommitted' })
      await rig.sleep(1000)
      assert.deepEqual([await read(rig, { isolation: 'uncommitted' }), handled], [all, all])
    }),
  )

  it(
    'a consumer commits past markers and aborted records, and goes on when the open transaction ends',
    rigged(one, async rig => {
      await write(rig)
      const { handled, consumer } = member(rig)
      await rig.sleep(2000)
      assert.deepEqual(
        [handled, consumer.status.partitions.map(({ committed, lag }) => [committed, lag])],
        [visible, [[17, 0]]],
      )
      await rig.cluster
        .partition('t', 0)
        .appendMarker({ producerId: 97, producerEpoch: 0, coordinatorEpoch: 1, isCommit: false })
      await rig.sleep(2000)
      assert.deepEqual([handled, consumer.status.partitions[0]?.committed], [[...visible, 18, 19], 22])
    }),
  )
})
