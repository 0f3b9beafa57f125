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
import { Leftovers } from './leftovers.ts'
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
  const shared = { leftovers: new Leftovers(machineClock), caller: 'a' }
  const page = async (selection: Selection, limit: number, clock = machineClock) => {
    const done = await readPage({
      gateway,
      clock,
      signal: new AbortController().signal,
      selection,
      limit,
      kept: shared,
    })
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
    const range = { sinceMs: timeMs - 100, untilMs: timeMs }
    const isInRange = ({ timestampMs }: (typeof all)[number]) => timestampMs >= range.sinceMs && timestampMs <= timeMs
    assert.deepEqual(
      await walk({ ...base, filter: { ...base.filter, ...range } }, 30),
      expected(kept.filter(isInRange)),
    )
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

/** A topic whose records are dealt out to its partitions in turn, as keys do, with one batch in each partition. */
async function dealtTopic(partitions: number, records: number) {
  const work = { scans: 0, previews: 0 }
  const counting: Compute = {
    ...inlineCompute,
    async scanRecords(job) {
      const scanned = scanRecords(job)
      work.scans++
      if ('entries' in scanned) work.previews += scanned.entries.length
      return scanned
    },
  }
  const node = await startNode(new MemoryDisk(), { compute: counting })
  const gateway = node.broker.gateway('User:a')
  const made = await gateway.createTopic('t', { partitions })
  assert.ok(made.error === 'NONE')
  const beganMs = Date.now() - records
  const append = async ({ index }: { index: number }) => {
    const times = Array.from({ length: records / partitions }, (_, i) => beganMs + i * partitions + index)
    const drafts = times.map(timestampMs => ({ timestampMs, value: Buffer.from('order') }))
    assert.equal((await gateway.produce('t', index, drafts)).error, 'NONE')
  }
  await Promise.all(made.topic.partitions.map(append))
  const time = { ms: 0 }
  const clock = { ...machineClock, monotonicMs: () => time.ms }
  const leftovers = new Leftovers(clock)
  const page = async (after: RecordsPage | null, caller = 'a', isNewestFirst = true) => {
    const from = after && { cursor: (isNewestFirst ? after.older : after.newer).cursor }
    const selection = {
      topic: 't',
      partitions: null,
      isNewestFirst,
      from,
      filter: { search: null, hidesAborted: false },
    }
    const signal = new AbortController().signal
    const done = await readPage({ gateway, clock, signal, selection, limit: 100, kept: { leftovers, caller } })
    assert.ok(done.error === 'NONE', done.error)
    return done.page
  }
  return { work, time, page, topic: made.topic, [Symbol.asyncDispose]: () => node[Symbol.asyncDispose]() }
}

for (const partitions of [4, 50]) {
  test(`pages of ${partitions} partitions preview each record once, and seldom read a batch again`, async () => {
    await using dealt = await dealtTopic(partitions, 4_000)
    for (const isNewestFirst of [true, false]) {
      Object.assign(dealt.work, { scans: 0, previews: 0 })
      let page = await dealt.page(null, 'a', isNewestFirst)
      assert.ok(dealt.work.previews <= 300, `${dealt.work.previews} previews for a page of 100`)
      const times = page.records.map(({ timestampMs }) => timestampMs)
      while (!page.done) {
        page = await dealt.page(page, 'a', isNewestFirst)
        assert.equal(page.scanned, page.records.length)
        times.push(...page.records.map(({ timestampMs }) => timestampMs))
      }
      const expected = Array.from({ length: 4_000 }, (_, i) => times[0]! + (isNewestFirst ? -i : i))
      assert.deepEqual(times, expected)
      assert.equal(dealt.work.previews, 4_000)
      assert.ok(dealt.work.scans <= 8 * partitions, `${dealt.work.scans} scans for 40 pages`)
    }
  })
}

test('a page does not show what an earlier page has left if it was trimmed, is old or was read for another caller', async () => {
  await using dealt = await dealtTopic(4, 4_000)
  const previewsOf = async (after: RecordsPage, caller: string) => {
    const before = dealt.work.previews
    await dealt.page(after, caller)
    return dealt.work.previews - before
  }
  const cold = await previewsOf(await dealt.page(null), 'b')
  assert.ok(cold >= 100)
  assert.equal(dealt.work.previews, 2 * cold, 'the page of b costs as much as a first page')

  const second = async () => dealt.page(await dealt.page(null))
  assert.equal(await previewsOf(await second(), 'a'), 0)
  const page = await second()
  dealt.time.ms += 11_000
  assert.ok((await previewsOf(page, 'a')) >= 100)

  const oldest = await dealt.page(null, 'a', false)
  await dealt.topic.partitions[0]!.deleteRecords(30 as never)
  const { records } = await dealt.page(oldest, 'a', false)
  assert.equal(records.find(({ partition }) => partition === 0)?.offset, 30)
})
