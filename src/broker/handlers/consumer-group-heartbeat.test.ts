/** Consumer groups (KIP-848) through the broker's handlers. `coordinator/groups/consumer/` tests races and crashes of the core. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { brokerConfigs } from '../../config/configs.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import { setGroupConfigs } from '../../engine/api/group-configs.ts'
import { apis } from '../../wire/api-keys.ts'
import { consumerAssignment } from '../../wire/groups/consumer-protocol.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Draft } from '../../wire/messages/schema.ts'
import type { Access } from '../access/api-permissions.ts'
import {
  answerTo,
  commit,
  committed,
  described,
  type GroupHost,
  joinOnce,
  stableGroup,
} from '../testing/group-client.ts'
import { ScriptedBrokers } from '../testing/scripted-brokers.ts'
import { errorIn, restarted, testBroker } from '../testing/test-broker.ts'
import { TransactionClient } from '../testing/transaction-client.ts'

const api = apis.consumerGroupHeartbeat
type Fields = Partial<Draft<typeof api.request>>

const quick = { 'offsets.topic.num.partitions': '1', 'group.consumer.assignment.interval.ms': '0' }
const joining = { memberEpoch: 0, rebalanceTimeoutMs: 10_000, subscribedTopicNames: ['t'], topicPartitions: [] }

async function scene(set: Record<string, string> = {}, access?: Access) {
  const broker = await testBroker({ ...quick, ...set }, access)
  await broker.storage.add('t', 4)
  return broker
}

class Member {
  epoch = 0
  assigned: NonNullable<Fields['topicPartitions']> = []
  intervalMs = 0
  host: GroupHost
  readonly #fields: Fields

  constructor(host: GroupHost, memberId: string, fields: Fields = {}) {
    this.host = host
    this.#fields = { memberId, ...fields }
  }

  get partitions(): number[] {
    return this.assigned.flatMap(({ partitions }) => partitions)
  }

  get committer() {
    return { memberId: this.#fields.memberId ?? '', generationIdOrMemberEpoch: this.epoch }
  }

  /** Confirms what it was last assigned. */
  async beat(more: Fields = {}) {
    const own = this.epoch === 0 ? joining : { memberEpoch: this.epoch, topicPartitions: this.assigned }
    const response = await send(this.host, { ...own, ...this.#fields, ...more })
    if (response.errorCode === 0) {
      this.epoch = response.memberEpoch
      this.intervalMs = response.heartbeatIntervalMs
      this.assigned = response.assignment?.topicPartitions ?? this.assigned
    }
    return errorIn(response)
  }
}

function send(host: GroupHost, fields: Fields, version = 1) {
  return answerTo(host, host.ask(api, version, { groupId: 'g', memberId: 'm', memberEpoch: 0, ...fields }))
}

async function joined(host: GroupHost, memberId: string, fields: Fields = {}): Promise<Member> {
  const member = new Member(host, memberId, fields)
  assert.equal(await member.beat(), 'NONE')
  return member
}

async function settle(...members: Member[]): Promise<number[][]> {
  for (let round = 0; round < 3; round++) for (const member of members) assert.equal(await member.beat(), 'NONE')
  return members.map(({ partitions }) => partitions)
}

async function groupOf(host: GroupHost) {
  return (await answerTo(host, host.ask(apis.consumerGroupDescribe, 1, { groupIds: ['g', 'g'] }))).groups[0]!
}

async function listed(host: GroupHost, filters = {}) {
  const { groups } = await answerTo(host, host.ask(apis.listGroups, 5, filters))
  return groups.map(({ groupId, groupType, groupState }) => `${groupId} ${groupType} ${groupState}`)
}

describe('consumer group members', () => {
  test('a second member gets half of the partitions only after the first member has revoked them', async () => {
    const broker = await scene()
    const a = await joined(broker, 'a')
    assert.deepEqual([a.epoch, a.partitions, a.intervalMs], [2, [0, 1, 2, 3], 5000])
    assert.equal((await send(broker, { memberId: 'a', memberEpoch: 2 })).assignment, null)
    const b = await joined(broker, 'b')
    assert.deepEqual([b.epoch, b.partitions, b.intervalMs], [3, [], 200])
    await a.beat()
    await b.beat()
    assert.deepEqual([a.epoch, a.partitions.length, b.partitions], [2, 2, []])
    assert.deepEqual(await listed(broker, { statesFilter: ['reconciling'], typesFilter: ['Consumer'] }), [
      'g consumer Reconciling',
    ])
    assert.deepEqual(await listed(broker, { typesFilter: ['classic'] }), [])
    await a.beat()
    await b.beat()
    assert.deepEqual([a.epoch, b.partitions.length, b.intervalMs], [3, 2, 5000])
    const { groupState, groupEpoch, assignmentEpoch, assignorName, members } = await groupOf(broker)
    assert.deepEqual([groupState, groupEpoch, assignmentEpoch, assignorName], ['Stable', 3, 3, 'uniform'])
    assert.deepEqual(members[1]?.assignment.topicPartitions, [{ ...b.assigned[0], topicName: 't' }])
    assert.deepEqual([members[1]?.memberType, members[1]?.subscribedTopicNames], [1, ['t']])
    assert.equal(errorIn(await described(broker)), 'GROUP_ID_NOT_FOUND')
    const view = await broker.broker.groups.view('g')
    assert.deepEqual(consumerAssignment(view.members[1]!.assignment), [{ topic: 't', partitions: b.partitions }])
  })

  test('get their member id from the coordinator in ConsumerGroupHeartbeat v0', async () => {
    const { memberId, memberEpoch } = await send(await scene(), { ...joining, memberId: '' }, 0)
    assert.deepEqual([memberId?.length, memberEpoch], [36, 2])
  })

  test('are removed if they do not revoke partitions in time, or if their session times out', async () => {
    const broker = await scene()
    const a = await joined(broker, 'a')
    const b = await joined(broker, 'b')
    await send(broker, { memberId: 'a', memberEpoch: a.epoch })
    await broker.clock.run(10_200)
    assert.deepEqual([await a.beat(), await settle(b)], ['UNKNOWN_MEMBER_ID', [[0, 1, 2, 3]]])
    await broker.clock.run(45_200)
    assert.deepEqual(await listed(broker), ['g consumer Empty'])
  })

  test('may heartbeat with their previous epoch only if they claim no partitions of other members', async () => {
    const broker = await scene()
    const a = await joined(broker, 'a')
    const b = await joined(broker, 'b')
    await settle(a, b)
    assert.equal(await a.beat({ memberEpoch: 2, topicPartitions: b.assigned }), 'FENCED_MEMBER_EPOCH')
    assert.equal(await a.beat({ memberEpoch: 4 }), 'FENCED_MEMBER_EPOCH')
    const again = await send(broker, { memberId: 'a', memberEpoch: 2, topicPartitions: a.assigned })
    assert.deepEqual([again.memberEpoch, again.assignment?.topicPartitions], [3, a.assigned])
  })

  test('a static member that restarts keeps its partitions without a rebalance, also in a full group', async () => {
    const broker = await scene({ 'group.consumer.max.size': '2' })
    const a = await joined(broker, 'a', { instanceId: 'i' })
    const b = await joined(broker, 'b')
    const before = await settle(a, b)
    assert.equal(await new Member(broker, 'c').beat(), 'GROUP_MAX_SIZE_REACHED')
    const next = new Member(broker, 'a2', { instanceId: 'i' })
    assert.equal(await next.beat(), 'UNRELEASED_INSTANCE_ID')
    assert.deepEqual([await a.beat({ memberEpoch: -2 }), a.epoch, await settle(b)], ['NONE', -2, [before[1]]])
    assert.deepEqual([await next.beat(), next.epoch, next.partitions], ['NONE', 3, before[0]])
    assert.equal(await a.beat({ memberEpoch: 3 }), 'FENCED_INSTANCE_ID')
  })

  test('can be removed by an operator, either by instance id with LeaveGroup or all at once', async () => {
    const broker = await scene()
    const a = await joined(broker, 'a', { instanceId: 'i' })
    const b = await joined(broker, 'b')
    const members = ['i', 'other'].map(groupInstanceId => ({ memberId: '', groupInstanceId }))
    const left = await answerTo(broker, broker.ask(apis.leaveGroup, 5, { groupId: 'g', members }))
    assert.deepEqual(left.members.map(errorIn), ['NONE', 'UNKNOWN_MEMBER_ID'])
    assert.deepEqual([await a.beat(), await settle(b)], ['UNKNOWN_MEMBER_ID', [[0, 1, 2, 3]]])
    await answerTo(broker, broker.broker.groups.dismissMembers('g'))
    assert.equal(await b.beat(), 'UNKNOWN_MEMBER_ID')
  })

  test('use the assignor that a member requests and the heartbeat interval of the group config', async () => {
    const broker = await scene()
    await setGroupConfigs({ storage: broker.storage, configs: brokerConfigs(quick) }, 'g', {
      'consumer.heartbeat.interval.ms': 7000,
    })
    const a = await joined(broker, 'a')
    const b = await joined(broker, 'b', { serverAssignor: 'range' })
    assert.deepEqual(await settle(a, b), [
      [0, 1],
      [2, 3],
    ])
    assert.deepEqual([(await groupOf(broker)).assignorName, a.intervalMs], ['range', 7000])
  })

  test('get new assignments when a topic is created, grows or is recreated', async () => {
    const broker = await scene()
    const a = await joined(broker, 'a', { subscribedTopicNames: ['u'] })
    const { id } = await broker.storage.add('u', 1)
    assert.deepEqual(await settle(a), [[0]])
    await broker.storage.createPartitions(id, 2)
    assert.deepEqual(await settle(a), [[0, 1]])
    await broker.storage.deleteTopic(id)
    const next = await broker.storage.add('u', 2)
    await settle(a)
    assert.deepEqual(a.assigned, [{ topicId: next.id, partitions: [0, 1] }])
  })

  test('keep their epochs and partitions when the coordinator moves', async () => {
    const all = await ScriptedBrokers.open(3, quick)
    await all.node(1).storage.createTopic({ name: 't', partitions: 4, replicationFactor: 3, configs: new Map() })
    const find = all.node(1).ask(apis.findCoordinator, 6, { keyType: 0, coordinatorKeys: ['g'] })
    const first = (await answerTo(all.node(1), find)).coordinators[0]!.nodeId
    const members = [
      await joined(all.node(first), 'a'),
      await joined(all.node(first), 'b', { subscribedTopicRegex: 't.*' }),
    ]
    const before = [await settle(...members), members[0]!.epoch]
    all.cluster.lead(offsetsTopicName, 0, (first % 3) + 1, true)
    assert.equal(await members[0]!.beat(), 'NOT_COORDINATOR')
    for (const member of members) member.host = all.node((first % 3) + 1)
    assert.deepEqual([await settle(...members), members[0]!.epoch], before)
  })
})

describe('ConsumerGroupHeartbeat', () => {
  test('matches a regex subscription only against topics that the member may describe', async () => {
    const hidden = new Set(['t-secret'])
    const broker = await scene(
      {},
      { check: (_principal, { resource }, name) => resource !== 'topic' || !hidden.has(name) },
    )
    for (const name of ['t-1', 't-secret', 'not-1']) await broker.storage.add(name)
    const topics = async () => (await groupOf(broker)).members[0]?.assignment.topicPartitions.map(one => one.topicName)
    const a = await joined(broker, 'a', { subscribedTopicNames: null, subscribedTopicRegex: 't-.*' })
    assert.deepEqual(await topics(), ['t-1'])
    assert.equal(await a.beat({ subscribedTopicNames: ['t-secret'] }), 'TOPIC_AUTHORIZATION_FAILED')
    hidden.add('t-1').delete('t-secret')
    assert.equal(errorIn(await groupOf(broker)), 'TOPIC_AUTHORIZATION_FAILED')
    await broker.clock.run(10_000)
    await settle(a)
    assert.deepEqual(await topics(), ['t-secret'])
  })

  test('creates no group when it refuses an invalid request', async () => {
    const broker = await scene()
    const names = Array.from({ length: 3000 }, (_, i) => String(i).padEnd(200, 'x'))
    const refusals: [Fields, string][] = [
      [{ groupId: '' }, 'INVALID_REQUEST'],
      [{ groupId: 'text' }, 'INVALID_REQUEST'],
      [{ memberId: '' }, 'INVALID_REQUEST'],
      [{ instanceId: ' ' }, 'INVALID_REQUEST'],
      [{ memberEpoch: -2 }, 'INVALID_REQUEST'],
      [{ memberEpoch: -3 }, 'INVALID_REQUEST'],
      [{ rebalanceTimeoutMs: -1 }, 'INVALID_REQUEST'],
      [{ topicPartitions: null }, 'INVALID_REQUEST'],
      [{ subscribedTopicNames: null }, 'INVALID_REQUEST'],
      [{ subscribedTopicNames: names }, 'INVALID_REQUEST'],
      [{ serverAssignor: 'sticky' }, 'UNSUPPORTED_ASSIGNOR'],
      [{ subscribedTopicRegex: '(?<=a)b(' }, 'INVALID_REGULAR_EXPRESSION'],
      [{ memberEpoch: 5 }, 'GROUP_ID_NOT_FOUND'],
    ]
    for (const [i, [fields, error]] of refusals.entries())
      assert.equal(errorIn(await send(broker, { ...joining, ...fields })), error, `row ${i}`)
    assert.deepEqual(await listed(broker), [])
  })
})

describe('consumer group offsets', () => {
  test('can be committed with an older member epoch only for partitions owned since that epoch', async () => {
    const broker = await scene()
    const a = await joined(broker, 'a', { serverAssignor: 'range' })
    const b = await joined(broker, 'b')
    const old = a.committer
    await settle(a, b)
    assert.deepEqual(await commit(broker, [1, 1], old), ['NONE', 'NONE'])
    assert.deepEqual(new Set(await commit(broker, [2, 2, 2], old)), new Set(['STALE_MEMBER_EPOCH']))
    assert.deepEqual(await commit(broker, [2], { ...old, generationIdOrMemberEpoch: 4 }), ['STALE_MEMBER_EPOCH'])
    assert.deepEqual(await commit(broker, [2]), ['UNKNOWN_MEMBER_ID'])
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, committedOffset: 2, committedMetadata: null }] }]
    const early = await answerTo(broker, broker.ask(apis.offsetCommit, 8, { groupId: 'g', ...a.committer, topics }))
    assert.equal(errorIn(early.topics[0]?.partitions[0]), 'UNSUPPORTED_VERSION')
    const fetch = async (memberId: string, memberEpoch: number) => {
      const asked = broker.ask(apis.offsetFetch, 9, { groups: [{ groupId: 'g', memberId, memberEpoch, topics: null }] })
      return errorIn((await answerTo(broker, asked)).groups[0])
    }
    const fetched = [await fetch('a', 3), await fetch('a', 2), await fetch('a', 4), await fetch('x', 3)]
    assert.deepEqual(fetched, ['NONE', 'NONE', 'STALE_MEMBER_EPOCH', 'UNKNOWN_MEMBER_ID'])
    assert.deepEqual(await committed(broker), [1, 1])

    const producer = await new TransactionClient(broker).init()
    const stage = async (memberId: string, generationIdOrMemberEpoch: number) => {
      const request = { transactionalId: 'tx', groupId: 'g', ...producer, memberId, generationIdOrMemberEpoch, topics }
      return errorIn(
        (await answerTo(broker, broker.ask(apis.txnOffsetCommit, 5, request), 1000)).topics[0]?.partitions[0],
      )
    }
    assert.deepEqual(
      [await stage('a', 2), await stage('b', 2), await stage('', -1)],
      ['NONE', 'ILLEGAL_GENERATION', 'NONE'],
    )
  })

  test('survive restarts and switches between the classic and the consumer protocol', async () => {
    let broker = await scene()
    const [classic] = await stableGroup(broker)
    await commit(broker, [7], { memberId: classic!.memberId, generationIdOrMemberEpoch: classic!.generationId })
    const refused = await send(broker, joining)
    assert.equal(errorIn(refused), 'GROUP_ID_NOT_FOUND')
    assert.match(refused.errorMessage ?? '', /members of the classic protocol/)
    await answerTo(broker, broker.ask(apis.leaveGroup, 5, { groupId: 'g', members: [{ memberId: classic!.memberId }] }))
    const a = await joined(broker, 'a')
    assert.equal(errorIn(await joinOnce(broker, { protocolType: 'connect' })), 'INCONSISTENT_GROUP_PROTOCOL')
    await a.beat({ memberEpoch: -1 })
    broker = restarted(broker)
    assert.deepEqual([await listed(broker), await committed(broker)], [['g consumer Empty'], [7]])
    assert.equal(errorIn(await joinOnce(broker, { sessionTimeoutMs: 1 })), 'INVALID_SESSION_TIMEOUT')
    assert.deepEqual(await listed(broker), ['g consumer Empty'])
    await stableGroup(broker)
    broker = restarted(broker)
    assert.deepEqual([await listed(broker), await committed(broker)], [['g classic Stable'], [7]])
  })

  test('cannot be deleted while the group subscribes to their topic', async () => {
    const broker = await scene()
    await broker.storage.add('u')
    const a = await joined(broker, 'a')
    await commit(broker, [7], a.committer)
    const topics = ['t', 'u'].map(name => ({ name, partitions: [{ partitionIndex: 0 }] }))
    const deleted = await answerTo(broker, broker.ask(apis.offsetDelete, 0, { groupId: 'g', topics }))
    const errors = deleted.topics.map(({ partitions }) => kafkaErrorName(partitions[0]!.errorCode))
    assert.deepEqual(errors, ['GROUP_SUBSCRIBED_TO_TOPIC', 'NONE'])
    const remove = async () =>
      errorIn((await answerTo(broker, broker.ask(apis.deleteGroups, 2, { groupsNames: ['g'] }))).results[0])
    assert.equal(await remove(), 'NON_EMPTY_GROUP')
    await a.beat({ memberEpoch: -1 })
    assert.equal(await remove(), 'NONE')
    assert.deepEqual([await listed(broker), await listed(restarted(broker))], [[], []])
  })

  test('expire together with the group, one retention period after its last member left', async () => {
    const broker = await scene({ 'offsets.retention.minutes': '1', 'offsets.retention.check.interval.ms': '5000' })
    const a = await joined(broker, 'a')
    await commit(broker, [7], a.committer)
    for (let i = 0; i < 3; i++) {
      await broker.clock.run(30_000)
      await settle(a)
    }
    await a.beat({ memberEpoch: -1 })
    await broker.clock.run(50_000)
    assert.deepEqual(await committed(broker), [7])
    await broker.clock.run(20_000)
    assert.deepEqual([await listed(broker), await listed(restarted(broker))], [[], []])
  })
})
