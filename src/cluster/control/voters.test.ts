import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { elastic } from '../../base/feature-levels.ts'
import type { NodeId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { applyMembershipChange, type Membership, majorityOf } from '../../raft/membership.ts'
import type { Node } from '../state/nodes.ts'
import { disk, MetadataCluster, node } from '../testing/cluster.ts'
import { isSeated, nextQuorumStep, votersInTheWay } from './voters.ts'

/** Node 1 founds it and leads. Every step succeeds at once. */
class Quorum {
  readonly cluster = new MetadataCluster()
  readonly absent = new Set<number>()
  readonly drained = new Set<number>()
  membership: Membership = [{ nodeId: node(1), diskId: disk(0xd1), role: 'voter' }]
  leader = node(1)

  constructor(racks: readonly string[], level = elastic) {
    this.cluster.withNodes(...racks)
    this.cluster.apply({ do: 'setFeatureLevel', level })
  }

  get voters(): number[] {
    return this.membership.filter(({ role }) => role === 'voter').map(({ nodeId }) => nodeId)
  }

  /** Of the voters. */
  get racks(): string {
    const racks = this.voters.map(nodeId => this.cluster.metadata.nodes.get(node(nodeId))?.rack)
    return racks.sort().join('')
  }

  set(nodeId: number, fields: Partial<Node>): void {
    const { nodes } = this.cluster.metadata
    nodes.set(node(nodeId), { ...(nodes.get(node(nodeId)) as Node), ...fields })
  }

  remove(nodeId: number): void {
    this.cluster.apply({ do: 'removeNode', nodeId: node(nodeId), incarnation: 1 })
  }

  /** The steps until there is nothing to do. */
  settle(stepsMax = 40): string[] {
    const { metadata, dead } = this.cluster
    const isAbsent = (nodeId: NodeId) => this.absent.has(nodeId)
    const isLive = (nodeId: NodeId) => !dead.has(nodeId) && !isAbsent(nodeId)
    const isDrained = (nodeId: NodeId) => this.drained.has(nodeId)
    const steps: string[] = []
    while (steps.length < stepsMax) {
      const step = nextQuorumStep({
        metadata,
        membership: this.membership,
        leader: this.leader,
        isLive,
        isAbsent,
        isDrained,
      })
      if (step.do === 'transfer') {
        this.leader = step.successors[0] as NodeId
        steps.push(`transfer ${this.leader}`)
        continue
      }
      const [change] = step.choices
      if (change === undefined) break
      this.membership = applyMembershipChange(this.membership, change) as Membership
      steps.push(`${change.kind} ${change.member.nodeId}`)
      assert.ok(this.voters.includes(this.leader), `the leader votes: ${steps}`)
      assert.ok((this.voters as NodeId[]).filter(isLive).length >= majorityOf(this.membership), `a majority: ${steps}`)
    }
    return steps
  }
}

function settled(nodes: number | readonly string[], level?: number): Quorum {
  const quorum = new Quorum(typeof nodes === 'number' ? Array(nodes).fill('') : nodes, level)
  quorum.settle()
  return quorum
}

describe('the voters of the metadata quorum', () => {
  it('number one, three or five, and all other nodes are learners', () => {
    const quorums = [1, 2, 3, 4, 5, 6, 9].map(nodes => settled(nodes))
    assert.deepEqual(
      quorums.map(({ voters, membership }) => `${voters.length} of ${membership.length}`),
      ['1 of 1', '1 of 2', '3 of 3', '3 of 4', '5 of 5', '5 of 6', '5 of 9'],
    )
  })

  it('grow from one to three only when both new nodes are up', () => {
    const quorum = new Quorum(['', '', ''])
    quorum.cluster.dead.add(3)
    assert.deepEqual(quorum.settle(), ['addLearner 2', 'addLearner 3'])
    quorum.cluster.dead.clear()
    assert.deepEqual(quorum.settle(), ['promote 2', 'promote 3'])
  })

  it('are spread over racks, then over machines', () => {
    const quorum = settled(['a', 'a', 'b'])
    quorum.cluster.start(4, 'c')
    assert.deepEqual(quorum.settle(), ['addLearner 4', 'promote 4', 'demote 2'])
    const shards = settled(3)
    shards.cluster.hosts.set(4, 'b.example')
    shards.cluster.start(4)
    assert.deepEqual(shards.settle(), ['addLearner 4', 'promote 4', 'demote 3'])
  })

  it('do not grow from three to five if that would give one rack a majority', () => {
    const quorum = settled(['a', 'b', 'c'])
    const join = (nodeId: number, rack: string) => {
      quorum.cluster.start(nodeId, rack)
      quorum.settle()
      return quorum.voters
    }
    join(4, 'a')
    assert.deepEqual(join(5, 'a'), [1, 2, 3])
    assert.ok([4, 5].every(nodeId => isSeated(quorum.cluster.metadata, quorum.membership, node(nodeId))))
    assert.deepEqual(join(6, ''), [1, 2, 3], 'a node without a rack may be in any')
    assert.deepEqual(join(7, 'b'), [1, 2, 3, 4, 7])
    quorum.set(2, { state: 'draining' })
    quorum.settle()
    assert.deepEqual(quorum.racks, 'abc')
    quorum.set(5, { rack: 'c' })
    quorum.settle()
    assert.deepEqual(quorum.racks, 'aabcc')
    quorum.set(3, { rack: 'a' })
    quorum.settle()
    assert.deepEqual(quorum.racks, 'abc')
  })

  it('grow to five in a cluster with two racks, although one rack then has a majority', () => {
    assert.equal(settled(['a', 'a', 'a', 'a', 'b']).racks, 'aaaab')
  })

  it('are spread over all racks again after a disk is replaced', () => {
    const quorum = settled(['a', 'b', 'c', 'a', 'a'])
    quorum.cluster.wipe(2)
    quorum.set(2, { rack: 'b' })
    quorum.settle()
    assert.equal(quorum.racks, 'abc')
  })

  it('include a broker-only node if a third rack has no other node', () => {
    const quorum = settled(['a', 'b', 'c'])
    quorum.set(3, { role: 'broker' })
    quorum.cluster.start(4, 'a')
    quorum.cluster.start(5, 'c')
    quorum.set(5, { role: 'broker' })
    quorum.settle()
    assert.deepEqual(quorum.voters, [1, 2, 3])
    quorum.cluster.start(6, 'b')
    quorum.settle()
    assert.deepEqual(quorum.voters, [1, 2, 3, 4, 6])
  })

  it('keep a majority after the loss of any rack or machine, in clusters with three or more of them', () => {
    for (let seed = 1; seed <= 150; seed++) {
      const prng = new Prng(seed)
      const quorum = settled(['a'])
      const { nodes } = quorum.cluster.metadata
      const racks = ['a', 'b', 'c', 'd'].slice(0, prng.between(1, 4))
      for (let nodeId = 2; nodeId <= 9; nodeId++) {
        const rack = prng.pick(racks)
        quorum.cluster.hosts.set(nodeId, `${rack}${prng.between(1, 2)}.example`)
        quorum.cluster.start(nodeId, rack)
        if (prng.chance(0.2)) quorum.set(prng.between(1, nodeId - 1), { state: 'draining' })
        assert.ok(quorum.settle().length < 12, `seed ${seed}`)
        const active = [...nodes.values()].filter(({ state }) => state === 'active')
        const voters = quorum.voters.map(id => nodes.get(node(id)) as Node)
        for (const domainOf of [(one: Node) => one.rack, (one: Node) => one.addresses[0]?.host]) {
          const most = Math.max(...[...Map.groupBy(voters, domainOf).values()].map(({ length }) => length))
          const isPossible = new Set(active.map(domainOf)).size >= 3
          assert.ok(!isPossible || 2 * most < voters.length, `seed ${seed}: ${voters.map(domainOf)}`)
        }
      }
    }
  })

  it('are storage nodes rather than broker-only nodes, if there are enough storage nodes', () => {
    const quorum = new Quorum(Array(6).fill(''))
    for (const nodeId of [1, 2, 3]) quorum.set(nodeId, { role: 'broker' })
    quorum.settle()
    assert.deepEqual(quorum.voters, [4, 5, 6])
  })

  it('replace a voter that is absent for long, but not one that is briefly down', () => {
    const quorum = settled(4)
    quorum.cluster.dead.add(2)
    assert.deepEqual(quorum.settle(), [])
    quorum.absent.add(2)
    assert.deepEqual(quorum.settle(), ['promote 4', 'demote 2'])
  })

  it('replace a draining leader after it has transferred the leadership', () => {
    const quorum = settled(4)
    quorum.set(1, { state: 'draining' })
    assert.deepEqual(quorum.settle(), ['transfer 2', 'promote 4', 'demote 1'])
  })

  it('drop a voter that dies during a replacement before they drop the draining voter', () => {
    const quorum = settled(4)
    quorum.set(3, { state: 'draining' })
    assert.deepEqual(quorum.settle(1), ['promote 4'])
    quorum.cluster.dead.add(2)
    assert.deepEqual(quorum.settle(), ['demote 2'])
    quorum.cluster.dead.clear()
    assert.deepEqual(quorum.settle(), ['promote 2', 'demote 3'])
  })

  it('shrink from five to three to one as nodes are drained and removed', () => {
    const quorum = settled(6)
    const sizes = [1, 2, 3, 4, 5].map(nodeId => {
      quorum.set(nodeId, { state: 'draining' })
      quorum.drained.add(nodeId)
      quorum.settle()
      assert.ok(!quorum.voters.includes(nodeId))
      quorum.remove(nodeId)
      quorum.settle()
      return `${quorum.voters.length} of ${quorum.membership.length}`
    })
    assert.deepEqual(sizes, ['5 of 5', '3 of 4', '3 of 3', '1 of 2', '1 of 1'])
  })

  it('keep a draining node in a cluster of three until no segment needs that node', () => {
    const quorum = settled(3)
    quorum.set(3, { state: 'draining' })
    assert.deepEqual(quorum.settle(), [])
    quorum.drained.add(3)
    assert.deepEqual(quorum.settle(), ['demote 3', 'demote 2'])
    assert.ok([1, 2, 3].every(nodeId => isSeated(quorum.cluster.metadata, quorum.membership, node(nodeId))))
    quorum.set(3, { state: 'active' })
    assert.deepEqual(quorum.settle(), ['promote 2', 'promote 3'])
  })

  it('end up as three or five live nodes after random drains and outages', () => {
    for (let seed = 1; seed <= 100; seed++) {
      const prng = new Prng(seed)
      const quorum = settled(Array.from({ length: prng.between(5, 10) }, () => prng.pick(['a', 'b', 'c'])))
      const ids = quorum.membership.map(({ nodeId }) => nodeId)
      for (let event = 0; event < 10; event++) {
        const nodeId = prng.pick(ids)
        if (prng.chance(0.5)) quorum.set(nodeId, { state: prng.pick(['active', 'draining'] as const) })
        else if (!quorum.absent.delete(nodeId) && nodeId !== quorum.leader && quorum.absent.size < 2) {
          quorum.absent.add(nodeId)
        }
        assert.ok(quorum.settle().length < 12, `seed ${seed}`)
        assert.ok([3, 5].includes(quorum.voters.length), `seed ${seed}`)
        assert.ok(!quorum.voters.some(voter => quorum.absent.has(voter)), `seed ${seed}`)
      }
    }
  })
})

describe('the health check of the quorum', () => {
  it('counts a learner as healthy only while there are enough voters', () => {
    const quorum = settled(4)
    const { metadata } = quorum.cluster
    const seated = () => [1, 2, 3, 4].filter(nodeId => isSeated(metadata, quorum.membership, node(nodeId)))
    assert.deepEqual(seated(), [1, 2, 3, 4])
    quorum.cluster.wipe(2)
    assert.deepEqual([seated(), votersInTheWay(metadata, quorum.membership)], [[1, 3], [2]])
    quorum.settle()
    assert.deepEqual([seated(), votersInTheWay(metadata, quorum.membership)], [[1, 2, 3, 4], []])
  })
})
