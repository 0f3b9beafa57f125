/** What the first bytes of compressed records tell, held against what Apache Kafka 4.3.1 takes and refuses. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { constants, gzipSync, zstdCompressSync } from 'node:zlib'
import { compressFrameSync } from 'lz4-napi'
import snappy from 'snappy'
import { compress } from '../platform/compute/compress.ts'
import { codecStartBytes, whyUnreadable } from './codec-start.ts'

const plain = Buffer.from('some records, and some more records, and more of them'.repeat(20))
const verdict = (codec: Parameters<typeof whyUnreadable>[0], bytes: Buffer) =>
  whyUnreadable(codec, bytes.subarray(0, codecStartBytes))
const changed = (bytes: Buffer, at: number, change: (byte: number) => number) => {
  const copy = Buffer.from(bytes)
  copy[at] = change(copy[at] as number)
  return copy
}
const skippable = Buffer.from([0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 1, 2, 3])

describe('the check of a compressed batch’s first bytes accepts', () => {
  const lz4 = compressFrameSync(plain)
  const unsized = zstdCompressSync(plain, { params: { [constants.ZSTD_c_contentSizeFlag]: 0 } })
  const xerial = compress('snappy', null, plain)
  const cases: readonly (readonly [string, Parameters<typeof verdict>[0], Buffer])[] = [
    ['gzip', 'gzip', gzipSync(plain)],
    ['gzip with unknown flags', 'gzip', changed(gzipSync(plain), 3, () => 0xe0)],
    ['lz4', 'lz4', lz4],
    ['lz4 with checksums', 'lz4', compressFrameSync(plain, { contentChecksum: true, blockChecksums: true })],
    ['lz4 with a content size', 'lz4', Buffer.from('04224d1868401098020000000000141c010000', 'hex')],
    ['zstd', 'zstd', zstdCompressSync(plain)],
    ['zstd after a skippable frame', 'zstd', Buffer.concat([skippable, zstdCompressSync(plain)])],
    ['zstd with a window of 128 MiB', 'zstd', changed(unsized, 5, () => 17 << 3)],
    ['a legacy zstd frame', 'zstd', changed(unsized, 0, () => 0x27)],
    ['a bare block of snappy', 'snappy', snappy.compressSync(plain) as Buffer],
    ["snappy in the framing of Java's library", 'snappy', xerial],
    ["snappy in another version of Java's framing", 'snappy', changed(xerial, 11, () => 2)],
  ]
  for (const [what, codec, bytes] of cases) test(what, () => assert.equal(verdict(codec, bytes), null))
})

describe('the check of a compressed batch’s first bytes refuses', () => {
  const linked = Buffer.from('04224d1848401098020000000000521c010000', 'hex')
  const cases: readonly (readonly [string, Parameters<typeof verdict>[0], Buffer, RegExp])[] = [
    ['empty input', 'gzip', Buffer.alloc(0), /not a gzip/],
    ['zlib without the header of gzip', 'gzip', Buffer.from([0x78, 0x9c, 3, 4]), /not a gzip/],
    ['gzip with an unknown compression method', 'gzip', changed(gzipSync(plain), 2, () => 9), /not a gzip/],
    [
      "lz4 with linked blocks, the default of Python's library",
      'lz4',
      linked,
      /depend on each other.*block_linked=False/,
    ],
    ['lz4 of another version', 'lz4', changed(compressFrameSync(plain), 4, flags => flags ^ 0xc0), /version 2/],
    ['lz4 with a dictionary', 'lz4', changed(compressFrameSync(plain), 4, flags => flags | 1), /dictionary/],
    ['lz4 with an invalid block size', 'lz4', changed(compressFrameSync(plain), 5, () => 0x30), /descriptor/],
    ['lz4 with a wrong checksum', 'lz4', changed(compressFrameSync(plain), 6, byte => byte ^ 1), /checksum/],
    ["lz4's legacy frames", 'lz4', changed(compressFrameSync(plain), 0, () => 2), /magic/],
    ['lz4 after a skippable frame', 'lz4', Buffer.concat([skippable, compressFrameSync(plain)]), /magic/],
    ['garbage labelled as zstd', 'zstd', Buffer.alloc(20, 7), /not a Zstandard frame/],
    ['zstd with a reserved bit', 'zstd', changed(zstdCompressSync(plain), 4, byte => byte | 8), /header/],
    ["snappy's stream format", 'snappy', Buffer.from('ff060000734e61507059010a0000', 'hex'), /stream format/],
  ]
  for (const [what, codec, bytes, why] of cases) {
    test(what, () => assert.match(verdict(codec, bytes) ?? 'taken', why))
  }

  test('zstd with a larger window than Java clients support', () => {
    const unsized = zstdCompressSync(plain, { params: { [constants.ZSTD_c_contentSizeFlag]: 0 } })
    assert.match(
      verdict(
        'zstd',
        changed(unsized, 5, () => (17 << 3) | 1),
      ) ?? 'taken',
      /144 MiB; Java clients have 128/,
    )
  })
})
