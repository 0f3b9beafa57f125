import assert from 'node:assert/strict'
import { test } from 'node:test'
import { gunzipSync, gzipSync, zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { TidelogError } from '../../base/errors.ts'
import { flattenRope, ropeOf, sliceRope } from '../../base/rope.ts'
import { inlineCompute } from '../../broker/testing/inline-compute.ts'
import { brokerConfigs, topicSettings } from '../../config/configs.ts'
import type { Codec, Compute } from '../../io/compute.ts'
import { type BatchOptions, buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import { batchCrcMatches, batchHeaderBytes, codecOfBatch, readBatchHeader } from '../../wire/record-batch.ts'
import { timesOfRecords } from '../../wire/record-times.ts'
import { readRecords } from '../../wire/records.ts'
import type { Batch } from '../api/storage.ts'
import {
  canValidateInline,
  needsValidation,
  type ValidationResult,
  validateRecords,
  validateRecordsInline,
} from './record-validation.ts'

const now = Date.UTC(2026, 0, 1)
const configs = brokerConfigs()
const settings = (given: Record<string, string>) => topicSettings(configs, new Map(Object.entries(given)))

const packers = { gzip: gzipSync, zstd: zstdCompressSync } as const
type Packed = keyof typeof packers

/** In place; what it packs says with which level. */
const compute: Compute & { levels: (number | null)[] } = {
  ...inlineCompute,
  levels: [],
  async decompress(codec, bytes, bytesMax) {
    const unpack = codec === 'gzip' ? gunzipSync : zstdDecompressSync
    let unpacked: Buffer
    try {
      unpacked = unpack(flattenRope(bytes))
    } catch (error) {
      throw new TidelogError('CORRUPT', 'it does not unfold', error)
    }
    if (unpacked.length > bytesMax) throw new TidelogError('TOO_LARGE', 'it unfolds to too much')
    return unpacked
  },
  async timesOf(codec, bytes, stated, bytesMax) {
    return timesOfRecords(stated, ropeOf(await this.decompress(codec, bytes, bytesMax)), 0)
  },
  async compress(codec, level, bytes) {
    this.levels.push(level)
    return packers[codec as Packed](flattenRope(bytes))
  },
}

function batchOf(records: readonly RecordDraft[], options: BatchOptions = {}): Batch {
  const bytes = buildBatch(records, { baseTimestamp: now, ...options })
  // In pieces, as from a socket.
  return { header: readBatchHeader(bytes), bytes: ropeOf(bytes.subarray(0, 30), bytes.subarray(30)) }
}

const packedAs = (codec: Packed) => ({ compression: { codec, compress: packers[codec] } })
const three: readonly RecordDraft[] = ['a', 'b', 'c'].map(key => ({ key, value: `the value of ${key}`.repeat(20) }))

const done = (checked: ValidationResult): Batch => {
  assert.equal(checked.error, 'NONE')
  return (checked as { batch: Batch }).batch
}
const errorsOf = (checked: ValidationResult) =>
  checked.error === 'NONE' ? [] : [checked.error, ...(checked.recordErrors ?? []).map(({ batchIndex }) => batchIndex)]

test('batches need record validation only if the topic is compacted or requires another codec', () => {
  const plain = batchOf(three).header
  const gzipped = batchOf(three, packedAs('gzip')).header
  const asks = (given: Record<string, string>) =>
    [plain, gzipped].map(header => needsValidation(settings(given), header, now))
  assert.deepEqual(asks({}), [false, false])
  assert.deepEqual(asks({ 'cleanup.policy': 'compact' }), [true, true])
  assert.deepEqual(asks({ 'compression.type': 'gzip' }), [true, false])
  assert.deepEqual(asks({ 'compression.type': 'uncompressed' }), [false, true])
  const isQuick = (given: Record<string, string>) =>
    [plain, gzipped].map(header => canValidateInline(settings(given), header))
  assert.deepEqual(isQuick({ 'cleanup.policy': 'compact' }), [true, false])
  assert.deepEqual(isQuick({ 'cleanup.policy': 'compact', 'compression.type': 'gzip' }), [false, false])
})

for (const [from, to] of [
  ['none', 'gzip'],
  ['none', 'zstd'],
  ['gzip', 'zstd'],
  ['gzip', 'none'],
  ['zstd', 'gzip'],
] as const satisfies readonly (readonly [Codec, Codec])[]) {
  test(`a batch with codec ${from} is stored with ${to}, and keeps its records and header fields`, async () => {
    const before = batchOf(three, {
      ...(from === 'none' ? {} : packedAs(from)),
      producerId: 7,
      producerEpoch: 3,
      baseSequence: 11,
      maxTimestamp: now,
    })
    const frozen = Buffer.from(flattenRope(before.bytes))
    const type = to === 'none' ? 'uncompressed' : to
    const { header, bytes } = done(await validateRecords(before, settings({ 'compression.type': type }), now, compute))
    assert.ok(flattenRope(before.bytes).equals(frozen), 'what came is not changed')
    assert.ok(batchCrcMatches(bytes, header))
    assert.deepEqual([codecOfBatch(header), header.bytes], [to, bytes.length])
    const { bytes: _, crc: __, attributes: ___, ...rest } = header
    const { bytes: _b, crc: __b, attributes: ___b, ...restBefore } = before.header
    assert.deepEqual(rest, restBefore)
    const body = flattenRope(sliceRope(bytes, batchHeaderBytes, bytes.length))
    const plain = to === 'none' ? body : await compute.decompress(to, ropeOf(body), 1 << 20)
    const records = readRecords(header, ropeOf(plain))
    assert.deepEqual(
      records.map(({ key, value }) => [key?.toString(), value?.toString()]),
      three.map(({ key, value }) => [key, value]),
    )
  })
}

test("recompression uses the topic's level, and takes the highest timestamp from the records", async () => {
  compute.levels = []
  const levels = { 'compression.gzip.level': '9', 'compression.zstd.level': '-7' }
  const records = [5, 30, 20].map(ms => ({ key: 'k', timestampMs: now + ms }))
  const batch = batchOf(records, { maxTimestamp: now + 20 })
  for (const type of ['gzip', 'zstd']) {
    const { header } = done(
      await validateRecords(batch, settings({ ...levels, 'compression.type': type }), now, compute),
    )
    assert.equal(header.maxTimestamp, now + 30)
  }
  assert.deepEqual(compute.levels, [9, -7])
})

test('a compacted topic refuses a batch with records without a key, and lists those records', async () => {
  const compacted = settings({ 'cleanup.policy': 'compact' })
  const records = [{ key: 'a' }, { key: null, value: 'v' }, { key: '' }, { value: 'w' }]
  assert.deepEqual(errorsOf(validateRecordsInline(batchOf(records), compacted, now)), ['INVALID_RECORD', 1, 3])
  const gzipped = batchOf(records, packedAs('gzip'))
  assert.deepEqual(errorsOf(await validateRecords(gzipped, compacted, now, compute)), ['INVALID_RECORD', 1, 3])
  const good = batchOf(three, packedAs('gzip'))
  assert.equal(done(await validateRecords(good, compacted, now, compute)), good, 'as it came')
  assert.equal(validateRecordsInline(batchOf(records), settings({ 'compression.type': 'gzip' }), now).error, 'NONE')
  const many = batchOf(Array.from({ length: 500 }, () => ({ value: 'v' })))
  assert.equal(errorsOf(validateRecordsInline(many, compacted, now)).length, 101)
})

test('record validation also checks the timestamp of each record', () => {
  const records = [0, 7_200_000, -1000].map(ms => ({ key: 'k', timestampMs: now + ms }))
  const rules = { 'cleanup.policy': 'compact', 'message.timestamp.before.max.ms': '500' }
  const batch = batchOf(records, { maxTimestamp: now })
  assert.deepEqual(errorsOf(validateRecordsInline(batch, settings(rules), now)), ['INVALID_TIMESTAMP', 1, 2])
  const stamped = settings({ ...rules, 'message.timestamp.type': 'LogAppendTime' })
  assert.equal(validateRecordsInline(batch, stamped, now).error, 'NONE')
  const timeless = batchOf([{ key: 'k', timestampMs: -1 }], { baseTimestamp: -1 })
  assert.equal(validateRecordsInline(timeless, settings(rules), now).error, 'NONE')
})

test('a malformed batch, or one that is too large when decompressed, gets a non-retriable error', async () => {
  const gzip = settings({ 'compression.type': 'gzip' })
  const outcome = async (batch: Batch, rules = gzip) => errorsOf(await validateRecords(batch, rules, now, compute))
  const garbage = { codec: 'zstd', compress: () => Buffer.from('what is this') } as const
  assert.deepEqual(await outcome(batchOf(three, { compression: garbage })), ['INVALID_RECORD'])
  const noRecords = { codec: 'zstd', compress: () => zstdCompressSync(Buffer.from('what is this')) } as const
  assert.deepEqual(await outcome(batchOf(three, { compression: noRecords })), ['INVALID_RECORD'])
  assert.deepEqual(await outcome(batchOf(three, { ...packedAs('zstd'), recordCount: 2 })), ['INVALID_RECORD'])
  assert.deepEqual(await outcome(batchOf(three, { ...packedAs('zstd'), recordCount: 4 })), ['INVALID_RECORD'])
  const gap = [{ key: 'a' }, { key: 'b', offsetDelta: 2 }]
  assert.deepEqual(await outcome(batchOf(gap, packedAs('zstd'))), ['INVALID_RECORD'])
  const bomb = batchOf([{ key: 'a', value: Buffer.alloc(65 << 20) }], packedAs('zstd'))
  assert.ok(bomb.bytes.length < 100_000)
  assert.deepEqual(await outcome(bomb), ['MESSAGE_TOO_LARGE'])
})

test('size limits apply to the batch as it is stored, after recompression', async () => {
  const uncompressed = { 'compression.type': 'uncompressed', 'max.message.bytes': '1000' }
  const batch = batchOf([{ key: 'a', value: 'v'.repeat(2000) }], packedAs('gzip'))
  assert.ok(batch.bytes.length < 1000)
  const outcome = async (given: Record<string, string>) =>
    errorsOf(await validateRecords(batch, settings(given), now, compute))
  assert.deepEqual(await outcome(uncompressed), ['MESSAGE_TOO_LARGE'])
  assert.deepEqual(await outcome({ ...uncompressed, 'max.message.bytes': '3000' }), [])
  const long = batchOf([{ key: 'a', value: Buffer.alloc(2 << 20) }], packedAs('gzip'))
  const short = { ...uncompressed, 'max.message.bytes': `${4 << 20}`, 'segment.bytes': `${1 << 20}` }
  assert.deepEqual(errorsOf(await validateRecords(long, settings(short), now, compute)), ['RECORD_LIST_TOO_LARGE'])
})

test('an overload or shutdown during validation gives the producer a retriable error', async () => {
  const failing = (error: Error): Compute => ({ ...compute, decompress: () => Promise.reject(error) })
  const batch = batchOf(three, packedAs('gzip'))
  const zstd = settings({ 'compression.type': 'zstd' })
  for (const code of ['OVERLOADED', 'CLOSED'] as const) {
    const checked = await validateRecords(batch, zstd, now, failing(new TidelogError(code, 'busy')))
    assert.equal(checked.error, 'KAFKA_STORAGE_ERROR')
  }
  await assert.rejects(validateRecords(batch, zstd, now, failing(new Error('a fault of the program'))))
})

test('max.decompressed.message.bytes limits each record of a compressed batch, but raises no other limit', async () => {
  const limited = settings({ 'max.decompressed.message.bytes': '1000' })
  const records = [...three, ...three, { value: 'x'.repeat(1000) }]
  assert.equal(needsValidation(limited, batchOf(records).header, now), false)
  const packed = batchOf(records, packedAs('gzip'))
  assert.equal(needsValidation(limited, packed.header, now), true)
  assert.deepEqual(errorsOf(await validateRecords(packed, limited, now, compute)), ['INVALID_RECORD', 6])
  const generous = settings({ 'max.decompressed.message.bytes': String(1 << 30) })
  const huge = batchOf([{ value: Buffer.alloc(65 << 20) }], packedAs('zstd'))
  assert.deepEqual(errorsOf(await validateRecords(huge, generous, now, compute)), ['MESSAGE_TOO_LARGE'])
})
