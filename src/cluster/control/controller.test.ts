import assert from 'node:assert/strict'
import { beforeEach, describe, it } from 'node:test'
import { dynamicConfigs, newestFeatureLevel } from '../../base/feature-levels.ts'
import type { NodeId, SegmentId } from '../../base/ids.ts'
import type { PartitionId, Segment } from '../../chain/segment.ts'
import { offsetsTopicName } from '../commands.ts'
import { beginGenerationCommand } from '../generations.ts'
import { loadOf } from '../node-load.ts'
import type { Topic } from '../state/topics.ts'
import { id, MetadataCluster, node } from '../testing/cluster.ts'
import {
  type Controller,
  control,
  createController,
  defaultControllerSettings,
  expedite,
  segmentWriterConfig,
} from './controller.ts'
import { createGrantor, defaultLivenessSettings, type Grantor, grantorStep } from './liveness.ts'
import type { Order } from './round.ts'

let cluster: MetadataCluster
let grantor: Grantor
let controller: Controller
let nowMs = 0

const settings = {
  ...defaultControllerSettings,
  absenceMs: 3000,
  repairBytesPerNodeMax: 450,
  repairsPerNodeMax: 6,
  repairsMax: 16,
}

/** Nodes that are not dead renew, the clock goes on, and the controller has its rounds. */
function run(ms: number, roundMs = 100): Order[] {
  const orders: Order[] = []
  for (const end = nowMs + ms; nowMs < end; nowMs += roundMs) {
    for (const [nodeId, { incarnation }] of cluster.metadata.nodes) {
      if (!cluster.dead.has(nodeId)) grantorStep(grantor, { type: 'renewal', nodeId, incarnation, nowMs })
    }
    grantorStep(grantor, { type: 'tick', nowMs })
    orders.push(...round())
  }
  return orders
}

const round = () =>
  control(controller, {
    metadata: cluster.metadata,
    grantor,
    nowMs,
    wallMs: 1_600_000_000_000 + nowMs,
    freeSpaceOf,
    spaceOf: () => space,
    isRelapsing,
    cutPeersOf: nodeId => cuts.get(nodeId) ?? [],
  })

let space: { totalBytes: number; freeBytes: number } | null = null
const cuts = new Map<number, NodeId[]>()
const relapsing = new Set<number>()
const isRelapsing = (nodeId: NodeId) => relapsing.has(nodeId)
const full = new Set<number>()
const passing = new Set<number>()
const freeSpaceOf = (nodeId: NodeId) => (full.has(nodeId) ? 'none' : passing.has(nodeId) ? 'passing' : 'lasting')

function kill(nodeId: number): void {
  cluster.dead.add(nodeId)
  grantorStep(grantor, { type: 'peerDown', nodeId: node(nodeId), nowMs })
}

const show = (order: Order): string => {
  if (order.do === 'propose') {
    const { command } = order
    const about = 'nodeId' in command ? ` ${command.nodeId}` : 'partition' in command ? ` ${command.partition}` : ''
    return `propose ${command.do}${about}`
  }
  const { event, to } = order
  switch (event.type) {
    case 'recover':
      return `${to}: recover ${event.segment}, next on ${event.next.replicas.map(r => r.nodeId)}, spares ${event.spares.map(r => r.nodeId)}`
    case 'placement':
      return `${to}: ${event.reason}, next on ${event.next?.replicas.map(r => r.nodeId)}`
    case 'repair':
      return `${to}: repair ${event.segment} from ${event.sources}`
  }
}

function start(racks: readonly string[]): void {
  cluster = new MetadataCluster().withNodes(...racks)
  grantor = createGrantor(defaultLivenessSettings)
  controller = createController(settings)
  grantorStep(grantor, { type: 'lead', nowMs, nodes: [...cluster.metadata.nodes.keys()] })
}

/** A topic of one partition, and its writer. */
function topic(replication = {}): { partition: PartitionId; segment: Segment; writer: number; others: number[] } {
  const partition = { topicId: cluster.createTopic(1, 1, replication), index: 0 }
  const segment = cluster.last(partition)
  const others = segment.replicas.map(replica => replica.nodeId).filter(nodeId => nodeId !== segment.writer)
  return { partition, segment, writer: segment.writer, others }
}

beforeEach(() => {
  nowMs = 0
  full.clear()
  passing.clear()
  relapsing.clear()
  cuts.clear()
})

describe('a healthy cluster', () => {
  it('gets no orders from the controller', () => {
    start(['', '', ''])
    const { partition } = topic()
    cluster.roll(partition)
    assert.deepEqual(run(20_000), [])
  })
})

describe('a reassignment to a node that keeps becoming unhealthy', () => {
  it('waits until that node is healthy', () => {
    start(['', '', '', ''])
    const { partition, writer, others } = topic()
    const spare = [1, 2, 3, 4].find(nodeId => nodeId !== writer && !others.includes(nodeId))!
    const assignments = [{ partition: 0, nodes: [writer, others[0]!, spare].map(node) }]
    cluster.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
    cluster.apply({ do: 'assignReplicas', topicId: partition.topicId, version: 0, assignments })
    relapsing.add(spare)
    assert.deepEqual(run(5000), [])
    relapsing.clear()
    assert.deepEqual(run(200).map(show), [`${writer}: reassignment, next on ${assignments[0]!.nodes}`])
  })
})

describe('a node that cannot reach any complete replica of the last sealed segment', () => {
  function cutOff(isWriter: boolean): { orders: string; writer: number; follower: number } {
    start(['', '', '', ''])
    const { partition, writer, others } = topic()
    const follower = others[0]!
    const nodeId = isWriter ? writer : others[0]!
    const complete = [writer, ...others].filter(one => one !== nodeId).map(node)
    cluster.roll(partition, complete)
    cuts.set(nodeId, complete)
    const orders = run(100).map(order => (order.do === 'order' ? `${order.to}: ${order.event.type}` : ''))
    return { orders: orders.join(), writer, follower }
  }

  it("is told to roll the open segment if it is the partition's leader", () => {
    const { orders, writer } = cutOff(true)
    assert.match(orders, new RegExp(`${writer}: placement`))
  })

  it('leaves the repair of that segment to another node', () => {
    const { orders, follower } = cutOff(false)
    assert.match(orders, new RegExp(`^[^${follower}]: repair$`))
  })
})

describe("the controller's check of healthy partitions", () => {
  it('is not repeated until something changes', () => {
    start(['', '', ''])
    const { partition, writer } = topic()
    run(300)
    const { topics } = cluster.metadata
    const values = topics.values.bind(topics)
    let checks = 0
    topics.values = () => {
      checks++
      return values()
    }
    assert.deepEqual(run(2000), [])
    assert.equal(checks, 0)
    kill(writer)
    assert.match(run(1000).map(show).join(), new RegExp(`recover ${cluster.last(partition).id}`))
  })
})

describe('with many partitions, the controller', () => {
  const inProgressMax = { urgent: 4, leaderless: 8, replicas: 6 }
  const recoveriesIn = (orders: readonly Order[]) =>
    orders.flatMap(order =>
      order.do === 'order' && order.event.type === 'recover' ? [{ ...order.event, to: order.to }] : [],
    )

  beforeEach(() => {
    start(['', '', ''])
    controller = createController({ ...settings, inProgressMax })
  })

  it('limits concurrent failovers, but tries every partition even if no failover finishes', () => {
    cluster.createTopic(1, 90)
    kill(1)
    assert.equal(new Set(recoveriesIn(run(3000)).map(({ segment }) => segment)).size, inProgressMax.leaderless)
    assert.equal(new Set(recoveriesIn(run(30_000)).map(({ segment }) => segment)).size, 30)
  })

  it('fails over the offsets topic and partitions with waiting clients before the others', () => {
    cluster.createTopic(1, 90)
    const awaited = cluster.createTopic(2, 3)
    const offsets = cluster.createTopic(3, 3, {}, offsetsTopicName)
    kill(1)
    const topicsOf = (orders: readonly Order[]) => recoveriesIn(orders).map(({ partition }) => partition.topicId)
    const first = topicsOf(run(3000))
    assert.deepEqual([first[0], first.includes(awaited)], [offsets, false])
    expedite(controller, cluster.metadata, awaited, nowMs)
    assert.ok(topicsOf(run(100)).includes(awaited))
  })

  it('leaves a slow failover with its node while that node is completing other failovers', () => {
    cluster.createTopic(1, 90)
    kill(1)
    const all = recoveriesIn(run(1000))
    const [slow, ...others] = all.filter(({ to }) => to === all[0]?.to) as [(typeof all)[0], ...typeof all]
    for (const { partition, next } of others.slice(0, 2)) {
      run(1500)
      const { id: segment, writeEpoch, base: end } = cluster.last(partition)
      const about = { topicId: partition.topicId, partition: partition.index, segment }
      const epoch = cluster.apply({ do: 'beginRecovery', ...about, epoch: writeEpoch, recoverer: slow.to })
      const empty = { end, bytes: 0, maxTimestamp: -1, checksum: 0, complete: [] }
      cluster.apply({ do: 'completeRecovery', ...about, epoch, ...empty, next, nowMs })
    }
    const recoverersOf = (orders: readonly Order[]) =>
      new Set(recoveriesIn(orders).flatMap(({ segment, to }) => (segment === slow.segment ? [to] : [])))
    assert.deepEqual(recoverersOf(run(1500)), new Set([slow.to]))
    assert.ok([...recoverersOf(run(30_000))].some(nodeId => nodeId !== slow.to))
  })

  it('does not check the other partitions again when one partition changes', () => {
    const topicId = cluster.createTopic(1, 90)
    const partition = { topicId: cluster.createTopic(2, 1), index: 0 }
    run(30_000)
    let reads = 0
    for (const record of cluster.metadata.topics.get(topicId)?.partitions ?? []) {
      const { chain } = record
      Object.defineProperty(record, 'chain', {
        get: () => {
          reads++
          return chain
        },
      })
    }
    cluster.roll(partition)
    run(100)
    assert.equal(reads, 0)
  })
})

describe('the failover of a partition', () => {
  it('is ordered if its open segment predates a cluster restore, even if the leader is up', () => {
    start(['', '', ''])
    const { segment, partition } = topic()
    assert.deepEqual(run(1000), [])
    cluster.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
    cluster.apply(beginGenerationCommand(cluster.metadata, 0, 0))
    assert.match(show(run(100)[0] as Order), new RegExp(`recover ${segment.id}`))
    assert.ok(cluster.partition(partition).leaderEpoch > segment.leaderEpoch)
  })

  it('is assigned to a live replica as soon as the leader is lost', () => {
    start(['', '', '', ''])
    const { writer, others } = topic()
    run(200)
    kill(writer)
    const [order, ...more] = round()
    assert.ok(order?.do === 'order' && order.event.type === 'recover' && more.length === 0)
    assert.ok(others.includes(order.to))
    assert.equal(order.event.next.writer, order.to)
    const outsider = [1, 2, 3, 4].find(nodeId => nodeId !== writer && !others.includes(nodeId))
    assert.deepEqual(
      order.event.spares.map(({ nodeId }) => nodeId),
      [outsider],
    )
    assert.ok(!order.event.next.replicas.some(({ nodeId }) => nodeId === writer))
  })

  it('is reassigned to another node if the first node ignores repeated orders', () => {
    start(['', '', ''])
    const { writer } = topic()
    kill(writer)
    const recoverers = run(6500).flatMap(order => (order.do === 'order' ? [order.to] : []))
    const changes = recoverers.filter((nodeId, i) => nodeId !== recoverers[i - 1])
    assert.equal(changes.length, 3)
    assert.equal(new Set(changes).size, 2)
    assert.ok(recoverers.length >= 10 && recoverers.length <= 16, `${recoverers.length} orders`)
  })

  it('stays with the only surviving replica, however long it takes', () => {
    start(['', '', ''])
    const { writer, others } = topic({ replicas: 2, minInsync: 1 })
    kill(writer)
    const recoverers = run(9000).flatMap(order => (order.do === 'order' ? [order.to] : []))
    assert.ok(recoverers.length > 12 && recoverers.every(nodeId => nodeId === others[0]), `${recoverers}`)
  })

  it('is cancelled if the leader returns before the failover has begun', () => {
    start(['', '', ''])
    const { writer } = topic()
    kill(writer)
    assert.equal(round().length, 1)
    assert.equal(controller.recoveries.size, 1)
    cluster.dead.clear()
    assert.deepEqual(run(2000), [])
    assert.equal(controller.recoveries.size, 0)
  })

  it('moves to another node when the recovering node dies, once enough replicas are up', () => {
    start(['', '', '', ''])
    const { writer, others } = topic({ minInsync: 1 })
    run(100)
    kill(writer)
    const [first] = round()
    assert.ok(first?.do === 'order')
    kill(first.to)
    nowMs += 10
    // Of three copies with a quorum of two, two must answer.
    assert.deepEqual(round().map(show), [])
    cluster.start(writer)
    const [second] = run(100)
    assert.ok(second?.do === 'order' && second.event.type === 'recover')
    assert.ok([writer, ...others].includes(second.to) && second.to !== first.to)
  })

  it('is ordered when the leader has restarted, and a new controller orders it again', () => {
    start(['', '', ''])
    const { partition, segment, writer } = topic()
    cluster.start(writer)
    const [order] = run(100)
    assert.ok(order?.do === 'order' && order.event.type === 'recover' && order.event.segment === segment.id)
    const { topicId } = partition
    cluster.apply({
      do: 'beginRecovery',
      topicId,
      partition: 0,
      segment: segment.id,
      epoch: segment.writeEpoch,
      recoverer: node(order.to),
    })
    controller = createController(defaultControllerSettings)
    assert.deepEqual(
      round().map(other => other.do === 'order' && other.event.type),
      ['recover'],
    )
  })

  it('is ordered if a live leader has lost too many replicas to commit records', () => {
    start(['', '', ''])
    const { writer, others } = topic({ minInsync: 3 })
    const [lost, other] = others as [number, number]
    run(100)
    cluster.wipe(lost)
    const [order, ...more] = run(100)
    assert.ok(order?.do === 'order' && order.event.type === 'recover' && more.length === 0)
    assert.ok([writer, other].includes(order.to))
    assert.deepEqual(
      order.event.spares.map(({ nodeId }) => nodeId),
      [lost],
      'the node on its new disk may take the place of the old one',
    )
    start(['', '', ''])
    const enough = topic({ minInsync: 2 })
    run(100)
    cluster.wipe(enough.others[0] as number)
    assert.deepEqual(run(2000), [], 'its writer goes on with the others, and replaces what is lost by a roll')
  })

  it('is not needed if a replica’s node is declared lost, but its idle writer is told to roll', () => {
    start(['', '', '', ''])
    cluster.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
    const { writer, others } = topic()
    const nodeId = node(others[0] as number)
    run(100)
    kill(nodeId)
    cluster.apply({ do: 'setNodeUp', nodeId, incarnation: 1, isUp: false })
    cluster.apply({ do: 'setNodeState', nodeId, state: 'lost' })
    const [order] = run(2000).filter(one => one.do === 'order')
    assert.ok(order?.do === 'order' && order.event.type === 'placement' && order.to === writer)
    assert.ok(order.event.next?.replicas.every(replica => replica.nodeId !== nodeId))
  })

  it('is not ordered while two of three nodes are down', () => {
    start(['', '', ''])
    const { writer, others } = topic()
    run(100)
    for (const nodeId of [writer, others[0] as number]) kill(nodeId)
    assert.deepEqual(
      run(3000).filter(order => order.do === 'order'),
      [],
    )
  })

  it('is not ordered while its only replica is down, even with unclean leader election', () => {
    for (const uncleanSeal of [false, true]) {
      nowMs = 0
      start(['', ''])
      const { writer } = topic({ replicas: 1, minInsync: 1, uncleanSeal })
      run(100)
      kill(writer)
      assert.deepEqual(round(), [])
    }
  })

  it('goes to each live node about equally often when a leader of many partitions dies', () => {
    start(['', '', '', ''])
    const topicId = cluster.createTopic(1, 40)
    run(100)
    kill(1)
    const recoveries = round().filter(order => order.do === 'order' && order.event.type === 'recover')
    const lost = Array.from({ length: 40 }, (_, index) => cluster.last({ topicId, index }).writer === 1)
    assert.equal(recoveries.length, lost.filter(Boolean).length)
    const counts = [2, 3, 4].map(
      nodeId => recoveries.filter(order => order.do === 'order' && order.to === nodeId).length,
    )
    assert.ok(Math.max(...counts) - Math.min(...counts) <= 3, `${counts}`)
  })
})

describe('replicas of sealed segments', () => {
  const sealed = (partition: PartitionId) => cluster.partition(partition).chain[0] as Segment

  it('are repaired by their own node if incomplete, and the controller repeats that order', () => {
    start(['', '', '', ''])
    const { partition, writer, others } = topic()
    cluster.roll(partition, [writer, others[0] as number])
    const [order] = run(100)
    assert.ok(order !== undefined)
    assert.equal(
      show(order),
      `${others[1]}: repair 1 from ${[writer, others[0]].sort((a, b) => indexOf(a) - indexOf(b))}`,
    )
    function indexOf(nodeId: number | undefined): number {
      return sealed(partition).replicas.findIndex(replica => replica.nodeId === nodeId)
    }
    assert.equal(run(400).length, 0, 'not again at once')
    assert.equal(run(400).length, 1, 'but later: it may have been lost')
    cluster.addReplica(partition, sealed(partition), node(others[1] as number))
    assert.deepEqual(run(5000), [])
    assert.equal(controller.repairs.underWay.size, 0)
  })

  it('are replaced even after the segment is uploaded, until local retention releases them', () => {
    start(['', '', '', ''])
    cluster.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
    const topicId = cluster.createTopic(1, 1)
    const partition = { topicId, index: 0 }
    const range = { object: 'p1-1-1', position: 0, length: 1, crc: 1, etag: '' }
    for (let i = 0; i < 3; i++) cluster.roll(partition)
    const [released, uploaded] = cluster.partition(partition).chain as [Segment, Segment]
    const about = () => ({ topicId, partition: 0, version: cluster.partition(partition).version })
    for (const { id: segment, base, end } of [released, uploaded]) {
      cluster.apply({ do: 'setArchived', ...about(), segment, archive: [{ ...range, base, end: end! }] })
    }
    cluster.apply({ do: 'releaseCopies', ...about(), segment: released.id })
    kill(uploaded.replicas[2]!.nodeId)
    const repairs = run(settings.absenceMs + 500).flatMap(order =>
      order.do === 'order' && order.event.type === 'repair' ? [order.event.segment] : [],
    )
    assert.deepEqual([...new Set(repairs)].sort(), [uploaded.id, uploaded.id + 1])
  })

  it('on a lost disk are replaced at once, and the lost one is removed afterwards', () => {
    start(['', '', '', ''])
    const { partition, others } = topic()
    cluster.roll(partition)
    const lost = others[0] as number
    cluster.wipe(lost)
    const orders = run(100).filter(order => order.do === 'order' && order.event.type === 'repair')
    const [order] = orders
    assert.ok(order?.do === 'order' && orders.length === 1)
    cluster.addReplica(partition, sealed(partition), order.to)
    const after = run(5000).filter(other => other.do === 'propose')
    if (order.to === lost) assert.deepEqual(after, [])
    else {
      assert.ok(after[0]?.do === 'propose' && after[0].command.do === 'removeSurplus')
      assert.equal(after[0].command.nodeId, lost)
      cluster.apply(after[0].command)
      assert.equal(sealed(partition).replicas.length, 3)
    }
  })

  it('on a node that is down are replaced after a delay', () => {
    start(['', '', '', ''])
    const { partition, segment, writer, others } = topic()
    cluster.roll(partition)
    const away = others[0] as number
    const outsider = [1, 2, 3, 4].find(nodeId => nodeId !== writer && !others.includes(nodeId)) as number
    run(100)
    kill(away)
    const repairs = (orders: Order[]) =>
      orders.flatMap(order => (order.do === 'order' && order.event.type === 'repair' ? [order.to] : []))
    assert.deepEqual(repairs(run(2900)), [])
    assert.deepEqual([...new Set(repairs(run(500)))], [outsider])
    cluster.addReplica(partition, sealed(partition), node(outsider))
    const proposals = run(1000).flatMap(order => (order.do === 'propose' ? [order.command] : []))
    const removal = proposals.find(command => command.do === 'removeSurplus')
    assert.ok(removal?.do === 'removeSurplus' && removal.nodeId === away && removal.segment === segment.id)
  })

  it('are repaired a limited number at a time, starting with the segments that have the fewest', () => {
    start(['', '', '', '', '', ''])
    const topicId = cluster.createTopic(1, 32, { minInsync: 1 })
    for (let index = 0; index < 32; index++) cluster.roll({ topicId, index })
    for (const nodeId of [1, 2]) cluster.wipe(nodeId)
    const repairs = run(100).flatMap(order => (order.do === 'order' && order.event.type === 'repair' ? [order] : []))
    assert.equal(repairs.length, settings.repairsMax)
    // Segments of 100 bytes each.
    const toNode = [1, 2, 3, 4, 5, 6].map(nodeId => repairs.filter(({ to }) => to === nodeId).length)
    assert.equal(Math.max(...toNode), 4)
    const counts = repairs.map(({ event }) => (event.type === 'repair' ? event.sources.length : 0))
    assert.deepEqual(
      counts,
      counts.toSorted((a, b) => a - b),
    )
    assert.equal(counts[0], 1)
  })

  it('are copied to a node only within its limits on bytes, concurrent copies and free space', () => {
    for (const [bytesMax, countMax, free, expected] of [
      [550, 30, 10_000, 5],
      [1000, 6, 10_000, 6],
      [50, 6, 10_000, 4],
      [50, 3, 10_000, 3],
      [50, 6, 500, 2],
      [50, 6, 300, 1],
    ] as const) {
      start(['', '', ''])
      nowMs = 0
      controller = createController({ ...settings, repairBytesPerNodeMax: bytesMax, repairsPerNodeMax: countMax })
      const topicId = cluster.createTopic(1, 20)
      for (let index = 0; index < 20; index++) cluster.roll({ topicId, index })
      cluster.wipe(1)
      space = { totalBytes: free, freeBytes: free }
      const repairs = run(100).filter(order => order.do === 'order' && order.event.type === 'repair')
      space = null
      assert.equal(repairs.length, expected)
    }
  })

  it('are repaired from an incomplete replica if no complete one is left', () => {
    start(['', '', '', ''])
    const { partition, writer, others } = topic()
    cluster.roll(partition, [writer, others[0] as number])
    for (const nodeId of [writer, others[0] as number]) cluster.wipe(nodeId)
    const repairs = () => run(3000).filter(order => order.do === 'order' && order.event.type === 'repair')
    const asked = new Set(repairs().map(show))
    assert.deepEqual([...asked], [`${others[1]}: repair ${sealed(partition).id} from `], 'it may have all of it')
    cluster.wipe(others[1] as number)
    assert.deepEqual(repairs(), [])
  })

  it('get a new repair order when the target node dies, restarts or takes too long', () => {
    start(['', '', '', '', '', ''])
    const { partition, others } = topic()
    cluster.roll(partition)
    const repairers = (orders: Order[]) =>
      orders.flatMap(order => (order.do === 'order' && order.event.type === 'repair' ? [order.to] : []))
    cluster.wipe(others[0] as number)
    const [first] = repairers(run(100))
    assert.deepEqual([...new Set(repairers(run(settings.repairMs - 200)))], [first])
    kill(first as number)
    const [second] = repairers(run(600))
    assert.ok(second !== undefined && second !== first)
    cluster.start(second)
    assert.deepEqual(repairers(run(200)).slice(0, 1), [second], 'its new boot knows nothing of the order')
    const { sinceMs } = controller.repairs.underWay.get(sealed(partition).id) ?? { sinceMs: -1 }
    run(settings.repairMs + 200)
    const later = controller.repairs.underWay.get(sealed(partition).id)?.sinceMs ?? -1
    assert.ok(later >= sinceMs + settings.repairMs)
  })

  it('get more time for their repair if they are large', () => {
    start(['', '', '', ''])
    const { partition, others } = topic()
    cluster.roll(partition, undefined, 1 << 30)
    cluster.wipe(others[0] as number)
    run(100)
    const sinceMs = () => controller.repairs.underWay.get(sealed(partition).id)?.sinceMs
    const before = sinceMs()
    run(10 * settings.repairMs)
    assert.ok(before !== undefined && sinceMs() === before)
  })

  it('get more time for their repair if several large ones go to the same node', () => {
    start(['', '', ''])
    const topicId = cluster.createTopic(1, 4)
    for (let index = 0; index < 4; index++) cluster.roll({ topicId, index }, undefined, 1 << 20)
    cluster.wipe(1)
    run(100)
    const [first] = controller.repairs.underWay.values()
    const isUnderWay = () => [...controller.repairs.underWay.values()].includes(first!)
    run(3.5 * settings.repairMs)
    assert.ok(isUnderWay())
    run(settings.repairMs)
    assert.ok(!isUnderWay())
  })

  /** Throttles what is sent of the partition's topic; null lifts the rate. */
  function throttle({ topicId }: PartitionId, rate: number | null): void {
    const { metadata } = cluster
    if (metadata.featureLevel < dynamicConfigs) cluster.apply({ do: 'setFeatureLevel', level: dynamicConfigs })
    const { version, replication } = metadata.topics.get(topicId) as Topic
    const listed = [{ name: 'leader.replication.throttled.replicas', value: '*' }]
    cluster.apply({ do: 'configureTopic', topicId, version, configs: listed, replication })
    const configs = rate === null ? [] : [{ name: 'leader.replication.throttled.rate', value: String(rate) }]
    cluster.apply({ do: 'configureBrokers', scope: -1, version: metadata.brokerConfigs.version, configs })
  }

  it('get no repair timeout while replication is throttled, but do once the throttle is lifted', () => {
    start(['', '', '', '', '', ''])
    const { partition, others } = topic()
    cluster.roll(partition)
    throttle(partition, 10)
    cluster.wipe(others[0] as number)
    run(100)
    const copying = () => controller.repairs.underWay.get(sealed(partition).id)
    const { target } = copying() ?? assert.fail('no copy is ordered')
    // Whoever has the order now is no longer a choice for a new one.
    passing.add(target)
    run(5 * settings.repairMs)
    assert.equal(copying()?.target, target)
    throttle(partition, null)
    run(settings.repairMs / 2)
    assert.equal(copying()?.target, target)
    run(settings.repairMs)
    assert.notEqual(copying()?.target ?? target, target)
  })

  it('are repaired without waiting for the throttled repairs of another topic', () => {
    start(['', '', ''])
    const [slow, urgent] = [1, 2].map(n => ({ topicId: cluster.createTopic(n, 1), index: 0 })) as [
      PartitionId,
      PartitionId,
    ]
    const lacking = (partition: PartitionId) => {
      cluster.roll(partition, [1, 2], 10)
      return cluster.partition(partition).chain.at(-2)?.id as SegmentId
    }
    throttle(slow, 10)
    for (let i = 0; i < 2 * settings.repairsMax; i++) lacking(slow)
    run(200)
    assert.equal(controller.repairs.underWay.size, settings.repairsPerNodeMax)
    const segment = lacking(urgent)
    run(200)
    assert.ok(controller.repairs.underWay.has(segment))
  })

  it('are checked over several controller rounds if there are many, and none is skipped', () => {
    start(['', '', '', ''])
    const topicIds = [cluster.createTopic(1, 5), cluster.createTopic(2, 5), cluster.createTopic(3, 5)]
    for (const topicId of topicIds) for (let index = 0; index < 5; index++) cluster.roll({ topicId, index }, undefined)
    cluster.apply({ do: 'deleteTopic', topicId: topicIds[1] as never })
    controller = createController({ ...settings, auditedMax: 4, purgeMs: 1e9 })
    cluster.wipe(1)
    const seen = new Set<string>()
    for (let i = 0; i < 8; i++) {
      for (const order of run(100)) {
        if (order.do === 'order' && order.event.type === 'repair') {
          seen.add(`${topicIds.indexOf(order.event.partition.topicId)} ${order.event.partition.index}`)
        }
      }
    }
    const expected = topicIds.flatMap((topicId, topicIndex) =>
      topicIndex === 1
        ? []
        : [0, 1, 2, 3, 4].flatMap(index => {
            const [segment] = cluster.partition({ topicId, index }).chain
            return segment?.replicas.some(({ nodeId }) => nodeId === 1) ? [`${topicIndex} ${index}`] : []
          }),
    )
    assert.deepEqual([...seen].sort(), expected.sort())
  })

  it('are removed one at a time if there are too many, never below the replication factor', () => {
    start(['a', 'a', 'b', 'c'])
    const { partition } = topic()
    cluster.roll(partition)
    for (let nodeId = 1; nodeId <= 4; nodeId++) {
      const isReplicaNode = sealed(partition).replicas.some(replica => replica.nodeId === nodeId)
      if (!isReplicaNode) cluster.addReplica(partition, sealed(partition), node(nodeId))
    }
    const [order, ...more] = run(100)
    assert.ok(order?.do === 'propose' && order.command.do === 'removeSurplus' && more.length === 0)
    assert.ok([1, 2].includes(order.command.nodeId), 'of a rack that has two')
    cluster.apply(order.command)
    assert.deepEqual(run(3000), [])
    const nodeId = sealed(partition).replicas[0]?.nodeId as NodeId
    const { version } = cluster.partition(partition)
    const outcome = cluster.metadata.apply({ ...order.command, version, nodeId }, id(0xfff))
    assert.ok(!outcome.ok, 'the machine itself refuses to go below what is wanted')
  })

  it('are removed by the controller if the segment is deleted and their disk is lost', () => {
    start(['', '', ''])
    const { partition, others } = topic()
    cluster.roll(partition)
    cluster.roll(partition)
    const { version } = cluster.partition(partition)
    cluster.apply({ do: 'advanceStart', topicId: partition.topicId, partition: 0, version, offset: 10 as never })
    assert.deepEqual(run(1000), [])
    cluster.wipe(others[0] as number)
    assert.deepEqual(
      run(100)
        .map(show)
        .filter(line => line.startsWith('propose')),
      [`propose removeReplica ${others[0]}`],
    )
  })
})

describe('the controller', () => {
  it('rolls an under-replicated open segment when another node becomes available', () => {
    start(['', '', ''])
    cluster.dead.add(3)
    const { writer } = topic()
    cluster.dead.delete(3)
    assert.deepEqual(run(100).map(show), [`${writer}: replica joined, next on ${[writer, 3 - writer, 3]}`])
    assert.equal(run(1800).length, 0)
    assert.equal(run(400).length, 1)
  })

  it('does not roll an under-replicated open segment while no other node is available', () => {
    start(['', '', ''])
    kill(3)
    topic()
    assert.deepEqual(
      run(10_000).filter(order => order.do === 'order'),
      [],
    )
  })

  it('replaces a leader whose disk is full, as long as another node has free space', () => {
    for (const replication of [
      { replicas: 1, minInsync: 1 },
      { replicas: 3, minInsync: 2 },
    ]) {
      start(['', '', ''])
      const { writer, others } = topic(replication)
      full.add(writer)
      const [order, ...more] = run(1000)
      assert.equal(more.length, 0)
      assert.ok(order?.do === 'order' && order.event.type === 'placement' && order.to === writer)
      assert.ok(others.length === 0 || others.includes(order.event.next?.writer ?? 0))
      assert.notEqual(order.event.next?.writer, writer)
      for (const nodeId of [1, 2, 3]) full.add(nodeId)
      assert.deepEqual(run(10_000), [])
      full.clear()
    }
  })

  it('adds a node with free space to an under-replicated partition whose replicas have full disks', () => {
    start(['', '', ''])
    cluster.dead.add(3)
    topic({ replicas: 3, minInsync: 2 })
    cluster.dead.delete(3)
    for (const nodeId of [1, 2]) full.add(nodeId)
    assert.match(run(1000).map(show).join(), /: replica joined, next on \d,\d,\d$/)
  })

  it('replaces a leader whose disk is full even if the other disks were recently full', () => {
    start(['', '', ''])
    const { writer, others } = topic({ replicas: 3, minInsync: 2 })
    full.add(writer)
    for (const nodeId of others) passing.add(nodeId)
    const [order] = run(1000)
    assert.ok(order?.do === 'order' && order.event.type === 'placement')
    assert.deepEqual(order.event.next?.replicas.map(({ nodeId }) => nodeId).toSorted(), others.toSorted())
  })

  it('adds no replica on a node with a full disk', () => {
    start(['', '', ''])
    cluster.dead.add(1)
    topic({ replicas: 3, minInsync: 2 })
    cluster.dead.delete(1)
    full.add(1).add(2)
    assert.deepEqual(run(10_000), [])
  })

  it('removes a partition from its work queue if it can do nothing for that partition', () => {
    for (const isDead of [true, false]) {
      start(['', '', ''])
      const { partition, segment } = topic({ replicas: 3, minInsync: 2 })
      assert.deepEqual(run(1000), [])
      if (isDead) kill(3)
      else for (const nodeId of [2, 3]) full.add(nodeId)
      run(5000).map(order => order.do === 'propose' && cluster.apply(order.command))
      assert.equal(controller.queue.size, 0)
      assert.equal(cluster.last(partition).id, segment.id)
    }
  })

  it('does not move leaders if that would not improve the balance', () => {
    start(['', '', ''])
    cluster.createTopic(1, 4)
    const counts = [1, 2, 3].map(nodeId => loadOf(cluster.metadata.loads, node(nodeId)).writers)
    assert.deepEqual(counts.toSorted(), [1, 1, 2])
    assert.deepEqual(run(20_000), [])
  })

  it('rebalances leaders, but not for deleted topics or during a failover', () => {
    start(['', '', '', ''])
    for (const nodeId of [3, 4]) cluster.dead.add(nodeId)
    const gone = cluster.createTopic(1, 2, { replicas: 1, minInsync: 1 })
    const apart = cluster.createTopic(2, 2, { replicas: 2, minInsync: 1 })
    cluster.dead.delete(3)
    for (const nodeId of [2]) cluster.dead.add(nodeId)
    // Node 1 writes all of these, and node 3 has a copy of them.
    const together = cluster.createTopic(3, 2, { replicas: 2, minInsync: 1 })
    cluster.dead.clear()
    cluster.apply({ do: 'deleteTopic', topicId: gone })
    const writers = [together, together, apart, apart].map(
      (topicId, i) => cluster.last({ topicId, index: i % 2 }).writer,
    )
    nowMs = 10_000
    grantorStep(grantor, { type: 'lead', nowMs, nodes: [1, 2, 3, 4].map(node) })
    const rotations = run(40_000).flatMap(order =>
      order.do === 'order' && order.event.type === 'placement' ? [{ to: order.to, event: order.event }] : [],
    )
    assert.ok(rotations.length > 0, `writers are ${writers}`)
    for (const { to, event } of rotations) {
      assert.equal(cluster.last(event.partition).writer, to)
      assert.notEqual(event.partition.topicId, gone)
    }
    kill(2)
    controller.rotatedMs = 0
    const during = round()
    assert.ok(during.some(order => order.do === 'order' && order.event.type === 'recover'))
    assert.ok(!during.some(order => order.do === 'order' && order.event.type === 'placement'))
  })

  it('moves leaders away from a node that leads at least two partitions more than another node', () => {
    start(['', '', ''])
    cluster.dead.add(3)
    cluster.createTopic(1, 8, { minInsync: 1, replicas: 2 })
    cluster.dead.delete(3)
    assert.equal(loadOf(cluster.metadata.loads, node(3)).writers, 0)
    nowMs = 10_000
    grantorStep(grantor, { type: 'lead', nowMs, nodes: [node(1), node(2), node(3)] })
    assert.deepEqual(run(settings.rotationPauseMs), [], 'a new controller first waits for load reports')
    const rotations = run(300).flatMap(order =>
      order.do === 'order' && order.event.type === 'placement' ? [order.event] : [],
    )
    assert.equal(new Set(rotations.map(({ partition }) => partition.index)).size, 2)
    assert.deepEqual(
      rotations.map(({ reason, next }) => `${reason} to ${next?.writer}`),
      ['rotation to 3', 'rotation to 3'],
    )
  })

  it('does not rebalance the leaders of topics that change their leader with every segment', () => {
    const rotations = (configs: readonly { name: string; value: string }[], segmentWriter: 'sticky' | 'rotate') => {
      start(['', '', ''])
      cluster.dead.add(3)
      const topicId = cluster.createTopic(1, 8, { minInsync: 1, replicas: 2 })
      cluster.dead.delete(3)
      const { replication } = cluster.metadata.topics.get(topicId) as Topic
      cluster.apply({ do: 'configureTopic', topicId, version: 0, configs, replication })
      controller = createController({ ...settings, segmentWriter })
      nowMs = 10_000
      return run(20_000).filter(order => order.do === 'order' && order.event.type === 'placement').length
    }
    const config = (value: string) => [{ name: segmentWriterConfig, value }]
    assert.ok(rotations([], 'sticky') > 0 && rotations(config('sticky'), 'rotate') > 0)
    assert.deepEqual([rotations([], 'rotate'), rotations(config('rotate'), 'sticky')], [0, 0])
  })

  it('opens the first segment of a partition once enough nodes are up', () => {
    start(['', '', ''])
    for (const nodeId of [2, 3]) cluster.dead.add(nodeId)
    for (const nodeId of [2, 3]) kill(nodeId)
    const topicId = cluster.createTopic(1, 1)
    assert.deepEqual(
      run(1000)
        .map(show)
        .filter(line => !line.includes('setNodeUp')),
      [],
    )
    cluster.dead.clear()
    const [order] = run(100).filter(other => other.do === 'propose' && other.command.do === 'openFirst')
    assert.ok(order?.do === 'propose')
    assert.equal(cluster.apply(order.command), 1)
    assert.equal(cluster.last({ topicId, index: 0 }).id, 1 as SegmentId)
    assert.ok(cluster.last({ topicId, index: 0 }).createdAtMs >= 1_600_000_000_000, 'a time of day')
    assert.deepEqual(
      run(1000)
        .map(show)
        .filter(line => !line.includes('setNodeUp')),
      [],
    )
  })

  it('opens, balances and fails over added partitions like the original ones', () => {
    start(['', '', ''])
    const topicId = cluster.createTopic(1, 3)
    run(100)
    cluster.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
    cluster.apply({ do: 'createPartitions', topicId, version: 0, total: 6, placements: [], nowMs: 0 })
    const orders = run(100)
    assert.deepEqual(orders.map(show), ['propose openFirst 3', 'propose openFirst 4', 'propose openFirst 5'])
    for (const order of orders) if (order.do === 'propose') cluster.apply(order.command)
    const writers = [1, 2, 3].map(nodeId => loadOf(cluster.metadata.loads, node(nodeId)).writers)
    assert.deepEqual(writers, [2, 2, 2])
    assert.deepEqual(run(1000).map(show), [])
    kill(1)
    const recovered = round().filter(order => order.do === 'order' && order.event.type === 'recover')
    assert.equal(recovered.length, 2)
  })

  it('proposes to mark a node as down when its lease expires, and as up when the lease is renewed', () => {
    start(['', ''])
    run(1000)
    kill(2)
    const downs = run(3500).map(show)
    assert.ok(downs.length >= 2 && downs.every(line => line === 'propose setNodeUp 2'), downs.join())
    cluster.apply({ do: 'setNodeUp', nodeId: node(2), incarnation: 1, isUp: false })
    assert.deepEqual(run(2000), [])
    grantorStep(grantor, { type: 'lead', nowMs, nodes: [node(1), node(2)] })
    assert.deepEqual(run(1000), [], 'the first session of a new leader tells nothing')
    cluster.dead.delete(2)
    const [up] = run(100)
    assert.ok(up?.do === 'propose' && up.command.do === 'setNodeUp' && up.command.isUp)
  })

  it('purges deleted topics after a delay', () => {
    start(['', '', ''])
    const { partition } = topic()
    cluster.apply({ do: 'deleteTopic', topicId: partition.topicId })
    const { purgeMs } = defaultControllerSettings
    assert.deepEqual(run(purgeMs), [])
    assert.deepEqual(run(100).map(show), ['propose purgeTopic'])
  })

  it('gives the same orders as its predecessor after a change of controller', () => {
    start(['', '', '', ''])
    const { writer } = topic()
    run(100)
    kill(writer)
    const first = round().map(show)
    controller = createController(defaultControllerSettings)
    assert.deepEqual(round().map(show), first)
  })
})
