import assert from 'node:assert/strict'
import { test } from 'node:test'
import { diskless } from '../base/feature-levels.ts'
import type { Offset } from '../base/ids.ts'
import type { PartitionId, Segment } from '../chain/segment.ts'
import type { Command } from './commands.ts'
import { decodeMetadata, encodeMetadata } from './snapshot.ts'
import { id, MetadataCluster } from './testing/cluster.ts'

/** One node with two stored partitions. The first has a sealed segment of ten records. */
function withJournal() {
  const cluster = new MetadataCluster().withNodes('')
  cluster.apply({ do: 'setFeatureLevel', level: diskless })
  const topicId = cluster.createTopic(1, 2, { flush: 'store' })
  const [first, second] = [0, 1].map(index => ({ topicId, index })) as [PartitionId, PartitionId]
  cluster.roll(first)
  const journal = cluster.last(first).journal as number
  let requests = 0
  const refusalOf = (command: Command) => {
    const outcome = cluster.metadata.apply(command, id(0x900000 + requests++))
    return outcome.ok ? null : outcome.error
  }
  const takeIn = ({ index }: PartitionId, { id: segment, base }: Segment, end: number): Command => {
    const range = { object: `b${journal}-1-1-0`, position: 64, length: 9, base, end: end as Offset, crc: 1, etag: '' }
    const facts = { bytes: 9, maxTimestamp: 1, checksum: 1, isCut: false, archive: end > base ? [range] : [], next: [] }
    return { do: 'takeIn', journal, segments: [{ topicId, partition: index, segment, ...facts }], nowMs: 0 }
  }
  return { cluster, metadata: cluster.metadata, first, second, journal, refusalOf, takeIn }
}

test('the diskless segments of one leader share one journal and have one replica each', () => {
  const { cluster, metadata, second, journal } = withJournal()
  assert.deepEqual([...metadata.journals.records.keys()], [journal])
  assert.deepEqual([cluster.last(second).journal, cluster.last(second).replicas.length], [journal, 1])
  const copy = decodeMetadata(encodeMetadata(metadata))
  assert.equal(copy.checksum(), metadata.checksum())
  assert.deepEqual(copy.journals.segmentsOf(journal), metadata.journals.segmentsOf(journal))
})

test("a leader's restart closes its diskless journal and discards its cached segments", () => {
  const { cluster, first, journal, refusalOf } = withJournal()
  const trim = (version: number): Command => ({ do: 'trimJournal', journal, version, from: 5, shared: [], store: '' })
  assert.deepEqual([refusalOf(trim(0)), refusalOf(trim(0))], [null, 'STALE'])
  cluster.start(1)
  const [sealed, open] = cluster.partition(first).chain
  assert.deepEqual([sealed?.replicas, sealed?.complete, open?.state], [[], [], 'sealing'])
  assert.equal(refusalOf(trim(1)), 'STALE')
})

test('the objects of a closed diskless journal are marked for deletion only when no segment needs them', () => {
  const { cluster, metadata, first, second, journal, refusalOf, takeIn } = withJournal()
  const [sealed, open] = cluster.partition(first).chain as [Segment, Segment]
  assert.equal(refusalOf(takeIn(first, sealed, 10)), 'INVALID')
  cluster.apply({ do: 'closeJournal', journal })
  assert.equal(refusalOf(takeIn(first, sealed, 9)), 'INVALID')
  cluster.apply(takeIn(first, open, 12))
  cluster.apply(takeIn(second, cluster.last(second), 0))
  assert.deepEqual([...metadata.condemned.keys()], [])
  assert.deepEqual([cluster.apply(takeIn(first, sealed, 10)), cluster.apply(takeIn(first, sealed, 10))], [1, 0])
  const { version } = cluster.partition(first)
  cluster.apply({ do: 'advanceStart', topicId: first.topicId, partition: 0, version, offset: 10 as Offset })
  assert.deepEqual([...metadata.condemned.keys()], [`j/${journal}/`])
  cluster.apply({ do: 'deleteTopic', topicId: first.topicId })
  cluster.apply({ do: 'purgeTopic', topicId: first.topicId })
  assert.ok(metadata.condemned.has(`b/${journal}/`) && metadata.journals.isEmpty)
})
