import assert from 'node:assert/strict'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { it, mock } from 'node:test'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { BufferPool } from '../../base/buffer-pool.ts'
import { offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { alignedMemory } from './aligned-memory.ts'
import { nodeDisk, type ThreadReads } from './disk.ts'

const kib = 1024

it('a large file read is split into 256 KiB reads while synced writes are going on', async () => {
  await using dir = await tempDir()
  const lengths: number[] = []
  const read = fs.read as (...args: unknown[]) => void
  const spy = mock.method(fs, 'read', (...args: unknown[]) => {
    const length = args[3] as number
    // A sector is read to see what the journal's file takes.
    if (length > 512) lengths.push(length)
    read(...args)
  })
  syncBuiltinESMExports()
  try {
    const pieces: number[] = []
    const readByThread: ThreadReads['read'] = async (_fd, _buffers, _position, pieceBytes) => {
      pieces.push(pieceBytes)
      return null
    }
    const disk = nodeDisk(dir.path, {
      threadReads: () => ({ read: readByThread, view: memory => Buffer.alloc(memory.length) }),
    })
    const segment = await disk.open('segment', 'create')
    const journal = await disk.open('journal', 'create')
    const bytes = new Prng(1).bytes(900 * kib)
    await segment.write([bytes], 0)
    const target = Buffer.alloc(1000 * kib)
    assert.equal(await segment.read(target, 0), bytes.length)
    assert.equal(lengths[0], target.length)
    lengths.length = 0
    target.fill(0)
    const writing = journal.writeSynced([Buffer.from('a record')], 0)
    const count = await segment.read(target, 0)
    await writing
    assert.equal(count, bytes.length)
    assert.deepEqual(target.subarray(0, count), bytes)
    assert.equal(lengths[0], 256 * kib)
    const writingMore = journal.writeSynced([Buffer.from('a record')], 0)
    await Promise.all([
      segment.readBatches?.(0, bytes.length, { base: offset(0), leaderEpoch: 0 }, new BufferPool(0)),
      writingMore,
    ])
    assert.deepEqual(pieces, [256 * kib])
    await Promise.all([segment.close(), journal.close()])
  } finally {
    spy.mock.restore()
    syncBuiltinESMExports()
  }
})

it('`scan` returns the right bytes of a file, also at its end and with unaligned buffers or positions', async () => {
  await using dir = await tempDir()
  const content = new Prng(1).bytes((1 << 20) + 1234)
  const file = await nodeDisk(dir.path).open('long', 'create')
  await file.write([content], 0)
  const pages = alignedMemory(1 << 20, { shared: true }) ?? assert.fail('there is such memory')
  for (const target of [pages, pages.subarray(1)]) {
    for (const position of [0, 77, 512 << 10, 1 << 20, 2 << 20]) {
      const count = await file.scan?.(target.fill(0), position)
      assert.ok(
        target.subarray(0, count).equals(content.subarray(position, position + target.length)),
        `at ${position}`,
      )
    }
  }
  await file.close()
})
