/**
 * Fuzzes the C routine that walks batches: `node fuzz.ts SECONDS SEED`. It damages ranges of valid batches, and compares
 * each result with that of the portable routine. Each input has an allocation of its own, so that the address sanitizer
 * notices a read beyond it. A run without sanitizers only compares.
 */
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { crc32cShort, setLongCrc32c } from '../../src/base/crc32c.ts'
import { Prng } from '../../src/base/prng.ts'
import { type SumsAddOn, useFastSums } from '../../src/platform/native/fast-sums.ts'
import { openAddOn } from '../../src/platform/native/open-add-on.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { verifyInScript } from '../../src/wire/verify-batches.ts'
import { tempDir } from '../support/temp-dir.ts'

const [seconds = 60, seed = 1] = process.argv.slice(2).map(Number)
const prng = new Prng(seed)
const edges = [0, 1, -1, 48, 49, 50, -12, -13, 2 ** 31 - 1, 2 ** 31 - 12, -(2 ** 31)]
/** Where a batch has its offset, length, leader epoch, magic, last offset delta and maximum timestamp. */
const fields = [0, 4, 8, 12, 13, 23, 35, 39]

await using dir = await tempDir()
await useFastSums({ cache: dir.path, tell: assert.fail })
const { verifyBatches } = openAddOn<SumsAddOn>(join(dir.path, readdirSync(dir.path)[0] as string))
// The portable routine must not get its checksums from the code under test.
setLongCrc32c(crc32cShort)

const counts = { inputs: 0, whole: 0, partly: 0 }
for (const untilMs = performance.now() + 1000 * seconds; performance.now() < untilMs; ) {
  const base = prng.pick([0, prng.between(0, 2 ** 30), 2 ** 53 - 100])
  const batches = Array.from({ length: prng.between(1, 6) }, (_, i) => {
    const value = prng.bytes(prng.between(0, prng.pick([10, 300, 1700])))
    return buildBatch([{ value, timestampMs: prng.between(0, 100) }], { baseOffset: base + i, leaderEpoch: 3 })
  })
  const starts = batches.map((_, i) => Buffer.concat(batches.slice(0, i)).length)
  const valid = Buffer.concat(batches)
  for (let round = 0; round < 200; round++) check(damaged(valid, starts), base)
}
assert.ok(counts.whole > 0 && counts.partly > 0, 'inputs get past the checksums')
console.log(`seed ${seed}: ${counts.inputs} inputs, ${counts.whole} valid to their end, ${counts.partly} in part`)

function damaged(valid: Buffer, starts: readonly number[]): Buffer {
  const bytes = Buffer.from(valid)
  for (let changes = prng.between(0, 4); changes > 0; changes--) {
    const start = prng.pick(starts)
    const rest = bytes.length - start - 12
    const kind = prng.between(0, 4)
    if (kind === 0) bytes[prng.between(0, bytes.length)]! ^= 1 << prng.between(0, 8)
    else if (kind === 1) bytes.writeInt32BE(prng.pick(edges), start + prng.pick(fields))
    else if (kind === 2) bytes.writeInt32BE(prng.pick([rest - 1, rest, rest + 1, prng.between(0, rest)]), start + 8)
    else bytes.copy(bytes, start, prng.between(0, bytes.length))
    // With a matching checksum, the walk goes on with what the damaged header says.
    const end = start + 12 + bytes.readInt32BE(start + 8)
    if (end >= start + 21 && prng.chance(0.7))
      bytes.writeUInt32BE(crc32cShort(bytes.subarray(start + 21, end)), start + 17)
  }
  const input = Buffer.allocUnsafeSlow(prng.chance(0.3) ? prng.between(0, bytes.length) : bytes.length)
  bytes.copy(input)
  return input
}

function check(input: Buffer, base: number): void {
  const bound = (most: number) => (prng.chance(0.1) ? prng.between(0, most) : Number.POSITIVE_INFINITY)
  const state = Float64Array.of(base, 3, base + bound(8), bound(100), bound(input.length))
  const native = state.slice()
  const portable = state.slice()
  verifyBatches(input, native)
  verifyInScript(input, portable)
  if (native.some((value, i) => value !== portable[i]))
    assert.fail(`seed ${seed}: ${native} is not ${portable} for ${state} and ${input.toString('hex')}`)
  counts.inputs++
  if (native[1] === input.length) counts.whole++
  else if (native[1] !== 0) counts.partly++
}
