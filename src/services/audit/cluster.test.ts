/** The audit trail of whole nodes. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import type { AuditEntry } from '../../broker/audit/events.ts'
import { changeNodeApi, replicateTopicApi, sweepStoreApi } from '../../broker/internal/messages.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { batchOf, errorIn } from '../../broker/testing/test-broker.ts'
import { auditTopicName } from '../../cluster/commands.ts'
import { MemoryStore } from '../../engine/tiering/testing/tiering.ts'
import { recoverClusterApi } from '../../restore/requests.ts'
import { apis } from '../../wire/api-keys.ts'
import { spyOnTrail } from './testing/coverage.ts'

const set = { 'tidelog.audit.topic.enable': 'true' }

async function started(): Promise<EngineCluster> {
  const cluster = await EngineCluster.start(3, { set })
  for (const id of cluster.running) cluster.node(id).broker.audit.start()
  return cluster
}

/** Reads the topic until it has `count` events of this action. */
async function eventsUntil(cluster: EngineCluster, action: string, count = 1) {
  const events: (AuditEntry & { source: string })[] = []
  const gateway = cluster.node(cluster.running[0] as number).broker.ownGateway('User:reader')
  for (let from = 0 as Offset, left = 300; events.filter(one => one.action === action).length < count; left--) {
    assert.ok(left > 0, `${action} is not among ${events.map(one => one.action)}`)
    const read = await gateway.read({ topic: auditTopicName, partition: 0, from, waitMs: 100 })
    if (read.error !== 'NONE') await new Promise(resolve => setTimeout(resolve, 100))
    else {
      for (const { source, data } of read.records.map(({ value }) => JSON.parse(String(value))))
        events.push({ source, ...data })
      from = read.next
    }
  }
  return events
}

test("the audit events of reassignments, leader elections and drains have the client's address", async () => {
  await using cluster = await started()
  const { ask, broker, engine } = cluster.node(1)
  await eventsUntil(cluster, 'audit started', 3)
  assert.equal(engine.topicByName(auditTopicName)?.replicationFactor, 3)
  await broker.ownGateway('User:setup').createTopic('a', { partitions: 1 })
  const partition = () => engine.topicByName('a')!.partitions[0]!
  const replicas = partition().replicas.toReversed()
  await ask(apis.alterPartitionReassignments, 0, {
    topics: [{ name: 'a', partitions: [{ partitionIndex: 0, replicas }] }],
  })
  await cluster.until(
    'the order has changed',
    () => partition().replicas[0] === replicas[0] && partition().inSyncReplicas.length === 3,
  )
  await ask(apis.electLeaders, 2, { electionType: 0, topicPartitions: [{ topic: 'a', partitions: [0] }] })
  await ask(replicateTopicApi, 0, { name: 'a', replicationFactor: 2, unassigns: true })
  const fewer = await ask(replicateTopicApi, 0, { name: auditTopicName, replicationFactor: 1, unassigns: false })
  assert.equal(errorIn(fewer), 'INVALID_REPLICATION_FACTOR')
  await ask(recoverClusterApi, 0, { topic: 'a', partition: 0, isAccepted: true, missingNodes: [] })
  assert.equal(errorIn(await ask(changeNodeApi, 0, { nodeId: 3, action: 'drain', acceptsDataLoss: false })), 'NONE')
  const own = (await eventsUntil(cluster, 'node draining')).filter(({ address }) => address === '192.0.2.1')
  const actions = [
    'partition reassigned',
    'leader elected',
    'replication changed',
    'recovery accepted',
    'node draining',
  ]
  assert.deepEqual(
    own.map(({ action }) => action),
    actions,
  )
  await cluster.until('the topic has shrunk', () => engine.topicByName(auditTopicName)?.replicationFactor === 2)
})

test('clients cannot produce to the audit topic, and a stopping node writes its pending audit events', async () => {
  await using cluster = await started()
  await eventsUntil(cluster, 'audit started', 3)
  const topicData = [{ name: auditTopicName, partitionData: [{ index: 0, records: batchOf(['forged']) }] }]
  for (const id of cluster.running) {
    const { responses } = await cluster.node(id).ask(apis.produce, 9, { acks: -1, timeoutMs: 1000, topicData })
    assert.equal(errorIn(responses[0]?.partitionResponses[0]), 'INVALID_TOPIC_EXCEPTION')
  }
  const leader = cluster.node(1).engine.topicByName(auditTopicName)?.partitions[0]?.leader as number
  const gateway = cluster.node(leader).broker.gateway('User:ada', '/192.0.2.1')
  for (let i = 0; i < 10; i++) gateway.audit({ event: 'logged out' })
  await cluster.stop(leader)
  const own = (await eventsUntil(cluster, 'audit stopped')).filter(({ source }) => source.endsWith(`/${leader}`))
  assert.deepEqual(
    own.map(({ sequence, action, count }) => `${sequence} ${action} ${count}`),
    ['1 audit started 1', '2 access denied 1', '3 logged out 1', '4 logged out 9', '5 audit stopped 1'],
  )
})

test("the audit events of a node removal and of a resumed object store cleanup have the client's address", async t => {
  await using cluster = await EngineCluster.start(3, { set, store: new MemoryStore() })
  const controller = cluster.node(1).engine.quorum().leaderId
  const { ask, engine } = cluster.node(controller)
  const brokerId = (controller % 3) + 1
  const recorded = spyOnTrail(t)
  await ask(sweepStoreApi, 0, { goOn: true })
  await ask(changeNodeApi, 0, { nodeId: brokerId, action: 'drain', acceptsDataLoss: false })
  await cluster.until('it no longer votes', () => engine.quorum().voters.length < 3)
  await cluster.stop(brokerId)
  assert.equal((await ask(apis.unregisterBroker, 0, { brokerId })).errorMessage, null)
  assert.deepEqual(
    recorded().map(({ event, address }) => `${event} ${address}`),
    ['sweep resumed 192.0.2.1', 'node draining 192.0.2.1', 'node removed 192.0.2.1'],
  )
})

test('behind a load balancer, the audit event of a request forwarded between nodes names the original client', async t => {
  await using cluster = await EngineCluster.start(2, { set, hostOf: () => 'balancer' })
  const own = cluster.node(1).broker.ownGateway('User:setup')
  await own.createTopic('a', { partitions: 1 })
  await own.produce('a', 0, [{ value: Buffer.from('v') }])
  assert.equal((await own.commit('g', 'a', 0, 0 as Offset)).error, 'NONE')
  const recorded = spyOnTrail(t)
  const client = { principal: 'User:ada', listener: 'kafka' }
  const otherThan = (nodeId = 0) => cluster.node(3 - nodeId)
  const { engine, broker } = cluster.node(1)
  const topics = [{ name: 'a', partitions: [{ partitionIndex: 0, offset: 1 }] }]
  await otherThan(engine.topicByName('a')?.partitions[0]?.leader).ask(
    apis.deleteRecords,
    2,
    { topics, timeoutMs: 5000 },
    client,
  )
  await otherThan(broker.groups.coordinatorOf('g')).ask(apis.deleteGroups, 2, { groupsNames: ['g'] }, client)
  assert.deepEqual(
    recorded().map(({ event, principal, address, listener }) => [event, principal, address, listener].join()),
    [
      'records deleted,User:tidelog,,internal',
      'records deleted,User:ada,192.0.2.1,kafka',
      'group deleted,User:ada,192.0.2.1,forwarded',
    ],
  )
})
