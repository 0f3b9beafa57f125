import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { FencedQueue } from '../../coordinator/groups/share/queue-storage.ts'
import { apis } from '../../wire/api-keys.ts'
import type { Access } from '../access/api-permissions.ts'
import { passing, ScriptedBrokers } from '../testing/scripted-brokers.ts'
import { own, restart, shareHeartbeat } from '../testing/share-group-client.ts'
import { batchOf, errorIn, type TestClient, testBroker } from '../testing/test-broker.ts'

async function scene(access?: Access) {
  const node = await testBroker({ 'offsets.topic.num.partitions': '1' }, access)
  const { id: topicId } = await node.storage.add('jobs', 2)
  return { node, topicId, first: { topicId, partition: 0 }, queueStorage: node.broker.queueStorage }
}

const produce = (client: TestClient, index: number, count: number) =>
  client.ask(apis.produce, 9, {
    acks: -1,
    timeoutMs: 1000,
    topicData: [{ name: 'jobs', partitionData: [{ index, records: batchOf(Array(count).fill('job')) }] }],
  })

const described = async (client: TestClient, groupId = 'g') =>
  (await client.ask(apis.shareGroupDescribe, 1, { groupIds: [groupId] })).groups[0]!

type Asked = { topicName: string; partitions: number[] }[] | null

async function offsets(client: TestClient, topics: Asked = null, groupId = 'g') {
  const { groups } = await client.ask(apis.describeShareGroupOffsets, 1, { groups: [{ groupId, topics }] })
  if (errorIn(groups[0]) !== 'NONE') return errorIn(groups[0])
  return groups[0]!.topics.flatMap(({ topicName, partitions }) =>
    partitions.map(one =>
      errorIn(one) === 'NONE' ? `${topicName}-${one.partitionIndex} ${one.startOffset} ${one.lag}` : errorIn(one),
    ),
  )
}

async function alter(client: TestClient, partitionIndex: number, startOffset: number, topicName = 'jobs') {
  const topics = [{ topicName, partitions: [{ partitionIndex, startOffset }] }]
  const response = await client.ask(apis.alterShareGroupOffsets, 0, { groupId: 'g', topics })
  return errorIn(response.responses[0]?.partitions[0] ?? response)
}

async function deleteOffsets(client: TestClient, topicName = 'jobs') {
  const response = await client.ask(apis.deleteShareGroupOffsets, 0, {
    groupId: 'g',
    topics: [{ topicName }],
  })
  return errorIn(response.responses[0] ?? response)
}

const deleteGroup = async (client: TestClient) =>
  errorIn((await client.ask(apis.deleteGroups, 2, { groupsNames: ['g'] })).results[0])

async function commit(client: TestClient) {
  const topics = [{ name: 'jobs', partitions: [{ partitionIndex: 0, committedOffset: 1, committedMetadata: '' }] }]
  const response = await client.ask(apis.offsetCommit, 9, { groupId: 'g', memberId: '', topics })
  return errorIn(response.topics[0]?.partitions[0])
}

describe('share group members', () => {
  test('get an assignment with their first heartbeat, and share partitions if they outnumber them', async () => {
    const { node, topicId } = await scene()
    const first = await shareHeartbeat(node)
    assert.deepEqual(first.assignment, { topicPartitions: [{ topicId, partitions: [0, 1] }] })
    assert.deepEqual([first.memberId, first.heartbeatIntervalMs], ['a', 5000])
    assert.equal((await shareHeartbeat(node, { memberEpoch: first.memberEpoch })).assignment, null)

    const others = await Promise.all(['b', 'c', 'd'].map(memberId => shareHeartbeat(node, { memberId })))
    for (const { assignment } of others) assert.equal(assignment?.topicPartitions[0]?.partitions.length, 1)
    const again = await shareHeartbeat(node, { memberEpoch: first.memberEpoch })
    assert.equal(again.assignment?.topicPartitions[0]?.partitions.length, 1)

    const group = await described(node)
    assert.deepEqual([group.groupState, group.assignorName], ['Stable', 'simple'])
    const assigned = group.members.flatMap(({ assignment }) => assignment.topicPartitions[0]!.partitions)
    assert.deepEqual(assigned.sort(), [0, 0, 1, 1])
  })

  test('get new assignments when a subscribed topic is created, grows or is deleted', async () => {
    const { node } = await scene()
    let { memberEpoch, assignment } = await shareHeartbeat(node, { subscribedTopicNames: ['later'] })
    const next = async () => {
      await node.clock.run(5000)
      ;({ memberEpoch, assignment } = await shareHeartbeat(node, { memberEpoch }))
      return assignment?.topicPartitions.map(({ partitions }) => partitions)
    }
    assert.deepEqual(assignment, { topicPartitions: [] })
    const { id } = await node.storage.add('later', 1)
    assert.deepEqual(await next(), [[0]])
    await node.storage.createPartitions(id, 2)
    assert.deepEqual(await next(), [[0, 1]])
    await node.storage.deleteTopic(id)
    assert.deepEqual(await next(), [])
  })

  test('keep their epochs across a broker restart, and are removed when their heartbeats stop', async () => {
    const { node, first, queueStorage } = await scene()
    const { memberEpoch } = await shareHeartbeat(node, { rackId: 'r1' })
    await (await own(queueStorage, first)).write({ frontier: 3 })
    const before = await described(node)

    const next = await restart(node)
    assert.deepEqual(await described(next), before)
    assert.equal(errorIn(await shareHeartbeat(next, { memberEpoch })), 'NONE')
    assert.equal(errorIn(await shareHeartbeat(next, { memberEpoch: memberEpoch + 5 })), 'FENCED_MEMBER_EPOCH')
    await next.clock.run(46_000)
    assert.equal(errorIn(await shareHeartbeat(next, { memberEpoch })), 'UNKNOWN_MEMBER_ID')
    // Beyond the retention of offsets, and then past the next check for expired groups.
    next.clock.jumpWall(8 * 24 * 3_600_000)
    await next.clock.run(601_000)
    const { groups } = await next.ask(apis.listGroups, 5, { statesFilter: [], typesFilter: ['Share'] })
    assert.deepEqual(groups, [{ groupId: 'g', protocolType: 'share', groupState: 'Empty', groupType: 'share' }])
    assert.deepEqual(await offsets(next), ['jobs-0 0 3', 'jobs-1 -1 -1'])
  })

  test('are refused for a malformed heartbeat, which creates no group', async () => {
    const { node } = await scene()
    for (const fields of [
      { groupId: '' },
      { groupId: 'text' },
      { memberId: ' ' },
      { memberId: 'x'.repeat(37) },
      { rackId: '' },
      { memberEpoch: -2 },
      { subscribedTopicNames: [] },
      { subscribedTopicNames: null },
    ])
      assert.equal(errorIn(await shareHeartbeat(node, fields)), 'INVALID_REQUEST', JSON.stringify(fields))
    for (const memberEpoch of [-1, 3])
      assert.equal(errorIn(await shareHeartbeat(node, { memberEpoch })), 'GROUP_ID_NOT_FOUND')
    assert.equal(errorIn(await described(node)), 'GROUP_ID_NOT_FOUND')
  })
})

describe('a group id', () => {
  test('that belongs to a share group is refused by the classic group APIs, even if the group is empty', async () => {
    const { node } = await scene()
    await shareHeartbeat(node)
    for (const memberEpoch of [-1, null]) {
      const protocols = [{ name: 'range', metadata: Buffer.alloc(0) }]
      const join = { groupId: 'g', memberId: '', sessionTimeoutMs: 10_000, protocolType: 'consumer', protocols }
      assert.equal(errorIn(await node.ask(apis.joinGroup, 9, join)), 'INCONSISTENT_GROUP_PROTOCOL')
      assert.equal(await commit(node), 'GROUP_ID_NOT_FOUND')
      const [fetched] = (await node.ask(apis.offsetFetch, 8, { groups: [{ groupId: 'g', topics: null }] })).groups
      assert.deepEqual([errorIn(fetched), fetched?.topics], ['NONE', []])
      assert.equal(errorIn(await node.ask(apis.offsetDelete, 0, { groupId: 'g', topics: [] })), 'GROUP_ID_NOT_FOUND')
      const { groups } = await node.ask(apis.describeGroups, 6, { groups: ['g'], includeAuthorizedOperations: false })
      assert.equal(errorIn(groups[0]), 'GROUP_ID_NOT_FOUND')
      if (memberEpoch !== null) await shareHeartbeat(node, { memberEpoch })
    }
  })

  test('that has committed consumer offsets cannot be used for a share group', async () => {
    const { node, queueStorage, first } = await scene()
    assert.equal(await commit(node), 'NONE')
    assert.equal(errorIn(await shareHeartbeat(node)), 'GROUP_ID_NOT_FOUND')
    assert.equal(errorIn(await described(node)), 'GROUP_ID_NOT_FOUND')
    assert.equal(await alter(node, 0, 0), 'GROUP_ID_NOT_FOUND')
    assert.equal(await deleteOffsets(node), 'GROUP_ID_NOT_FOUND')
    assert.equal((await queueStorage.load('g', { ...first, leaderEpoch: 0, start: null })).error, 'GROUP_ID_NOT_FOUND')
  })
})

describe('share group administration', () => {
  test('ListGroups hides the internal group that tracks retried dead letters', async () => {
    const { node, queueStorage, first } = await scene()
    for (const groupId of ['g', '__retry.g']) await own(queueStorage, first, { groupId })
    const { groups } = await node.ask(apis.listGroups, 5, { statesFilter: [], typesFilter: [] })
    assert.deepEqual(
      groups.map(({ groupId }) => groupId),
      ['g'],
    )
  })

  test('the lag counts unfinished records, and a partition that was never consumed has offset -1', async () => {
    const { node, queueStorage, first } = await scene()
    await produce(node, 0, 10)
    await (await own(queueStorage, first)).write({
      frontier: 6,
      finished: [
        { from: 0, to: 2 },
        { from: 3, to: 6 },
      ],
    })
    assert.deepEqual(await offsets(node), ['jobs-0 2 5', 'jobs-1 -1 -1'])
    const asked = [
      { topicName: 'jobs', partitions: [0, 7] },
      { topicName: 'none', partitions: [0] },
    ]
    assert.deepEqual(await offsets(node, asked), ['jobs-0 2 5', 'jobs-7 -1 -1', 'none-0 -1 -1'])
    assert.deepEqual(await offsets(node, null, 'unknown'), [])
  })

  test('offsets can be reset or deleted only in an empty group, which fences writes of the old state', async () => {
    const { node, queueStorage, first } = await scene()
    const fenced: FencedQueue[] = []
    queueStorage.onFenced((_groupId, queues) => fenced.push(...queues))
    await produce(node, 0, 10)
    await shareHeartbeat(node)
    assert.deepEqual(
      [await alter(node, 0, 4), await deleteOffsets(node), await deleteGroup(node)],
      Array(3).fill('NON_EMPTY_GROUP'),
    )
    await shareHeartbeat(node, { memberEpoch: -1 })

    for (const [change, after] of [
      [() => alter(node, 0, 4), ['jobs-0 4 6', 'jobs-1 -1 -1']],
      [() => alter(node, 0, -1), []],
      [() => deleteOffsets(node), []],
      [() => deleteGroup(node), []],
    ] as const) {
      const owner = await own(queueStorage, first)
      assert.ok(owner.ownerEpoch >= (fenced.at(-1)?.ownerEpoch ?? 0))
      assert.equal(await owner.write({ frontier: 9 }), 'NONE')
      assert.equal(await change(), 'NONE')
      assert.ok(fenced.at(-1)!.ownerEpoch > owner.ownerEpoch)
      assert.equal(await owner.write({ frontier: 10 }), 'FENCED_STATE_EPOCH')
      assert.deepEqual(await offsets(node), after)
    }
    const next = await restart(node)
    assert.equal(errorIn(await described(next)), 'GROUP_ID_NOT_FOUND')
    assert.ok((await own(next.broker.queueStorage, first)).ownerEpoch >= fenced.at(-1)!.ownerEpoch)
  })

  test('an offset reset creates a missing group, but refuses unknown partitions and invalid offsets', async () => {
    const { node } = await scene()
    assert.equal(await deleteOffsets(node), 'GROUP_ID_NOT_FOUND')
    assert.equal(await alter(node, 2, 0), 'UNKNOWN_TOPIC_OR_PARTITION')
    assert.equal(await alter(node, 0, 0, 'none'), 'UNKNOWN_TOPIC_OR_PARTITION')
    assert.equal(await alter(node, 0, -2), 'INVALID_REQUEST')
    assert.equal(errorIn(await described(node)), 'GROUP_ID_NOT_FOUND')
    assert.equal(await alter(node, 1, 0), 'NONE')
    assert.equal((await described(node)).groupState, 'Empty')
    await node.storage.add('other')
    assert.equal(await deleteOffsets(node, 'other'), 'UNKNOWN_TOPIC_OR_PARTITION')
  })

  test('lag queries and offset resets reach a partition leader on another node than the coordinator', async () => {
    const nodes = await ScriptedBrokers.open(2, { 'offsets.topic.num.partitions': '1' })
    const coordinator = nodes.node(1)
    const leader = nodes.node(2)
    await coordinator.storage.createTopic({ name: 'jobs', partitions: 2, replicationFactor: 2, configs: new Map() })
    const id = { topicId: leader.storage.topicByName('jobs')!.id, partition: 1 }
    await produce(leader, 1, 5)
    await passing(nodes, own(leader.broker.queueStorage, id, { start: 1 }))
    assert.deepEqual(await offsets(coordinator), ['jobs-0 -1 -1', 'jobs-1 1 4'])
    assert.equal(await offsets(leader), 'NOT_COORDINATOR')

    const fenced: number[] = []
    leader.broker.queueStorage.onFenced((_groupId, queues) => fenced.push(...queues.map(({ partition }) => partition)))
    assert.equal(await alter(coordinator, 1, 3), 'NONE')
    assert.deepEqual(fenced, [1])
    nodes.kill(2)
    assert.deepEqual(await passing(nodes, offsets(coordinator)), ['jobs-0 -1 -1', 'jobs-1 3 -1'])
    assert.deepEqual(nodes.faults, [])
  })
})

test('each share group API needs the same ACLs as in Kafka', async () => {
  let denied = ''
  const { node, queueStorage, first } = await scene({
    check: (_principal, { resource, operation }) => denied !== `${resource} ${operation}`,
  })
  await own(queueStorage, first)
  const join = async () => errorIn(await shareHeartbeat(node))
  const describeGroup = async () => errorIn(await described(node))
  const group = 'GROUP_AUTHORIZATION_FAILED'
  const topic = 'TOPIC_AUTHORIZATION_FAILED'
  for (const [without, ask, expected] of [
    ['group READ', () => alter(node, 0, 1), group],
    ['topic READ', () => alter(node, 0, 1), topic],
    ['group DELETE', () => deleteOffsets(node), group],
    ['topic READ', () => deleteOffsets(node), topic],
    ['group DESCRIBE', () => offsets(node), group],
    ['topic DESCRIBE', () => offsets(node), []],
    ['topic DESCRIBE', () => offsets(node, [{ topicName: 'jobs', partitions: [0] }]), [topic]],
    ['', () => offsets(node), ['jobs-0 0 0', 'jobs-1 -1 -1']],
    ['group READ', join, group],
    ['topic DESCRIBE', join, topic],
    ['', join, 'NONE'],
    ['group DESCRIBE', describeGroup, group],
    ['topic DESCRIBE', describeGroup, topic],
  ] as const) {
    denied = without
    assert.deepEqual(await ask(), expected, `without ${without}`)
  }
})
