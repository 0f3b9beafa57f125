/** Pages over the real engine, held against a plain list of what was produced. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { ropeOf } from '../../../base/rope.ts'
import { machineClock, startNode } from '../../../broker/testing/engine-broker.ts'
import { inlineCompute } from '../../../broker/testing/inline-compute.ts'
import type { Compute } from '../../../io/compute.ts'
import { MemoryDisk } from '../../../io/testing/disk.ts'
import { compress } from '../../../platform/compute/compress.ts'
import { scanRecords } from '../../../platform/compute/record-scan.ts'
import { buildBatch } from '../../../wire/build-batch.ts'
import { readBatchHeader } from '../../../wire/record-batch.ts'
import { readPage } from './pages.ts'
import type { Selection } from './selection.ts'
import type { RecordsPage } from './types.ts'

const compute: Compute = { ...inlineCompute, scanRecords: async job => scanRecords(job) }
const idOf = ({ partition, offset }: { partition: number; offset: number }) => `${partition}:${offset}`

test('paging through a topic, oldest or newest first, returns each matching record once in timestamp order', async () => {
  await using node = await startNode(new MemoryDisk(), { compute })
  const gateway = node.broker.gateway('User:a')
  const made = await gateway.createTopic('t', { partitions: 4, configs: { 'tidelog.segment.records': '100' } })
  assert.ok(made.error === 'NONE')
  const random = new Prng(1)
  const below = (limit: number) => random.bytes(2).readUInt16BE() % limit
  const all: { partition: number; offset: number; timestampMs: number; isNeedle: boolean }[] = []
  const beganMs = Date.now() - 1_000
  for (let batch = 0; batch < 60; batch++) {
    // Partition 3 stays empty.
    const partition = made.topic.partitions[below(3)]!
    const drafts = Array.from({ length: 1 + below(20) }, (_, i) => ({
      timestampMs: beganMs + all.length + i,
      value: (below(10) === 0 ? 'Needle' : 'hay').padEnd(below(40) === 0 ? 40_000 : 20),
    }))
    const compression = { codec: 'gzip', compress: (plain: Buffer) => compress('gzip', 1, plain) } as const
    const bytes = buildBatch(drafts, below(4) === 0 ? { compression } : {})
    const done = await partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
    assert.ok(done.error === 'NONE')
    for (const [i, { timestampMs, value }] of drafts.entries()) {
      all.push({ partition: partition.index, offset: done.baseOffset + i, timestampMs, isNeedle: value[0] === 'N' })
    }
  }
  await made.topic.partitions[0]!.deleteRecords(25 as never)
  const kept = all.filter(({ partition, offset }) => partition !== 0 || offset >= 25)

  // By this clock each page is out of time after its first progress.
  let ticks = 0
  const hurried = { ...machineClock, monotonicMs: () => ++ticks * 10_000 }
  const page = async (selection: Selection, limit: number, clock = machineClock) => {
    const done = await readPage({ gateway, clock, signal: new AbortController().signal, selection, limit })
    assert.ok(done.error === 'NONE', done.error)
    return done.page
  }
  const walk = async (first: Selection, limit: number, clock = machineClock) => {
    const ids: string[] = []
    for (let selection = first; ; ) {
      const { records, done, older, newer }: RecordsPage = await page(selection, limit, clock)
      ids.push(...records.map(idOf))
      if (done) return ids
      selection = { ...selection, from: { cursor: (first.isNewestFirst ? older : newer).cursor } }
    }
  }
  const search = { text: 'needle', isPattern: false, matchesCase: false, fields: ['value'] } as const
  const timeMs = beganMs + 300
  for (const isNewestFirst of [true, false]) {
    const expected = (some: typeof all) => (isNewestFirst ? some.toReversed() : some).map(idOf)
    const base = {
      topic: 't',
      partitions: null,
      isNewestFirst,
      from: null,
      filter: { search: null, hidesAborted: false },
    }
    const searching = { ...base, filter: { ...base.filter, search } }
    assert.deepEqual(await walk(base, 97), expected(kept))
    assert.deepEqual(await walk(searching, 7, hurried), expected(kept.filter(({ isNeedle }) => isNeedle)))
    const isFromTime = (one: (typeof all)[number]) =>
      isNewestFirst ? one.timestampMs <= timeMs : one.timestampMs >= timeMs
    assert.deepEqual(await walk({ ...base, from: { timeMs } }, 500), expected(kept.filter(isFromTime)))
    assert.deepEqual(
      await walk({ ...base, partitions: [1], from: { offset: 120 } }, 500),
      expected(
        kept.filter(({ partition, offset }) => partition === 1 && (isNewestFirst ? offset <= 120 : offset >= 120)),
      ),
    )
    // The other cursor of the second page leads back to the first.
    const first = await page(base, 30)
    const second = await page({ ...base, from: first[isNewestFirst ? 'older' : 'newer'] }, 30)
    const back = await page(
      { ...base, isNewestFirst: !isNewestFirst, from: second[isNewestFirst ? 'newer' : 'older'] },
      30,
    )
    assert.deepEqual(back.records.toReversed(), first.records)
    assert.equal(first.older.offsets + first.newer.offsets + 30, kept.length)
  }
})
