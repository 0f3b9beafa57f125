import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { SegmentId } from '../../base/ids.ts'
import { uploadedBytes } from '../../chain/segment.ts'
import { SegmentDeleted } from '../../log/compaction/round.ts'
import type { Node } from '../../node/node.ts'
import { clusterId, partition, tieredLog } from '../../objects/testing/objects.ts'
import { UploadedSegmentReader } from './store-reads.ts'

const id = 1 as SegmentId

/** Reads a segment whose object is gone. `catchUp` may change the chain, and returns whether a quorum has responded. */
function readMissing(catchUp: (chain: unknown[]) => boolean) {
  const { store, ranges: archive, end } = tieredLog({ objects: [{ batches: 2, batchBytes: 100 }] })
  store.objects.clear()
  const chain = [{ id, state: 'sealed', base: 0, end, bytes: uploadedBytes({ archive }), archive }]
  const node = { metadata: { partition: () => ({ chain }) }, isAlone: false, catchUp: async () => catchUp(chain) }
  const reads = new UploadedSegmentReader({ clusterId, node: () => node as unknown as Node }, store, partition)
  return reads.batchesOf(id).next()
}

describe('a missing object in a rewrite', () => {
  it('is lost if the current metadata names it', () =>
    assert.rejects(
      readMissing(() => true),
      { code: 'CORRUPT' },
    ))

  it('is not lost if only stale metadata named it', () =>
    assert.rejects(
      readMissing(chain => chain.pop() !== undefined),
      SegmentDeleted,
    ))

  it('is not lost while no quorum confirms the metadata', () =>
    assert.rejects(
      readMissing(() => false),
      SegmentDeleted,
    ))
})
