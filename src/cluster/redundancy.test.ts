/** The replicas that exist of a partition's segments, and the ISR that follows. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { tieredStorage } from '../base/feature-levels.ts'
import type { Offset } from '../base/ids.ts'
import type { PartitionId, Segment } from '../chain/segment.ts'
import { redundancyOf, sealSettlesMs } from './redundancy.ts'
import { MetadataCluster, node } from './testing/cluster.ts'

/** A topic on nodes 1, 2 and 3, whatever others there are; segments are sealed at time 0, with 100 bytes. */
class Chain extends MetadataCluster {
  readonly id: PartitionId

  constructor(nodes = 3) {
    super()
    this.withNodes('', '', '')
    this.id = { topicId: this.createTopic(0xaa, 1), index: 0 }
    for (let nodeId = 4; nodeId <= nodes; nodeId++) this.start(nodeId, '')
    this.apply({ do: 'setFeatureLevel', level: tieredStorage })
  }

  get ref() {
    return { topicId: this.id.topicId, partition: 0, version: this.partition(this.id).version }
  }

  segment(at: number): Segment {
    return this.partition(this.id).chain[at] as Segment
  }

  down(nodeId: number): void {
    const { incarnation = 0 } = this.metadata.nodes.get(node(nodeId)) ?? {}
    this.apply({ do: 'setNodeUp', nodeId: node(nodeId), incarnation, isUp: false })
  }

  at(nowMs = sealSettlesMs) {
    const redundancy = redundancyOf(this.partition(this.id), this.metadata.nodes, nowMs)
    return { ...redundancy, inSync: redundancy.inSync.toSorted(), lacking: [...redundancy.lacking] }
  }
}

describe('a replica', () => {
  it('on a replaced disk is out of the ISR until its sealed segments are copied again', () => {
    const c = new Chain()
    c.roll(c.id)
    c.wipe(3)
    assert.deepEqual(c.at().acknowledging.toSorted(), [1, 2])
    c.roll(c.id, [1, 2])
    const { acknowledging, inSync, lacking, missingBytes } = c.at(0)
    assert.deepEqual([acknowledging.length, inSync, lacking, missingBytes], [3, [1, 2], [[3, 200]], 200])
    for (const at of [0, 1]) c.addReplica(c.id, c.segment(at), node(3))
    assert.deepEqual([c.at().inSync, c.at().missingBytes], [[1, 2, 3], 0])
  })

  it('that lags when a segment is sealed stays in the ISR briefly, if a quorum has the whole segment', () => {
    const c = new Chain()
    c.roll(c.id, [1, 2])
    assert.deepEqual([c.at(1).inSync, c.at(1).untilMs, c.at().inSync], [[1, 2, 3], sealSettlesMs, [1, 2]])
    c.wipe(1)
    assert.deepEqual(c.at(1).inSync, [2])
  })

  it('of a sealed segment counts toward the ISR even on a node that does not hold the open segment', () => {
    const c = new Chain(5)
    c.roll(c.id, [1, 2])
    c.addReplica(c.id, c.segment(0), node(5))
    assert.deepEqual(c.at().inSync, [1, 2, 3])
    c.apply({ do: 'removeSurplus', ...c.ref, segment: c.segment(0).id, nodeId: node(3) })
    c.wipe(5)
    assert.deepEqual([c.at().inSync.length, c.at().lacking], [2, [[5, 100]]])
  })

  it('is not needed for a segment that is fully uploaded or below the log start offset', () => {
    const c = new Chain()
    for (let i = 0; i < 3; i++) c.roll(c.id, [1, 2])
    c.apply({ do: 'advanceStart', ...c.ref, offset: 10 as Offset })
    const { id: segment, base, end } = c.segment(1)
    const range = { object: 'p1-1-1', position: 0, length: 100, base, end: end as Offset, crc: 1, etag: '' }
    c.apply({ do: 'setArchived', ...c.ref, segment, archive: [range] })
    assert.equal(c.at().missingBytes, 100)
    c.apply({ do: 'advanceStart', ...c.ref, offset: 30 as Offset })
    assert.deepEqual(c.at().inSync, [1, 2, 3])
  })
})

describe('records without a live replica', () => {
  it('are reported as offset ranges, with the nodes that hold them', () => {
    const c = new Chain()
    for (const complete of [[1, 2], [1, 2], undefined]) c.roll(c.id, complete)
    const ranges = () => c.at().unreadable.map(({ base, end, holders }) => `${base}..${end} on [${holders}]`)
    c.wipe(1)
    c.down(2)
    assert.deepEqual(ranges(), ['0..20 on [2]'])
    c.wipe(2)
    assert.deepEqual([ranges(), c.at().inSync], [['0..20 on []'], []])
    c.wipe(3)
    assert.deepEqual(ranges(), ['0..30 on []', '30..null on []'])
  })
})
