/** A figure of the balancer, with production's nodes and settings. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../../src/base/ids.ts'
import { loadOf } from '../../../src/cluster/node-load.ts'
import { nodeSettings } from '../../../src/node/settings.ts'
import { Cluster } from '../cluster.ts'

test('a fourth node leads its share of 1,000 partitions within 5 simulated seconds, and copies no old segment', t => {
  const partitions = 1000
  const shape = { nodes: 3, founders: 'all', partitions, replicas: 3, minInsync: 2, rotates: false } as const
  const cluster = new Cluster({ seed: 1, tuning: { ...nodeSettings, ...shape, tickMs: 20 } })
  cluster.start()
  cluster.run(200)
  const { reference } = cluster.witness
  // The topic is created before the last node is up, and its partitions get their third replicas in turns.
  assert.ok(
    cluster.until(() => [1, 2, 3].every(id => loadOf(reference.loads, id as NodeId).copies === partitions), 1000),
  )
  cluster.run(100)
  let acknowledged = 0
  const produceToAll = () => {
    for (let partition = 0; partition < partitions; partition++) {
      const batch = { producerId: -1, producerEpoch: -1, baseSequence: -1, serials: [partition] }
      cluster.gateway.produce(cluster.writerOf(partition), { partition, acks: 'all', ...batch }, ({ ok }) => {
        acknowledged += Number(ok)
      })
    }
  }
  produceToAll()
  cluster.run(500)
  assert.ok(acknowledged > 0.99 * partitions)
  const firstNew = reference.nextSegmentId
  const joinedMs = cluster.nowMs
  const nodeId = cluster.add()
  assert.ok(cluster.until(() => loadOf(reference.loads, nodeId).writers >= 225, 5000))
  t.diagnostic(`90 % of its writers after ${Math.round(cluster.nowMs - joinedMs)} simulated ms`)
  // Records in flight leave replicas of the next sealed segments incomplete for a moment.
  cluster.until(() => loadOf(reference.loads, nodeId).writers === 250, 1000)
  produceToAll()
  cluster.run(joinedMs + 5000 - cluster.nowMs)
  const { writers, copies } = loadOf(reference.loads, nodeId)
  assert.ok(writers === 250 && Math.abs(copies - 750) <= 75, `${writers} writers, ${copies} open replicas`)
  const history = [...cluster.host(nodeId).disk.written.segments.keys()].filter(id => id < firstNew)
  assert.deepEqual([history, cluster.witness.anomalies], [[], []])
})
