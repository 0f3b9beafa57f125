/** What a topic of many partitions costs: memory in a backlog, and requests in a backlog and in a trickle. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ropeOf } from '../../../base/rope.ts'
import { collectGarbage, heapBytes } from '../../../base/testing/garbage.ts'
import { apis } from '../../../wire/api-keys.ts'
import { buildBatch, type RecordDraft } from '../../../wire/build-batch.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { portableCodecs } from '../node/codecs.ts'
import { append, committed, member, never, range, read, sorted } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const zstd = { codec: 'zstd', compress: (plain: Buffer) => portableCodecs.compress('zstd', null, plain) } as const
const format = { codec: 'bytes' } as const

/** Each partition of `t` has this one batch. The broker stores none, so that all memory is the client's. */
function serveEach(rig: Rig, records: readonly RecordDraft[], isCompressed: boolean): void {
  const batch = ropeOf(buildBatch(records, isCompressed ? { compression: zstd } : {}))
  rig.network.on(apis.fetch, async ({ body }) => {
    let left = body.maxBytes
    const partitions = body.topics[0]!.partitions.map(({ partition, fetchOffset }) => {
      const isServed = fetchOffset < records.length && left > 0
      if (isServed) left -= batch.length
      const ends = { highWatermark: records.length, lastStableOffset: records.length }
      return { partitionIndex: partition, errorCode: 0, ...ends, records: isServed ? batch : ropeOf() }
    })
    if (left === body.maxBytes) await rig.sleep(body.maxWaitMs)
    return { responses: [{ ...body.topics[0], partitions }] }
  })
}

async function heldBytes(rig: Rig): Promise<number> {
  collectGarbage()
  await rig.sleep(0)
  return (await heapBytes()) + process.memoryUsage().arrayBuffers
}

describe('a consumer with a backlog', () => {
  const large = range(0, 20).map(() => ({ value: Buffer.alloc(50_000) }))
  const backlogs = {
    'many small records': [100, range(0, 4000).map(() => ({ value: '1', headers: [['v', '1']] as const })), true],
    'batches that decompress to a megabyte': [200, large, true],
    'batches of a megabyte': [200, large, false],
  } as const
  for (const [what, [partitions, records, isCompressed]] of Object.entries(backlogs)) {
    it(
      `of ${what} keeps to its budget, and partitions that fail or hang starve no other`,
      rigged({ topics: { t: partitions } }, async rig => {
        serveEach(rig, records, isCompressed)
        const before = await heldBytes(rig)
        const offsets: number[] = []
        let most = 0
        const handler = ({ partition, offset }: { partition: number; offset: number }) => {
          if (partition === partitions - 1) return offsets.push(offset)
          return partition % 2 === 0 ? never() : Promise.reject(new Error('down'))
        }
        const options = { group: 'g', concurrency: partitions, order: 'partition', graceMs: 0 } as const
        rig
          .connect({ onError() {} })
          .topic('t', format)
          .consume(handler, options)
        for (const limitMs = rig.nowMs + 20_000; offsets.length < records.length; ) {
          assert.ok(rig.nowMs < limitMs, 'the last partition has had its turn')
          await rig.sleep(2000)
          most = Math.max(most, (await heldBytes(rig)) - before)
        }
        assert.ok(most < 100 << 20, `the consumer has held ${most >> 20} MiB`)
        assert.deepEqual(offsets, range(0, records.length))
      }),
    )
  }

  it(
    'goes on in the middle of a batch that it has given up, and commits each record once it is handled',
    rigged({ topics: { t: 60 } }, async rig => {
      for (const partition of range(0, 60)) await append(rig, large, { partition, compression: zstd })
      const offsets = range(0, 60).map((): number[] => [])
      let isDown = true
      const handler = ({ partition, offset }: { partition: number; offset: number }) => {
        if (isDown && offset === 7) throw new Error('down')
        offsets[partition]!.push(offset)
      }
      rig
        .connect({ onError() {} })
        .topic('t', format)
        .consume(handler, { group: 'g' })
      await rig.sleep(10_000)
      assert.deepEqual(await committed(rig), Array(60).fill(7))
      isDown = false
      await rig.sleep(30_000)
      assert.deepEqual(offsets, Array(60).fill(range(0, 20)))
      assert.deepEqual(await committed(rig), Array(60).fill(20))
    }),
  )

  it(
    'decompresses each batch once, also behind a slow handler or a pause',
    rigged({ topics: { t: 60 } }, async rig => {
      serveEach(rig, large, true)
      let batches = 0
      const decompress: typeof portableCodecs.decompress = (...call) => {
        batches++
        return portableCodecs.decompress(...call)
      }
      Object.assign(rig.host, { codecs: { ...portableCodecs, decompress } })
      const { consumer, has } = member(rig, { format }, () => rig.sleep(50))
      await has(100)
      consumer.pause()
      await rig.sleep(10_000)
      consumer.resume()
      await has(60 * 20)
      assert.equal(batches, 60)
    }),
  )
})

it(
  'a reader gets the batches of many partitions in one fetch, although each is above their share',
  rigged({ topics: { t: 512 } }, async rig => {
    for (const partition of range(0, 512)) await append(rig, [{ value: `${partition}`.padEnd(80_000) }], { partition })
    assert.deepEqual(sorted(await read(rig)), range(0, 512))
    const fetches = rig.network.sent(apis.fetch)
    assert.ok(fetches.length <= 7, `${fetches.length} fetches`)
    assert.ok(fetches.every(({ body }) => body.sessionEpoch === -1))
  }),
)

describe('a fetch session', () => {
  const wide = { topics: { t: 40 } }

  it(
    'names only the partition that has had a record, and keeps the status of the others current',
    rigged(wide, async rig => {
      const { joined, has, handled, consumer } = member(rig)
      await joined()
      await rig.sleep(5000)
      rig.network.requests.length = 0
      for (const partition of range(0, 10)) {
        await append(rig, [partition], { partition })
        await has(partition + 1)
      }
      const named = rig.network.sent(apis.fetch).flatMap(({ body }) => body.topics.flatMap(one => one.partitions))
      assert.deepEqual([named.map(({ partition }) => partition), handled], [range(0, 10), range(0, 10)])
      for (const { lag, fetchedAtMs } of consumer.status.partitions)
        assert.deepEqual([lag, rig.clock.nowMs() - fetchedAtMs! < 100], [0, true])
    }),
  )

  const faults = {
    'its broker forgets it': (rig: Rig) =>
      rig.network.once(apis.fetch, () => ({ errorCode: kafkaErrors.FETCH_SESSION_ID_NOT_FOUND, responses: [] })),
    'a response is lost': (rig: Rig) => rig.network.once(apis.fetch, ({ forward }) => forward().then(() => 'cut')),
    'its broker keeps none': (rig: Rig) =>
      rig.network.on(apis.fetch, ({ body, forward }) => forward({ ...body, sessionEpoch: -1 })),
    'leaders move': (rig: Rig) => range(0, 10).map(partition => rig.cluster.lead('t', partition, 2)),
  }
  for (const [what, fault] of Object.entries(faults)) {
    it(
      `loses and repeats no record if ${what}`,
      rigged({ ...wide, nodes: 2 }, async rig => {
        if (what === 'its broker keeps none') fault(rig)
        const { joined, handled, errors } = member(rig)
        await joined()
        for (const value of range(0, 80)) {
          if (value === 20 && what !== 'its broker keeps none') void fault(rig)
          await append(rig, [value], { partition: value % 40 })
          await rig.sleep(10)
        }
        await rig.sleep(1000)
        assert.deepEqual([sorted(handled), errors], [range(0, 80), []])
        assert.equal(rig.network.sent(apis.fetch).at(-1)!.body.sessionEpoch > 0, what !== 'its broker keeps none')
      }),
    )
  }

  it(
    'follows a seek',
    rigged(wide, async rig => {
      await append(rig, [0, 1], { partition: 3 })
      const { has, handled, consumer } = member(rig)
      await has(2)
      await rig.sleep(2000)
      consumer.seek({ to: 'earliest' })
      await rig.sleep(2000)
      assert.deepEqual([handled, consumer.status.partitions.map(({ lag }) => lag)], [[0, 1, 0, 1], Array(40).fill(0)])
    }),
  )
})
