import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Raft } from './core.ts'
import { generationOf } from './generations.ts'
import type { Membership } from './membership.ts'
import { Cluster, memberOf } from './testing/cluster.ts'

const seats: Membership = [1, 2, 3].map(id => ({ ...memberOf(id), role: 'voter' }))
const all = [1, 2, 3]

/** Member 1 leads. All have committed `a`, and members 1 and 2 also `b`. */
function group(): Cluster {
  const cluster = new Cluster()
  for (const { nodeId } of seats) cluster.add(memberOf(nodeId), seats)
  cluster.feed(1, { type: 'campaign' })
  cluster.stabilize(all)
  cluster.feed(1, { type: 'propose', token: 1, data: Buffer.from('a') })
  cluster.stabilize(all)
  cluster.feed(1, { type: 'propose', token: 2, data: Buffer.from('b') })
  cluster.stabilize([1, 2])
  cluster.network = []
  return cluster
}

function tick(cluster: Cluster, nodeIds: readonly number[], times: number): void {
  for (let left = times; left > 0; left--) {
    for (const nodeId of nodeIds) cluster.feed(nodeId, { type: 'tick', electionTicks: cluster.drawFor(nodeId) })
    cluster.stabilize(nodeIds)
  }
}

const raftOf = (cluster: Cluster, nodeId: number) => cluster.node(nodeId).raft as Raft
const leadersOf = (cluster: Cluster) => all.filter(nodeId => cluster.node(nodeId).raft?.role === 'leader')

describe('a Raft member that is forced to take over without a majority', () => {
  it('becomes the leader of its own log, and its new term never reaches the other members', () => {
    const cluster = group()
    cluster.feed(3, { type: 'takeOver', command: Buffer.from('!'), membership: seats.slice(2) })
    cluster.stabilize([3])
    tick(cluster, all, 60)
    assert.deepEqual([cluster.node(3).state, raftOf(cluster, 3).role], ['a!', 'leader'])
    assert.deepEqual(
      all.map(nodeId => generationOf(raftOf(cluster, nodeId).term)),
      [0, 0, 1],
    )
  })
})

describe('Raft members that are restored from backups', () => {
  function restored(nodeIds: readonly number[]): Cluster {
    const cluster = group()
    cluster.feed(1, { type: 'propose', token: 3, data: Buffer.from('c') })
    cluster.stabilize([1])
    for (const nodeId of all) cluster.crash(nodeId)
    cluster.network = []
    for (const nodeId of nodeIds) {
      cluster.start(nodeId)
      cluster.feed(nodeId, { type: 'restored', waitTicks: 100, nodeIds: [] })
    }
    return cluster
  }

  it('elect no leader until the member with the newest log is up, even if they are a majority', () => {
    const cluster = restored(all)
    tick(cluster, [2, 3], 60)
    assert.deepEqual(leadersOf(cluster), [])
    cluster.network = []
    tick(cluster, all, 30)
    assert.deepEqual([leadersOf(cluster), cluster.node(3).state], [[1], 'abc'])
  })

  it('elect a leader after a timeout if the member with the newest log stays down', () => {
    const cluster = restored([2, 3])
    tick(cluster, [2, 3], 130)
    assert.deepEqual([leadersOf(cluster), cluster.node(3).state], [[2], 'ab'])
    assert.equal(generationOf(raftOf(cluster, 2).term), 1)
  })
})
