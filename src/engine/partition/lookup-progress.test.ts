/** A lookup by time beside local retention, which deletes each replica just before the lookup reaches it. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import { findByTime, findMaxTimestamp, type TimeLookup } from './time-lookup.ts'

/** Segments of one record each, whose timestamp is its offset. `searched` has those that were asked of the object store. */
function deletedReplicas(count: number) {
  const searched: number[] = []
  const inPlaceOf = ({ base, end }: SegmentReplica) => {
    const find = async (timestampMs: number | null) => {
      searched.push(base)
      return base >= (timestampMs ?? 0) ? { offset: base, timestampMs: base, leaderEpoch: 0 } : null
    }
    return [{ base, end, maxTimestamp: base, sealedAtMs: null, find }]
  }
  const segments = Array.from({ length: count }, (_, base) => ({ base, end: base + 1, isDropped: true }))
  return { searched, lookup: { log: { logStartOffset: 1 }, segments, inPlaceOf } as unknown as TimeLookup }
}

test('a lookup by time searches each retained segment once, in order', async () => {
  const { searched, lookup } = deletedReplicas(6)
  assert.equal((await findByTime(lookup, 4))?.offset, 4)
  assert.deepEqual(searched, [1, 2, 3, 4])
})

test('a lookup of the highest timestamp searches each retained segment once, newest first', async () => {
  const { searched, lookup } = deletedReplicas(4)
  assert.equal((await findMaxTimestamp(lookup))?.offset, 3)
  assert.deepEqual(searched, [3, 2, 1])
})
