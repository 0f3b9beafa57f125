import assert from 'node:assert/strict'
import { beforeEach, describe, it } from 'node:test'
import { newestFeatureLevel } from '../base/feature-levels.ts'
import type { NodeId, Offset } from '../base/ids.ts'
import type { Partition, PartitionId } from '../chain/segment.ts'
import { moveOf, replicasOf } from './assignment.ts'
import { decodeCommand, encodeCommand, levelOf } from './commands.ts'
import { type Controller, control, createController, defaultControllerSettings } from './control/controller.ts'
import { createGrantor, defaultLivenessSettings, type Grantor, grantorStep } from './control/liveness.ts'
import { placeNext, placeTopic } from './control/placement.ts'
import type { Order } from './control/round.ts'
import { decodeMetadata, encodeMetadata } from './snapshot.ts'
import type { Topic } from './state/topics.ts'
import { id, MetadataCluster, node } from './testing/cluster.ts'
import { unassignedChecksum, unassignedState } from './testing/one-node.ts'

let cluster: MetadataCluster
let partition: PartitionId

const nodes = (...ids: number[]) => ids.map(node)
const sorted = (ids: readonly NodeId[]) => [...ids].sort((a, b) => a - b)
const record = () => cluster.partition(partition)
const version = () => cluster.metadata.topics.get(partition.topicId)?.version ?? 0
/** Who has copies of each segment that is to stay. */
const holders = () =>
  record()
    .chain.filter(({ state }) => state !== 'deleting')
    .map(({ replicas }) => sorted(replicas.map(({ nodeId }) => nodeId)))

function send(...ids: number[]): void {
  const { topicId, index } = partition
  const assignments = [{ partition: index, nodes: nodes(...ids) }]
  cluster.apply({ do: 'assignReplicas', topicId, version: version(), assignments })
}

function start(count: number, replication = {}): void {
  cluster = new MetadataCluster().withNodes(...Array<string>(count).fill(''))
  cluster.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  partition = { topicId: cluster.createTopic(1, 1, replication), index: 0 }
}

describe('a replica assignment in the metadata', () => {
  beforeEach(() => start(5))

  it('sets the replication factor, and lists the replicas to add and to remove', () => {
    const home = record().chain[0]?.replicas.map(({ nodeId }) => nodeId) as NodeId[]
    const others = nodes(1, 2, 3, 4, 5).filter(nodeId => !home.includes(nodeId))
    send(...others)
    assert.deepEqual([record().assignment, record().config.replicas, record().config.minInsync], [others, 2, 2])
    assert.deepEqual(moveOf(record()), { adding: others, removing: home })
    assert.deepEqual(replicasOf(record(), cluster.metadata), [...others, ...home])
    assert.equal(cluster.metadata.topics.get(partition.topicId)?.replication.replicas, 2, 'as all partitions have two')
  })

  it('needs no reassignment if the replicas are already on its nodes', () => {
    const home = record().chain[0]?.replicas.map(({ nodeId }) => nodeId) as NodeId[]
    assert.deepEqual(replicasOf(record(), cluster.metadata), home)
    send(...home.toReversed())
    assert.deepEqual([record().assignment, moveOf(record())], [home.toReversed(), null])
    const away = nodes(1, 2, 3, 4, 5).find(nodeId => !home.includes(nodeId)) as NodeId
    const meant = [away, ...home.slice(1)]
    assert.deepEqual(
      replicasOf({ ...record(), assignment: meant }, cluster.metadata),
      [...meant, home[0]],
      'one stands in for another',
    )
  })

  it('returns to the original nodes when it is cancelled, also after several reassignments', () => {
    const home = record().chain[0]?.replicas.map(({ nodeId }) => nodeId) as NodeId[]
    const [a, b] = nodes(1, 2, 3, 4, 5).filter(nodeId => !home.includes(nodeId)) as [NodeId, NodeId]
    send(a)
    send(b, a)
    assert.deepEqual(moveOf(record()), { adding: [b, a], removing: home })
    send()
    assert.deepEqual([record().assignment, moveOf(record()), record().config.replicas], [home, null, 3])
    const before = record()
    send()
    assert.equal(record(), before, 'nothing is under way')
  })

  it('returns to all original nodes when cancelled, even if one was down when the reassignment began', () => {
    const home = holders()[0] as NodeId[]
    const { writer } = cluster.last(partition)
    const lost = home.find(nodeId => nodeId !== writer) as NodeId
    const isLive = (nodeId: NodeId) => nodeId !== lost && home.includes(nodeId)
    const next = placeNext({ ...cluster, isLive, partition, avoid: [], reason: 'replica lost' })
    cluster.roll(partition)
    const { id: segment, writeEpoch: epoch, base: end } = cluster.last(partition)
    const facts = { end, bytes: 0, maxTimestamp: -1, checksum: 0, complete: [], nowMs: 0 }
    assert.ok(next?.replicas.length === 2)
    const about = { topicId: partition.topicId, partition: 0, segment, epoch, reason: 'replica lost' } as const
    cluster.apply({ do: 'sealAndOpen', ...about, ...facts, next })
    send(...nodes(1, 2, 3, 4, 5).filter(nodeId => nodeId !== writer))
    send()
    assert.deepEqual(sorted(record().assignment), home)
  })

  it('raises the effective min.insync.replicas to the configured value when it adds replicas', () => {
    const { topicId } = partition
    const configs = [{ name: 'min.insync.replicas', value: '3' }]
    const replication = { replicas: 1, minInsync: 1, flush: 'sync', uncleanSeal: false } as const
    cluster.apply({ do: 'configureTopic', topicId, version: version(), configs, replication })
    send(1, 2, 3, 4)
    assert.deepEqual([record().config.replicas, record().config.minInsync], [4, 3])
  })

  it('is removed when the replication factor changes, but not by other config changes', () => {
    const { topicId } = partition
    const configure = (replicas: number) => {
      const replication = { replicas, minInsync: 1, flush: 'sync', uncleanSeal: false } as const
      cluster.apply({ do: 'configureTopic', topicId, version: version(), configs: [], replication })
    }
    send(5, 4, 3)
    configure(3)
    assert.deepEqual(record().assignment, nodes(5, 4, 3))
    configure(2)
    assert.deepEqual([record().assignment, moveOf(record()), record().config.replicas], [[], null, 2])
  })

  it('is refused as a whole if it is invalid or has a stale topic version', () => {
    const { topicId } = partition
    const refusal = (more: object) => {
      const command = { do: 'assignReplicas', topicId, version: version(), assignments: [], ...more } as const
      const outcome = cluster.metadata.apply(command, id(0x77000 + Math.floor(cluster.metadata.applied)))
      return outcome.ok ? null : outcome.error
    }
    const before = record()
    assert.equal(refusal({ version: 9 }), 'STALE')
    assert.equal(refusal({ topicId: id(99) }), 'UNKNOWN')
    assert.equal(refusal({ assignments: [{ partition: 1, nodes: nodes(1) }] }), 'UNKNOWN')
    assert.equal(refusal({ assignments: [{ partition: 0, nodes: nodes(1, 1) }] }), 'INVALID')
    assert.equal(refusal({ assignments: [{ partition: 0, nodes: nodes(1, 9) }] }), 'INVALID')
    const twice = [1, 2].map(nodeId => ({ partition: 0, nodes: nodes(nodeId) }))
    assert.equal(refusal({ assignments: twice }), 'INVALID')
    assert.equal(record(), before)
  })

  it('prevents the removal of an assigned node', () => {
    const home = record().chain[0]?.replicas.map(({ nodeId }) => nodeId) as NodeId[]
    const [other] = nodes(1, 2, 3, 4, 5).filter(nodeId => !home.includes(nodeId)) as [NodeId]
    send(other)
    const leave = cluster.metadata.apply({ do: 'removeNode', nodeId: other, incarnation: 1 }, id(0x88000))
    assert.ok(!leave.ok && leave.message.includes('is to have copies'))
  })

  it('can be given for a new topic or new partitions, and makes the first assigned node the leader', () => {
    const topicId = id(7)
    const replication = { replicas: 2, minInsync: 1, flush: 'sync', uncleanSeal: false } as const
    const topic = { topicId, partitions: 2, replication, assignments: [nodes(4, 2), nodes(5, 1)] }
    const assignments = topic.assignments.map((ids, index) => ({ partition: index, nodes: ids }))
    const placements = placeTopic(cluster, topic)
    const common = { nowMs: 0, placements, assignments }
    cluster.apply({ do: 'createTopic', name: 'sent', configs: [], ...topic, ...common })
    const more = { partition: 2, nodes: nodes(3, 2) }
    cluster.apply({
      do: 'createPartitions',
      topicId,
      version: 0,
      total: 3,
      ...common,
      placements: [],
      assignments: [more],
    })
    const partitions = cluster.metadata.topics.get(topicId)?.partitions as Partition[]
    assert.deepEqual(
      partitions.map(({ assignment, chain }) => [assignment, chain[0]?.writer, chain[0]?.replicas.map(r => r.nodeId)]),
      [
        [nodes(4, 2), 4, nodes(4, 2)],
        [nodes(5, 1), 5, nodes(5, 1)],
        [nodes(3, 2), undefined, undefined],
      ],
    )
  })
})

describe('for compatibility with releases that have no replica assignments,', () => {
  const replication = { replicas: 1, minInsync: 1, flush: 'sync', uncleanSeal: false } as const
  const create = { do: 'createTopic', topicId: id(5), name: 'a', partitions: 1, configs: [], nowMs: 1 } as const
  const grow = { do: 'createPartitions', topicId: id(5), version: 0, total: 2, placements: [], nowMs: 1 } as const
  const assignments = [{ partition: 0, nodes: nodes(1) }]

  it('a command keeps its assignments, and replays only from their feature level on', () => {
    for (const [command, version] of [
      [{ ...create, replication, assignments }, 2],
      [{ ...grow, assignments }, 1],
    ] as const) {
      const encoded = encodeCommand(command, id(1))
      assert.deepEqual([encoded.readInt16BE(1), levelOf(command)], [version, 4])
      const decoded = decodeCommand(encoded)
      assert.ok('command' in decoded && 'assignments' in decoded.command)
      assert.deepEqual(decoded.command.assignments, assignments)
    }
  })

  it('a snapshot without assignments keeps its checksum', () => {
    const saved = Buffer.from(unassignedState, 'base64')
    const metadata = decodeMetadata(saved)
    const [topic] = [...metadata.topics.values()] as [Topic]
    assert.deepEqual(
      topic.partitions.map(({ assignment, movedFrom, config }) => [assignment, movedFrom, config]),
      [0, 1].map(() => [[], [], topic.replication]),
    )
    assert.equal(decodeMetadata(encodeMetadata(metadata)).checksum(), unassignedChecksum)
    assert.equal(metadata.checksum(), unassignedChecksum)
  })

  it('a snapshot restores its assignments and includes them in its checksum', () => {
    start(5)
    send(5, 4)
    const restored = decodeMetadata(encodeMetadata(cluster.metadata))
    assert.deepEqual(restored.partition(partition), record())
    assert.equal(restored.checksum(), cluster.metadata.checksum())
    const other = { ...record(), movedFrom: [] }
    restored.topics.set(partition.topicId, {
      ...(restored.topics.get(partition.topicId) as Topic),
      partitions: [other],
    })
    assert.notEqual(decodeMetadata(encodeMetadata(restored)).checksum(), cluster.metadata.checksum())
  })
})

describe('the next segment of an assigned partition', () => {
  let a = 0
  let b = 0
  let c = 0

  beforeEach(() => {
    start(5, { replicas: 2, minInsync: 1 })
    const home = holders()[0] as NodeId[]
    ;[a, b, c] = [1, 2, 3, 4, 5].filter(nodeId => !home.includes(node(nodeId))) as [number, number, number]
    send(b, a)
  })

  const next = (more: Partial<Parameters<typeof placeNext>[0]> = {}) => {
    const placed = placeNext({ ...cluster, isLive: cluster.isLive, partition, avoid: [], reason: 'size', ...more })
    return placed?.replicas.map(({ nodeId }) => nodeId as number)
  }

  it('is placed on the assigned nodes, and the first one leads', () => assert.deepEqual(next(), [b, a]))

  it('uses other nodes in place of assigned nodes that are down', () => {
    cluster.dead.add(b)
    const placed = next() ?? []
    assert.deepEqual([placed.length, placed[0]], [2, a])
    cluster.dead.add(a)
    assert.equal(next()?.length, 2)
  })

  it('is led by the recovering node after a failover, and otherwise by an assigned node', () => {
    assert.deepEqual(next({ reason: 'recovery', preferred: node(c) }), [c, b])
    assert.deepEqual(next({ reason: 'size', preferred: node(c) }), [a, b])
    assert.deepEqual(next({ reason: 'size', preferred: node(a) }), [a, b])
    assert.deepEqual(next({ reason: 'size', preferred: node(b) }), [b, a])
  })
})

describe('the controller', () => {
  let grantor: Grantor
  let controller: Controller
  let nowMs: number
  /** Complete copies of the sealed segment that has fewest. */
  let fewest: number

  function begin(count: number, replication = {}): void {
    start(count, replication)
    nowMs = 0
    fewest = Number.POSITIVE_INFINITY
    grantor = createGrantor(defaultLivenessSettings)
    controller = createController(defaultControllerSettings)
    grantorStep(grantor, { type: 'lead', nowMs, nodes: [...cluster.metadata.nodes.keys()] })
  }

  /** What the nodes do when they are told to. */
  function obey(order: Order): void {
    if (order.do === 'propose') {
      // Refused where another order of the round has changed the partition since.
      cluster.metadata.apply(order.command, id(0x99000 + cluster.metadata.applied))
      return
    }
    const { to, event } = order
    if (cluster.dead.has(to)) return
    if (event.type === 'repair') {
      const segment = record().chain.find(({ id }) => id === event.segment)
      if (segment !== undefined) cluster.addReplica(event.partition, segment, to)
    } else if (event.type === 'placement' && event.next !== null) {
      const { id: segment, writeEpoch: epoch, base, replicas } = cluster.last(partition)
      const complete = replicas.map(({ nodeId }) => nodeId)
      const facts = { end: (base + 10) as Offset, bytes: 100, maxTimestamp: 1, checksum: 1 }
      const { next, reason } = event
      const { topicId, index } = partition
      const about = { topicId, partition: index, segment, epoch, complete, reason, next, nowMs }
      cluster.apply({ do: 'sealAndOpen', ...about, ...facts })
    }
  }

  function run(ms: number): void {
    const { metadata } = cluster
    for (const end = nowMs + ms; nowMs < end; nowMs += 100) {
      for (const [nodeId, { incarnation }] of metadata.nodes) {
        if (!cluster.dead.has(nodeId)) grantorStep(grantor, { type: 'renewal', nodeId, incarnation, nowMs })
      }
      grantorStep(grantor, { type: 'tick', nowMs })
      for (const order of control(controller, { metadata, grantor, nowMs, wallMs: nowMs })) {
        obey(order)
        for (const { complete } of record().chain) fewest = Math.min(fewest, complete?.length ?? fewest)
      }
    }
  }

  it('reassigns a partition to new nodes without ever reducing its number of replicas', () => {
    begin(6)
    for (let i = 0; i < 4; i++) cluster.roll(partition)
    send(6, 5, 4)
    run(10_000)
    assert.deepEqual(new Set(holders().map(String)), new Set(['4,5,6']))
    assert.deepEqual([cluster.last(partition).writer, moveOf(record()), fewest], [6, null, 3])
    send(5, 6, 4)
    assert.equal(moveOf(record()), null)
    run(10_000)
    assert.equal(cluster.last(partition).writer, 5, 'the order counts, too')
    controller = createController({ ...defaultControllerSettings, leadsBack: false })
    send(4, 5, 6)
    run(10_000)
    assert.equal(cluster.last(partition).writer, 5, 'unless nobody wants that')
    const { version } = record()
    run(10_000)
    assert.equal(record().version, version, 'then it is left alone')
  })

  it('raises and lowers the number of replicas to match an assignment', () => {
    begin(4, { replicas: 1, minInsync: 1 })
    for (let i = 0; i < 3; i++) cluster.roll(partition)
    send(1, 2, 3, 4)
    run(5000)
    assert.ok(holders().every(ids => ids.length === 4))
    send(3)
    run(5000)
    assert.ok(holders().every(ids => String(ids) === '3'))
    assert.deepEqual([moveOf(record()), fewest], [null, 1])
  })

  it('keeps the old replicas while a target node is down, and finishes the move when the node returns', () => {
    begin(4)
    cluster.roll(partition)
    send(1, 2, 3)
    run(10_000)
    cluster.dead.add(4)
    run(3000)
    send(2, 3, 4)
    run(20_000)
    assert.deepEqual(moveOf(record()), { adding: [4], removing: [1] })
    assert.ok(
      holders().every(ids => String(ids) === '1,2,3'),
      holders().join(' '),
    )
    cluster.dead.delete(4)
    run(20_000)
    assert.ok(holders().every(ids => String(ids) === '2,3,4'))
    assert.deepEqual([moveOf(record()), fewest], [null, 3])
  })

  it('replaces an assigned node that stays down with another node until the assigned one returns', () => {
    begin(4)
    send(1, 2, 3)
    run(10_000)
    cluster.dead.add(3)
    run(20_000)
    assert.equal(String(holders()[0]), '1,2,3')
    run(300_000)
    assert.ok(holders()[0]?.includes(node(4)), `${holders()}`)
    assert.equal(moveOf(record()), null)
    cluster.dead.delete(3)
    run(20_000)
    assert.ok(
      holders().every(ids => String(ids) === '1,2,3'),
      holders().join(' '),
    )
  })

  it('moves a partition back when its reassignment is cancelled', () => {
    begin(6)
    send(1, 2, 3)
    run(10_000)
    for (let i = 0; i < 40; i++) cluster.roll(partition)
    send(4, 5, 6)
    run(100)
    assert.ok(holders().some(ids => ids.length > 3) && moveOf(record()) !== null)
    send()
    run(20_000)
    assert.ok(holders().every(ids => String(ids) === '1,2,3'))
    assert.deepEqual([cluster.last(partition).writer, fewest], [1, 3])
  })
})
