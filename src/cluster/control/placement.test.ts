import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from '../../base/testing/fast-check.ts'
import type { Placement } from '../../chain/segment.ts'
import { loadOf } from '../node-load.ts'
import { decodeMetadata, encodeMetadata } from '../snapshot.ts'
import { id, MetadataCluster, node } from '../testing/cluster.ts'
import { placeNext, placeTopic } from './placement.ts'

const nodesOf = (placement: Placement | null) => placement?.replicas.map(({ nodeId }) => nodeId) ?? null
const racksOf = (cluster: MetadataCluster, placement: Placement) =>
  placement.replicas.map(({ nodeId }) => cluster.metadata.nodes.get(nodeId)?.rack)

/** A cluster with a topic of one partition. */
function withTopic(cluster: MetadataCluster, replication = {}) {
  const partition = { topicId: cluster.createTopic(1, 1, replication), index: 0 }
  const next = (more: Partial<Parameters<typeof placeNext>[0]> = {}) =>
    placeNext({ metadata: cluster.metadata, isLive: cluster.isLive, partition, avoid: [], reason: 'size', ...more })
  return { partition, next }
}

describe('the next segment of a partition', () => {
  it('keeps the leader and the replicas by default', () => {
    const cluster = new MetadataCluster().withNodes('a', 'b', 'c', 'd', 'e')
    const { partition, next } = withTopic(cluster)
    const { writer, replicas } = cluster.last(partition)
    assert.equal(next()?.writer, writer)
    assert.deepEqual(nodesOf(next())?.sort(), replicas.map(({ nodeId }) => nodeId).sort())
  })

  it('is not placed on dead or excluded nodes', () => {
    const cluster = new MetadataCluster().withNodes('', '', '', '')
    const { partition, next } = withTopic(cluster)
    const { writer } = cluster.last(partition)
    cluster.dead.add(writer)
    const other = next()
    assert.ok(other !== null && other.writer !== writer && !nodesOf(other)?.includes(writer))
    cluster.start(other.writer)
    assert.equal(next()?.writerIncarnation, 2)
    const avoided = next({ avoid: [other.writer] })
    assert.deepEqual([avoided?.replicas.length, nodesOf(avoided)?.includes(other.writer)], [2, false])
  })

  it('has fewer replicas if nodes are down, but never fewer than min.insync.replicas', () => {
    const cluster = new MetadataCluster().withNodes('', '', '')
    const { next } = withTopic(cluster)
    assert.deepEqual([next()?.replicas.length, next()?.ackQuorum], [3, 2])
    cluster.dead.add(1)
    assert.deepEqual([next()?.replicas.length, next()?.ackQuorum], [2, 2])
    cluster.dead.add(2)
    assert.equal(next(), null)
    const alone = new MetadataCluster().withNodes('', '')
    const lenient = withTopic(alone, { minInsync: 1 })
    alone.dead.add(1)
    const last = lenient.next()
    assert.deepEqual([nodesOf(last), last?.ackQuorum], [[2], 1])
  })

  it('spreads its replicas over machines when a machine has several nodes', () => {
    const cluster = new MetadataCluster()
    for (let nodeId = 1; nodeId <= 6; nodeId++) cluster.hosts.set(nodeId, 'abc'[nodeId % 3] as string)
    cluster.withNodes('', '', '', '', '', '')
    const machines = (placement: Placement | null) =>
      new Set(nodesOf(placement)?.map(nodeId => cluster.hosts.get(nodeId))).size
    const { next } = withTopic(cluster)
    for (let preferred = 1; preferred <= 6; preferred++) {
      assert.equal(machines(next({ preferred: node(preferred) })), 3)
    }
    cluster.dead.add(1).add(4)
    assert.deepEqual([machines(next()), next()?.replicas.length], [2, 3])
  })

  it('is spread over machines by their inter-node addresses if all nodes advertise one client address', () => {
    const cluster = new MetadataCluster().withNodes('', '', '', '', '', '')
    const hostOf = (nodeId: number) => 'aabbcc'[nodeId - 1] as string
    for (const [nodeId, registered] of cluster.metadata.nodes) {
      const addresses = [
        { name: 'kafka', host: 'balancer', port: 9092 },
        { name: 'peer', host: hostOf(nodeId), port: 9093 },
      ]
      cluster.metadata.nodes.set(nodeId, { ...registered, addresses })
    }
    const { next } = withTopic(cluster)
    for (let preferred = 1; preferred <= 6; preferred++) {
      assert.equal(new Set(nodesOf(next({ preferred: node(preferred) }))?.map(hostOf)).size, 3)
    }
  })

  it('gets another leader when leadership rotates, if there is another node', () => {
    const cluster = new MetadataCluster().withNodes('', '', '')
    const { partition, next } = withTopic(cluster)
    const { writer } = cluster.last(partition)
    assert.notEqual(next({ reason: 'rotation' })?.writer, writer)
    for (let nodeId = 1; nodeId <= 3; nodeId++) if (nodeId !== writer) cluster.dead.add(nodeId)
    assert.equal(next({ reason: 'rotation' }), null)
    const single = new MetadataCluster().withNodes('')
    assert.equal(withTopic(single, { replicas: 1, minInsync: 1 }).next({ reason: 'rotation' })?.writer, 1)
  })

  it('is led by the preferred node if that node is up', () => {
    const cluster = new MetadataCluster().withNodes('', '', '', '')
    const { next } = withTopic(cluster)
    for (const preferred of [1, 2, 3, 4]) assert.equal(next({ preferred: node(preferred) })?.writer, preferred)
    cluster.dead.add(4)
    assert.notEqual(next({ preferred: node(4) })?.writer, 4)
  })

  it('goes to nodes with a full disk only when there are too few others', () => {
    const cluster = new MetadataCluster().withNodes('', '', '', '')
    const { next } = withTopic(cluster)
    const freeSpaceOf = (nodeId: number) => (nodeId === 2 ? 'none' : 'lasting')
    assert.deepEqual(nodesOf(next({ freeSpaceOf, preferred: node(1) }))?.toSorted(), [1, 3, 4])
    cluster.dead.add(3)
    assert.deepEqual(nodesOf(next({ freeSpaceOf, preferred: node(1) })), [1, 4], 'fewer copies, and nobody waits')
    cluster.dead.add(4)
    assert.deepEqual(nodesOf(next({ freeSpaceOf, preferred: node(1) })), [1, 2])
  })

  it('goes to nodes whose disks were recently full rather than to nodes whose disks are full now', () => {
    const cluster = new MetadataCluster().withNodes('', '', '', '')
    const { next } = withTopic(cluster)
    const rooms = ['lasting', 'passing', 'none', 'none'] as const
    const freeSpaceOf = (nodeId: number) => rooms[nodeId - 1]!
    assert.deepEqual(nodesOf(next({ freeSpaceOf, preferred: node(3) }))?.toSorted(), [1, 2])
  })

  it('has no placement for an unknown partition', () => {
    const cluster = new MetadataCluster().withNodes('')
    const wish = { metadata: cluster.metadata, isLive: cluster.isLive, avoid: [], reason: 'size' } as const
    assert.equal(placeNext({ ...wish, partition: { topicId: id(9), index: 0 } }), null)
  })
})

describe('the placement of partitions', () => {
  const shape = fc.record({
    racks: fc.array(fc.constantFrom('a', 'b', 'c', ''), { minLength: 1, maxLength: 9 }),
    dead: fc.uniqueArray(fc.integer({ min: 1, max: 9 }), { maxLength: 4 }),
    replicas: fc.integer({ min: 1, max: 4 }),
    minInsync: fc.integer({ min: 1, max: 3 }),
    partitions: fc.integer({ min: 1, max: 40 }),
  })

  it('is deterministic, balanced over live nodes and spread over racks, in random clusters', () => {
    fc.assert(
      fc.property(shape, ({ racks, dead, replicas, minInsync, partitions }) => {
        const cluster = new MetadataCluster().withNodes(...racks)
        for (const nodeId of dead) cluster.dead.add(nodeId)
        const replication = { replicas, minInsync: Math.min(minInsync, replicas) }
        const live = racks.map((_, i) => node(i + 1)).filter(cluster.isLive)
        const topicId = cluster.createTopic(1, partitions, replication)
        const config = cluster.partition({ topicId, index: 0 }).config
        const again = placeTopic(cluster, { topicId: id(2), partitions, replication: config })
        assert.deepEqual(again, placeTopic(cluster, { topicId: id(2), partitions, replication: config }))
        const copies = Math.min(replicas, live.length)
        if (copies < replication.minInsync) {
          assert.equal(cluster.partition({ topicId, index: 0 }).chain.length, 0)
          return
        }
        assert.equal(again.length, partitions)
        const racksLive = new Set(live.map(nodeId => cluster.metadata.nodes.get(nodeId)?.rack)).size
        for (const { next } of again) {
          assert.equal(next.replicas.length, copies)
          assert.ok(nodesOf(next)?.every(cluster.isLive))
          assert.equal(new Set(racksOf(cluster, next)).size, Math.min(racksLive, copies))
        }
        const loads = live.map(nodeId => loadOf(cluster.metadata.loads, nodeId))
        const spread = (values: number[]) => Math.max(...values) - Math.min(...values)
        assert.ok(spread(loads.map(load => load.writers)) <= 1, 'writers')
        if (racksLive === 1) assert.ok(spread(loads.map(load => load.copies)) <= 2, 'copies')
      }),
      { numRuns: 300 },
    )
  })

  it('gives each node the same number of replicas when racks and partitions divide evenly', () => {
    const cluster = new MetadataCluster().withNodes('a', 'b', 'b', 'a', 'c', 'c')
    const replication = cluster.partition({ topicId: cluster.createTopic(1, 1), index: 0 }).config
    for (let topic = 2; topic < 200; topic++) {
      const placed = placeTopic(
        { metadata: cluster.metadata, isLive: cluster.isLive, loads: new Map() },
        { topicId: id(topic), partitions: 18, replication },
      )
      const nodes = placed.flatMap(({ next }) => nodesOf(next))
      const counts = [1, 2, 3, 4, 5, 6].map(nodeId => nodes.filter(one => one === nodeId).length)
      assert.deepEqual(counts, [9, 9, 9, 9, 9, 9], `topic ${topic}`)
    }
  })

  it('gives an added partition to the node that leads none', () => {
    const cluster = new MetadataCluster().withNodes('', '', '')
    const topicId = cluster.createTopic(1, 2)
    const replication = cluster.partition({ topicId, index: 0 }).config
    const idle = [1, 2, 3].find(nodeId => loadOf(cluster.metadata.loads, node(nodeId)).writers === 0)
    const added = placeTopic(cluster, { topicId, first: 2, partitions: 3, replication })
    assert.deepEqual(
      added.map(({ partition, next }) => [partition, next.writer]),
      [[2, idle]],
    )
  })

  it('uses per-node replica counts that stay correct after topic changes and snapshots', () => {
    const cluster = new MetadataCluster().withNodes('', '', '', '')
    const topicId = cluster.createTopic(1, 8)
    for (let index = 0; index < 8; index++) cluster.roll({ topicId, index })
    cluster.createTopic(2, 3)
    cluster.apply({ do: 'deleteTopic', topicId })
    const total = () => [...cluster.metadata.loads.values()].reduce((sum, { copies }) => sum + copies, 0)
    assert.equal(total(), 9)
    const restored = decodeMetadata(encodeMetadata(cluster.metadata))
    assert.deepEqual([...restored.loads].sort(), [...cluster.metadata.loads].sort())
    cluster.apply({ do: 'purgeTopic', topicId })
    assert.equal(total(), 9)
    cluster.apply({ do: 'deleteTopic', topicId: id(2) })
    assert.equal(cluster.metadata.loads.size, 0)
  })
})

describe('a node that keeps becoming unhealthy', () => {
  /** The replicas and the quorum of a partition that node 1 writes, if the given nodes relapse. */
  function placed(racks: string[], relapsing: number[], replication = {}): string {
    const { next } = withTopic(new MetadataCluster().withNodes(...racks), replication)
    const placement = next({ preferred: node(1), isRelapsing: nodeId => relapsing.includes(nodeId) })
    return `${nodesOf(placement)?.sort().join('')} ${placement?.ackQuorum}`
  }

  it('gets no replica of a new segment', () => {
    assert.equal(placed(['', '', ''], [3]), '12 2')
    assert.equal(placed(['a', 'b', 'c'], [3]), '12 2')
    assert.equal(placed(['', '', '', '', ''], [2, 3]), '145 2')
  })

  it('still gets a replica if writes would otherwise be acknowledged by fewer disks', () => {
    assert.equal(placed(['', '', ''], [2, 3]), '13 2')
    assert.equal(placed(['', '', ''], [3], { minInsync: 3 }), '123 3')
    assert.equal(placed(['', ''], [2], { replicas: 2, minInsync: 1 }), '12 2')
    assert.equal(placed(['', '', '', ''], [4], { replicas: 4 }), '1234 3')
  })

  it('still gets a replica if writes would otherwise be acknowledged by fewer racks', () => {
    assert.equal(placed(['a', 'b', 'c', 'a'], [3]), '123 2')
  })
})

describe('a new partition leader', () => {
  it('must be able to reach a complete replica of the last sealed segment', () => {
    const cluster = new MetadataCluster().withNodes('', '', '', '', '')
    const { partition, next } = withTopic(cluster)
    const { writer, replicas } = cluster.last(partition)
    const west = replicas.slice(0, 2).map(({ nodeId }) => nodeId)
    const east = [1, 2, 3, 4, 5].map(node).filter(id => !replicas.some(({ nodeId }) => nodeId === id))
    const cutPeersOf = (nodeId: number) => (east.includes(node(nodeId)) ? west : [])
    const chosen = () => next({ reason: 'rotation', preferred: east[0]!, cutPeersOf })?.writer
    cluster.roll(partition, west)
    assert.ok(west.includes(writer) && !east.includes(chosen()!))
    cluster.roll(partition)
    assert.equal(chosen(), east[0])
  })
})
