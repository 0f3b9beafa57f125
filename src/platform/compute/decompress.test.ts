import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { constants, gzipSync, zstdCompressSync } from 'node:zlib'
import { compressFrameSync } from 'lz4-napi'
import snappy from 'snappy'
import { TidelogError } from '../../base/errors.ts'
import { setMemoryLimit } from '../../base/memory-budget.ts'
import fc from '../../base/testing/fast-check.ts'
import { type Codec, codecs } from '../../io/compute.ts'
import { compress } from './compress.ts'
import { decompress } from './decompress.ts'

const mebibyte = 1024 * 1024

const compressors: Record<string, { codec: Codec; compress: (plain: Buffer<ArrayBuffer>) => Buffer }> = {
  none: { codec: 'none', compress: plain => plain },
  gzip: { codec: 'gzip', compress: plain => gzipSync(plain) },
  'bare snappy': { codec: 'snappy', compress: plain => snappy.compressSync(plain) },
  'xerial snappy': { codec: 'snappy', compress: plain => xerial(plain) },
  lz4: { codec: 'lz4', compress: plain => compressFrameSync(plain) },
  'lz4 with checksums': {
    codec: 'lz4',
    compress: plain => compressFrameSync(plain, { contentChecksum: true, blockChecksums: true }),
  },
  zstd: { codec: 'zstd', compress: plain => zstdCompressSync(plain) },
}

const xerial = (plain: Buffer) => compress('snappy', null, plain)

/** Bytes that compress in parts: repeats, noise, and long runs, so that every kind of token appears. */
const plainBytes = fc
  .array(fc.tuple(fc.uint8Array({ minLength: 1, maxLength: 40 }), fc.integer({ min: 1, max: 4000 })), { maxLength: 6 })
  .map(parts => Buffer.concat(parts.flatMap(([piece, repeats]) => Array<Uint8Array>(repeats).fill(piece))))

for (const [name, { codec, compress }] of Object.entries(compressors)) {
  describe(`decompress ${name}`, () => {
    it('returns the original bytes', () => {
      fc.assert(
        fc.property(plainBytes, plain => {
          assert.ok(decompress(codec, compress(plain), Math.max(plain.length, 1)).equals(plain))
        }),
        { numRuns: 40 },
      )
    })

    it('accepts output of exactly the size limit, and refuses one byte more', () => {
      const plain = Buffer.alloc(100_000, 'tide')
      assert.equal(decompress(codec, compress(plain), plain.length).length, plain.length)
      assert.throws(() => decompress(codec, compress(plain), plain.length - 1), { code: 'TOO_LARGE' })
    })

    if (codec !== 'none') {
      it('refuses a decompression bomb without allocating its full size', () => {
        const bomb = compress(Buffer.alloc(64 * mebibyte))
        const before = process.memoryUsage.rss()
        for (let i = 0; i < 20; i++) {
          assert.throws(() => decompress(codec, bomb, mebibyte), { code: 'TOO_LARGE' })
        }
        const grownBytes = process.memoryUsage.rss() - before
        assert.ok(grownBytes < 56 * mebibyte, `resident memory grew by ${grownBytes} bytes`)
      })

      it('given damaged input, fails with CORRUPT or TOO_LARGE or returns output within the size limit', () => {
        const whole = compress(Buffer.from('a tide of records, a tide of records; '.repeat(200)))
        fc.assert(
          fc.property(
            fc.integer({ min: 0, max: whole.length }),
            fc.array(fc.tuple(fc.nat(whole.length - 1), fc.integer({ min: 0, max: 255 })), { maxLength: 4 }),
            (length, changes) => {
              const damaged = Buffer.from(whole.subarray(0, length))
              for (const [at, byte] of changes) if (at < damaged.length) damaged[at] = byte
              assertAnswered(codec, damaged)
            },
          ),
          { numRuns: 400 },
        )
      })
    }
  })
}

describe('decompress, like Kafka’s consumers,', () => {
  const halves = [Buffer.from('a tide '.repeat(3000)), Buffer.from('of records'.repeat(5000))] as const
  const skippable = Buffer.from([0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 1, 2, 3])
  const zstd = halves.map(half => zstdCompressSync(half, { params: { [constants.ZSTD_c_checksumFlag]: 1 } }))
  const cases: readonly (readonly [string, Codec, readonly Buffer[]])[] = [
    ['gzip members', 'gzip', halves.map(half => gzipSync(half))],
    ['zstd frames', 'zstd', zstd],
    ['zstd frames between skippable frames', 'zstd', [skippable, ...zstd, skippable]],
    ['zstd frames that begin with an empty one', 'zstd', [zstdCompressSync(Buffer.alloc(0)), ...zstd]],
    ["snappy streams in Java's framing", 'snappy', halves.map(xerial)],
  ]
  for (const [what, codec, parts] of cases) {
    it(`reads concatenated ${what}`, () => {
      const plain = Buffer.concat(halves)
      assert.ok(decompress(codec, Buffer.concat(parts), plain.length).equals(plain))
      assert.throws(() => decompress(codec, Buffer.concat(parts), plain.length - 1), { code: 'TOO_LARGE' })
    })
  }

  it('refuses trailing bytes that are not a zstd frame', () => {
    assert.throws(() => decompress('zstd', Buffer.concat([...zstd, Buffer.alloc(9)]), mebibyte), { code: 'CORRUPT' })
  })
})

describe('decompressing hostile input', () => {
  it('given random bytes, fails with CORRUPT or TOO_LARGE or returns output within the size limit', () => {
    fc.assert(
      fc.property(fc.constantFrom(...codecs), fc.uint8Array({ maxLength: 200 }), (codec, noise) => {
        assertAnswered(codec, Buffer.from(noise))
      }),
      { numRuns: 500 },
    )
  })

  it('refuses a tiny snappy block that declares an uncompressed size of 4 GiB', () => {
    const block = Buffer.from([0xff, 0xff, 0xff, 0xff, 0x0f, 0x00])
    assert.throws(() => decompress('snappy', block, mebibyte), { code: 'TOO_LARGE' })
  })

  for (const length of [-1, 0, 0x7fff_ffff]) {
    it(`refuses a block in Java's snappy framing that declares a length of ${length} bytes`, () => {
      const frame = Buffer.concat([xerial(Buffer.alloc(0)), Buffer.alloc(24)])
      frame.writeInt32BE(length, 16)
      assert.throws(() => decompress('snappy', frame, mebibyte), { code: 'CORRUPT' })
    })
  }

  it("applies the size limit to the sum of all blocks in Java's snappy framing", () => {
    const frame = xerial(Buffer.alloc(3 * 32_768))
    assert.throws(() => decompress('snappy', frame, 2 * 32_768), { code: 'TOO_LARGE' })
  })

  it('refuses an lz4 frame that declares more than the size limit', () => {
    const frame = Buffer.alloc(19)
    frame.writeUInt32LE(0x184d2204)
    frame[4] = 0x68
    frame[5] = 0x40
    frame.writeUInt32LE(0x7fff_ffff, 6)
    assert.throws(() => decompress('lz4', frame, mebibyte), { code: 'TOO_LARGE' })
  })

  it('reads only the first of two lz4 frames, so the second cannot bypass the size limit', () => {
    const first = compressFrameSync(Buffer.from('first'))
    const second = compressFrameSync(Buffer.alloc(8 * mebibyte))
    assert.equal(decompress('lz4', Buffer.concat([first, second]), 100).toString(), 'first')
  })
})

function assertAnswered(codec: Codec, input: Buffer): void {
  try {
    assert.ok(decompress(codec, input, mebibyte).length <= mebibyte)
  } catch (error) {
    assert.ok(error instanceof TidelogError, `${codec} threw ${error}`)
    assert.ok(error.code === 'CORRUPT' || error.code === 'TOO_LARGE', error.code)
  }
}

describe('decompression under a memory limit of 256 MiB', () => {
  for (const [name, { codec, compress }] of Object.entries(compressors).slice(1))
    it(`takes 16 MiB of ${name}, and blames the limit for more`, t => {
      setMemoryLimit(256 * mebibyte)
      t.after(() => setMemoryLimit(0))
      assert.equal(decompress(codec, compress(Buffer.alloc(16 * mebibyte)), 64 * mebibyte).length, 16 * mebibyte)
      const larger = compress(Buffer.alloc(16 * mebibyte + 1))
      assert.throws(() => decompress(codec, larger, 64 * mebibyte), { code: 'NO_MEMORY', message: /16 MiB/ })
      assert.throws(() => decompress(codec, larger, mebibyte), { code: 'TOO_LARGE' })
    })

  it('accepts the same zstd windows as without a limit', t => {
    setMemoryLimit(256 * mebibyte)
    t.after(() => setMemoryLimit(0))
    // A frame with a window of 128 MiB, and one raw block of one byte.
    const frame = Buffer.from('28b52ffd008809000078', 'hex')
    assert.equal(decompress('zstd', frame, 64 * mebibyte).toString(), 'x')
  })
})
