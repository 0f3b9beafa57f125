/** The auditor against nodes that carry out its orders at once. `controller.test.ts` has its single steps. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { elastic } from '../../base/feature-levels.ts'
import type { NodeId, Offset } from '../../base/ids.ts'
import type { PartitionId, Segment } from '../../chain/segment.ts'
import { holdingsOf } from '../holdings.ts'
import { id, MetadataCluster, node } from '../testing/cluster.ts'
import { defaultControllerSettings } from './controller.ts'
import { createRepairs, repair } from './repair.ts'
import type { Order, Round } from './round.ts'

const settings = { ...defaultControllerSettings, absenceMs: 300_000 }
const roundMs = 250

class Audited extends MetadataCluster {
  readonly repairs = createRepairs()
  /** The node that each copy went to. */
  readonly copies: number[] = []
  /** Of disks that are not boundless. */
  readonly capacities = new Map<number, number>()
  partitions: PartitionId[] = []
  #spaces = new Map<number, { totalBytes: number; freeBytes: number }>()
  #nowMs = 0
  #proposals = 0x700000

  constructor(...racks: readonly string[]) {
    super()
    this.withNodes(...racks)
    this.apply({ do: 'setFeatureLevel', level: elastic })
  }

  /** Segments of 100 bytes. */
  fill(partitions: number, segments: number, replicas = 3): this {
    const topicId = this.createTopic(1, partitions, { replicas, minInsync: 1 })
    this.partitions = Array.from({ length: partitions }, (_, index) => ({ topicId, index }))
    for (const partition of this.partitions) for (let i = 0; i < segments; i++) this.roll(partition)
    return this
  }

  get sealed(): Segment[] {
    return this.partitions.flatMap(partition => this.partition(partition).chain.slice(0, -1))
  }

  segmentsOn(nodeId: number): number {
    return this.sealed.filter(({ complete }) => complete?.includes(node(nodeId))).length
  }

  run(ms: number): void {
    for (const endMs = this.#nowMs + ms; this.#nowMs < endMs; this.#nowMs += roundMs) {
      // Disks show what has moved a minute late.
      if (this.#nowMs % 60_000 === 0) this.#measure()
      const { metadata, isLive } = this
      const orders: Order[] = []
      const round = { metadata, nowMs: this.#nowMs, isLive, freeSpaceOf: () => 'lasting', loads: new Map(), orders }
      const spaceOf = (nodeId: NodeId) => this.#spaces.get(nodeId) ?? null
      repair(this.repairs, settings, { ...(round as unknown as Round), spaceOf })
      for (const order of orders) this.#obey(order)
    }
  }

  #measure(): void {
    const spaces = [...this.capacities].map(
      ([nodeId, totalBytes]) =>
        [nodeId, { totalBytes, freeBytes: totalBytes - 100 * this.segmentsOn(nodeId) }] as const,
    )
    this.#spaces = new Map(spaces)
  }

  #obey(order: Order): void {
    if (order.do === 'propose') this.metadata.apply(order.command, id(this.#proposals++))
    else if (order.event.type === 'repair') {
      this.copies.push(order.to)
      this.addReplica(order.event.partition, { id: order.event.segment } as Segment, order.to)
    }
  }
}

describe('a node that is down', () => {
  it('has its replicas replaced after five minutes', () => {
    const cluster = new Audited('', '', '', '', '').fill(5, 4)
    const held = cluster.segmentsOn(1)
    cluster.dead.add(1)
    cluster.run(299_000)
    assert.equal(cluster.copies.length, 0)
    cluster.run(5000)
    assert.deepEqual([cluster.copies.length, cluster.segmentsOn(1)], [held, 0])
  })

  it('is replaced after only ten seconds in segments that have just one live replica left', () => {
    const cluster = new Audited('', '', '', '', '').fill(1, 4)
    for (const { nodeId } of cluster.sealed[0]?.replicas.slice(1) ?? []) cluster.dead.add(nodeId)
    cluster.run(9000)
    assert.equal(cluster.copies.length, 0)
    cluster.run(60_000)
    assert.equal(cluster.copies.length, 4)
  })
})

describe('a draining node', () => {
  it('has each replica copied once to another node, unless the object store has the segment', () => {
    const cluster = new Audited('', '', '', '', '').fill(10, 5)
    for (const { topicId, index } of cluster.partitions) {
      const { version, chain } = cluster.partition({ topicId, index })
      const archive = [
        { object: `p${index}`, position: 0, length: 100, crc: 1, etag: '', base: 0 as Offset, end: 10 as Offset },
      ]
      cluster.apply({
        do: 'setArchived',
        topicId,
        partition: index,
        version,
        segment: (chain[0] as Segment).id,
        archive,
      })
    }
    const left = () => [1, 2].reduce((sum, nodeId) => sum + holdingsOf(cluster.metadata, node(nodeId)).bytesToCopy, 0)
    for (const nodeId of [1, 2]) cluster.apply({ do: 'setNodeState', nodeId: node(nodeId), state: 'draining' })
    const bytes = left()
    const held = cluster.segmentsOn(1) + cluster.segmentsOn(2)
    cluster.run(10_000)
    assert.deepEqual([left(), 100 * cluster.copies.length, bytes], [0, bytes, 80 * held])
    assert.deepEqual([...new Set(cluster.copies)].sort(), [3, 4, 5])
  })
})

describe('the spread of replicas over racks', () => {
  const racksOf = (cluster: Audited) =>
    cluster.sealed.map(
      ({ replicas }) => new Set(replicas.map(one => cluster.metadata.nodes.get(one.nodeId)?.rack)).size,
    )

  it('is restored after a rack was unreachable for an hour', () => {
    const cluster = new Audited('a', 'a', 'b', 'b', 'c', 'c').fill(6, 3)
    for (const nodeId of [5, 6]) cluster.dead.add(nodeId)
    cluster.run(3_600_000)
    assert.deepEqual([cluster.copies.length, new Set(racksOf(cluster))], [18, new Set([2])])
    cluster.dead.clear()
    cluster.run(600_000)
    assert.deepEqual([cluster.copies.length, new Set(racksOf(cluster))], [36, new Set([3])])
    assert.ok(cluster.sealed.every(({ replicas }) => replicas.length === 3))
  })

  it('causes no replica moves while only some nodes have a rack', () => {
    const cluster = new Audited('', '', '', '', '').fill(5, 2)
    cluster.start(1, 'a')
    cluster.run(5000)
    assert.deepEqual(cluster.copies, [])
  })
})

describe('a disk', () => {
  /** Three nodes have 86 segments each, and a fourth has none. */
  function withCapacities(...bytes: readonly number[]): Audited {
    const cluster = new Audited('', '', '').fill(2, 43)
    cluster.start(4)
    for (const [at, capacity] of bytes.entries()) cluster.capacities.set(at + 1, capacity)
    cluster.run(1_800_000)
    return cluster
  }

  it('that is over 85 % full has replicas moved away until it is 80 % full', () => {
    const cluster = withCapacities(10_010, 10_400, 20_000, 20_000)
    assert.deepEqual([cluster.copies.length, ...[1, 2, 3, 4].map(one => cluster.segmentsOn(one))], [6, 80, 86, 86, 6])
  })

  it('that is under 85 % full keeps its segments', () => {
    assert.deepEqual(withCapacities(10_200, 10_200, 10_200, 20_000).copies, [])
  })

  it('is not filled beyond 75 % to relieve another disk', () => {
    const cluster = withCapacities(9000, 9000, 9000, 1000)
    assert.deepEqual([cluster.copies.length, cluster.segmentsOn(4)], [7, 7])
  })
})

describe("the controller's periodic check of replicas", () => {
  it('visits only changed partitions, but all of them after a node changes', () => {
    const cluster = new Audited('', '', '').fill(1500, 1)
    const partition = cluster.metadata.partition.bind(cluster.metadata)
    const checks = (rounds: number) => {
      let count = 0
      cluster.metadata.partition = one => {
        count++
        return partition(one)
      }
      cluster.run(rounds * roundMs)
      return count
    }
    assert.deepEqual([checks(1), checks(1), checks(100)], [1000, 500, 0])
    cluster.roll(cluster.partitions[7] as PartitionId)
    assert.equal(checks(100), 1)
    // No node can take its replicas, and that is found out once.
    cluster.wipe(3)
    cluster.dead.add(3)
    assert.ok(checks(10) >= 1500)
    checks(100)
    assert.equal(checks(100), 0)
  })

  it('resumes where it stopped in a partition with too many segments for one round', () => {
    const cluster = new Audited('', '', '').fill(1, 1200)
    cluster.wipe(3)
    cluster.run(roundMs)
    assert.equal(cluster.repairs.queue.isEmpty, false)
    cluster.run(20_000)
    assert.deepEqual([cluster.copies.length, cluster.segmentsOn(3)], [1200, 1200])
  })
})
