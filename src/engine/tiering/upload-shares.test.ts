import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeId, SegmentId } from '../../base/ids.ts'
import { type DueSegment, ordersMax, shareUploads } from './upload-shares.ts'

const segment = (id: number, holders = [1, 2, 3], bytes = 100) => ({ id, bytes, holders }) as unknown as DueSegment

interface Said {
  readonly ordered?: readonly number[]
  readonly postponed?: readonly number[]
}

/** Of the nodes 1, 2 and 3; null for one that has not answered. */
function shares(due: readonly DueSegment[], said: readonly (Said | null)[] = [{}, {}, {}]): (number[] | undefined)[] {
  const ids = [1, 2, 3] as NodeId[]
  const setOf = (some: readonly number[] = []) => new Set(some as SegmentId[])
  const reports = ids.flatMap((id, i) => {
    const one = said[i]
    return one == null ? [] : [[id, { ordered: setOf(one.ordered), postponed: setOf(one.postponed) }] as const]
  })
  const found = shareUploads(due, new Map(reports), new Set(ids.filter((_, i) => said[i] === null)))
  return ids.map(id => found.get(id))
}

describe('uploads are assigned', () => {
  it('to the node with a complete replica and the fewest bytes to upload', () => {
    assert.deepEqual(shares([segment(1, [1, 2, 3], 250), ...[2, 3, 4, 5].map(id => segment(id))]), [
      [1],
      [2, 4],
      [3, 5],
    ])
    assert.deepEqual(shares([segment(1, [3, 2]), segment(2, [3]), segment(3, [])]), [[], [], [1, 2]])
  })

  it('to the node that already has them, count as its load, and go to only one of two such nodes', () => {
    const due = [1, 2, 3].map(id => segment(id))
    assert.deepEqual(shares(due, [{ ordered: [2, 3, 9] }, { ordered: [3] }, {}]), [[2, 3], [1], []])
  })

  it('to another node if the first has failed or no longer has a complete replica', () => {
    assert.deepEqual(shares([segment(1)], [{ ordered: [1], postponed: [1] }, {}, {}]), [[], [1], []])
    assert.deepEqual(shares([segment(1, [3])], [{ ordered: [1] }, {}, {}]), [[], [], [1]])
    assert.deepEqual(shares([segment(1, [1])], [{ postponed: [1] }, {}, {}]), [[], [], []])
  })

  it('to no node while one that has not responded may be uploading the segment', () => {
    const due = [segment(1), segment(2), segment(3, [1, 2])]
    assert.deepEqual(shares(due, [{ ordered: [2] }, {}, null]), [[2], [3], undefined])
  })

  it('up to a limit for each node, the most urgent first', () => {
    const due = Array.from({ length: ordersMax + 1 }, (_, i) => segment(i, [1]))
    assert.deepEqual(shares(due)[0], [...Array(ordersMax).keys()])
  })
})
