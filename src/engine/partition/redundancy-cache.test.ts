import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Segment } from '../../chain/segment.ts'
import { sealSettlesMs } from '../../cluster/redundancy.ts'
import { disk, MetadataCluster, node } from '../../cluster/testing/cluster.ts'
import { ReplicationStatusCache } from './redundancy-cache.ts'

function start(ownDisk = disk(0xd3)) {
  const cluster = new MetadataCluster().withNodes('', '', '')
  const topicId = cluster.createTopic(1, 2)
  const clock = { now: sealSettlesMs, nowMs: () => clock.now }
  const peer = { nodeId: node(3), diskId: ownDisk, incarnation: 1 }
  const census = new ReplicationStatusCache(clock, () => ({ metadata: cluster.metadata, peer }))
  return { cluster, census, clock, first: { topicId, index: 0 }, second: { topicId, index: 1 } }
}

test('the cached replication status of a partition is recomputed only when its segments or a node change', () => {
  const { cluster, census, first, second } = start()
  cluster.roll(first)
  const [sealed, open] = cluster.partition(first).chain as [Segment, Segment]
  let checks = 0
  const watched = Object.defineProperty({ ...sealed }, 'state', { get: () => ++checks && 'sealed' })
  const record = { ...cluster.partition(first), chain: [...Array<Segment>(1000).fill(watched), open] }
  assert.equal(census.of(record).inSync.length, 3)
  assert.equal(checks, 1000)
  cluster.roll(second)
  census.of(record)
  assert.equal(checks, 1000)
  cluster.wipe(1)
  assert.equal(census.of(record).missingBytes, 100_000)
})

test('a replica that lacks the end of a sealed segment leaves the ISR after a delay', () => {
  const { cluster, census, clock, first } = start()
  cluster.roll(first, [1, 2])
  const isrAt = (now: number) => Object.assign(clock, { now }) && census.of(cluster.partition(first)).inSync.length
  assert.deepEqual([isrAt(0), isrAt(sealSettlesMs - 1), isrAt(sealSettlesMs)], [3, 3, 2])
})

test('a node with a replaced disk does not count itself in the ISR while it replays old metadata', () => {
  const { cluster, census, first } = start(disk(0xbeef))
  assert.deepEqual(census.of(cluster.partition(first)).inSync.toSorted(), [1, 2])
})
