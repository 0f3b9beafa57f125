import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../base/ids.ts'
import fc from '../base/testing/fast-check.ts'
import { type RetainedSegment, type RetentionRules, retainedFrom } from './retention.ts'

const nowMs = 1_000_000

/** Segments of ten offsets each, sealed 600 ms ago: `[bytes, age of the newest record]`, an age of null for no timestamp. */
function segments(...list: [bytes: number, ageMs: number | null][]): RetainedSegment[] {
  return list.map(([bytes, ageMs], i) => ({
    base: (i * 10) as Offset,
    end: ((i + 1) * 10) as Offset,
    bytes,
    maxTimestamp: ageMs === null ? -1 : nowMs - ageMs,
    sealedAtMs: nowMs - 600,
  }))
}

const never: RetentionRules = { retentionMs: -1, retentionBytes: -1 }
const three = segments([100, 900], [100, 500], [100, 100])

describe('retention', () => {
  const openBytes = 50
  for (const { story, sealed, start = 0, rules, asksFor } of [
    { story: 'deletes nothing without limits', sealed: three, rules: never, asksFor: 0 },
    { story: 'never deletes the open segment', sealed: [], rules: { retentionMs: 0, retentionBytes: 0 }, asksFor: 0 },
    {
      story: 'deletes segments older than retention.ms',
      sealed: three,
      rules: { ...never, retentionMs: 400 },
      asksFor: 20,
    },
    {
      story: 'keeps a segment that is exactly as old as retention.ms',
      sealed: three,
      rules: { ...never, retentionMs: 500 },
      asksFor: 10,
    },
    {
      story: 'keeps an old segment that follows a young one',
      sealed: segments([100, 100], [100, 900]),
      rules: { ...never, retentionMs: 400 },
      asksFor: 0,
    },
    {
      story: 'deletes segments without timestamps that were sealed long ago',
      sealed: segments([100, null], [100, null]),
      rules: { ...never, retentionMs: 599 },
      asksFor: 20,
    },
    {
      story: 'keeps a segment without timestamps that was sealed recently',
      sealed: segments([100, null], [100, 900]),
      rules: { ...never, retentionMs: 600 },
      asksFor: 0,
    },
    {
      story: 'does not expire a segment with timestamps in the future',
      sealed: segments([100, -5000], [100, 900]),
      rules: { ...never, retentionMs: 0 },
      asksFor: 0,
    },
    {
      story: 'deletes segments as long as retention.bytes remain',
      sealed: three,
      rules: { ...never, retentionBytes: 150 },
      asksFor: 20,
    },
    {
      story: 'keeps a segment if less than retention.bytes would remain',
      sealed: three,
      rules: { ...never, retentionBytes: 151 },
      asksFor: 10,
    },
    {
      story: 'deletes nothing below retention.bytes',
      sealed: three,
      rules: { ...never, retentionBytes: 351 },
      asksFor: 0,
    },
    {
      story: 'deletes all sealed segments if retention.bytes is 0',
      sealed: three,
      rules: { ...never, retentionBytes: 0 },
      asksFor: 30,
    },
    { story: 'keeps a log start inside a segment', sealed: three, start: 15, rules: never, asksFor: 15 },
    { story: 'keeps a log start at a segment boundary', sealed: three, start: 20, rules: never, asksFor: 20 },
    {
      story: 'does not count bytes below the log start',
      sealed: three,
      start: 20,
      rules: { ...never, retentionBytes: 150 },
      asksFor: 20,
    },
    {
      story: 'applies retention.ms and retention.bytes together',
      sealed: segments([100, 900], [500, 100], [100, 50]),
      rules: { retentionMs: 400, retentionBytes: 150 },
      asksFor: 20,
    },
  ]) {
    it(story, () => {
      assert.equal(retainedFrom(sealed, openBytes, start as Offset, rules, nowMs), asksFor)
    })
  }

  it('advances the log start only to a segment boundary, and only as far as the limits require', () => {
    const list = fc.array(fc.tuple(fc.nat(1000), fc.oneof(fc.constant(null), fc.integer({ min: -100, max: 2000 }))), {
      maxLength: 12,
    })
    const limit = fc.oneof(fc.constant(-1), fc.nat(3000))
    fc.assert(
      fc.property(
        list,
        fc.nat(500),
        fc.nat(130),
        limit,
        limit,
        (given, openBytes, from, retentionMs, retentionBytes) => {
          const sealed = segments(...given)
          const logStart = Math.min(from, sealed.length * 10) as Offset
          const start = retainedFrom(sealed, openBytes, logStart, { retentionMs, retentionBytes }, nowMs)
          assert.ok(start >= logStart)
          assert.ok(start === logStart || sealed.some(segment => segment.end === start))
          const kept = sealed.filter(segment => segment.end > start)
          const bytes = openBytes + kept.reduce((sum, segment) => sum + segment.bytes, 0)
          const [oldest] = kept
          if (retentionBytes >= 0 && oldest !== undefined) assert.ok(bytes - oldest.bytes < retentionBytes)
          const dropped = sealed.filter(segment => segment.end <= start && segment.end > logStart)
          const last = dropped.at(-1)
          if (last !== undefined) {
            const newestMs = last.maxTimestamp >= 0 ? last.maxTimestamp : last.sealedAtMs
            const isOld = retentionMs >= 0 && nowMs - newestMs > retentionMs
            assert.ok(isOld || (retentionBytes >= 0 && bytes >= retentionBytes), 'nothing goes without a reason')
          }
        },
      ),
    )
  })
})
