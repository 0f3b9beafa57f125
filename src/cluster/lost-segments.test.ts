/** Sealed segments whose last replica went with a disk, and the command that gives them up. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { repairs } from '../base/feature-levels.ts'
import type { Offset } from '../base/ids.ts'
import { isGivenUp, type PartitionId, type Segment } from '../chain/segment.ts'
import { isLost } from './chain-changes.ts'
import type { Command } from './commands.ts'
import { decodeMetadata, encodeMetadata } from './snapshot.ts'
import { id, MetadataCluster, node } from './testing/cluster.ts'

/** Three segments of ten records; node 3 lacks the second. */
class Chain extends MetadataCluster {
  readonly id: PartitionId

  constructor() {
    super()
    this.withNodes('', '', '')
    this.apply({ do: 'setFeatureLevel', level: repairs })
    this.id = { topicId: this.createTopic(0xaa, 1), index: 0 }
    for (const complete of [undefined, [1, 2], undefined]) this.roll(this.id, complete)
  }

  segment(at: number): Segment {
    return this.partition(this.id).chain[at] as Segment
  }

  get lost(): number[] {
    return this.partition(this.id).chain.flatMap(segment => (isLost(segment, this.metadata) ? [segment.base] : []))
  }

  giveUp(...at: number[]): Command {
    const segments = at.map(i => this.segment(i).id)
    return { do: 'giveUpSegments', topicId: this.id.topicId, partition: 0, segments, areCorrupt: false }
  }
}

describe('a sealed segment', () => {
  it('is lost when the last disk with a complete replica is replaced, not while its node is down', () => {
    const c = new Chain()
    c.wipe(1)
    c.apply({ do: 'setNodeUp', nodeId: node(2), incarnation: 1, isUp: false })
    assert.deepEqual(c.lost, [])
    assert.equal(c.metadata.apply(c.giveUp(1), id(1)).ok, false)
    c.wipe(2)
    assert.deepEqual(c.lost, [10])
  })

  it('can be declared lost only if no disk has it, and then stays as a gap in the offsets', () => {
    const c = new Chain()
    c.wipe(1)
    c.wipe(2)
    assert.equal(c.metadata.apply(c.giveUp(0, 1), id(1)).ok, false)
    assert.deepEqual(c.lost, [10])
    assert.equal(c.apply(c.giveUp(1)), 1)
    assert.equal(c.apply(c.giveUp(1)), 0)
    const { base, end, replicas, bytes } = c.segment(1)
    assert.deepEqual([base, end, replicas, bytes, isGivenUp(c.segment(1)), c.lost], [10, 20, [], 0, true, []])
    assert.throws(() => c.addReplica(c.id, c.segment(1), node(3)), /no node has to keep/)
    assert.equal(decodeMetadata(encodeMetadata(c.metadata)).checksum(), c.metadata.checksum())
  })

  it('is not declared lost if a replica has become complete in the meantime', () => {
    const c = new Chain()
    c.wipe(1)
    c.wipe(2)
    const command = c.giveUp(1)
    c.addReplica(c.id, c.segment(1), node(3))
    assert.equal(c.metadata.apply(command, id(1)).ok, false)
  })

  it('is not lost if the object store has all of it, and a partly uploaded one keeps that part', () => {
    const c = new Chain()
    const archive = (at: number, end: number) => {
      const { id: segment, base } = c.segment(at)
      const range = { object: `p1-1-${at}`, position: 0, length: 40, base, end: end as Offset, crc: 1, etag: '' }
      const { version } = c.partition(c.id)
      c.apply({ do: 'setArchived', topicId: c.id.topicId, partition: 0, version, segment, archive: [range] })
    }
    archive(0, 10)
    archive(1, 14)
    for (const nodeId of [1, 2, 3]) c.wipe(nodeId)
    assert.deepEqual(c.lost, [10, 20])
    c.apply(c.giveUp(1, 2))
    assert.deepEqual([c.segment(1).bytes, c.segment(1).archive.length, c.metadata.condemned.size], [40, 1, 0])
  })
})
