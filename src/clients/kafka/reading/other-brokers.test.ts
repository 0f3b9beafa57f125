/** Fetches from brokers that behave unlike tidelog: restored logs, replicas to read from, and quotas. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ropeOf } from '../../../base/rope.ts'
import { apis } from '../../../wire/api-keys.ts'
import { buildBatch } from '../../../wire/build-batch.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { append, collect, member, range, read } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }

const partWith = (fields: object) => ({
  partitionIndex: 0,
  errorCode: 0,
  highWatermark: -1,
  records: ropeOf(),
  ...fields,
})
type Served = ReturnType<typeof partWith> | 'cut' | undefined

const serveFetches = (rig: Rig, serve: (offset: number, node: number) => Served) =>
  rig.network.on(apis.fetch, ({ node, body: { topics } }) => {
    const part = serve(topics[0]!.partitions[0]!.fetchOffset, node)
    return typeof part === 'object' ? { responses: [{ ...topics[0], partitions: [part] }] } : part
  })

/** The record at this offset of a log that has ten. */
function recordAt(baseOffset: number, leaderEpoch = 0) {
  const batch = buildBatch([{ value: `${baseOffset}` }], { baseOffset })
  batch.writeInt32BE(leaderEpoch, 12)
  return partWith({ highWatermark: 10, records: baseOffset < 10 ? ropeOf(batch) : ropeOf() })
}

it(
  'a log whose batches have higher epochs than its partition is read at full speed',
  rigged(one, async rig => {
    await append(rig, range(0, 10))
    serveFetches(rig, offset => recordAt(offset, 20))
    assert.deepEqual([await read(rig), rig.warnings], [range(0, 10), []])
    assert.ok(rig.nowMs < 500, `it took ${rig.nowMs} ms`)
  }),
)

describe('a leader that names a replica to read from', () => {
  const two = { ...one, nodes: 2 }

  /** Node 1 leads, and refers to node 2 while `refers` says so. Node 2 answers with `serve`. */
  async function refer(rig: Rig, refers: () => boolean, serve: (offset: number) => Served) {
    await append(rig, range(0, 10))
    serveFetches(rig, (offset, node) => {
      if (node === 2) return serve(offset)
      return refers() ? partWith({ preferredReadReplica: 2 }) : undefined
    })
  }
  const nodesOf = (rig: Rig) => rig.network.sent(apis.fetch).map(({ node }) => node)

  it(
    'is followed',
    rigged(two, async rig => {
      await refer(rig, () => true, recordAt)
      assert.deepEqual([await read(rig), nodesOf(rig)], [range(0, 10), [1, ...Array(10).fill(2)]])
    }),
  )

  it(
    "is told the client's rack",
    rigged(two, async rig => {
      await append(rig, [1])
      await collect(rig.connect({ rack: 'west' }).topic('t').read())
      assert.deepEqual(
        rig.network.sent(apis.fetch).map(({ body }) => body.rackId),
        ['west'],
      )
    }),
  )

  const failures = {
    'closes the connection': 'cut',
    'no longer follows': partWith({ errorCode: kafkaErrors.NOT_LEADER_OR_FOLLOWER }),
    'lacks the offset': partWith({ errorCode: kafkaErrors.OFFSET_OUT_OF_RANGE }),
  } as const
  for (const [what, failure] of Object.entries(failures)) {
    it(
      `is asked again if that replica ${what}`,
      rigged(two, async rig => {
        const serve = (offset: number) => (offset < 2 ? recordAt(offset) : failure)
        await refer(rig, () => nodesOf(rig).length === 1, serve)
        assert.deepEqual([await read(rig), nodesOf(rig)], [range(0, 10), [1, 2, 2, 2, 1]])
      }),
    )
  }

  it(
    'is asked again after a minute, if that replica has fallen behind',
    rigged(two, async rig => {
      const serve = (offset: number) => (offset < 2 ? recordAt(offset) : partWith({ highWatermark: 2 }))
      await refer(rig, () => nodesOf(rig).length === 1, serve)
      const { handled } = member(rig)
      await rig.until(() => handled.length === 10, 61_000)
      assert.ok(nodesOf(rig).includes(2))
    }),
  )

  it(
    'hides no failure of that replica',
    rigged(two, async rig => {
      await refer(
        rig,
        () => true,
        () => 'cut',
      )
      const { errors } = member(rig)
      await rig.sleep(10_000)
      assert.match(errors[0]?.message ?? '', /node-2.*closed the connection/)
      assert.ok(nodesOf(rig).length < 40)
    }),
  )
})

describe('a quota that empties the responses to fetches', () => {
  const throttled = () => ({ throttleTimeMs: 4000, responses: [] })

  it(
    'is waited for, and is no error',
    rigged(one, async rig => {
      await append(rig, [0])
      void rig.network.once(apis.fetch, throttled, throttled)
      assert.deepEqual([await read(rig), rig.warnings], [[0], []])
      assert.ok(rig.nowMs >= 8000 && rig.nowMs < 8500, `it took ${rig.nowMs} ms`)
    }),
  )

  it(
    'is named by a timeout',
    rigged(one, async rig => {
      await append(rig, [0])
      rig.network.on(apis.fetch, throttled)
      const records = rig.connect({ timeoutMs: 10_000 }).topic('t').read()
      await assert.rejects(records.next(), { code: 'TIMED_OUT', message: /quota/ })
    }),
  )
})
