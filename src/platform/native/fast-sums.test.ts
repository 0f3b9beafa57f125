import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { Tidelog } from '../../../test/support/tidelog.ts'
import { skipWithout } from '../../../test/support/tools.ts'
import { type Crc32c, crc32cShort } from '../../base/crc32c.ts'
import { Prng } from '../../base/prng.ts'
import { useFastSums } from './fast-sums.ts'
import { openAddOn } from './open-add-on.ts'

const skip = process.platform === 'linux' && process.arch === 'x64' ? skipWithout('cc') : 'needs Linux on x86-64'

it('the add-on sums as the portable routine does: at any length and place, and on from any sum', { skip }, async t => {
  await using dir = await tempDir()
  const why: string[] = []
  if (!(await useFastSums({ cache: dir.path, tell: reason => why.push(reason) }))) {
    assert.match(why.join(), /this processor has no SSE4\.2/)
    return t.skip(why.join())
  }
  const { crc32c, threeWay } = openAddOn<{ crc32c: Crc32c; threeWay: Crc32c }>(
    join(dir.path, readdirSync(dir.path)[0] as string),
  )
  const prng = new Prng(1)
  const bytes = prng.bytes(3 << 20)
  const lengths = [...Array(2400).keys(), ...Array.from({ length: 10 }, () => prng.between(0, 2 << 20))]
  for (const length of lengths) {
    const from = prng.between(0, 100)
    const [some, previous] = [bytes.subarray(from, from + length), prng.between(0, 2 ** 32)]
    for (const sum of [crc32c, threeWay])
      assert.equal(sum(some, previous), crc32cShort(some, previous), `${length} bytes`)
  }
  const shared = new Uint8Array(new SharedArrayBuffer(1000)).fill(7)
  assert.equal(crc32c(shared, 0), crc32cShort(shared))
  assert.throws(() => crc32c('text' as unknown as Uint8Array, 0), /crc32c\(bytes, previous\)/)
})

it('a broker that cannot have it says why in one line, which is no warning', { skip }, async () => {
  await using dir = await tempDir()
  // Under a file no folder can be made.
  const env = { XDG_CACHE_HOME: join(import.meta.filename, 'cache'), CACHE_DIRECTORY: '' }
  await using tidelog = await Tidelog.start({ dataDir: dir.path, env })
  await tidelog.logs(/"level":"info".*native add-ons in use: .*not in use: .*checksums \(ENOTDIR/)
  assert.deepEqual(await tidelog.stop(), { code: 0, signal: null })
})
