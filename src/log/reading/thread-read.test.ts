import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { flattenRope } from '../../base/rope.ts'
import type { DiskFile } from '../../io/disk.ts'
import { verifyBatches } from '../../wire/verify-batches.ts'
import type { BatchBoundary } from '../segments/segment-index.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import { smallManager, TestPartition, testBatch } from '../testing/log.ts'
import { readFile, type SegmentReadRequest } from './read.ts'

const mib = 1 << 20
const journal = { ...smallManager.journal, fileBytes: mib, firstFileBytes: mib, bytesMax: 16 * mib, groupBytesMax: mib }
const options = { settings: { journal, cacheBytes: 16 * mib } }

/** A segment that is only in its file. Its disk does what a thread would, and counts that. */
async function onDisk(fills: readonly number[], isSealed: boolean) {
  const written = await TestPartition.fresh(options)
  const drafts = fills.map(fill => testBatch({ records: 1, fill }))
  for (const draft of drafts) await written.acknowledged(draft)
  if (isSealed) await written.roll()
  await written.flush()
  const t = await written.restart()
  const thread = { reads: 0, bytes: 0 }
  const { descriptors, readBuffers } = t.logManager
  const use = descriptors.use.bind(descriptors)
  const withThread = (file: DiskFile): DiskFile => ({
    ...file,
    async readBatches(position, length, expected, pool) {
      const memory = pool.take(length)
      const bytes = memory.bytes.subarray(0, length)
      const count = await file.read(bytes, position)
      thread.reads++
      thread.bytes += count
      return { bytes, run: verifyBatches(bytes.subarray(0, count), expected), release: () => memory.release() }
    },
  })
  descriptors.use = (path, mode, task) => use(path, mode, file => task(withThread(file)))
  const replica = t.log.replicas[0] as SegmentReplica
  const read = async (request: SegmentReadRequest, border: BatchBoundary | null = null) => {
    const borders: BatchBoundary[] = []
    const { error, records, release } = await readFile(replica, t.logManager, request, border, borders)
    const bytes = Buffer.from(flattenRope(records))
    release?.()
    assert.equal(readBuffers.lentBytes, 0)
    return { error, bytes, borders }
  }
  return { t, replica, thread, read }
}

it('a thread returns the same batches and errors as the event loop, also from sparse indexes and damaged files', async () => {
  const prng = new Prng(Number(process.env['TEST_SEED'] ?? 1))
  let threadReads = 0
  let errors = 0
  for (let round = 0; round < 8; round++) {
    const fills = Array.from({ length: 40 }, () => prng.pick([10, 3000, 20_000, 70_000, 200_000]))
    const { t, replica, thread, read } = await onDisk(fills, round % 2 === 0)
    if (round === 2) (await replica.loadIndex(1)).thin(400_000)
    if (round === 4) Object.assign(await replica.loadIndex(300_000), { sparseTo: 0 })
    let next: BatchBoundary | null = null
    for (let step = 0; step < 80; step++) {
      if (step === 40) t.disk.files.flip(replica.logPath, prng.between(0, replica.bytes), 4)
      if (step === 60)
        t.disk.files.poke(replica.logPath, t.disk.files.peek(replica.logPath).subarray(0, replica.bytes >> 1))
      const border: BatchBoundary | null = next !== null && next.offset < fills.length && prng.chance(0.8) ? next : null
      const from = border?.offset ?? (prng.between(0, fills.length) as Offset)
      const limit = (prng.chance(0.7) ? fills.length : prng.between(from + 1, fills.length)) as Offset
      const request = { from, limit, bytesMax: prng.between(100_000, 700_000), minOne: prng.chance(0.5) }
      // The first read may fill the index, which decides where the next ones begin.
      await read(request, border)
      const expected = await read(request, border)
      const found = await read({ ...request, byThread: true }, border)
      const what = `round ${round}, step ${step}`
      assert.deepEqual([found.error, found.borders], [expected.error, expected.borders], what)
      assert.ok(found.bytes.equals(expected.bytes), what)
      if (found.error !== 'NONE') errors++
      next = found.borders.at(-1) ?? null
    }
    threadReads += thread.reads
  }
  assert.ok(threadReads > 300 && errors > 20, `${threadReads} reads by a thread, and ${errors} errors`)
})

it('a thread reads little more than the batches that fit in the fetch', async () => {
  const { replica, thread, read } = await onDisk(Array(12).fill(150_000), true)
  for (let from = 0 as Offset; from < 10; from++)
    await read({ from, limit: replica.nextOffset, bytesMax: 280_000, minOne: true, byThread: true })
  assert.equal(thread.reads, 10)
  assert.ok(thread.bytes < 1.1 * 10 * 150_000, `${thread.bytes} bytes`)
})
