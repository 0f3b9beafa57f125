import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../../base/prng.ts'
import type { DiskFile } from '../../io/disk.ts'
import { ReplayCache } from './replay-cache.ts'

const content = Buffer.from(Uint8Array.from({ length: 1 << 20 }, (_, i) => (i * 31) >> 3))

function countedFile() {
  const reads: number[] = []
  const file = {
    async read(target: Buffer, position: number) {
      reads.push(target.length)
      return content.copy(target, 0, position)
    },
  } as Partial<DiskFile> as DiskFile
  return { file, reads }
}

describe('the read cache of journal recovery', () => {
  it('serves adjacent small ranges from one disk read, also if they are requested at once', async () => {
    const { file, reads } = countedFile()
    const near = new ReplayCache(0)
    const places = Array.from({ length: 100 }, (_, i) => 5_000 + i * 200)
    const found = await Promise.all(places.map(position => near.read(file, position, 150)))
    for (const [i, position] of places.entries()) {
      assert.deepEqual(found[i], content.subarray(position, position + 150))
    }
    assert.equal(reads.length, 1)
  })

  it('reads a large range directly, and stops at the end of the file', async () => {
    const { file, reads } = countedFile()
    const near = new ReplayCache(0)
    assert.deepEqual(await near.read(file, 100, 100_000), content.subarray(100, 100_100))
    assert.deepEqual(reads, [100_000])
    assert.deepEqual(await near.read(file, content.length - 10, 100), content.subarray(-10))
  })

  it('stops reading ahead when the ranges are far apart', async () => {
    const reads: number[] = []
    const file = {
      read: async (target: Buffer) => reads.push(target.length) && target.length,
    } as Partial<DiskFile> as DiskFile
    const near = new ReplayCache(0)
    for (let i = 0; i < 2_000; i++) assert.equal((await near.read(file, i * 1_000_000, 10)).length, 10)
    assert.equal(reads.length, 2_000)
    assert.ok(reads.filter(length => length > 10).length < 300)
    assert.equal(reads.at(-1), 10)
  })
})

it('the recovery cache returns a batch intact or not at all, and always has the newest small batches', () => {
  for (let seed = 1; seed <= 50; seed++) {
    const prng = new Prng(seed)
    const bytes = prng.pick([50, 1000, 20_000])
    const kept = new ReplayCache(bytes)
    const batches = Array.from({ length: prng.between(1, 200) }, () =>
      prng.bytes(prng.between(1, prng.pick([30, 5000]))),
    )
    const places = batches.map(batch => kept.keep(batch))
    let newerBytes = 0
    for (const [i, batch] of [...batches.entries()].reverse()) {
      const found = kept.get(places[i] as number, batch.length)
      const isShort = batch.length <= Math.min(4096, bytes)
      if (isShort) newerBytes += batch.length
      // Less than a batch's length is left empty before it.
      if (found !== null || (isShort && newerBytes <= bytes / 2)) assert.deepEqual(found, batch, `seed ${seed}, ${i}`)
      if (!isShort || newerBytes > bytes) assert.equal(found, null)
    }
  }
})
