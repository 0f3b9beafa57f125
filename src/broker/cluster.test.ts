/** Several brokers of one cluster, as clients see them: who leads, who says so, and what each knows of the others' doings. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../base/ids.ts'
import { apis } from '../wire/api-keys.ts'
import { passing, ScriptedBrokers, type TestNode } from './testing/scripted-brokers.ts'
import { batchOf, errorIn, settle } from './testing/test-broker.ts'

const asked = { numPartitions: 3, replicationFactor: 3, assignments: [], configs: [] }

async function withTopic(set: Record<string, string> = {}, more: object = {}) {
  const all = await ScriptedBrokers.open(3, set)
  const { topics } = await all.node(1).ask(apis.createTopics, 7, { topics: [{ name: 't', ...asked, ...more }] })
  assert.equal(errorIn(topics[0]), 'NONE')
  return all
}

async function metadata({ ask }: TestNode, name = 't') {
  const answer = await ask(apis.metadata, 12, { topics: [{ name }], allowAutoTopicCreation: false })
  return { ...answer, topic: answer.topics[0]! }
}

async function produce({ ask }: TestNode, index = 0, version = 12, value = 'x') {
  const topicData = [{ name: 't', partitionData: [{ index, records: batchOf([value]) }] }]
  const answer = await ask(apis.produce, version, { acks: -1, timeoutMs: 1_000, topicData })
  return { ...answer, partition: answer.responses[0]!.partitionResponses[0]! }
}

function fetch({ ask }: TestNode, more: object = {}, place: object = {}, version = 16) {
  const topic = version >= 13 ? {} : { topic: 't' }
  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000, ...place }]
  return ask(apis.fetch, version, { maxWaitMs: 0, minBytes: 1, topics: [{ ...topic, partitions, ...more }] })
}

const addressOf = (nodeId: number) => ({ nodeId, host: `node-${nodeId}.example`, port: 19090 + nodeId, rack: null })

test('a broker names itself as the controller during an election, since kafkajs gives up on id -1', async t => {
  const node = (await withTopic()).node(2)
  const quorum = node.storage.quorum()
  t.mock.method(node.storage, 'quorum', () => ({ ...quorum, leaderId: -1 }))
  assert.equal((await metadata(node)).controllerId, 2)
})

test('every node reports the same brokers, controller, leaders and replicas', async () => {
  const all = await withTopic()
  all.cluster.down(2)
  for (const id of [1, 3]) {
    const { brokers, controllerId, topic } = await metadata(all.node(id))
    assert.deepEqual(brokers, [addressOf(1), addressOf(3)])
    assert.equal(controllerId, 1)
    assert.deepEqual(
      topic.partitions.map(one => [one.leaderId, one.leaderEpoch, one.replicaNodes, one.isrNodes, one.offlineReplicas]),
      [
        [1, 0, [1, 2, 3], [1, 3], [2]],
        [3, 1, [2, 3, 1], [3, 1], [2]],
        [3, 0, [3, 1, 2], [3, 1], [2]],
      ],
    )
    const request = { includeClusterAuthorizedOperations: false, includeFencedBrokers: true }
    const cluster = await all.node(id).ask(apis.describeCluster, 2, request)
    assert.deepEqual(
      cluster.brokers.map(({ brokerId, isFenced }) => [brokerId, isFenced]),
      [
        [1, false],
        [2, true],
        [3, false],
      ],
    )
  }
})

test('a client gets the broker addresses of the listener that it connected to', async () => {
  const all = await ScriptedBrokers.open(3)
  for (const { storage } of [all.node(2), all.node(3)])
    storage.addresses = [...storage.addresses, { name: 'INSIDE', host: `10.0.0.${storage.nodeId}`, port: 7 }]
  const inside = await all.node(1).ask(apis.metadata, 12, { topics: [] }, { listener: 'INSIDE' })
  assert.deepEqual(
    inside.brokers,
    [2, 3].map(nodeId => ({ nodeId, host: `10.0.0.${nodeId}`, port: 7, rack: null })),
  )
})

test('a partition without a leader has leader -1 in Metadata and Produce responses', async () => {
  const all = await withTopic({}, { numPartitions: 1, replicationFactor: 1 })
  all.cluster.down(1)
  const { topic } = await metadata(all.node(2))
  const [partition] = topic.partitions
  assert.deepEqual([errorIn(partition), partition?.leaderId], ['LEADER_NOT_AVAILABLE', -1])
  const refused = await passing(all, produce(all.node(2)))
  assert.equal(errorIn(refused.partition), 'NOT_LEADER_OR_FOLLOWER')
  assert.deepEqual([refused.partition.currentLeader, refused.nodeEndpoints], [{ leaderId: -1, leaderEpoch: 1 }, []])
})

for (const version of [9, 10, 12]) {
  test(`Produce ${version} to a follower fails if forwarding is off; v10 and later name the leader`, async () => {
    const all = await withTopic({ 'tidelog.produce.forward': 'false' })
    const { partition, nodeEndpoints } = await produce(all.node(2), 0, version)
    assert.equal(errorIn(partition), 'NOT_LEADER_OR_FOLLOWER')
    assert.equal(partition.currentLeader.leaderId, version >= 10 ? 1 : -1)
    assert.deepEqual(nodeEndpoints, version >= 10 ? [addressOf(1)] : [])
  })
}

for (const version of [12, 16]) {
  test(`Fetch ${version} sent to a follower fails; v16 and later name the leader`, async () => {
    const all = await withTopic()
    const { id: topicId } = all.cluster.shared.topicByName('t')!
    const answer = await fetch(all.node(2), version >= 13 ? { topicId } : {}, {}, version)
    const partition = answer.responses[0]!.partitions[0]!
    assert.equal(errorIn(partition), 'NOT_LEADER_OR_FOLLOWER')
    assert.equal(partition.currentLeader.leaderId, version >= 16 ? 1 : -1)
    assert.deepEqual(answer.nodeEndpoints, version >= 16 ? [addressOf(1)] : [])
  })
}

test('a fetch with an old leader epoch is fenced, and a newer one gets UNKNOWN_LEADER_EPOCH', async () => {
  const all = await withTopic()
  all.cluster.lead('t', 0, 2)
  all.cluster.lead('t', 0, 1)
  const { id: topicId } = all.cluster.shared.topicByName('t')!
  const answer = async (node: number, currentLeaderEpoch: number) => {
    const { responses } = await fetch(all.node(node), { topicId }, { currentLeaderEpoch })
    return [errorIn(responses[0]!.partitions[0]), responses[0]!.partitions[0]!.currentLeader.leaderEpoch]
  }
  assert.deepEqual(await answer(1, 2), ['NONE', -1])
  assert.deepEqual(await answer(1, 1), ['FENCED_LEADER_EPOCH', 2])
  assert.deepEqual(await answer(1, 3), ['UNKNOWN_LEADER_EPOCH', -1])
  assert.deepEqual(await answer(3, 1), ['FENCED_LEADER_EPOCH', 2])
  assert.deepEqual(await answer(3, 2), ['NOT_LEADER_OR_FOLLOWER', 2])
})

test('a waiting fetch fails at once and names the new leader when leadership moves', async () => {
  const all = await withTopic()
  const { id: topicId } = all.cluster.shared.topicByName('t')!
  const request = { maxWaitMs: 60_000, minBytes: 1 }
  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000 }]
  const waiting = all.node(1).ask(apis.fetch, 16, { ...request, topics: [{ topicId, partitions }] })
  await settle()
  all.cluster.lead('t', 0, 3)
  const answer = await waiting
  const [partition] = answer.responses[0]!.partitions
  assert.equal(errorIn(partition), 'NOT_LEADER_OR_FOLLOWER')
  assert.deepEqual(partition?.currentLeader, { leaderId: 3, leaderEpoch: 1 })
  assert.deepEqual(answer.nodeEndpoints, [addressOf(3)])
})

test('a produce that is uncommitted when leadership moves fails and names the new leader', async () => {
  const all = await withTopic()
  all.cluster.partition('t', 0).hold()
  const producing = produce(all.node(1))
  await settle()
  all.cluster.lead('t', 0, 2, false)
  const { partition } = await producing
  assert.deepEqual([errorIn(partition), partition.currentLeader.leaderId], ['NOT_LEADER_OR_FOLLOWER', 2])
  assert.equal(errorIn((await produce(all.node(2))).partition), 'NONE')
})

test('ListOffsets gets a retriable error from a new leader that does not know the log end yet', async () => {
  const all = await withTopic()
  const partition = all.cluster.partition('t', 0)
  partition.isReady = false
  const list = async (version: number) => {
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, timestamp: -1 }] }]
    return errorIn(
      (await all.node(1).ask(apis.listOffsets, version, { replicaId: -1, topics })).topics[0]!.partitions[0],
    )
  }
  assert.deepEqual([await list(4), await list(5)], ['LEADER_NOT_AVAILABLE', 'OFFSET_NOT_AVAILABLE'])
  partition.isReady = true
  assert.equal(await list(5), 'NONE')
})

test('a node catches up on metadata before it reports a topic as unknown', async () => {
  const all = await ScriptedBrokers.open(3)
  const behind = all.node(2)
  behind.storage.fallBehind()
  await all.node(1).ask(apis.createTopics, 7, { topics: [{ name: 't', ...asked }] })
  assert.equal(behind.storage.topicByName('t'), undefined)
  assert.equal(errorIn((await metadata(behind)).topic), 'NONE')
  assert.equal(behind.storage.catchUps, 1)
  assert.equal(errorIn((await metadata(behind)).topic), 'NONE')
  assert.equal(behind.storage.catchUps, 1)
})

test('a leader accepts a batch for a new topic even if its own metadata is not up to date yet', async () => {
  const all = await ScriptedBrokers.open(3)
  all.node(2).storage.fallBehind()
  await all.node(1).ask(apis.createTopics, 7, { topics: [{ name: 't', ...asked }] })
  assert.equal(errorIn((await produce(all.node(2), 1)).partition), 'NONE')
  const { responses } = await fetch(all.node(2), {}, { partition: 1 }, 12)
  assert.equal(errorIn(responses[0]!.partitions[0]), 'NONE')
})

test('a produce that waits for topic metadata is not overtaken by a later produce on the same connection', async () => {
  const all = await ScriptedBrokers.open(3)
  const { storage, ask } = all.node(2)
  const arrived = Promise.withResolvers<void>()
  const catchUp = storage.catchUp.bind(storage)
  storage.catchUp = () => catchUp().then(isCurrent => arrived.promise.then(() => isCurrent))
  storage.fallBehind()
  await all.node(1).ask(apis.createTopics, 7, { topics: [{ name: 't', ...asked }] })
  const first = produce(all.node(2), 1, 12, 'first')
  await settle()
  assert.ok(storage.topicByName('t') !== undefined, 'it is known before the first goes on')
  const second = produce(all.node(2), 1, 12, 'second')
  const versions = ask(apis.apiVersions, 3, { clientSoftwareName: 'c', clientSoftwareVersion: '1' })
  const elsewhere = await ask(apis.metadata, 12, { topics: [] }, {})
  assert.equal(elsewhere.brokers.length, 3, 'others do not wait')
  arrived.resolve()
  const offsets = (await Promise.all([first, second])).map(({ partition }) => partition.baseOffset)
  assert.deepEqual(offsets, [0, 1])
  assert.equal(errorIn(await versions), 'NONE')
})

test('a broker that cannot reach the metadata quorum responds from its stale metadata', async () => {
  const all = await ScriptedBrokers.open(3)
  const { storage } = all.node(2)
  storage.fallBehind()
  storage.isCutOff = true
  await all.node(1).ask(apis.createTopics, 7, { topics: [{ name: 't', ...asked }] })
  assert.equal(errorIn((await metadata(all.node(2))).topic), 'UNKNOWN_TOPIC_OR_PARTITION')
  assert.equal(errorIn((await produce(all.node(2))).partition), 'UNKNOWN_TOPIC_OR_PARTITION')
})

test('the default replication factor is the number of nodes, up to three, unless it is configured', async () => {
  const factor = async (nodes: number, set: Record<string, string> = {}) => {
    const all = await ScriptedBrokers.open(nodes, set)
    const answer = await all.node(1).ask(apis.metadata, 12, { topics: [{ name: 'new' }] })
    return answer.topics[0]?.partitions[0]?.replicaNodes.length
  }
  assert.deepEqual([await factor(1), await factor(2), await factor(3), await factor(5)], [1, 2, 3, 3])
  assert.equal(await factor(3, { 'default.replication.factor': '1' }), 1)
})

test("a replication factor above the number of nodes is refused with Kafka's error message", async () => {
  const all = await ScriptedBrokers.open(2)
  const { topics } = await all.node(1).ask(apis.createTopics, 7, { topics: [{ name: 't', ...asked }] })
  assert.equal(errorIn(topics[0]), 'INVALID_REPLICATION_FACTOR')
  assert.equal(
    topics[0]?.errorMessage,
    'Unable to replicate the partition 3 time(s): The target replication factor of 3 cannot be reached because only 2 broker(s) are registered.',
  )
})

test('CreateTopics and CreatePartitions follow a manual replica assignment', async () => {
  const assigned = { numPartitions: -1, replicationFactor: -1, assignments: [{ partitionIndex: 0, brokerIds: [3, 2] }] }
  const all = await withTopic({}, assigned)
  const grown = [{ name: 't', count: 2, assignments: [{ brokerIds: [2, 1] }] }]
  const { results } = await all
    .node(2)
    .ask(apis.createPartitions, 3, { topics: grown, timeoutMs: 1, validateOnly: false })
  assert.equal(errorIn(results[0]), 'NONE')
  const { topic } = await metadata(all.node(1))
  assert.deepEqual(
    topic.partitions.map(({ replicaNodes, leaderId }) => [replicaNodes, leaderId]),
    [
      [[3, 2], 3],
      [[2, 1], 2],
    ],
  )
})

test('partition reassignments can be started, listed and cancelled', async () => {
  const all = await withTopic({}, { numPartitions: 2, replicationFactor: 1 })
  const move = async (partitionIndex: number, replicas: number[] | null, more = {}) => {
    const topics = [{ name: 't', partitions: [{ partitionIndex, replicas }] }]
    const answer = await all.node(3).ask(apis.alterPartitionReassignments, 1, { topics, ...more })
    return errorIn(answer.responses[0]?.partitions[0])
  }
  assert.equal(await move(0, [3, 2]), 'NONE')
  const { topic } = await metadata(all.node(1))
  assert.deepEqual([topic.partitions[0]?.replicaNodes, topic.partitions[0]?.leaderId], [[3, 2], 3])
  assert.equal(await move(0, [3], { allowReplicationFactorChange: false }), 'INVALID_REPLICATION_FACTOR')
  assert.equal(await move(0, [4]), 'INVALID_REPLICA_ASSIGNMENT')
  assert.equal(await move(0, null), 'NO_REASSIGNMENT_IN_PROGRESS')
  assert.equal(await move(7, [1]), 'UNKNOWN_TOPIC_OR_PARTITION')

  const partition = all.cluster.partition('t', 0)
  partition.move = { adding: [3 as NodeId], removing: [2 as NodeId] }
  const listed = await all.node(1).ask(apis.listPartitionReassignments, 0, { topics: null })
  const moving = { partitionIndex: 0, replicas: [3, 2], addingReplicas: [3], removingReplicas: [2] }
  assert.deepEqual(listed.topics, [{ name: 't', partitions: [moving] }])
  const other = await all.node(1).ask(apis.listPartitionReassignments, 0, {
    topics: [{ name: 't', partitionIndexes: [1] }],
  })
  assert.deepEqual(other.topics, [])
  assert.equal(await move(0, null), 'NONE')
  assert.equal(partition.move, null)
})

test('ElectLeaders elects the preferred leader only after that broker has come back up', async () => {
  const all = await withTopic()
  all.cluster.down(1)
  const elect = async () => {
    const topicPartitions = [{ topic: 't', partitions: [0] }]
    const answer = await all.node(2).ask(apis.electLeaders, 2, { electionType: 0, topicPartitions })
    return errorIn(answer.replicaElectionResults[0]?.partitionResult[0])
  }
  assert.equal(await elect(), 'PREFERRED_LEADER_NOT_AVAILABLE')
  all.cluster.up(1)
  assert.equal(all.cluster.partition('t', 0).leader, 2)
  assert.equal(await elect(), 'NONE')
  assert.equal(all.cluster.partition('t', 0).leader, 1)
  assert.equal(await elect(), 'ELECTION_NOT_NEEDED')
})

test('DescribeLogDirs lists only the replicas of the node that is asked', async () => {
  const all = await withTopic({}, { numPartitions: 3, replicationFactor: 1 })
  const { results } = await all.node(2).ask(apis.describeLogDirs, 4, { topics: null })
  assert.deepEqual(
    results[0]?.topics.map(({ name, partitions }) => [name, partitions.map(one => one.partitionIndex)]),
    [['t', [1]]],
  )
})
