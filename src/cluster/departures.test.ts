import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { elastic } from '../base/feature-levels.ts'
import type { Offset } from '../base/ids.ts'
import { isGivenUp, isReleased, type PartitionId, type Segment } from '../chain/segment.ts'
import { placeNext } from './control/placement.ts'
import { disksLostInRecoveries, hasLeft } from './departures.ts'
import { holdingsOf } from './holdings.ts'
import { decodeMetadata, encodeMetadata } from './snapshot.ts'
import { disk, id, MetadataCluster, node } from './testing/cluster.ts'

let requests = 0x900000

class Cluster extends MetadataCluster {
  constructor(...racks: readonly string[]) {
    super()
    this.withNodes(...racks)
    this.apply({ do: 'setFeatureLevel', level: elastic })
  }

  /** `ok`, or the refusal, which must have changed nothing. */
  set(nodeId: number, state: string, acceptsDataLoss = false): string {
    const facts = () => structuredClone([this.metadata.nodes, this.metadata.topics, this.metadata.lostDisks])
    const before = facts()
    const outcome = this.metadata.apply(
      { do: 'setNodeState', nodeId: node(nodeId), state, acceptsDataLoss },
      id(requests++),
    )
    if (!outcome.ok) assert.deepEqual(facts(), before)
    return outcome.ok ? 'ok' : outcome.message
  }

  down(nodeId: number): void {
    const incarnation = this.metadata.recordedIncarnation(node(nodeId))
    this.apply({ do: 'setNodeUp', nodeId: node(nodeId), incarnation, isUp: false })
  }

  /** Seals the open segment, and places the next one anew. */
  rollAway(partition: PartitionId): Segment {
    const { id: segment, writeEpoch: epoch, base, replicas } = this.last(partition)
    const next = placeNext({ ...this, partition, avoid: [], reason: 'none' }) ?? assert.fail('no placement')
    const facts = {
      end: (base + 10) as Offset,
      bytes: 100,
      maxTimestamp: 1,
      checksum: 1,
      reason: 'size',
      nowMs: 0,
    } as const
    const complete = replicas.map(({ nodeId }) => nodeId)
    this.apply({
      do: 'sealAndOpen',
      topicId: partition.topicId,
      partition: partition.index,
      segment,
      epoch,
      complete,
      next,
      ...facts,
    })
    return this.partition(partition).chain.at(-2) as Segment
  }

  topic(number: number, replicas: number): PartitionId {
    return { topicId: this.createTopic(number, 1, { replicas, minInsync: 1 }), index: 0 }
  }
}

describe('the drain of a node', () => {
  it('is refused if too few nodes would remain, counting other draining nodes', () => {
    const cluster = new Cluster('', '', '', '')
    cluster.topic(1, 3)
    cluster.topic(2, 2)
    assert.equal(cluster.set(1, 'draining'), 'ok')
    assert.equal(
      cluster.set(2, 'draining'),
      'without node 2 and draining node 1 only 2 nodes are left for the replicas of topic-1; add a node, or lower the replication factor',
    )
    assert.deepEqual([cluster.set(1, 'active'), cluster.set(2, 'draining')], ['ok', 'ok'])
    assert.equal(new Cluster('').set(1, 'draining'), 'without node 1 no broker is left')
    assert.equal(cluster.set(9, 'draining'), 'there is no node 9')
  })

  it('survives a restart of the node and a snapshot', () => {
    const cluster = new Cluster('', '')
    cluster.set(2, 'draining')
    cluster.start(2)
    const restored = decodeMetadata(encodeMetadata(cluster.metadata))
    assert.deepEqual(
      [restored.nodes.get(node(2))?.state, restored.checksum()],
      ['draining', cluster.metadata.checksum()],
    )
  })

  it('replaces the node in replica assignments with a node from a rack that they do not use yet', () => {
    const cluster = new Cluster('a', 'b', 'a', 'b')
    const partition = cluster.topic(1, 2)
    const assignments = [{ partition: 0, nodes: [2, 1].map(node) }]
    cluster.apply({ do: 'assignReplicas', topicId: partition.topicId, version: 0, assignments })
    cluster.set(2, 'draining')
    assert.deepEqual(cluster.partition(partition).assignment, [4, 1])
  })
})

describe('the removal of a node', () => {
  it('is refused while it has an open segment, or the only replica of a segment that is not uploaded', () => {
    const cluster = new Cluster('', '')
    const partition = cluster.topic(1, 1)
    const { writer } = cluster.last(partition)
    cluster.roll(partition)
    const [uploaded] = cluster.partition(partition).chain as [Segment]
    const archive = [
      { object: 'p', position: 0, length: 100, crc: 1, etag: '', base: uploaded.base, end: 10 as Offset },
    ]
    const { version } = cluster.partition(partition)
    cluster.apply({
      do: 'setArchived',
      topicId: partition.topicId,
      partition: 0,
      version,
      segment: uploaded.id,
      archive,
    })
    cluster.set(writer, 'draining')
    assert.equal(cluster.set(writer, 'removed'), `1 segment still needs node ${writer}`)
    const sealed = cluster.rollAway(partition)
    const { writes, bytesToCopy, bytesInStore } = holdingsOf(cluster.metadata, writer)
    assert.deepEqual([writes, bytesToCopy, bytesInStore], [0, 100, 100])
    assert.equal(cluster.set(writer, 'removed'), `1 segment still needs node ${writer}`)
    cluster.addReplica(partition, sealed, node(3 - writer))
    assert.equal(cluster.set(writer, 'removed'), 'ok')
    const { chain } = cluster.partition(partition)
    assert.deepEqual([isReleased(chain[0] as Segment), chain[1]?.complete], [true, [3 - writer]])
  })

  it('requires a drain first, and afterwards only a new disk can register with that node id', () => {
    const cluster = new Cluster('', '')
    assert.equal(cluster.set(2, 'removed'), 'node 2 is not draining')
    cluster.set(2, 'draining')
    cluster.set(2, 'removed')
    const metadata = decodeMetadata(encodeMetadata(cluster.metadata))
    assert.equal(metadata.checksum(), cluster.metadata.checksum())
    assert.deepEqual([hasLeft(metadata, node(2)), disksLostInRecoveries(metadata)], [true, 0])
    const boot = {
      do: 'registerNode',
      nodeId: node(2),
      confirmed: 0,
      attempted: 1,
      incarnation: 2,
      featureLevel: elastic,
    } as const
    assert.equal(metadata.apply({ ...boot, diskId: disk(0xd2) }, id(requests++)).ok, false)
    assert.equal(metadata.apply({ ...boot, diskId: disk(0xff) }, id(requests++)).ok, true)
    assert.deepEqual([hasLeft(metadata, node(2)), metadata.nodes.get(node(2))?.state], [false, 'active'])
  })
})

describe('declaring a node lost', () => {
  it('requires that the node is down, and --accept-data-loss if it has the only replica', () => {
    const cluster = new Cluster('', '', '')
    const single = cluster.topic(1, 1)
    const safe = cluster.topic(2, 3)
    for (const partition of [single, single, safe]) cluster.roll(partition)
    const { writer, leaderEpoch } = cluster.last(single)
    assert.equal(cluster.set(writer, 'lost', true), `node ${writer} is up: drain it, or stop it first`)
    cluster.down(writer)
    assert.equal(
      cluster.set(writer, 'lost'),
      `only node ${writer} has offsets from 0 on of topic-1-0; --accept-data-loss gives them up`,
    )
    const before = cluster.partition(safe)
    assert.equal(cluster.set(writer, 'lost', true), 'ok')
    assert.deepEqual(cluster.partition(single).chain.map(isGivenUp), [true, true])
    assert.ok(cluster.partition(single).leaderEpoch > leaderEpoch)
    assert.equal(cluster.partition(safe), before)
    assert.match(cluster.set(writer, 'active'), /is lost/)
  })

  it("is refused as data loss if another of an open segment's three replicas is already lost", () => {
    const cluster = new Cluster('', '', '', '', '')
    const partition = { topicId: cluster.createTopic(1, 1), index: 0 }
    const [first = 0, second = 0] = cluster.last(partition).replicas.map(({ nodeId }) => nodeId)
    for (const nodeId of [first, second]) cluster.down(nodeId)
    assert.equal(cluster.set(first, 'lost'), 'ok')
    assert.match(cluster.set(second, 'lost'), /offsets from 0 on of topic-1-0/)
  })
})
