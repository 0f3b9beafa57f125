import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset, Position } from '../../base/ids.ts'
import { flattenRope } from '../../base/rope.ts'
import { storedAt, type TestBatch, TestPartition, testBatch } from '../testing/log.ts'
import { batchesSince } from './batch-lookup.ts'
import { readFile } from './read.ts'

/** A partition whose segment is in its file only: open, or sealed. */
async function onDisk(drafts: readonly TestBatch[], isSealed: boolean): Promise<TestPartition> {
  const t = await TestPartition.fresh()
  for (const [i, draft] of drafts.entries()) {
    await t.acknowledged(draft)
    // What the next process knows of an open segment's borders comes from the checkpoints of its runs.
    if (i % 2 === 1) await t.flush()
  }
  if (isSealed) await t.roll()
  await t.flush()
  return t.restart()
}

const segmentOf = (t: TestPartition) => t.log.replicas[0] as TestPartition['open']

describe('corrupt data in a segment file', () => {
  for (const isSealed of [false, true]) {
    it(`of ${isSealed ? 'a sealed' : 'an open'} segment is never served, and hides only nearby batches`, async () => {
      const drafts = Array.from({ length: 9 }, (_, i) => testBatch({ records: 2, fill: 20, text: `${i}` }))
      const t = await onDisk(drafts, isSealed)
      const path = segmentOf(t).logPath
      const bytes = drafts.map(draft => draft.bytes.length)
      const { size } = t.disk.files.file(path)
      assert.equal(
        size,
        bytes.reduce((sum, length) => sum + length, 0),
      )
      for (let at = 0; at < size; at++) {
        t.disk.files.flip(path, at, 1 << (at % 8))
        const { batches, lost } = await t.readAll()
        t.disk.files.flip(path, at, 1 << (at % 8))
        const hit = Math.floor(at / (bytes[0] as number))
        const what = `byte ${at % (bytes[0] as number)} of batch ${hit}`
        for (const batch of batches) {
          assert.ok(
            batch.bytes.equals(storedAt(batch.base, drafts[batch.base / 2] as TestBatch)),
            `${what}: something else is served`,
          )
        }
        assert.ok(lost.includes(hit * 2), `${what}: the damage is told of`)
        const served = new Set(batches.map(batch => batch.base / 2))
        // Where the header is damaged the next border is known from the index, two batches further at most.
        for (let i = 0; i < drafts.length; i++) {
          if (i < hit || i > hit + 2) assert.ok(served.has(i), `${what}: batch ${i} is served`)
        }
      }
      const { lost } = await t.readAll()
      assert.deepEqual(lost, [])
    })
  }

  it('is not served by a search by time either', async () => {
    const drafts = Array.from({ length: 6 }, (_, i) =>
      testBatch({ records: 1, fill: 20, text: `${i}`, timestampMs: i }),
    )
    const t = await onDisk(drafts, true)
    const segment = segmentOf(t)
    const { size } = t.disk.files.file(segment.logPath)
    for (let at = 0; at < size; at += 3) {
      t.disk.files.flip(segment.logPath, at, 2)
      for await (const { header, bytes } of batchesSince(t.log, segment, 2)) {
        if (bytes === null) continue
        const [chunk] = bytes.chunks
        assert.ok(chunk?.equals(storedAt(header.baseOffset, drafts[header.baseOffset] as TestBatch)), `byte ${at}`)
      }
      t.disk.files.flip(segment.logPath, at, 2)
    }
  })
})

it('a read that scans past a batch larger than its window returns no memory that it has released', async () => {
  const drafts = [testBatch({ records: 1, fill: 200_000 }), testBatch({ records: 1, fill: 500 })]
  const t = await onDisk(drafts, true)
  const replica = segmentOf(t)
  const request = { from: 1 as Offset, limit: replica.nextOffset, bytesMax: 1000, minOne: true }
  const { records, release } = await readFile(replica, t.logManager, request, {
    offset: 0 as Offset,
    position: 0 as Position,
  })
  // Another read takes a buffer of the first window's size.
  t.logManager.readBuffers.take(64 * 1024).bytes.fill(0)
  assert.ok(flattenRope(records).equals(storedAt(1, drafts[1] as TestBatch)))
  release?.()
})

it('a batch that is larger than the fetch size is read into a pooled buffer', async () => {
  const t = await onDisk([testBatch({ records: 1, fill: 200_000 }), testBatch()], true)
  const { readBuffers } = t.logManager
  const { records, release } = await t.read({ from: 0 as Offset, bytesMax: 1, minOne: true })
  assert.ok(records.length > 200_000)
  assert.ok(readBuffers.lentBytes >= records.length, `${readBuffers.lentBytes} bytes are lent`)
  release?.()
  assert.equal(readBuffers.lentBytes, 0)
})
