/** A cluster in words, from good to bad. */
import assert from 'node:assert/strict'
import { beforeEach, describe, it } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { ScriptedCluster } from '../../broker/testing/scripted-cluster.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { viewCluster } from './cluster-view.ts'

let cluster: ScriptedCluster

beforeEach(async () => {
  cluster = await ScriptedCluster.open(new ManualClock(), brokerConfigs({ 'min.insync.replicas': '2' }), 3)
  const spec = { partitions: 3, replicationFactor: 3, configs: new Map() }
  await cluster.node(1).createTopic({ name: 'tides', ...spec })
})

function view() {
  const node = [...cluster.nodes.values()].find(({ isUp }) => isUp) ?? cluster.node(1)
  return viewCluster(node, node.topics(), 100)
}

const problems = () => view().problems.map(({ code, message }) => `${code}: ${message}`)

describe('the health of a cluster', () => {
  it('is healthy when all replicas are in sync, and lists the controller and leader counts', () => {
    const { status, controller, nodes, partitions, affected } = view()
    assert.deepEqual([status, controller, affected], ['healthy', 1, []])
    assert.deepEqual(
      nodes.map(({ nodeId, isController, leads, copies, behind }) => [nodeId, isController, leads, copies, behind]),
      [
        [1, true, 1, 3, 0],
        [2, false, 1, 3, 0],
        [3, false, 1, 3, 0],
      ],
    )
    assert.deepEqual(partitions, { total: 3, underReplicated: 0, withoutLeader: 0, tooFewInSync: 0 })
  })

  it('is degraded while a node is down, and names that node', () => {
    cluster.down(3)
    assert.equal(view().status, 'degraded')
    assert.deepEqual(problems(), ['NODE_DOWN: node 3 is down: 3 partitions lack its replica'])
    assert.deepEqual(
      view().affected.map(({ topic, partition, why }) => `${topic} ${partition.index}: ${why}`),
      ['tides 0: node 3 is down', 'tides 1: node 3 is down', 'tides 2: node 3 is down'],
    )
  })

  it('is degraded while a node catches up', () => {
    const partition = cluster.partition('tides', 0)
    partition.inSyncReplicas = partition.inSyncReplicas.filter(nodeId => nodeId !== 2)
    assert.deepEqual(problems(), ['CATCHING_UP: node 2 is catching up: 1 partition lacks its replica so far'])
  })

  it('is degraded while lost replicas are being replaced', () => {
    const partition = cluster.partition('tides', 0)
    partition.replicas = [1, 2] as NodeId[]
    partition.inSyncReplicas = partition.replicas
    assert.deepEqual(problems(), [
      'COPIES_MISSING: 1 partition has fewer replicas than wanted, and more are being created',
    ])
    assert.equal(view().affected[0]?.why, '2 of 3 replicas have a node')
    cluster.node(3).isUp = false
    assert.deepEqual(problems(), ['NODE_DOWN: node 3 is down: 1 partition lacks its replica'])
  })

  it('does not blame a down node for a missing leader when all nodes are up', () => {
    cluster.lead('tides', 0, -1)
    assert.match(problems()[0] ?? '', /^NO_LEADER: 1 partition has no leader, as all nodes are up but the failover/)
  })

  it('says that a leaderless partition with tidelog.flush=relaxed waits for all its replicas', async () => {
    const configs = new Map([['tidelog.flush', 'relaxed']])
    await cluster.node(1).createTopic({ name: 'quick', partitions: 1, replicationFactor: 3, configs })
    cluster.lead('quick', 0, -1)
    assert.match(problems()[0] ?? '', /^NO_LEADER: .*relaxed needs all replicas back/)
  })

  it('is failing if there are too few in-sync replicas, no leader or no controller', () => {
    cluster.down(3)
    cluster.down(2)
    assert.equal(view().status, 'failing')
    assert.match(
      problems()[0] ?? '',
      /^TOO_FEW_IN_SYNC: 3 partitions have fewer in-sync replicas than min\.insync\.replicas/,
    )
    cluster.lead('tides', 0, -1)
    assert.match(problems()[0] ?? '', /^NO_LEADER: 1 partition has no leader/)
    assert.equal(view().affected[0]?.why, 'it has no leader, nodes 2 and 3 are down')
    cluster.controller = -1 as NodeId
    assert.match(problems()[0] ?? '', /^NO_QUORUM: no majority of nodes 1, 2 and 3 has elected a controller/)
    assert.equal(view().controller, null)
  })
})
