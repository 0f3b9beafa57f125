import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { LeaderEpoch, Offset } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import fc from '../../base/testing/fast-check.ts'
import type { AbortedTransaction, FilePiece, LastOfProducer, SealedFile } from '../../io/compaction.ts'
import type { Codec } from '../../io/compute.ts'
import { compress } from '../../platform/compute/compress.ts'
import { decompress } from '../../platform/compute/decompress.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { type BatchHeader, batchCrcMatches, readBatchHeader } from '../../wire/record-batch.ts'
import { readRecords } from '../../wire/records.ts'
import { endOf } from '../segments/scan.ts'
import { decompressRecords } from './clean-batch.ts'
import { CompactionRound, SegmentFileVerifier } from './round-work.ts'
import { isControl } from './transactions.ts'

const epoch = 3 as LeaderEpoch

interface WholeBatch {
  readonly header: BatchHeader
  readonly bytes: Buffer
}

interface Entry {
  readonly key: string | null
  readonly value: string | null
}

interface Draft {
  readonly entries: readonly Entry[]
  readonly codec?: Codec
  readonly producerId?: number
  /** The batch is a marker. */
  readonly marker?: 'abort' | 'commit'
}

function batchOf(draft: Draft, baseOffset: number): WholeBatch {
  const { entries, codec = 'none', producerId, marker } = draft
  const key = marker === undefined ? null : Buffer.from([0, 0, 0, marker === 'commit' ? 1 : 0])
  const records = key === null ? entries : [{ key, value: Buffer.alloc(6) }]
  const bytes = buildBatch(
    records.map((record, i) => ({ ...record, timestampMs: 1_000_000 + baseOffset + i })),
    {
      baseOffset,
      leaderEpoch: epoch,
      ...(producerId === undefined ? {} : { producerId, producerEpoch: 0, baseSequence: 0, transactional: true }),
      ...(marker === undefined ? {} : { control: true }),
      ...(codec === 'none'
        ? {}
        : { compression: { codec, compress: (plain: Buffer) => compress(codec, null, plain) } }),
    },
  )
  return { header: readBatchHeader(bytes), bytes }
}

function logOf(drafts: readonly Draft[]): WholeBatch[] {
  let next = 0
  return drafts.map(draft => {
    const batch = batchOf(draft, next)
    next = endOf(batch.header)
    return batch
  })
}

/** Files of so many batches. */
function segmentsOf(batches: readonly WholeBatch[], size: number): { file: SealedFile; bytes: Buffer }[] {
  const files: { file: SealedFile; bytes: Buffer }[] = []
  for (let from = 0; from < batches.length; from += size) {
    const some = batches.slice(from, from + size)
    const bytes = Buffer.concat(some.map(batch => batch.bytes))
    const base = some[0]!.header.baseOffset
    const end = endOf(some.at(-1)!.header)
    files.push({ file: { path: `${base}`, base, end, leaderEpoch: epoch, bytes: bytes.length }, bytes })
  }
  return files
}

/** As they are read: the memory of a piece is used again behind it. */
function* piecesOf({ file, bytes }: ReturnType<typeof segmentsOf>[number], size: number): Generator<FilePiece> {
  const memory = Buffer.alloc(size)
  for (let position = 0; position < bytes.length; position += size) {
    const count = bytes.copy(memory, 0, position)
    yield { file, position, bytes: memory.subarray(0, count) }
    memory.fill(0xaa)
  }
}

function batchesIn(bytes: Buffer): WholeBatch[] {
  const batches: WholeBatch[] = []
  for (let at = 0; at < bytes.length; ) {
    const header = readBatchHeader(bytes, at)
    batches.push({ header, bytes: bytes.subarray(at, at + header.bytes) })
    at += header.bytes
  }
  return batches
}

interface Round {
  readonly nowMs?: number
  readonly deleteRetentionMs?: number
  readonly from?: number
  readonly keysMax?: number
  readonly aborted?: readonly AbortedTransaction[]
  readonly producers?: readonly LastOfProducer[]
  /** That are read at once. */
  readonly pieceBytes?: number
}

const deleteRetentionMs = 100

/** One round over all; the batches that it leaves, and how far it got. */
function compact(batches: readonly WholeBatch[], round: Round = {}, segmentSize = 3) {
  const { nowMs = 0, from = 0, keysMax = 1000, aborted = [], pieceBytes = 1 << 16 } = round
  const files = segmentsOf(batches, segmentSize)
  const work = new CompactionRound(
    {
      records: keysMax,
      mapBytesMax: (keysMax / 0.9 + 1) * 16,
      secret: Buffer.alloc(8, 7),
      dirtyFrom: from as Offset,
      nowMs,
      deleteRetentionMs: round.deleteRetentionMs ?? deleteRetentionMs,
      aborted,
      abortedInDirty: aborted,
      producers: round.producers ?? [],
    },
    { compress, decompress },
  )
  const end = endOf(batches.at(-1)!.header)
  let mappedEnd = end
  mapping: for (const file of files) {
    for (const piece of piecesOf(file, pieceBytes)) {
      const full = work.noteKeys(piece)
      if (full === null) continue
      mappedEnd = full
      break mapping
    }
  }
  work.startCleaning(mappedEnd)
  const base = batches[0]!.header.baseOffset
  work.startSegment({ id: 9, base, end, leaderEpoch: epoch, indexIntervalBytes: 4096 })
  const written: Uint8Array[] = []
  /** As late as may be: when the next stretch has come. */
  let writing: Uint8Array = Buffer.alloc(0)
  const memories = new Set<ArrayBufferLike>()
  const write = (next: Uint8Array) => {
    written.push(Buffer.from(writing))
    memories.add(next.buffer)
    writing = next
  }
  for (const file of files) {
    for (const piece of piecesOf(file, pieceBytes)) {
      const next = work.clean(piece)
      if (next.length > 0) write(next)
    }
  }
  const inherited = { producers: [], producersAtBase: null, knowsProducers: true, timesSettled: true }
  const { rest, gone, bytes } = work.endSegment({ ...inherited, cleanedTo: mappedEnd })
  write(rest)
  const all = Buffer.concat([...written, rest])
  assert.equal(all.length, bytes)
  return { left: batchesIn(all), mappedEnd, gone, written, memories }
}

function recordsOf(batches: readonly WholeBatch[]) {
  const found: { offset: number; timestampMs: number; key: string | null; value: string | null }[] = []
  for (const batch of batches) {
    if (isControl(batch.header) || batch.header.recordCount === 0) continue
    const records = readRecords(batch.header, ropeOf(plainOf(batch)))
    for (const { offset, timestampMs, key, value } of records)
      found.push({ offset, timestampMs, key: key?.toString() ?? null, value: value?.toString() ?? null })
  }
  return found
}

function plainOf({ header, bytes }: WholeBatch): Buffer {
  const records = decompressRecords(header, bytes, 0, { compress, decompress })
  assert.ok(records !== null)
  return records.bytes.subarray(records.from, records.to)
}

/** What must hold of every batch that is written: checksums, and no gap. */
function assertSound(before: readonly WholeBatch[], left: readonly WholeBatch[]) {
  let next = before[0]?.header.baseOffset ?? 0
  for (const { header, bytes } of left) {
    assert.equal(header.baseOffset, next)
    assert.ok(batchCrcMatches(ropeOf(bytes), header))
    assert.equal(bytes.length, header.bytes)
    assert.equal(header.leaderEpoch, epoch)
    next = endOf(header)
  }
  assert.equal(next, endOf(before.at(-1)!.header))
}

const entry = fc.record({
  key: fc.constantFrom('a', 'b', 'c', 'd', 'a longer key', ''),
  value: fc.option(fc.string({ maxLength: 5 }), { freq: 3 }),
})
const draft = fc.record({
  entries: fc.array(entry, { minLength: 1, maxLength: 4 }),
  codec: fc.constantFrom<Codec>('none', 'gzip', 'lz4'),
})

test('compaction keeps the newest record of each key, and a tombstone for delete.retention.ms', () => {
  const property = fc.property(
    fc.array(draft, { minLength: 1, maxLength: 12 }),
    fc.integer({ min: 1, max: 4 }),
    fc.integer({ min: 1, max: 300 }),
    (drafts, segmentSize, pieceBytes) => {
      const before = logOf(drafts)
      const all = recordsOf(before)
      const newest = all.filter(({ key }, i) => !all.some((later, j) => j > i && later.key === key))
      const first = compact(before, { nowMs: 0, pieceBytes }, segmentSize)
      assertSound(before, first.left)
      assert.deepEqual(recordsOf(first.left), newest)
      const early = compact(first.left, { nowMs: deleteRetentionMs - 1, pieceBytes }, segmentSize)
      assert.deepEqual(recordsOf(early.left), newest)
      const late = compact(early.left, { nowMs: deleteRetentionMs }, segmentSize)
      assertSound(before, late.left)
      const values = newest.filter(({ value }) => value !== null)
      assert.deepEqual(recordsOf(late.left), values)
    },
  )
  fc.assert(property, { numRuns: 150, seed: 1 })
})

test('with little memory, compaction reaches the same result in several rounds', () => {
  const property = fc.property(
    fc.array(draft, { minLength: 1, maxLength: 12 }),
    fc.integer({ min: 1, max: 4 }),
    (drafts, keysMax) => {
      const before = logOf(drafts)
      const end = endOf(before.at(-1)!.header)
      let left: readonly WholeBatch[] = before
      let from = 0
      for (let round = 0; from < end; round++) {
        assert.ok(round < 100)
        const done = compact(left, { from, keysMax })
        assert.ok(done.mappedEnd > from)
        assertSound(before, done.left)
        left = done.left
        from = done.mappedEnd
      }
      assert.deepEqual(recordsOf(left), recordsOf(compact(before).left))
    },
  )
  fc.assert(property, { numRuns: 100, seed: 2 })
})

const a1 = [{ key: 'a', value: '1' }]
const a2 = [{ key: 'a', value: '2' }]
const b1 = [{ key: 'b', value: '1' }]

test('compaction removes aborted records at once, and their abort marker after delete.retention.ms', () => {
  const before = logOf([
    { entries: a1 },
    { entries: a2, producerId: 7 },
    { entries: [], producerId: 7, marker: 'abort' },
    { entries: b1 },
  ])
  const aborted = [{ producerId: 7, firstOffset: 1 as Offset }]
  const first = compact(before, { aborted })
  assert.deepEqual(
    recordsOf(first.left).map(({ key, value }) => `${key}${value}`),
    ['a1', 'b1'],
  )
  const markers = (batches: readonly WholeBatch[]) => batches.filter(({ header }) => isControl(header)).length
  assert.equal(markers(first.left), 1)
  // From here on nothing is left of the transaction: the marker learns when it may go.
  const second = compact(first.left, { nowMs: 1000 })
  const third = compact(second.left, { nowMs: 1000 + deleteRetentionMs - 1 })
  assert.equal(markers(third.left), 1)
  const fourth = compact(third.left, { nowMs: 1000 + deleteRetentionMs })
  assert.equal(markers(fourth.left), 0)
  assertSound(before, fourth.left)
})

test('compaction keeps a tombstone and its timestamp if delete.retention.ms is unlimited', () => {
  const before = logOf([{ entries: [...b1, { key: 'a', value: null }] }])
  const round = { nowMs: 1_700_000_000_000, deleteRetentionMs: Number.MAX_SAFE_INTEGER }
  assert.deepEqual(recordsOf(compact(compact(before, round).left, round).left), recordsOf(before))
})

test('a commit marker is kept while records of its transaction remain', () => {
  const before = logOf([
    { entries: a1, producerId: 7 },
    { entries: [], producerId: 7, marker: 'commit' },
    { entries: b1 },
  ])
  let { left } = compact(before)
  for (const nowMs of [1000, 2000, 3000]) ({ left } = compact(left, { nowMs }))
  assert.deepEqual(
    left.map(({ bytes }) => bytes),
    before.map(({ bytes }) => bytes),
  )
})

for (const marker of ['commit', 'abort'] as const) {
  test(`a producer's last batch header and ${marker} marker are kept until it sends another batch`, () => {
    const before = logOf([
      { entries: a1, producerId: 7, codec: 'gzip' },
      { entries: [], producerId: 7, marker },
      { entries: a2 },
    ])
    const aborted = marker === 'abort' ? [{ producerId: 7, firstOffset: 0 as Offset }] : []
    const his = (batches: readonly WholeBatch[]) =>
      batches.filter(({ header }) => header.producerId === 7).map(({ header }) => header.recordCount)
    const producers = [{ producerId: 7, epoch: 0, end: 1 as Offset }]
    let { left } = compact(before, { aborted, producers })
    for (const nowMs of [1000, 2000]) {
      const again = compact(left, { nowMs, producers })
      assert.deepEqual([again.left, again.gone], [left, null])
    }
    assertSound(before, left)
    const byRound = [his(left)]
    for (const nowMs of [3000, 4000, 5000]) {
      left = compact(left, { nowMs, producers: [{ producerId: 7, epoch: 0, end: 50 as Offset }] }).left
      byRound.push(his(left))
    }
    assert.deepEqual(byRound, [[0, 1], [1], [1], []])
  })
}

test('compaction keeps only the newest record of each key, even if two records have the same offset', () => {
  const twice = [a1[0]!, b1[0]!].map(record => ({ ...record, offsetDelta: 0 }))
  const odd = buildBatch(twice, { leaderEpoch: epoch })
  const header = readBatchHeader(odd)
  const { left } = compact([{ header, bytes: odd }, batchOf({ entries: a2 }, endOf(header))])
  assert.deepEqual(
    recordsOf(left).map(({ offset, key, value }) => `${offset} ${key}${value}`),
    ['0 b1', `${endOf(header)} a2`],
  )
})

test('compaction copies a batch unchanged if it keeps all its records or cannot decode it', () => {
  const good = batchOf({ entries: b1 }, 0)
  const odd = buildBatch([{ key: 'x', value: 'y' }], { baseOffset: 1, leaderEpoch: epoch, recordCount: 9 })
  const before = [good, { header: readBatchHeader(odd), bytes: odd }]
  const { left, gone } = compact(before)
  assert.deepEqual(left, before)
  assert.equal(gone, null)
})

test('compaction alternates between two output buffers, so it never changes one that is being written', () => {
  const before = logOf(
    Array.from({ length: 24 }, (_, i) => ({ entries: [{ key: `${i}`, value: `${i % 10}`.repeat(100_000) }] })),
  )
  const { left, written, memories } = compact(before)
  assert.deepEqual(left, before)
  assert.ok(written.length > 5)
  assert.equal(memories.size, 2)
})

test('compaction removes records without a key, as in Kafka', () => {
  const { left } = compact(logOf([{ entries: [{ key: null, value: 'x' }, ...a1] }]))
  assert.deepEqual(
    recordsOf(left).map(({ offset }) => offset),
    [1],
  )
})

test('a segment file is rejected if any byte is corrupt or if it is truncated', () => {
  const before = logOf([{ entries: a1 }, { entries: b1, codec: 'gzip' }, { entries: a2 }])
  const [only] = segmentsOf(before, 3)
  assert.ok(only !== undefined)
  const take = (bytes: Buffer) => {
    const work = new SegmentFileVerifier()
    for (const piece of piecesOf({ file: only.file, bytes }, 50)) work.add(piece)
  }
  take(only.bytes)
  for (let at = 0; at < only.bytes.length; at++) {
    const bytes = Buffer.from(only.bytes)
    bytes[at] = (bytes[at] as number) ^ 0x10
    assert.throws(() => take(bytes), { code: 'CORRUPT' }, `a flipped bit at ${at}`)
  }
  const shorter = { ...only.file, bytes: only.file.bytes - 1 }
  assert.throws(
    () => new SegmentFileVerifier().add({ file: shorter, position: 0, bytes: only.bytes.subarray(0, -1) }),
    {
      code: 'CORRUPT',
    },
  )
})
