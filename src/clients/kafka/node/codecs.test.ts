import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { describe, it } from 'node:test'
import { compressFrameSync } from 'lz4-napi'
import snappy from 'snappy'
import { TidelogError } from '../../../base/errors.ts'
import fc from '../../../base/testing/fast-check.ts'
import { xxHash32 } from '../../../base/xxhash32.ts'
import { type Codec, codecs } from '../../../io/compute.ts'
import { messageCodecs as native } from '../../../platform/compute/message-codecs.ts'
import { whyUnreadable } from '../../../wire/codec-start.ts'
import { portableCodecs as portable } from './codecs.ts'

const mebibyte = 1024 * 1024

/** Bytes that do not compress. */
function noise(seed: number, length: number): Buffer {
  const bytes = Buffer.alloc(length)
  for (let at = 0, state = seed; at < length; at++) {
    state = Math.imul(state, 1664525) + 1013904223
    bytes[at] = state >>> 24
  }
  return bytes
}

/** Pieces of noise that repeat, so that literals and matches have every length and distance. */
const plainBytes = (pieceBytesMax: number, repeatsMax: number) =>
  fc
    .array(fc.tuple(fc.nat(3), fc.nat(pieceBytesMax), fc.integer({ min: 1, max: repeatsMax })), { maxLength: 8 })
    .map(parts => Buffer.concat(parts.flatMap(([seed, length, repeats]) => Array(repeats).fill(noise(seed, length)))))

const anyBytes = fc.oneof(plainBytes(20, 4), plainBytes(300, 2), plainBytes(20, 4000), plainBytes(70_000, 2))

const writers: Record<string, readonly [Codec, (plain: Buffer) => Buffer]> = {
  gzip: ['gzip', plain => native.compress('gzip', null, plain)],
  zstd: ['zstd', plain => native.compress('zstd', null, plain)],
  'bare snappy': ['snappy', plain => snappy.compressSync(plain)],
  'xerial snappy': ['snappy', plain => native.compress('snappy', null, plain)],
  lz4: ['lz4', plain => compressFrameSync(plain)],
  'lz4 with block checksums': ['lz4', plain => compressFrameSync(plain, { blockChecksums: true })],
  'lz4 with a content checksum': ['lz4', plain => compressFrameSync(plain, { contentChecksum: true })],
}

/** The output, or null if the decoder refuses the input. */
function outputOf(decoder: typeof portable, codec: Codec, input: Buffer): Buffer | null {
  try {
    return decoder.decompress(codec, input, mebibyte)
  } catch (error) {
    if (error instanceof TidelogError && ['CORRUPT', 'TOO_LARGE'].includes(error.code)) return null
    throw error
  }
}

describe('the portable codecs', () => {
  for (const codec of codecs) {
    it(`write ${codec} that the native codec reads, in a form that Java reads`, () => {
      const isReadable = (plain: Buffer) => {
        const packed = portable.compress(codec, null, plain)
        assert.equal(whyUnreadable(codec, packed), null)
        return native.decompress(codec, packed, plain.length).equals(plain)
      }
      fc.assert(fc.property(anyBytes, isReadable), { numRuns: 200 })
    })

    it(`compress JSON with ${codec} to at most a tenth more than the native codec`, () => {
      const orders = Array.from({ length: 5000 }, (_, id) => ({
        id,
        customer: `c${(id * id) % 977}`,
        paid: id % 3 > 0,
      }))
      const plain = Buffer.from(JSON.stringify(orders))
      const ratio = portable.compress(codec, null, plain).length / native.compress(codec, null, plain).length
      assert.ok(ratio <= 1.1, `${ratio}`)
    })
  }

  for (const [name, [codec, write]] of Object.entries(writers)) {
    it(`read ${name} up to exactly the size limit`, () => {
      const check = (plain: Buffer) => {
        const packed = write(plain)
        assert.ok(portable.decompress(codec, packed, plain.length).equals(plain))
        if (plain.length > 0)
          assert.throws(() => portable.decompress(codec, packed, plain.length - 1), { code: 'TOO_LARGE' })
      }
      fc.assert(fc.property(anyBytes, check))
    })

    if (codec === 'snappy' || codec === 'lz4')
      it(`accept damaged ${name} only if the native codec reads the same bytes from it`, () => {
        const changes = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 3 })
        const cuts = fc.oneof(fc.constant(0), fc.nat(30))
        fc.assert(
          fc.property(plainBytes(70, 6), changes, cuts, (plain, changed, cut) => {
            const whole = write(plain)
            const damaged = whole.subarray(0, Math.max(whole.length - cut, 1))
            for (const [at, byte] of changed) damaged[at % damaged.length] = byte
            const output = outputOf(portable, codec, damaged)
            if (output !== null) assert.deepEqual(output, outputOf(native, codec, damaged))
          }),
          { numRuns: 2000 },
        )
      })
  }

  it('read snappy’s longest forms of a literal and a match, which the native codec does not write', () => {
    const block = Buffer.from([5, 63 << 2, 1, 0, 0, 0, 0x61, 0x62, (2 << 2) | 3, 2, 0, 0, 0])
    assert.equal(portable.decompress('snappy', block, 5).toString(), 'ababa')
  })

  it('follow an lz4 match into an earlier block only if the header allows it, and check the header’s size', () => {
    const blocks = Buffer.from('0400008074696465' + '05000000000400102e' + '00000000', 'hex')
    const frame = (...descriptor: number[]) =>
      Buffer.from([0x04, 0x22, 0x4d, 0x18, ...descriptor, xxHash32(Buffer.from(descriptor)) >>> 8, ...blocks])
    const sized = (size: number) => frame(0x48, 0x40, size, 0, 0, 0, 0, 0, 0, 0)
    assert.equal(portable.decompress('lz4', sized(9), 100).toString(), 'tidetide.')
    assert.throws(() => portable.decompress('lz4', sized(8), 100), { code: 'CORRUPT', message: /wrong size/ })
    assert.throws(() => portable.decompress('lz4', frame(0x60, 0x40), 100), { code: 'CORRUPT', message: /a match/ })
  })

  it('load in a runtime without zstd, and refuse only that codec', () => {
    const program = `
      const zlib = require('node:zlib')
      delete zlib.zstdCompressSync, delete zlib.zstdDecompressSync
      const { portableCodecs: { compress, decompress } } = require(${JSON.stringify(`${import.meta.dirname}/codecs.ts`)})
      console.log(String(decompress('gzip', compress('gzip', null, Buffer.from('tide')), 4)))
      try { decompress('zstd', Buffer.alloc(9), 9) } catch (error) { console.log(error.code, error.message) }`
    const output = execFileSync(process.execPath, ['-e', program], { encoding: 'utf8' })
    assert.match(output, /^tide\nREFUSED .*has no zstd.*upgrade/)
  })
})
