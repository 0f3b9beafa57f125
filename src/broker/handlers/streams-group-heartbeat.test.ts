/** Streams groups (KIP-1071) through the broker's handlers. `coordinator/groups/streams/` tests races and crashes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { brokerConfigs } from '../../config/configs.ts'
import { internalTopic, subtopology, topology, wordCount } from '../../coordinator/groups/streams/testing/topologies.ts'
import { setGroupConfigs } from '../../engine/api/group-configs.ts'
import { apis } from '../../wire/api-keys.ts'
import { consumerAssignment } from '../../wire/groups/consumer-protocol.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { streamsStatusCodes } from '../../wire/messages/streams-group-heartbeat.ts'
import type { Access } from '../access/api-permissions.ts'
import { answerTo, commit, committed, type GroupHost, joinOnce, stableGroup } from '../testing/group-client.ts'
import { errorIn, restarted, testBroker } from '../testing/test-broker.ts'
import { TransactionClient } from '../testing/transaction-client.ts'

const api = apis.streamsGroupHeartbeat
type Fields = Partial<Draft<typeof api.request>>
type Response = Body<typeof api.response>

const noTasks = { activeTasks: [], standbyTasks: [], warmupTasks: [] }
const joining = { memberEpoch: 0, rebalanceTimeoutMs: 10_000, topology: wordCount('g', 't'), ...noTasks }

async function scene(set: Record<string, string> = {}, access?: Access) {
  const quick = {
    'offsets.topic.num.partitions': '1',
    'group.streams.assignment.interval.ms': '0',
    'group.streams.initial.rebalance.delay.ms': '0',
  }
  const broker = await testBroker({ ...quick, ...set }, access)
  await broker.storage.add('t', 2)
  return broker
}

const send = (host: GroupHost, fields: Fields) =>
  answerTo(host, host.ask(api, 0, { groupId: 'g', memberId: 'm', memberEpoch: 0, ...fields }))

const statusesIn = ({ status }: Response) =>
  status?.map(({ statusCode }) => Object.keys(streamsStatusCodes)[statusCode])

const named = (tasks: Fields['activeTasks']) =>
  (tasks ?? []).flatMap(({ subtopologyId, partitions }) => partitions.map(partition => `${subtopologyId}_${partition}`))

/** A process with one thread. Each heartbeat confirms the tasks of the last response. */
class Member {
  host: GroupHost
  epoch = 0
  tasks: Pick<Fields, keyof typeof noTasks> = noTasks
  readonly #memberId: string

  constructor(host: GroupHost, memberId: string) {
    this.host = host
    this.#memberId = memberId
  }

  get committer() {
    return { memberId: this.#memberId, generationIdOrMemberEpoch: this.epoch }
  }

  get active(): string[] {
    return named(this.tasks.activeTasks)
  }

  async beat(more: Fields = {}): Promise<Response> {
    const memberId = this.#memberId
    const join = { ...joining, processId: memberId, userEndpoint: { host: memberId, port: 80 } }
    const own = this.epoch === 0 ? join : { memberEpoch: this.epoch, ...this.tasks }
    const response = await send(this.host, { memberId, ...own, ...more })
    assert.equal(errorIn(response), 'NONE', response.errorMessage ?? '')
    const { memberEpoch, activeTasks, standbyTasks, warmupTasks } = response
    this.epoch = memberEpoch
    if (activeTasks !== null) this.tasks = { activeTasks, standbyTasks, warmupTasks }
    return response
  }
}

async function settled(...members: Member[]): Promise<Member[]> {
  for (let round = 0; round < 4; round++) for (const member of members) await member.beat()
  return members
}

async function describe(host: GroupHost) {
  return (await answerTo(host, host.ask(apis.streamsGroupDescribe, 0, { groupIds: ['g'] }))).groups[0]!
}

async function listed(host: GroupHost) {
  const { groups } = await answerTo(host, host.ask(apis.listGroups, 5, {}))
  return groups.map(
    ({ groupId, groupType, protocolType, groupState }) => `${groupId} ${groupType} ${protocolType} ${groupState}`,
  )
}

test('a streams group creates its internal topics at the first heartbeat and assigns tasks at the second', async () => {
  const broker = await scene({ 'auto.create.topics.enable': 'false', 'group.streams.assignment.interval.ms': '1000' })
  const a = new Member(broker, 'a')
  const first = await a.beat()
  assert.deepEqual([statusesIn(first), first.heartbeatIntervalMs, a.active], [['MISSING_INTERNAL_TOPICS'], 200, []])
  const changelog = broker.storage.topicByName('g-windows-changelog')
  assert.deepEqual([changelog?.partitions.length, changelog?.configs.get('cleanup.policy')], [2, 'compact,delete'])
  const second = await a.beat()
  assert.deepEqual([statusesIn(second), second.heartbeatIntervalMs], [[], 5000])
  assert.deepEqual(a.active, ['0_0', '0_1', '1_0', '1_1'])
  assert.equal((await send(broker, { memberId: 'a', memberEpoch: a.epoch })).activeTasks, null)

  const { groupState, topology: described, members } = await describe(broker)
  assert.deepEqual([groupState, members[0]?.processId, members[0]?.assignment], ['Stable', 'a', a.tasks])
  assert.deepEqual(
    described?.subtopologies?.[1]?.stateChangelogTopics.map(({ partitions }) => partitions),
    [2, 2],
  )
  assert.deepEqual(await listed(broker), ['g streams streams Stable'])
  const [viewed] = (await broker.broker.groups.view('g')).members
  assert.deepEqual(
    consumerAssignment(viewed!.assignment)?.map(({ topic }) => topic),
    ['t', 'g-words-repartition'],
  )
})

test('the heartbeat response of a streams group says which topics are missing or wrongly partitioned', async () => {
  const broker = await scene()
  const changelog = internalTopic('log', { replicationFactor: 3 })
  const a = new Member(broker, 'a')
  const missing = await a.beat({
    topology: topology(subtopology('0', { sourceTopics: ['u'], stateChangelogTopics: [changelog] })),
  })
  assert.deepEqual([statusesIn(missing), missing.heartbeatIntervalMs], [['MISSING_SOURCE_TOPICS'], 5000])
  assert.equal((await describe(broker)).groupState, 'NotReady')
  await broker.storage.add('u', 3)
  const failed = await a.beat()
  assert.match(failed.status?.[0]?.statusDetail ?? '', /missing: log; creation failed: log \(Unable to replicate/)
  assert.equal(failed.heartbeatIntervalMs, 5000)
  await broker.storage.add('log', 2)
  assert.deepEqual([statusesIn(await a.beat()), a.active], [['INCORRECTLY_PARTITIONED_TOPICS'], []])
})

test('the first member of a streams group gets epoch 2, as in Kafka, even if a source topic is missing', async () => {
  assert.equal((await send(await scene(), joining)).memberEpoch, 2)
  const broker = await scene({ 'group.streams.assignment.interval.ms': '15000' })
  const member = new Member(broker, 'a')
  const waiting = await member.beat({ topology: topology(subtopology('0', { sourceTopics: ['later'] })) })
  await broker.storage.add('later', 1)
  assert.deepEqual([waiting.memberEpoch, (await member.beat()).memberEpoch, member.active], [2, 3, ['0_0']])
})

test('members that join a streams group within the initial rebalance delay share the first assignment', async () => {
  const broker = await scene({ 'group.streams.initial.rebalance.delay.ms': '3000' })
  const a = new Member(broker, 'a')
  const b = new Member(broker, 'b')
  await a.beat()
  await broker.clock.run(1000)
  const delayed = await b.beat()
  assert.deepEqual([statusesIn(delayed), b.active], [['ASSIGNMENT_DELAYED'], []])
  assert.equal(Math.ceil(delayed.heartbeatIntervalMs / 100), 20)
  await broker.clock.run(delayed.heartbeatIntervalMs)
  assert.deepEqual([statusesIn(await b.beat()), statusesIn(await a.beat())], [[], []])
  assert.deepEqual(
    [a.active, b.active],
    [
      ['0_0', '1_0'],
      ['0_1', '1_1'],
    ],
  )
})

test('a streams group assigns standby tasks as configured, and sends endpoints only when they change', async () => {
  const broker = await scene()
  const [a, b] = (await settled(new Member(broker, 'a'), new Member(broker, 'b'))) as [Member, Member]
  const before = await a.beat()
  const known = { endpointInformationEpoch: before.endpointInformationEpoch }
  assert.equal((await a.beat(known)).partitionsByUserEndpoint, null)
  assert.equal(
    await setGroupConfigs({ storage: broker.storage, configs: brokerConfigs() }, 'g', {
      'streams.num.standby.replicas': '1',
    }),
    null,
  )
  await settled(a, b)
  assert.deepEqual([named(a.tasks.standbyTasks), named(b.tasks.standbyTasks)], [['1_1'], ['1_0']])
  assert.deepEqual((await a.beat(known)).partitionsByUserEndpoint?.[1], {
    userEndpoint: { host: 'b', port: 80 },
    activePartitions: [
      { topic: 't', partitions: [1] },
      { topic: 'g-words-repartition', partitions: [1] },
    ],
    standbyPartitions: [{ topic: 'g-words-repartition', partitions: [0] }],
  })
})

test("a Streams member's request to shut down the application applies until the group is empty", async () => {
  const broker = await scene()
  const [a, b] = (await settled(new Member(broker, 'a'), new Member(broker, 'b'))) as [Member, Member]
  await a.beat({ memberEpoch: -1, shutdownApplication: true })
  assert.deepEqual(statusesIn(await b.beat()), ['SHUTDOWN_APPLICATION'])
  await b.beat({ memberEpoch: -1 })
  assert.deepEqual(statusesIn(await new Member(broker, 'c').beat()), [])
})

test('a StreamsGroupHeartbeat that Kafka 4.3 would refuse is refused and leaves the group unchanged', async () => {
  const broker = await scene({ 'group.streams.max.size': '1' })
  const source = (name: string) => topology(subtopology('0', { sourceTopics: [name] }))
  const task = (partition: number) => [{ subtopologyId: '0', partitions: [partition] }]
  const huge = subtopology('x'.repeat(30_000), { sourceTopics: ['t'] })
  const refuses = async (rows: [Fields, string][]) => {
    for (const [i, [fields, error]] of rows.entries()) {
      assert.equal(errorIn(await send(broker, { ...joining, ...fields })), error, `row ${i}`)
    }
  }
  const invalid: Fields[] = [
    ...[{ groupId: '' }, { memberId: '' }, { rackId: '' }, { instanceId: '' }, { memberEpoch: -2 }, { memberEpoch: 1 }],
    ...[{ rebalanceTimeoutMs: -1 }, { topology: null }, { standbyTasks: null }, { activeTasks: task(0) }],
    { memberEpoch: 1, topology: null, warmupTasks: task(0) },
    { memberEpoch: 1, topology: null, activeTasks: null },
    { topology: topology(subtopology('0', { sourceTopicRegex: ['t.*'] })) },
  ]
  await refuses([
    ...invalid.map((fields): [Fields, string] => [fields, 'INVALID_REQUEST']),
    [{ topology: source('__consumer_offsets') }, 'STREAMS_INVALID_TOPOLOGY'],
    [{ topology: source('a b') }, 'STREAMS_INVALID_TOPOLOGY'],
    [{ topology: topology(subtopology('0', {})) }, 'STREAMS_INVALID_TOPOLOGY'],
    [{ topology: topology(...Array(20).fill(huge)) }, 'STREAMS_INVALID_TOPOLOGY'],
    [{ memberEpoch: 1, topology: null }, 'GROUP_ID_NOT_FOUND'],
  ])
  assert.deepEqual(await listed(broker), [])

  const a = new Member(broker, 'm')
  await a.beat({ topology: { ...joining.topology, epoch: 1 } })
  await settled(a)
  const before = await describe(broker)
  await refuses([
    [{ topology: { ...source('t'), epoch: 1 } }, 'INVALID_REQUEST'],
    [{ topology: { ...joining.topology, epoch: 2 } }, 'INVALID_REQUEST'],
    [{ memberEpoch: a.epoch, topology: null, activeTasks: task(2) }, 'INVALID_REQUEST'],
    [{ memberEpoch: a.epoch + 1, topology: null }, 'FENCED_MEMBER_EPOCH'],
    [{ memberId: 'other', memberEpoch: 1, topology: null }, 'UNKNOWN_MEMBER_ID'],
    [{ memberId: 'other' }, 'GROUP_MAX_SIZE_REACHED'],
  ])
  assert.deepEqual(await describe(broker), before)
  assert.deepEqual(statusesIn(await send(broker, joining)), ['STALE_TOPOLOGY'])
})

test('a streams group accepts a changed topology once the group has been deleted', async () => {
  const broker = await scene()
  const a = new Member(broker, 'a')
  await settled(a)
  assert.deepEqual(await commit(broker, [7], a.committer), ['NONE'])
  await a.beat({ memberEpoch: -1 })
  const changed = { ...joining, topology: topology(subtopology('0', { sourceTopics: ['t'] })) }
  assert.match(
    (await send(broker, changed)).errorMessage ?? '',
    /delete the group, which deletes its committed offsets/,
  )
  await answerTo(broker, broker.ask(apis.deleteGroups, 2, { groupsNames: ['g'] }))
  assert.deepEqual([errorIn(await send(broker, changed)), await committed(broker)], ['NONE', []])
})

test('a Streams member needs permission to describe its topics and to create missing internal ones', async () => {
  const denied = new Set(['DESCRIBE g-counts-changelog'])
  const access: Access = {
    check: (_principal, { operation, resource }, name) => resource !== 'cluster' && !denied.has(`${operation} ${name}`),
  }
  const broker = await scene({}, access)
  assert.equal(errorIn(await send(broker, joining)), 'TOPIC_AUTHORIZATION_FAILED')
  denied.clear()
  denied.add('CREATE g-counts-changelog')
  const a = new Member(broker, 'a')
  assert.match((await a.beat()).status?.[0]?.statusDetail ?? '', /creation failed: g-counts-changelog \(Not author/)
  assert.equal(broker.storage.topicByName('g-counts-changelog'), undefined)
  denied.clear()
  await settled(a)
  assert.equal(a.active.length, 4)
  denied.add('DESCRIBE t')
  const described = await describe(broker)
  assert.deepEqual(
    [errorIn(described), described.topology, described.members],
    ['TOPIC_AUTHORIZATION_FAILED', null, []],
  )
})

test('a Streams member may commit with an older epoch only for tasks that it has owned since that epoch', async () => {
  let broker = await scene()
  const [a] = (await settled(new Member(broker, 'a'))) as [Member]
  const old = a.committer
  const [b] = (await settled(new Member(broker, 'b'), a)) as [Member]
  assert.deepEqual(
    [a.active, b.active],
    [
      ['0_0', '1_0'],
      ['0_1', '1_1'],
    ],
  )
  const before = await describe(broker)
  broker = restarted(broker)
  assert.deepEqual(await describe(broker), before)
  assert.deepEqual(await commit(broker, [1], old), ['NONE'])
  assert.deepEqual(new Set(await commit(broker, [2, 2], old)), new Set(['STALE_MEMBER_EPOCH']))
  assert.deepEqual(await commit(broker, [2]), ['UNKNOWN_MEMBER_ID'])
  assert.deepEqual(await committed(broker), [1])

  const producer = await new TransactionClient(broker).init()
  const stage = async (partitionIndex: number) => {
    const topics = [{ name: 't', partitions: [{ partitionIndex, committedOffset: 2, committedMetadata: null }] }]
    const request = {
      transactionalId: 'tx',
      groupId: 'g',
      ...producer,
      memberId: 'a',
      generationIdOrMemberEpoch: old.generationIdOrMemberEpoch,
      topics,
    }
    return errorIn(
      (await answerTo(broker, broker.ask(apis.txnOffsetCommit, 5, request), 1000)).topics[0]?.partitions[0],
    )
  }
  assert.deepEqual([await stage(0), await stage(1)], ['NONE', 'ILLEGAL_GENERATION'])
})

test('an empty group can switch between the classic and the streams protocol and keep its offsets', async () => {
  let broker = await scene()
  const classicLeaves = (memberId: string) =>
    answerTo(broker, broker.ask(apis.leaveGroup, 5, { groupId: 'g', members: [{ memberId }] }))
  const [classic] = await stableGroup(broker)
  await commit(broker, [7], { memberId: classic!.memberId, generationIdOrMemberEpoch: classic!.generationId })
  assert.equal(errorIn(await send(broker, joining)), 'GROUP_ID_NOT_FOUND')
  assert.equal(errorIn(await describe(broker)), 'GROUP_ID_NOT_FOUND')
  await classicLeaves(classic!.memberId)

  const [a] = (await settled(new Member(broker, 'a'))) as [Member]
  assert.equal(errorIn(await joinOnce(broker)), 'INCONSISTENT_GROUP_PROTOCOL')
  const remove = async () =>
    errorIn((await answerTo(broker, broker.ask(apis.deleteGroups, 2, { groupsNames: ['g'] }))).results[0])
  assert.equal(await remove(), 'NON_EMPTY_GROUP')
  await a.beat({ memberEpoch: -1 })
  assert.deepEqual([await listed(broker), await committed(broker)], [['g streams streams Empty'], [7]])

  // The topology goes with the kind, so this is how an application changes it and keeps its offsets.
  const [again] = await stableGroup(broker)
  await classicLeaves(again!.memberId)
  broker = restarted(broker)
  const b = new Member(broker, 'b')
  await b.beat({ topology: topology(subtopology('0', { sourceTopics: ['t'] })) })
  await b.beat({ memberEpoch: -1 })
  assert.deepEqual([await committed(broker), await remove()], [[7], 'NONE'])
  assert.deepEqual(await listed(restarted(broker)), [])
})

test('a static Streams member is refused by a classic group', async () => {
  const broker = await scene()
  await stableGroup(broker)
  assert.equal(errorIn(await send(broker, { ...joining, instanceId: 'i' })), 'GROUP_ID_NOT_FOUND')
})

test('a static Streams member keeps its tasks when both the member and the broker restart', async () => {
  const broker = await scene()
  const a = new Member(broker, 'a')
  const b = new Member(broker, 'b')
  await a.beat({ instanceId: 'i' })
  await settled(a, b)
  const tasks = a.active
  const { groupEpoch } = await describe(broker)
  assert.equal(errorIn(await send(broker, { ...joining, instanceId: 'i' })), 'UNRELEASED_INSTANCE_ID')
  await a.beat({ memberEpoch: -2, instanceId: 'i' })
  const again = await restarted(broker)
  const next = new Member(again, 'next')
  await next.beat({ instanceId: 'i', processId: 'a', taskOffsets: [], taskEndOffsets: [] })
  const described = await describe(again)
  assert.deepEqual([next.active, described.groupEpoch], [tasks, groupEpoch])
  assert.equal(described.members.find(({ instanceId }) => instanceId === 'i')?.memberId, 'next')
})

test('a static Streams member that moves to another process gets no task that this process already has', async () => {
  const broker = await scene({ 'group.streams.num.standby.replicas': '1' })
  const a = new Member(broker, 'a')
  const b = new Member(broker, 'b')
  const next = new Member(broker, 'next')
  await a.beat({ instanceId: 'i' })
  await settled(a, b)
  const ofB = [...b.active, ...named(b.tasks.standbyTasks)]
  assert.ok(a.active.some(task => ofB.includes(task)))
  await a.beat({ memberEpoch: -2, instanceId: 'i' })
  await next.beat({ instanceId: 'i', processId: 'b' })
  assert.deepEqual(
    [...next.active, ...named(next.tasks.standbyTasks)].filter(task => ofB.includes(task)),
    [],
  )
})

test('a static Streams member that returns after an application shutdown is not told to shut down again', async () => {
  const broker = await scene()
  const a = new Member(broker, 'a')
  await a.beat({ instanceId: 'i' })
  assert.ok(statusesIn(await a.beat({ shutdownApplication: true }))?.includes('SHUTDOWN_APPLICATION'))
  await a.beat({ memberEpoch: -2, instanceId: 'i', shutdownApplication: true })
  assert.deepEqual(statusesIn(await new Member(broker, 'next').beat({ instanceId: 'i', processId: 'a' })), [])
})

test('StreamsGroupDescribe 1 names the assignor, and reports that no topology description is stored', async () => {
  const broker = await scene()
  await new Member(broker, 'a').beat()
  const asked = broker.ask(apis.streamsGroupDescribe, 1, { groupIds: ['g'], includeTopologyDescription: true })
  const [group] = (await answerTo(broker, asked)).groups
  assert.deepEqual([group?.assignorName, group?.topologyDescriptionStatus], ['sticky', 1])
})
