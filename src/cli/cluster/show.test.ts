import assert from 'node:assert/strict'
import { it } from 'node:test'
import { affectedText, clusterText, survivalLines } from './show.ts'

const node = { up: true, controller: false, voter: true, rack: 'a', doors: {}, leads: 1, copies: 2, behind: 0 }
const survives = { metadata: { nodes: 2, machines: 2, racks: 1 }, records: { nodes: 1, machines: 0, racks: null } }
const lists = { problems: [], affected: [], notes: [], lost: [], drains: [] }
const cluster = { clusterId: 'id', status: 'healthy', partitions: { total: 2 }, missingBytes: 0, survives, ...lists }

it('`cluster info` shows the state, roles and load of each node, and the partitions that are moving', () => {
  const load = { bytesInPerSecond: 2048, bytesOutPerSecond: 0 }
  const nodes = [
    { ...node, id: 1, state: 'draining', roles: ['broker', 'storage'], load },
    { ...node, id: 2, state: 'active', voter: false, roles: ['broker'], load: null },
  ]
  const moves = [2, 1, 2, 2].map((to, partition) => ({ topic: 'orders', partition, from: 1, to }))
  const [, level, moving, , head, first, second] = clusterText({ ...cluster, featureLevel: 18, nodes, moves }).split(
    '\n',
  )
  assert.equal(level, 'feature level 18')
  assert.match(moving ?? '', /^moving: orders-0 from node 1 to node 2, orders-1 to other replicas, .* and 1 more$/)
  assert.match(head ?? '', /^NODE +STATE +ROLE +SERVES AS +LEADS +COPIES +BEHIND +IN +OUT +KAFKA +HTTP +RACK$/)
  assert.match(first ?? '', /1 +draining +voter +broker,storage .* 2(\.0)? KiB\/s +0 B\/s .* a$/)
  assert.match(second ?? '', /2 +up +learner +broker /)
  assert.match(clusterText({ ...cluster, nodes, moves, drains: [{ node: 1, removable: true }] }), /1 +drained +voter/)
})

it('`cluster health` lists ten affected partitions if the cause is a missing volume, and all of them otherwise', () => {
  const row = { topic: 'orders', leader: null, replicas: [1], inSyncReplicas: [], why: 'it has no leader' }
  const affected = Array.from({ length: 100 }, (_, partition) => ({ ...row, partition }))
  const rowsFor = (code: string) => affectedText({ affected, problems: [{ code, message: '' }] }).match(/^orders/gm)
  assert.deepEqual([rowsFor('VOLUME_NEEDED')?.length, rowsFor('NO_LEADER')?.length], [10, 100])
})

it('cluster health says how many failures of nodes, machines and racks the cluster survives', () => {
  assert.equal(
    survivalLines(survives),
    'metadata survives the loss of: 2 nodes, 1 rack\nrecords survive the loss of: 1 node, 0 machines\n',
  )
})
