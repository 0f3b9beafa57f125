import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readdirSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { it } from 'node:test'
import { describeBothWays } from '../../../test/support/both-ways.ts'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { skipWithout } from '../../../test/support/tools.ts'
import { Prng } from '../../base/prng.ts'
import type { DiskFile } from '../../io/disk.ts'
import { nodeDisk } from './disk.ts'

const mib = 1 << 20
const isKnown = process.platform === 'linux' && [0xef53, 0x58465342].includes(statfsSync(tmpdir()).type)

describeBothWays('large writes', calls => {
  it('are visible to all readers at once, despite concurrent reads, truncations and rewrites', async () => {
    await using dir = await tempDir()
    const prng = new Prng(7)
    const file = await nodeDisk(dir.path, { calls, readersGoneMs: 0 }).open('log', 'create')
    const expected = randomBytes(prng, 50 * mib)
    let end = 0
    const readers = [1, 2, 3].map(() => ({ at: 0 }))
    while (end < 30 * mib) {
      const length = prng.pick([100, 5000, mib, 3 * mib + 17, 9 * mib + prng.between(0, 9000)])
      await Promise.all([
        file.write(chunksOf(prng, expected.subarray(end, end + length)), end).then(() => file.sync()),
        ...readers.map(reader => readOn(file, reader, expected.subarray(0, end), prng.between(0, 6))),
      ])
      end += length
      if (!prng.chance(0.2)) continue
      // What follows is written anew, and may have been read ahead by then.
      end -= Math.min(prng.between(0, 2 * mib), end)
      await file.truncate(end)
      for (const reader of readers) reader.at = Math.min(reader.at, end)
      randomBytes(prng, expected.length - end).copy(expected, end)
    }
    for (const reader of [...readers, { at: 0 }, { at: 0 }]) await readOn(file, reader, expected.subarray(0, end), 1000)
    assert.equal(await file.size(), end)
    await file.close()
  })

  const skip = !isKnown ? 'needs ext4 or XFS' : skipWithout('fincore')
  it('bypass the page cache, and their data is cached only when it is read a second time', { skip }, async () => {
    await using dir = await tempDir()
    const file = await nodeDisk(dir.path, { calls, readersGoneMs: 0 }).open('log', 'create')
    const cachedBytes = () => {
      const { stdout } = spawnSync('fincore', ['-nb', '-o', 'RES', join(dir.path, 'log')], { encoding: 'utf8' })
      return Number(stdout)
    }
    const bytes = Buffer.alloc(20 * mib + 100, 'tide')
    await file.write([bytes], 50)
    await file.sync()
    assert.ok(cachedBytes() < mib, `${cachedBytes()} after writing`)
    const first = { at: 0 }
    const expected = Buffer.concat([Buffer.alloc(50), bytes])
    while (first.at < 18 * mib) await readOn(file, first, expected, 1)
    assert.ok(cachedBytes() < mib, `${cachedBytes()} after reading`)
    await readOn(file, { at: 0 }, expected, 1000)
    assert.ok(cachedBytes() > 10 * mib, `${cachedBytes()} after reading twice`)
    await file.close()
  })

  it('go through the page cache if another file was read recently', { skip }, async () => {
    await using dir = await tempDir()
    const disk = nodeDisk(dir.path, { calls, readersGoneMs: 60_000 })
    const read = await disk.open('read', 'create')
    const written = await disk.open('written', 'create')
    await read.write([Buffer.alloc(100_000)], 0)
    await read.read(Buffer.alloc(100_000), 0)
    await written.write([Buffer.alloc(4 * mib)], 0)
    const { stdout } = spawnSync('fincore', ['-nb', '-o', 'RES', join(dir.path, 'written')], { encoding: 'utf8' })
    assert.equal(Number(stdout), 4 * mib)
    await Promise.all([read.close(), written.close()])
  })

  it('leave no descriptor open, even when the file is closed during a read-ahead', async () => {
    await using dir = await tempDir()
    const openFiles = () => (process.platform === 'linux' ? readdirSync('/proc/self/fd').length : 0)
    const before = openFiles()
    const file = await nodeDisk(dir.path, { calls, readersGoneMs: 0 }).open('log', 'create')
    await file.write([Buffer.alloc(8 * mib)], 0)
    for (const at of [0, 100_000]) await file.read(Buffer.alloc(100_000), at)
    await file.close()
    assert.equal(openFiles(), before)
  })
})

/** Reads some stretches that follow each other, as a consumer does: each begins a little before the end of the last. */
async function readOn(file: DiskFile, reader: { at: number }, expected: Buffer, count: number): Promise<void> {
  for (let i = 0; i < count && reader.at < expected.length; i++) {
    const length = Math.min(mib, expected.length - reader.at)
    const target = Buffer.alloc(length)
    assert.equal(await file.read(target, reader.at), length)
    assert.ok(target.equals(expected.subarray(reader.at, reader.at + length)), `${length} bytes at ${reader.at}`)
    reader.at += length > 5000 ? length - 3000 : length
  }
}

function chunksOf(prng: Prng, bytes: Buffer): Buffer[] {
  const chunks: Buffer[] = []
  for (let at = 0; at < bytes.length; ) {
    const length = prng.between(1, 600_000)
    chunks.push(bytes.subarray(at, at + length))
    at += length
  }
  return chunks
}

/** Not alike anywhere near each other. */
function randomBytes(prng: Prng, length: number): Buffer {
  const words = new Uint32Array(Math.ceil(length / 4))
  const seed = prng.between(1, 2 ** 30)
  for (let i = 0; i < words.length; i++) words[i] = Math.imul(seed + i, 2654435761)
  return Buffer.from(words.buffer, 0, length)
}
