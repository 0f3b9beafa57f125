import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { viewCluster } from '../../engine/health/cluster-view.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { type TimedCluster, timedCluster } from '../testing/timed-cluster.ts'
import { Producers } from '../testing/transactional-producers.ts'

interface Fetching {
  readonly from?: number
  readonly maxWaitMs?: number
  readonly isolationLevel?: number
  readonly currentLeaderEpoch?: number
  readonly principal?: string
}

async function fetchAt({ cluster }: TimedCluster, node: number, rackId: string, how: Fetching = {}) {
  const { from = 0, maxWaitMs = 0, isolationLevel = 0, currentLeaderEpoch = -1 } = how
  const partitions = [{ partition: 0, fetchOffset: from, partitionMaxBytes: 1000, currentLeaderEpoch }]
  const request = { maxWaitMs, minBytes: 1, isolationLevel, rackId, topics: [{ topic: 't', partitions }] }
  const asker = how.principal === undefined ? undefined : { principal: how.principal }
  return (await cluster.node(node).ask(apis.fetch, 11, request, asker)).responses[0]!.partitions[0]!
}

async function outcomeAt(...args: Parameters<typeof fetchAt>): Promise<string> {
  const { errorCode, preferredReadReplica, records } = await fetchAt(...args)
  if (errorCode !== 0) return kafkaErrorName(errorCode)
  if (preferredReadReplica >= 0) return `go to ${preferredReadReplica}`
  return (records?.length ?? 0) > 0 ? 'records' : 'nothing'
}

/** Node 1 leads, and nodes 2 and 3 follow. */
async function inRacks(racks: string, set: Record<string, string> = {}): Promise<TimedCluster> {
  const all = await timedCluster(racks.length, { racks: [...racks], set })
  await all.create([1, 2, 3])
  await all.append('k', 'v')
  await all.wait(100)
  return all
}

test('the leader redirects a consumer to the follower in its rack, which then serves it', async () => {
  await using all = await inRacks('abcd')
  for (const rack of ['', 'a', 'd', 'unknown']) assert.equal(await outcomeAt(all, 1, rack), 'records', rack)
  assert.equal(await outcomeAt(all, 1, 'b', { from: 9 }), 'OFFSET_OUT_OF_RANGE')
  assert.equal(await outcomeAt(all, 1, 'b'), 'go to 2')
  assert.equal(await outcomeAt(all, 2, 'b'), 'records')
  assert.equal(await outcomeAt(all, 2, 'c'), 'NOT_LEADER_OR_FOLLOWER')
  assert.equal(await outcomeAt(all, 2, 'b', { currentLeaderEpoch: 99 }), 'UNKNOWN_LEADER_EPOCH')
  assert.equal(await outcomeAt(all, 2, 'b', { from: 9 }), 'go to 1')
  const sinceMs = all.time.monotonicMs()
  const waiting = outcomeAt(all, 2, 'b', { from: 1, maxWaitMs: 20_000 })
  await all.append('k', 'w')
  assert.equal(await waiting, 'records')
  assert.ok(all.time.monotonicMs() - sinceMs < 300)
})

test('only a consumer that may read the topic is redirected by the leader or served by a follower', async () => {
  const authorizer = 'org.apache.kafka.metadata.authorizer.StandardAuthorizer'
  await using all = await inRacks('abc', { 'authorizer.class.name': authorizer, 'super.users': 'User:admin' })
  const mayRead = {
    resourceType: 2,
    resourceName: 't',
    principal: 'User:a',
    host: '*',
    operation: 3,
    permissionType: 3,
  }
  await all.cluster.node(1).ask(apis.createAcls, 3, { creations: [mayRead] }, { principal: 'User:admin' })
  await all.wait(200)
  const outcomes = async (principal: string) => [
    await outcomeAt(all, 1, 'b', { principal }),
    await outcomeAt(all, 2, 'b', { principal }),
  ]
  assert.deepEqual(await outcomes('User:a'), ['go to 2', 'records'])
  assert.deepEqual(await outcomes('User:b'), ['TOPIC_AUTHORIZATION_FAILED', 'TOPIC_AUTHORIZATION_FAILED'])
})

test('the leader itself serves a consumer that comes straight back after a redirect to a follower', async () => {
  await using all = await inRacks('abc')
  assert.deepEqual([await outcomeAt(all, 1, 'b'), await outcomeAt(all, 1, 'b')], ['go to 2', 'records'])
  await all.wait(5000)
  assert.equal(await outcomeAt(all, 1, 'b'), 'go to 2')
})

test('a follower sends consumers back to the leader when its replica is reassigned or it loses contact', async () => {
  await using all = await inRacks('abcd')
  const waiting = outcomeAt(all, 2, 'b', { from: 1, maxWaitMs: 20_000 })
  await all.cluster
    .node(1)
    .engine.reassign(all.partition(1).topicId, [{ partition: 0, replicas: [1, 3, 4] as NodeId[] }])
  assert.equal(await waiting, 'go to 1')
  assert.equal(await outcomeAt(all, 1, 'b'), 'records')
  all.cluster.silent.add(3)
  await all.until('node 3 sends consumers back', async () => (await outcomeAt(all, 3, 'c')) === 'go to 1')
  assert.equal(await outcomeAt(all, 3, 'c', { currentLeaderEpoch: 99 }), 'NOT_LEADER_OR_FOLLOWER')
  all.cluster.silent.clear()
})

test('no consumer is redirected to a follower that is draining or storage-only', async () => {
  await using all = await inRacks('abc')
  const { nodes } = all.cluster.node(1).engine.node.metadata
  const known = nodes.get(2 as NodeId)!
  for (const change of [{ state: 'draining' }, { role: 'storage' }] as const) {
    nodes.set(2 as NodeId, { ...known, ...change })
    const candidates = all.partition(1).readReplicas(all.partition(1).highWatermark)
    nodes.set(2 as NodeId, known)
    assert.deepEqual(candidates, [3])
  }
  await using off = await inRacks('abc', { 'replica.selector.class': 'leader' })
  assert.equal(await outcomeAt(off, 1, 'b'), 'records')
})

test('a follower reports the right last stable offset after a segment roll, even if no new batch arrives', async () => {
  await using all = await inRacks('abc')
  await new Producers().write(() => all.partition(1), 7)
  await all.seal()
  await all.until('the sealed replica is flushed', () => all.partition(2).log.replicas[0]?.isFlushed === true)
  const { errorCode, preferredReadReplica, lastStableOffset } = await fetchAt(all, 2, 'b', { isolationLevel: 1 })
  assert.deepEqual([errorCode, preferredReadReplica, lastStableOffset], [0, -1, 1])
})

test('a follower that missed the end of a closed segment still lists its aborted transactions', async () => {
  await using all = await inRacks('abc')
  const [first] = all.chain()
  all.cluster.drops = (to, message) => to === 2 && JSON.stringify(message).includes(`"segment":${first?.id},`)
  const producers = new Producers()
  await producers.write(() => all.partition(1), 7)
  await producers.end(() => all.partition(1), 7, false)
  await all.seal()
  await all.append('k', 'w')
  await all.until('node 2 follows the next segment', () => all.partition(2).highWatermark === 4)
  assert.equal(all.partition(2).log.replicas[0]?.nextOffset, 1)
  const { abortedTransactions } = await fetchAt(all, 2, 'b', { from: 1, isolationLevel: 1 })
  assert.deepEqual(abortedTransactions, [{ producerId: 7, firstOffset: 1 }])
})

test('the health report shows QUORUM_IN_ONE_RACK only if one of several racks has most of the nodes', async () => {
  for (const [racks, isNoted] of [
    ['aab', true],
    ['abc', false],
    ['aaa', false],
  ] as const) {
    await using all = await inRacks(racks)
    const { engine } = all.cluster.node(1)
    const { status, notes } = viewCluster(engine, engine.topics(), 10)
    assert.deepEqual([status, notes.some(({ code }) => code === 'QUORUM_IN_ONE_RACK')], ['healthy', isNoted], racks)
  }
})
