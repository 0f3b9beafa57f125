/** The real controller against nodes that obey at once and report the load that a test gives them. Cheap enough for simulated hours. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { elastic } from '../../base/feature-levels.ts'
import type { NodeId, Offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import type { PartitionId, Placement } from '../../chain/segment.ts'
import { loadOf } from '../node-load.ts'
import { redundancyOf } from '../redundancy.ts'
import { MetadataCluster, node } from '../testing/cluster.ts'
import { coolDownMs, movesMax, takeReport } from './balancer.ts'
import { control, createController, defaultControllerSettings } from './controller.ts'
import { createGrantor, defaultLivenessSettings, grantorStep } from './liveness.ts'
import { busiestMax } from './load-reports.ts'
import type { ControllerSettings } from './round.ts'

const mb = 1_000_000

class World {
  readonly cluster = new MetadataCluster()
  readonly grantor = createGrantor(defaultLivenessSettings)
  readonly prng = new Prng(1)
  readonly partitions: PartitionId[]
  readonly moves: { readonly index: number; readonly atMs: number; readonly isWriter: boolean }[] = []
  controller
  /** Bytes a second of each partition. Reports are up to 5 % off. */
  rates: number[]
  /** The zone that the records of each partition come from. */
  zones: string[] = []
  mostAtOnce = 0
  repairs = 0
  nowMs = 0

  constructor(
    nodes: number,
    partitions: number,
    settings: Partial<ControllerSettings> = {},
    racks: string[] = Array(nodes).fill(''),
  ) {
    this.controller = createController({ ...defaultControllerSettings, ...settings })
    this.cluster.withNodes(...racks)
    this.cluster.apply({ do: 'setFeatureLevel', level: elastic })
    this.cluster.createTopic(1, partitions)
    this.partitions = this.cluster.metadata.allPartitions()
    this.rates = this.partitions.map(() => 0)
    grantorStep(this.grantor, { type: 'lead', nowMs: 0, nodes: this.nodeIds })
  }

  get nodeIds(): NodeId[] {
    return [...this.cluster.metadata.nodes.keys()]
  }

  get writers(): number[] {
    return this.nodeIds.map(nodeId => loadOf(this.cluster.metadata.loads, nodeId).writers)
  }

  /** How far the node furthest from the mean is off it, as a share. */
  get spread(): number {
    const bytes = this.nodeIds.map(nodeId =>
      this.written(nodeId).reduce((sum, { index }) => sum + this.rates[index]!, 0),
    )
    const mean = bytes.reduce((sum, one) => sum + one) / bytes.length
    return Math.max(...bytes.map(one => Math.abs(one - mean))) / mean
  }

  written(nodeId: number): PartitionId[] {
    return this.partitions.filter(partition => this.cluster.last(partition).writer === nodeId)
  }

  run(forMs: number, roundMs = 1000): void {
    const { metadata } = this.cluster
    for (const endMs = this.nowMs + forMs; this.nowMs < endMs; this.nowMs += roundMs) {
      const { nowMs, grantor } = this
      for (const nodeId of this.nodeIds) {
        grantorStep(grantor, { type: 'renewal', nodeId, incarnation: 1, nowMs })
        if (nowMs % 1000 === 0) this.#report(nodeId)
      }
      const orders = control(this.controller, { metadata, grantor, nowMs, wallMs: nowMs })
      this.mostAtOnce = Math.max(this.mostAtOnce, orders.length)
      for (const order of orders) {
        if (order.do === 'order' && order.event.type === 'placement')
          this.#roll(order.event.partition, order.event.next!)
        if (order.do === 'order' && order.event.type === 'repair') this.repairs++
      }
    }
  }

  #report(nodeId: NodeId): void {
    const all = this.written(nodeId).map(partition => {
      return {
        partition,
        zone: this.zones[partition.index] ?? '',
        bytes: this.rates[partition.index]! * (0.95 + 0.1 * this.prng.float()),
      }
    })
    const bytesIn = all.reduce((sum, { bytes }) => sum + bytes, 0)
    const busiest = all.sort((a, b) => b.bytes - a.bytes).slice(0, busiestMax)
    takeReport(this.controller.balancer, nodeId, { bytesIn, bytesOut: 0, busiest }, this.nowMs)
  }

  #roll({ topicId, index }: PartitionId, next: Placement): void {
    const { id: segment, writeEpoch: epoch, base, replicas, writer } = this.cluster.last({ topicId, index })
    const complete = replicas.map(({ nodeId }) => nodeId)
    const sealed = { segment, epoch, end: (base + 10) as Offset, bytes: 100, maxTimestamp: 1, checksum: 1, complete }
    this.cluster.apply({ do: 'sealAndOpen', topicId, partition: index, ...sealed, reason: 'rotation', next, nowMs: 0 })
    this.moves.push({ index, atMs: this.nowMs, isWriter: next.writer !== writer })
  }
}

describe('the balancer', () => {
  it('gives a new node its share of the load without copying data or shrinking the ISR', () => {
    const world = new World(3, 1000)
    world.rates.fill(0.1 * mb)
    world.run(10_000)
    assert.deepEqual(world.moves, [])
    world.cluster.start(4)
    world.run(2000, 100)
    assert.ok(world.spread < 0.1, `${world.writers}`)
    assert.deepEqual([world.mostAtOnce, world.repairs], [movesMax, 0])
    const { metadata } = world.cluster
    assert.ok(Math.abs(loadOf(metadata.loads, node(4)).copies - 750) <= 75)
    for (const partition of world.partitions) {
      const { inSync, missingBytes } = redundancyOf(world.cluster.partition(partition), metadata.nodes, 60_000)
      assert.deepEqual([inSync.length, missingBytes], [3, 0])
    }
  })

  it('gives a new node its share of the open segments of each topic', () => {
    const world = new World(3, 24)
    // Like the topic of group offsets: newer, with many partitions, and nearly idle.
    world.cluster.createTopic(2, 50)
    world.rates.fill(0.2 * mb)
    world.run(10_000)
    world.cluster.start(4)
    world.run(2000, 100)
    const open = world.partitions.map(partition => world.cluster.last(partition))
    const { length } = open.filter(({ replicas }) => replicas.some(({ nodeId }) => nodeId === 4))
    assert.ok(length >= 16 && length <= 20, `${length} of 24`)
  })

  it('evens out a steady skewed load within a minute, and then moves nothing for an hour', () => {
    const world = new World(4, 100)
    world.run(10_000)
    const hotFirst = world.nodeIds.flatMap(nodeId => world.written(nodeId))
    for (const [rank, { index }] of hotFirst.entries()) world.rates[index] = (30 * mb) / (rank + 1)
    assert.ok(world.spread > 1)
    world.run(60_000)
    assert.ok(world.spread < 0.1, `${world.spread}`)
    const { length } = world.moves
    world.run(1_800_000)
    world.controller = createController(defaultControllerSettings)
    world.run(1_800_000)
    assert.deepEqual(world.moves.slice(length), [])
  })

  it('moves leaders to the zone of their producers as long as the load stays balanced', () => {
    const racks = ['a', 'b', 'c', 'a', 'b', 'c']
    for (const [zones, atHome] of [
      ['abc', 60],
      ['a', 20],
    ] as const) {
      const world = new World(6, 60, {}, racks)
      world.rates.fill(3 * mb)
      world.run(10_000)
      world.zones = world.partitions.map(({ index }) => zones[Math.floor((index * zones.length) / 60)]!)
      world.run(700_000)
      const isAtHome = (one: PartitionId) => racks[world.cluster.last(one).writer - 1] === world.zones[one.index]
      assert.equal(world.partitions.filter(isAtHome).length, atHome)
      assert.ok(world.spread < 0.1, `${world.spread}`)
      const { length } = world.moves
      world.run(700_000)
      assert.deepEqual(world.moves.slice(length), [])
    }
  })

  it('moves nothing if one partition is too busy for any node and the others are quiet', () => {
    const world = new World(3, 30)
    world.rates.fill(10_000)
    world.rates[0] = 100 * mb
    world.run(600_000)
    assert.deepEqual(world.moves, [])
  })

  it('ignores load that moves to another node every few seconds', () => {
    const world = new World(3, 30)
    world.run(10_000)
    for (let jump = 0; jump < 30; jump++) {
      world.rates.fill(mb)
      for (const { index } of world.written(1 + (jump % 3))) world.rates[index] = 5 * mb
      world.run(8000)
    }
    assert.deepEqual(world.moves, [])
  })

  it("follows lasting shifts of load, but moves a partition's leader at most once in five minutes", () => {
    const world = new World(3, 60)
    for (let jump = 0; jump < 12; jump++) {
      world.rates.fill(mb)
      for (const { index } of world.written(1 + (jump % 3)).slice(0, 8)) world.rates[index] = 4 * mb
      world.run(60_000)
      if (jump < 2) assert.ok(world.spread < 0.1, `${world.spread}`)
    }
    const ofWriters = world.moves.filter(({ isWriter }) => isWriter)
    const gaps = [...Map.groupBy(ofWriters, ({ index }) => index).values()].flatMap(moves =>
      moves.slice(1).map(({ atMs }, before) => atMs - moves[before]!.atMs),
    )
    assert.ok(gaps.length > 0 && Math.min(...gaps) >= coolDownMs, `${gaps}`)
  })

  it('never moves an explicitly assigned partition off its nodes', () => {
    for (const leadsBack of [true, false]) {
      const world = new World(3, 12, { leadsBack })
      const { cluster, partitions } = world
      const assignments = partitions.map(({ index }) => ({ partition: index, nodes: [1, 2, 3].map(node) }))
      cluster.apply({ do: 'assignReplicas', topicId: partitions[0]!.topicId, version: 0, assignments })
      world.rates.fill(10 * mb)
      cluster.start(4)
      world.run(120_000)
      assert.deepEqual(world.writers, leadsBack ? [12, 0, 0, 0] : [4, 4, 4, 0])
      assert.equal(world.moves.length, leadsBack ? 8 : 0)
    }
  })

  it('rebalances a topic when its assignments are removed', () => {
    const world = new World(3, 12)
    const { cluster, partitions } = world
    const { topicId } = partitions[0]!
    const assignments = partitions.map(({ index }) => ({ partition: index, nodes: [1, 2, 3].map(node) }))
    cluster.apply({ do: 'assignReplicas', topicId, version: 0, assignments })
    cluster.start(4)
    world.run(60_000)
    assert.deepEqual(world.writers, [12, 0, 0, 0])
    cluster.apply({ do: 'unassignReplicas', topicId, version: 1 })
    world.run(30_000)
    assert.deepEqual(world.writers, [3, 3, 3, 3])
    assert.ok(loadOf(cluster.metadata.loads, node(4)).copies >= 8)
  })

  it('moves all leaders and open segments of 1,000 partitions off a draining node within a second', () => {
    const world = new World(4, 1000)
    world.cluster.apply({ do: 'setNodeState', nodeId: node(2), state: 'draining' })
    world.run(1000, 100)
    assert.deepEqual(loadOf(world.cluster.metadata.loads, node(2)), { writers: 0, copies: 0 })
    assert.deepEqual(world.writers.toSorted(), [0, 333, 333, 334])
  })
})
