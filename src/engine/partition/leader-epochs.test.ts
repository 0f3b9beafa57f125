import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { LeaderEpoch, Offset } from '../../base/ids.ts'
import type { SealReason } from '../../chain/segment.ts'
import { type EpochLog, endOfEpoch, epochOf, hasRecentTakeover } from './leader-epochs.ts'

/** Segments by epoch and base; the last one is open. */
function log(segments: readonly (readonly [epoch: number, base: number])[], start: number, next: number): EpochLog {
  return {
    segments: segments.map(([leaderEpoch, base], i) => ({
      leaderEpoch: leaderEpoch as LeaderEpoch,
      base: base as Offset,
      end: (segments[i + 1]?.[1] ?? null) as Offset | null,
    })),
    logStartOffset: start as Offset,
    nextOffset: next as Offset,
  }
}

// Epoch 1 never wrote.
const chain = log(
  [
    [0, 0],
    [0, 10],
    [2, 20],
    [3, 25],
    [3, 30],
  ],
  0,
  37,
)

test('a leader epoch ends where the next one with records begins, and the newest at the log end', () => {
  const ends = [0, 1, 2, 3].map(epoch => endOfEpoch(chain, epoch))
  assert.deepEqual(ends, [
    { epoch: 0, endOffset: 20 },
    { epoch: 0, endOffset: 20 },
    { epoch: 2, endOffset: 25 },
    { epoch: 3, endOffset: 37 },
  ])
})

test('a future or negative leader epoch is unknown', () => {
  for (const epoch of [4, 1000, -1]) assert.deepEqual(endOfEpoch(chain, epoch), { epoch: -1, endOffset: -1 })
})

test('a leader epoch that lies below the log start ends at the log start', () => {
  const cut = { ...chain, logStartOffset: 22 as Offset }
  assert.deepEqual(endOfEpoch(cut, 0), { epoch: 0, endOffset: 22 })
  assert.deepEqual(endOfEpoch(cut, 2), { epoch: 2, endOffset: 25 })
})

test('an offset has the leader epoch of its segment, and the log end has that of the open segment', () => {
  assert.deepEqual(
    [0, 19, 20, 24, 25, 36, 37, 38, -1].map(offset => epochOf(chain, offset as Offset)),
    [0, 0, 2, 2, 3, 3, 3, -1, -1],
  )
  assert.equal(epochOf({ ...chain, logStartOffset: 22 as Offset }, 21 as Offset), -1)
})

test('a failover counts as recent for the length of one lease; a planned leader change never does', () => {
  const isRecent = (...rows: (readonly [leader: number, write: number, createdAtMs: number, SealReason])[]) => {
    const segments = rows.map(([leaderEpoch, writeEpoch, createdAtMs, sealReason]) => ({
      leaderEpoch: leaderEpoch as LeaderEpoch,
      writeEpoch,
      createdAtMs,
      sealReason,
    }))
    return hasRecentTakeover(segments, 10_000, 1_000)
  }
  assert.equal(isRecent([0, 1, 9_900, 'none']), false)
  assert.equal(isRecent([0, 1, 0, 'rotation'], [1, 2, 9_900, 'none']), false)
  assert.equal(isRecent([0, 1, 0, 'recovery'], [1, 2, 9_900, 'none']), true)
  assert.equal(isRecent([0, 1, 0, 'recovery'], [1, 3, 9_000, 'none']), false)
  assert.equal(isRecent([0, 1, 0, 'recovery'], [1, 3, 9_500, 'rotation'], [2, 4, 9_900, 'none']), true)
  // The segment that was recovered was empty.
  assert.equal(isRecent([0, 1, 0, 'size'], [1, 4, 9_900, 'none']), true)
  assert.equal(isRecent([1, 3, 9_900, 'none']), true)
  // A wrong clock does not stop a queue for an hour.
  assert.equal(isRecent([1, 3, 3_600_000, 'none']), false)
})
