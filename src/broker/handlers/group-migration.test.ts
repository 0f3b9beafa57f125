/** Classic groups that become consumer groups while they have members. `coordinator/groups/consumer/` tests races and crashes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { apis } from '../../wire/api-keys.ts'
import { consumerAssignment, encodeConsumerAssignment } from '../../wire/groups/consumer-protocol.ts'
import type { Draft } from '../../wire/messages/schema.ts'
import {
  answerTo,
  beat,
  commit,
  committed,
  described,
  type GroupHost,
  type Join,
  joinOnce,
  type Placed,
  subscription,
  sync,
} from '../testing/group-client.ts'
import { errorIn, restarted, testBroker } from '../testing/test-broker.ts'
import { TransactionClient } from '../testing/transaction-client.ts'

const everything = encodeConsumerAssignment([{ topic: 't', partitions: [0, 1, 2, 3] }])

async function scene(set: Record<string, string> = {}) {
  const broker = await testBroker({
    'offsets.topic.num.partitions': '1',
    'group.consumer.assignment.interval.ms': '0',
    ...set,
  })
  await broker.storage.add('t', 4)
  return broker
}

/** In version 3 a new member needs no second request. */
async function join(host: GroupHost, more: Join = {}, version = 3) {
  const joined = await answerTo(host, joinOnce(host, more, version))
  return { memberId: joined.memberId, generationId: joined.generationId, error: errorIn(joined) }
}

async function partitionsOf(host: GroupHost, member: Placed) {
  const { assignment } = await answerTo(host, sync(host, member))
  return consumerAssignment(assignment)?.flatMap(({ partitions }) => partitions)
}

async function classicGroup(host: GroupHost, more: Join = {}, assignment = everything) {
  const member = await join(host, more, more.groupInstanceId ? 5 : 3)
  const synced = await answerTo(
    host,
    sync(host, member, { assignments: [{ memberId: member.memberId, assignment }] }, 3),
  )
  assert.equal(errorIn(synced), 'NONE')
  return member
}

async function heartbeat(host: GroupHost, more: Partial<Draft<typeof apis.consumerGroupHeartbeat.request>> = {}) {
  const joining = { memberEpoch: 0, rebalanceTimeoutMs: 10_000, subscribedTopicNames: ['t'], topicPartitions: [] }
  const request = { groupId: 'g', memberId: 'new', ...joining, ...more }
  const response = await answerTo(host, host.ask(apis.consumerGroupHeartbeat, 1, request))
  const partitions = response.assignment?.topicPartitions.flatMap(one => one.partitions)
  return { ...response, error: errorIn(response), partitions }
}

test('a classic member and a member of the consumer protocol can share the partitions of one group', async () => {
  let broker = await scene()
  const first = await classicGroup(broker)
  const { memberId } = first
  assert.deepEqual((await heartbeat(broker)).partitions, [])
  broker = restarted(broker)
  assert.equal(await beat(broker, first), 'REBALANCE_IN_PROGRESS')
  assert.deepEqual(await commit(broker, [7], { memberId, generationIdOrMemberEpoch: first.generationId }), ['NONE'])
  assert.equal((await described(broker)).groupState, 'PreparingRebalance')

  const second = await join(broker, { memberId })
  assert.equal(await beat(broker, first), 'ILLEGAL_GENERATION')
  const kept = await partitionsOf(broker, second)
  const given = (await heartbeat(broker)).partitions
  assert.deepEqual([kept?.length, [...kept!, ...given!].sort()], [2, [0, 1, 2, 3]])
  const stale = await commit(broker, [8, 8, 8, 8], { memberId, generationIdOrMemberEpoch: first.generationId })
  assert.deepEqual([stale[0], await committed(broker)], ['ILLEGAL_GENERATION', [7]])
  const producer = await new TransactionClient(broker).init()
  const topics = [
    { name: 't', partitions: [{ partitionIndex: kept![0]!, committedOffset: 9, committedMetadata: null }] },
  ]
  const staging = {
    transactionalId: 'tx',
    groupId: 'g',
    ...producer,
    memberId,
    generationIdOrMemberEpoch: second.generationId,
    topics,
  }
  const staged = await answerTo(broker, broker.ask(apis.txnOffsetCommit, 5, staging), 1000)
  assert.equal(errorIn(staged.topics[0]?.partitions[0]), 'NONE')
  const { groupState, protocolData, members } = await described(broker)
  assert.deepEqual([groupState, protocolData, members.length], ['Stable', 'range', 2])
  assert.ok(
    members.every(({ memberMetadata }) => memberMetadata.subarray(2, 9).equals(subscription('t').subarray(2, 9))),
  )

  await heartbeat(broker, { memberEpoch: -1 })
  assert.equal(await beat(broker, second), 'REBALANCE_IN_PROGRESS')
  const third = await join(broker, { memberId })
  assert.deepEqual([await partitionsOf(broker, third), await beat(broker, third)], [[0, 1, 2, 3], 'NONE'])
  await answerTo(broker, broker.ask(apis.leaveGroup, 5, { groupId: 'g', members: [{ memberId }] }))
  assert.equal(errorIn(await described(broker)), 'GROUP_ID_NOT_FOUND')
})

test('a refused conversion of a classic group to the consumer protocol leaves the group unchanged', async () => {
  const withUserData = Buffer.concat([everything.subarray(0, -4), Buffer.of(0, 0, 0, 1, 42)])
  for (const [why, set, more, assignment] of [
    [/user data/, {}, {}, withUserData],
    [/protocol type/, {}, { protocolType: 'connect' }, everything],
    [/not in the format/, {}, {}, everything.subarray(0, 12)],
    [/migration\.policy/, { 'group.consumer.migration.policy': 'downgrade' }, {}, everything],
    [/migration\.policy/, { 'group.consumer.migration.policy': 'disabled' }, {}, everything],
  ] as const) {
    const broker = await scene(set)
    const member = await classicGroup(broker, more, assignment)
    const { error, errorMessage } = await heartbeat(broker)
    assert.match(errorMessage ?? '', why)
    assert.deepEqual([error, await beat(broker, member)], ['GROUP_ID_NOT_FOUND', 'NONE'])
  }
  const full = await scene({ 'group.consumer.max.size': '1' })
  const member = await classicGroup(full)
  assert.deepEqual([(await heartbeat(full)).error, await beat(full, member)], ['GROUP_MAX_SIZE_REACHED', 'NONE'])
})

test('an invalid JoinGroup to a group that uses the consumer protocol is refused with the matching error', async () => {
  const broker = await scene()
  await heartbeat(broker)
  const errors = []
  for (const more of [
    { sessionTimeoutMs: 1 },
    { protocols: [] },
    { protocols: [{ name: 'range', metadata: Buffer.of(0, 0, 127, 0, 0, 0) }] },
    { memberId: 'new' },
    { memberId: 'x', groupInstanceId: 'i' },
    {},
  ])
    errors.push((await join(broker, more, 9)).error)
  assert.deepEqual(errors, [
    'INVALID_SESSION_TIMEOUT',
    'INCONSISTENT_GROUP_PROTOCOL',
    'INCONSISTENT_GROUP_PROTOCOL',
    'UNKNOWN_MEMBER_ID',
    'UNKNOWN_MEMBER_ID',
    'MEMBER_ID_REQUIRED',
  ])
  const disabled = await scene({ 'group.consumer.migration.policy': 'disabled' })
  await heartbeat(disabled)
  assert.equal((await join(disabled)).error, 'INCONSISTENT_GROUP_PROTOCOL')
})

test('a static member keeps its partitions when it switches between classic and consumer protocol', async () => {
  const broker = await scene()
  const former = await classicGroup(broker, { groupInstanceId: 'i' })
  assert.deepEqual((await heartbeat(broker, { instanceId: 'i' })).partitions, [0, 1, 2, 3])
  const fenced = await answerTo(
    broker,
    broker.ask(apis.heartbeat, 4, { groupId: 'g', ...former, groupInstanceId: 'i' }),
  )
  assert.equal(errorIn(fenced), 'FENCED_INSTANCE_ID')
  assert.deepEqual(await partitionsOf(broker, await join(broker, { groupInstanceId: 'i' }, 5)), [0, 1, 2, 3])
})

test('a classic member that only heartbeats during a protocol migration is eventually removed', async () => {
  for (const joins of [false, true]) {
    const broker = await scene()
    const first = await classicGroup(broker)
    await heartbeat(broker)
    const member = joins ? await join(broker, { memberId: first.memberId }) : first
    const errors = []
    for (let i = 0; i < 4; i++) {
      errors.push(await beat(broker, member))
      await broker.clock.run(7000)
    }
    assert.deepEqual(errors, [...Array(3).fill(joins ? 'NONE' : 'REBALANCE_IN_PROGRESS'), 'UNKNOWN_MEMBER_ID'])
  }
})
