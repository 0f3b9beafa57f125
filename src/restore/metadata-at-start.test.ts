import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Metadata } from '../cluster/metadata.ts'
import { MemoryStore, startTiered, type TieredNode } from '../engine/tiering/testing/tiering.ts'
import { needsSnapshotAtStop } from './metadata-at-start.ts'

/** With segments enough for a long log of the metadata. */
async function startLong(store: MemoryStore): Promise<TieredNode> {
  const node = await startTiered(store)
  const { topicId, index } = node.partition
  for (let i = 0; i < 40; i++) {
    await node.write(`record ${i}`)
    await node.engine.seal(topicId, index)
  }
  return node
}

const placeOf = ({ engine }: TieredNode) => engine.node.raft.snapshot?.index ?? 0

describe('a graceful stop of a standalone broker', () => {
  it('writes a metadata snapshot, also after few changes', async () => {
    const store = new MemoryStore()
    const first = await startLong(store)
    const { applied } = first.engine.node.raft
    await first.engine.close()

    const second = await startTiered(store, first.disk)
    const left = placeOf(second)
    assert.ok(left >= applied, `${left} of ${applied}`)
    assert.equal(second.partition.highWatermark, 40)
    await second.engine.close()

    await using third = await startTiered(store, first.disk)
    assert.ok(placeOf(third) > left)
  })

  it('succeeds on a full disk without a snapshot, and the next start replays the metadata log', async () => {
    const store = new MemoryStore()
    const first = await startLong(store)
    const { files } = first.disk
    const { applied } = first.engine.node.raft
    // Not just what is in use: the stop deletes spare journal files, and the snapshot could fit into their space.
    files.capacityBytes = 0
    await first.engine.close()

    files.capacityBytes = Number.MAX_SAFE_INTEGER
    await using second = await startTiered(store, first.disk)
    assert.ok(placeOf(second) < applied)
    assert.equal(second.partition.highWatermark, 40)
  })
})

it('a stop saves large metadata only after a long log, unless the journal is on another disk', () => {
  const metadata = { topics: new Map([['t', { partitions: [{ chain: Array(10_000) }] }]]) } as unknown as Metadata
  const after = (applied: number) =>
    ({ metadata, raft: { applied, snapshot: null } }) as Parameters<typeof needsSnapshotAtStop>[0]
  assert.equal(needsSnapshotAtStop(after(1_000), false), true)
  assert.equal(needsSnapshotAtStop(after(10), false), false)
  assert.equal(needsSnapshotAtStop(after(10), true), true)
})
