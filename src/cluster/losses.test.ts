import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { repairs, untiering } from '../base/feature-levels.ts'
import type { Offset } from '../base/ids.ts'
import type { PartitionId, Replica, Segment } from '../chain/segment.ts'
import { type Command, encodeCommand } from './commands.ts'
import type { Remnant } from './losses.ts'
import { noDisk } from './peer-records.ts'
import { decodeMetadata, encodeMetadata } from './snapshot.ts'
import type { Node } from './state/nodes.ts'
import { id, MetadataCluster, node } from './testing/cluster.ts'

/** Nodes of the release before level 10, and three sealed segments of ten records that only nodes 1 and 2 are known to have whole. */
class Loss extends MetadataCluster {
  readonly id: PartitionId

  constructor() {
    super()
    this.withNodes('', '', '')
    const { nodes } = this.metadata
    for (const [nodeId, one] of nodes) nodes.set(nodeId, { ...one, featureLevel: untiering })
    this.apply({ do: 'setFeatureLevel', level: untiering })
    this.id = { topicId: this.createTopic(0xaa, 1), index: 0 }
    for (let i = 0; i < 3; i++) this.roll(this.id, [1, 2])
  }

  replica(nodeId: number): Replica {
    const { diskId, incarnation } = this.metadata.nodes.get(node(nodeId)) as Node
    return { nodeId: node(nodeId), diskId, incarnation }
  }

  remnant(at: number, end: number, ...nodes: number[]): Remnant {
    const { id: segment } = this.partition(this.id).chain[at] as Segment
    return { segment, end: end as Offset, bytes: 1, nodes: nodes.map(node) }
  }

  /** Node 3 survives. */
  recover(...remnants: Remnant[]): void {
    const partitions = [{ topicId: this.id.topicId, partition: 0, remnants }]
    const generation = { skippedIds: 1000, leaderEpoch: 5000, nowMs: 0 }
    const command: Command = { do: 'recoverCluster', survivors: [this.replica(3)], partitions, ...generation }
    assert.ok(this.metadata.applyEncoded(encodeCommand(command, id(0x77))).ok)
  }

  get chain(): string[] {
    return this.partition(this.id).chain.map(({ base, end, state, sealReason, replicas }) => {
      return `${base}-${end ?? ''} ${state}, ${sealReason}, on ${replicas.map(({ nodeId }) => nodeId).join() || 'none'}`
    })
  }

  refusalOf(command: Command): string {
    const outcome = this.metadata.apply(command, id(0x1000 + this.metadata.applied))
    return outcome.ok ? '' : outcome.message
  }
}

describe('the forced recovery of a cluster that has lost its majority', () => {
  it('keeps the part of each segment that the surviving node has', () => {
    const c = new Loss()
    c.recover(c.remnant(0, 10, 3), c.remnant(1, 14, 3), c.remnant(3, 32, 3))
    assert.deepEqual(c.chain, [
      '0-10 sealed, size, on 3',
      '10-14 sealed, forced recovery, on 3',
      '14-20 sealed, given up, on none',
      '20-30 sealed, given up, on none',
      '30- sealing, forced recovery, on 3',
    ])
  })

  it('removes an open segment of which no record survives', () => {
    const c = new Loss()
    c.recover(c.remnant(3, 30))
    assert.equal(c.last(c.id).end, 30)
  })

  it('raises the feature level despite the lost nodes, and never lets their disks register again', () => {
    const c = new Loss()
    const old = c.replica(1)
    c.recover()
    assert.deepEqual([c.metadata.featureLevel, c.replica(1).diskId], [repairs, noDisk])
    assert.match(c.refusalOf({ do: 'setNodeUp', ...old, isUp: true }), /is lost/)
    const restored = decodeMetadata(encodeMetadata(c.metadata))
    assert.deepEqual([restored.lostDisks.size, restored.checksum()], [2, c.metadata.checksum()])
    // As a backup of that disk would.
    const boot = { ...old, confirmed: 0, attempted: 8, incarnation: 9, featureLevel: repairs }
    assert.match(c.refusalOf({ do: 'registerNode', ...boot }), /has given up this disk/)
    c.wipe(1)
    assert.equal(c.metadata.nodes.get(node(1))?.isUp, true)
  })
})

describe('a forced raise of the feature level', () => {
  it('ignores only the outdated nodes that it names', () => {
    const c = new Loss()
    c.start(3)
    const force = (...nodeIds: number[]) =>
      c.refusalOf({ do: 'forceFeatureLevel', level: repairs, passedOver: nodeIds.map(node) })
    assert.match(force(1), /node 2 knows level 9 only/)
    assert.deepEqual([force(1, 2), c.metadata.featureLevel], ['', repairs])
  })
})

describe('the command that shortens a segment to its longest surviving replica', () => {
  it('is refused while another replica may be complete, and when it is repeated', () => {
    const c = new Loss()
    c.apply({ do: 'forceFeatureLevel', level: 15, passedOver: [1, 2, 3].map(node) })
    const longest = { topicId: c.id.topicId, partition: 0, ...c.remnant(0, 6), replica: c.replica(3) }
    const keep = (...short: number[]) =>
      c.refusalOf({ do: 'keepLongestReplica', ...longest, sealedEnd: 10 as Offset, short: short.map(node) })
    assert.match(keep(1), /complete elsewhere/)
    assert.equal(keep(1, 2), '')
    assert.match(keep(1, 2, 3), /has changed/)
    assert.deepEqual(c.chain.slice(0, 2), ['0-6 sealed, forced recovery, on 3', '6-10 sealed, given up, on none'])
  })
})

describe('the command that shortens a damaged replica', () => {
  it('discards records from the partition only if that was the last complete replica', () => {
    const c = new Loss()
    c.apply({ do: 'forceFeatureLevel', level: repairs, passedOver: [1, 2, 3].map(node) })
    const shorten = (nodeId: number, end: number) =>
      c.apply({
        do: 'shortenReplica',
        topicId: c.id.topicId,
        partition: 0,
        ...c.remnant(0, end),
        replica: c.replica(nodeId),
      })
    assert.deepEqual([shorten(1, 3), c.chain.length], [0, 4])
    assert.equal(shorten(2, 6), 1)
    assert.deepEqual(c.chain.slice(0, 2), ['0-6 sealed, forced recovery, on 2', '6-10 sealed, given up, on none'])
  })
})
