import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterRun } from './run.ts'
import { clusterScenarios } from './scenarios/index.ts'

test('a simulated node is not told of a lost connection after the other node has reconnected', t => {
  const scenario = clusterScenarios.find(({ name }) => name === 'silent-replica')
  assert.ok(scenario !== undefined)
  const { cluster } = new ClusterRun(1, scenario)
  const observer = cluster.host(1).node?.node
  assert.ok(observer !== undefined)
  const events: string[] = []
  t.mock.method(observer, 'gainPeer', () => events.push('connected'))
  t.mock.method(observer, 'losePeer', () => events.push('lost'))
  for (let round = 0; round < 20; round++) {
    // The first of the two starts ends before its incarnation is on the disk.
    for (let start = 0; start < 2; start++) {
      cluster.crash(2, 'nothing')
      cluster.startNode(2)
    }
    cluster.run(200)
    assert.equal(events.at(-1), 'connected', `round ${round}`)
  }
})
