import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { Tidelog } from '../../../test/support/tidelog.ts'
import { skipWithout } from '../../../test/support/tools.ts'
import { type Crc32c, crc32cShort } from '../../base/crc32c.ts'
import { Prng } from '../../base/prng.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { verifyInScript } from '../../wire/verify-batches.ts'
import { type SumsAddOn, useFastSums } from './fast-sums.ts'
import { openAddOn } from './open-add-on.ts'

const skip = process.platform === 'linux' && process.arch === 'x64' ? skipWithout('cc') : 'needs Linux on x86-64'

it('the native add-on computes checksums and verifies batches with the same results as the portable code', {
  skip,
}, async t => {
  await using dir = await tempDir()
  const why: string[] = []
  if (!(await useFastSums({ cache: dir.path, tell: reason => why.push(reason) }))) {
    assert.match(why.join(), /this processor has no SSE4\.2/)
    return t.skip(why.join())
  }
  const { crc32c, threeWay, verifyBatches } = openAddOn<SumsAddOn & { threeWay: Crc32c }>(
    join(dir.path, readdirSync(dir.path)[0] as string),
  )
  const prng = new Prng(1)
  const bytes = prng.bytes(3 << 20)
  const lengths = [...Array(2400).keys(), ...Array.from({ length: 10 }, () => prng.between(0, 2 << 20))]
  for (const length of lengths) {
    const from = prng.between(0, 100)
    const some = bytes.subarray(from, from + length)
    const previous = prng.between(0, 2 ** 32)
    for (const sum of [crc32c, threeWay])
      assert.equal(sum(some, previous), crc32cShort(some, previous), `${length} bytes`)
  }
  const shared = new Uint8Array(new SharedArrayBuffer(1000)).fill(7)
  assert.equal(crc32c(shared, 0), crc32cShort(shared))
  assert.throws(() => crc32c('text' as unknown as Uint8Array, 0), /crc32c\(bytes, previous\)/)

  const verifiedBytes = new Set<number>()
  for (let round = 0; round < 3000; round++) {
    const base = prng.between(0, 2 ** 30) * 2 ** (round % 20)
    const range = someBatches(prng, base)
    if (round % 3 > 0) range[prng.between(0, round % 2 === 0 ? 61 : range.length - 1)]! ^= 1 << prng.between(0, 7)
    const cut = round % 5 === 0 ? range.subarray(0, prng.between(0, range.length)) : range
    const bound = (most: number) => (prng.between(0, 3) === 0 ? prng.between(0, most) : Number.POSITIVE_INFINITY)
    const native = Float64Array.of(base, 3, base + bound(12), bound(100), bound(range.length))
    const portable = native.slice()
    verifyBatches(cut, native)
    verifyInScript(cut, portable)
    assert.deepEqual(native, portable, `round ${round}`)
    verifiedBytes.add(native[1] as number)
  }
  assert.ok(verifiedBytes.size > 500, 'the ranges end at many places')
  assert.throws(() => verifyBatches(Buffer.alloc(0), new Float64Array(4)), /verifyBatches\(bytes, state\)/)
})

/** Six batches of leader epoch 3 with two records each. Some have a timestamp in nanoseconds, or none. */
function someBatches(prng: Prng, base: number): Buffer {
  const batches = Array.from({ length: 6 }, (_, i) => {
    const batch = buildBatch([0, 1].map(() => ({ value: prng.bytes(prng.between(0, 400)), timestampMs: 0 })))
    batch.writeBigInt64BE(BigInt(base + 2 * i), 0)
    batch.writeInt32BE(3, 12)
    batch.writeBigInt64BE([2n ** 61n, -(2n ** 61n), -1n][prng.between(0, 30)] ?? BigInt(prng.between(0, 100)), 35)
    batch.writeUInt32BE(crc32cShort(batch.subarray(21)), 17)
    return batch
  })
  return Buffer.concat(batches)
}

it('a broker that cannot build the checksum add-on logs the reason at info level', { skip }, async () => {
  await using dir = await tempDir()
  // Under a file no folder can be made.
  const env = { XDG_CACHE_HOME: join(import.meta.filename, 'cache'), CACHE_DIRECTORY: '' }
  await using tidelog = await Tidelog.start({ dataDir: dir.path, env })
  await tidelog.logs(/"level":"info".*native add-ons in use: .*not in use: .*checksums \(ENOTDIR/)
  assert.deepEqual(await tidelog.stop(), { code: 0, signal: null })
})
