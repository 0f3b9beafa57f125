import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFileSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { Prng } from '../../base/prng.ts'
import { testBatch } from '../../log/testing/log.ts'
import { nodeDisk } from '../disk/disk.ts'
import { useFastSums } from './fast-sums.ts'
import { useBatchReads } from './read-batches.ts'

let skip: string | false = false
const tell = (why: string) => {
  assert.match(why, /Linux|x86-64|C compiler|others can write|EROFS|EACCES/)
  skip = why
}
if (await useFastSums({ tell })) await useBatchReads({ tell })

const prng = new Prng(1)
const batches = Array.from({ length: 200 }, (_, i) => testBatch({ fill: prng.between(0, 60_000), text: `${i}` }).bytes)
const whole = Buffer.concat(batches)
const startOf = (index: number) => batches.slice(0, index).reduce((sum, { length }) => sum + length, 0)

/** A file that is not in the page cache. */
async function coldFile(bytes: Buffer) {
  const dir = await tempDir()
  writeFileSync(join(dir.path, 'file'), bytes, { flush: true })
  execFileSync('dd', [`if=${join(dir.path, 'file')}`, 'iflag=nocache', 'count=0', 'status=none'])
  const file = await nodeDisk(dir.path).open('file', 'read')
  return {
    isOnExt4: statfsSync(dir.path).type === 0xef53,
    /** Returns the position up to which the batches were verified. */
    async read(position: number, length: number): Promise<number> {
      const target = Buffer.alloc(length)
      const { count, verifiedBytes } = await file.readBatches!(target, position)
      assert.ok(target.subarray(0, count).equals(bytes.subarray(position, position + length)))
      return position + verifiedBytes
    },
    [Symbol.asyncDispose]: () => file.close().then(() => dir[Symbol.asyncDispose]()),
  }
}

describe('reads that a thread verifies', { skip }, () => {
  it('return any range, and vouch for its whole batches', async () => {
    await using file = await coldFile(whole)
    const check = async (first: number) => {
      const end = startOf(first + prng.between(20, 120))
      assert.equal(await file.read(startOf(first), end - startOf(first) + prng.between(0, 65)), end)
    }
    await Promise.all([0, 7, 30, 55, 70, 3, 7, 41].map(check))
    assert.equal(await file.read(startOf(190), 1 << 20), startOf(190), 'a short read is left to the caller')
  })

  it('vouch for nothing from a corrupt length, checksum or record on', async () => {
    for (const at of [8, 10, 11, 17, 21, 60, batches[5]!.length - 1]) {
      const damaged = Buffer.from(whole.subarray(0, 1 << 20))
      damaged[startOf(5) + at]! ^= 0x80
      await using file = await coldFile(damaged)
      for (const _ of ['direct', 'cached']) assert.equal(await file.read(0, 1 << 20), startOf(5), `byte ${at}`)
    }
  })

  it('leave the page cache to the second reader', async t => {
    await using file = await coldFile(whole)
    if (!file.isOnExt4) return t.skip('needs ext4')
    const diskBytes = () => Number(/^read_bytes: (\d+)/m.exec(readFileSync('/proc/self/io', 'latin1'))?.[1])
    const readsDisk = async () => {
      const before = diskBytes()
      await file.read(0, 4 << 20)
      return diskBytes() - before >= 4 << 20
    }
    assert.deepEqual([await readsDisk(), await readsDisk(), await readsDisk()], [true, true, false])
  })
})
