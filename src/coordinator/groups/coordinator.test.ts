import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { noTopicId, offset, type TopicId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { settle } from '../../broker/testing/test-broker.ts'
import { TestStorage } from '../../broker/testing/test-storage.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import type { GroupNews } from '../../engine/api/events.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { partitionFor } from '../state/topic-manager.ts'
import { type CoordinatorBounds, GroupCoordinator } from './coordinator.ts'
import type { CommitRequest, JoinRequest } from './model/requests.ts'

interface SceneOptions {
  readonly set?: Record<string, string>
  readonly bounds?: Partial<CoordinatorBounds>
}

async function scene({ set = {}, bounds = {} }: SceneOptions = {}) {
  const clock = new ManualClock()
  const configs = brokerConfigs({ 'offsets.topic.num.partitions': '2', ...set })
  const storage = await TestStorage.open(clock, configs)
  const { id } = await storage.add('tides')
  const reports: string[] = []
  const fatal: unknown[] = []
  const news: GroupNews[] = []
  const start = () =>
    new GroupCoordinator({
      storage,
      clock,
      random: new Prng(1),
      configs,
      bounds,
      onReport: what => reports.push(what),
      onEvent: event => event.event === 'group' && news.push(event.news),
      onFatal: error => fatal.push(error),
    })
  return { clock, storage, id, reports, fatal, news, start, groups: start() }
}

function commit(groupId: string, at: number, changes: Partial<CommitRequest> = {}): CommitRequest {
  const place = { topic: 'tides', topicId: noTopicId, partition: 0 }
  const offsets = [{ ...place, offset: at, leaderEpoch: 3, metadata: `m${at}` }]
  return { groupId, generation: -1, memberId: '', instanceId: null, offsets, retentionMs: -1, ...changes }
}

const fetchAll = (groupId: string) => ({ groupId, memberId: null, memberEpoch: -1, partitions: null })

async function committedOffset(groups: GroupCoordinator, groupId: string): Promise<number> {
  const { error, partitions } = await groups.fetchOffsets(fetchAll(groupId))
  assert.equal(error, 'NONE')
  return partitions[0]?.offset ?? -1
}

const join: JoinRequest = {
  groupId: 'g',
  memberId: '',
  instanceId: null,
  clientId: 'c',
  clientHost: '/127.0.0.1',
  sessionTimeoutMs: 10_000,
  rebalanceTimeoutMs: 20_000,
  protocolType: 'consumer',
  protocols: [{ name: 'range', metadata: Buffer.from('what I want') }],
  requiresKnownMember: true,
  supportsSkippingAssignment: true,
  reason: null,
}

async function joinUntilRefused(groups: GroupCoordinator, onId: () => void) {
  for (;;) {
    const answer = await groups.join(join)
    if (answer.error !== 'MEMBER_ID_REQUIRED') return answer
    onId()
  }
}

/** Joins a group that has no other member, and takes over everything. */
async function becomeMember(groups: GroupCoordinator, clock: ManualClock) {
  const { memberId, error } = await groups.join(join)
  assert.equal(error, 'MEMBER_ID_REQUIRED')
  const joining = groups.join({ ...join, memberId })
  await clock.run(0)
  const joined = await joining
  assert.equal(joined.error, 'NONE')
  const { generation } = joined
  const assignments = [{ memberId, assignment: Buffer.from('all') }]
  const names = { protocolType: 'consumer', protocol: 'range' }
  const synced = await groups.sync({ groupId: 'g', generation, memberId, instanceId: null, ...names, assignments })
  assert.equal(synced.error, 'NONE')
  assert.equal(synced.assignment.toString(), 'all')
  return { groupId: 'g', memberId, generation, instanceId: null }
}

test('a group maps to the same __consumer_offsets partition as in Kafka', () => {
  // What Java's String.hashCode, made positive as Kafka does, comes to modulo 50.
  const byJava = {
    '': 0,
    g: 3,
    'orders-consumer': 40,
    'console-consumer-12345': 6,
    группа: 8,
    polygenelubricants: 0,
    '😀': 49,
  }
  for (const [group, partition] of Object.entries(byJava)) assert.equal(partitionFor(group, 50), partition, group)
})

describe('a classic group with large subscriptions', () => {
  const refusals = (news: GroupNews[]) => news.flatMap(one => (one.of === 'refused' ? `${one.what}: ${one.why}` : []))
  const joinWith = (bytes: number) => ({
    ...join,
    requiresKnownMember: false,
    protocols: [{ name: 'range', metadata: Buffer.alloc(bytes) }],
  })

  async function rebalance(groups: GroupCoordinator, clock: ManualClock, members: number, assignmentBytes: number) {
    const joining = Promise.all(Array.from({ length: members }, () => groups.join(joinWith(600_000))))
    await clock.run(10_000)
    const { generation, leader, members: all } = (await joining).find(({ members }) => members.length > 0)!
    const assignments = all.map(({ memberId }) => ({ memberId, assignment: Buffer.alloc(assignmentBytes) }))
    const names = { groupId: 'g', instanceId: null, protocolType: 'consumer', protocol: 'range' }
    return (await groups.sync({ ...names, generation, memberId: leader, assignments })).error
  }
  const delayed = { set: { 'group.initial.rebalance.delay.ms': '5000' } }

  test('becomes stable although its metadata exceeds max.message.bytes, and stays stable after a coordinator restart', async () => {
    const { groups, clock, start } = await scene(delayed)
    assert.equal(await rebalance(groups, clock, 3, 100), 'NONE')
    await groups.close()
    const loading = start().describe('g')
    await clock.run(100)
    const { state, members } = await loading
    assert.deepEqual([state, members.length], ['Stable', 3])
  })

  test('refuses an oversized member or assignment, and reports which limit it exceeds', async () => {
    const { groups, clock, news } = await scene({ ...delayed, bounds: { memberBytesMax: 3 << 20 } })
    assert.equal(await rebalance(groups, clock, 1, 2 << 20), 'GROUP_MAX_SIZE_REACHED')
    assert.equal((await groups.join(joinWith(2 << 20))).error, 'GROUP_MAX_SIZE_REACHED')
    assert.equal((await groups.join(joinWith(3 << 20))).error, 'COORDINATOR_NOT_AVAILABLE')
    assert.deepEqual(refusals(news), [
      'assignment: one member would take 2097152 bytes, and the limit is 1048576',
      'member: one member would take 2097168 bytes, and the limit is 1048576',
      "member: the members of all this node's groups would take more than 3.0 MiB",
    ])
  })
})

describe('the __consumer_offsets topic', () => {
  test('is created once, at the first coordinator lookup, with the configured settings', async () => {
    const { storage, groups } = await scene({ set: { 'offsets.topic.segment.bytes': '2000000' } })
    assert.equal(storage.created.length, 0)
    assert.deepEqual(await Promise.all([groups.find('g'), groups.find('h'), groups.find('g')]), [
      'NONE',
      'NONE',
      'NONE',
    ])
    const configs = { 'cleanup.policy': 'compact', 'compression.type': 'producer', 'segment.bytes': '2000000' }
    assert.deepEqual(storage.created, [
      { name: offsetsTopicName, partitions: 2, replicationFactor: 1, configs: new Map(Object.entries(configs)) },
    ])
  })

  test('is not created by requests about groups that do not exist', async () => {
    const { storage, groups } = await scene()
    assert.deepEqual((await groups.fetchOffsets(fetchAll('g'))).partitions, [])
    assert.equal((await groups.describe('g')).state, 'Dead')
    assert.deepEqual(await groups.list(), { error: 'NONE', groups: [] })
    assert.deepEqual(await groups.deleteGroup('g'), { error: 'GROUP_ID_NOT_FOUND' })
    const member = { groupId: 'g', memberId: 'm', generation: 1, instanceId: null }
    assert.equal((await groups.heartbeat(member)).error, 'UNKNOWN_MEMBER_ID')
    assert.equal(storage.created.length, 0)
  })

  test('makes group requests fail with COORDINATOR_NOT_AVAILABLE while it cannot be created', async () => {
    const { storage, groups } = await scene()
    storage.createRefusal = { error: 'KAFKA_STORAGE_ERROR', message: 'full' }
    assert.equal(await groups.find('g'), 'COORDINATOR_NOT_AVAILABLE')
    assert.equal((await groups.join(join)).error, 'COORDINATOR_NOT_AVAILABLE')
    assert.deepEqual((await groups.commit(commit('g', 1))).errors, ['COORDINATOR_NOT_AVAILABLE'])
    storage.createRefusal = null
    assert.equal(await groups.find('g'), 'NONE')
  })

  test('makes a coordinator lookup fail with COORDINATOR_NOT_AVAILABLE if its creation takes too long', async () => {
    const { storage, groups, clock } = await scene()
    const made = Promise.withResolvers<void>()
    storage.creating = made.promise
    const finding = groups.find('g')
    await clock.run(5000)
    assert.equal(await finding, 'COORDINATOR_NOT_AVAILABLE')
    made.resolve()
    await settle()
    assert.equal(await groups.find('g'), 'NONE')
  })
})

describe('a group', () => {
  test('keeps its member, assignment and committed offset across a restart', async () => {
    const { clock, start, groups } = await scene()
    const member = await becomeMember(groups, clock)
    assert.deepEqual((await groups.commit(commit('g', 7, member))).errors, ['NONE'])
    const wrong = commit('g', 8, { ...member, generation: member.generation + 1 })
    assert.deepEqual((await groups.commit(wrong)).errors, ['ILLEGAL_GENERATION'])
    await groups.close()

    const next = start()
    await clock.run(10)
    assert.equal(await committedOffset(next, 'g'), 7)
    assert.equal((await next.heartbeat(member)).error, 'NONE')
    const { state, members } = await next.describe('g')
    assert.equal(state, 'Stable')
    assert.deepEqual(
      members.map(({ memberId, metadata, assignment }) => [memberId, `${metadata}`, `${assignment}`]),
      [[member.memberId, 'what I want', 'all']],
    )
    assert.deepEqual(await next.list(), {
      error: 'NONE',
      groups: [{ groupId: 'g', type: 'classic', protocolType: 'consumer', state: 'Stable' }],
    })
  })

  test("keeps a member's metadata intact when the buffer of the join request is reused", async () => {
    const { clock, groups } = await scene()
    const metadata = Buffer.from('mine')
    const { memberId } = await groups.join(join)
    const joining = groups.join({ ...join, memberId, protocols: [{ name: 'range', metadata }] })
    metadata.fill(0)
    await clock.run(0)
    assert.equal(`${(await joining).members[0]?.metadata}`, 'mine')
  })

  test('removes a member whose session times out', async () => {
    const { clock, groups } = await scene()
    const member = await becomeMember(groups, clock)
    await clock.run(9_000)
    assert.equal((await groups.heartbeat(member)).error, 'NONE')
    await clock.run(9_000)
    assert.equal((await groups.describe('g')).state, 'Stable')
    await clock.run(1_500)
    assert.equal((await groups.describe('g')).state, 'Empty')
    assert.equal((await groups.heartbeat(member)).error, 'UNKNOWN_MEMBER_ID')
  })

  test('acknowledges and serves a committed offset only once it is durable', async () => {
    const { storage, groups } = await scene()
    await groups.find('g')
    for (const partition of storage.topicByName(offsetsTopicName)?.partitions ?? []) partition.hold()
    let answered = false
    const committing = groups.commit(commit('g', 5)).then(answer => {
      answered = true
      return answer
    })
    await settle()
    assert.equal(answered, false)
    assert.equal(await committedOffset(groups, 'g'), -1)
    for (const partition of storage.topicByName(offsetsTopicName)?.partitions ?? []) partition.release()
    assert.deepEqual((await committing).errors, ['NONE'])
    assert.equal(await committedOffset(groups, 'g'), 5)
  })

  test('stays deleted after a restart', async () => {
    const { clock, start, groups } = await scene()
    await groups.commit(commit('g', 5))
    assert.equal((await groups.deleteGroup('g')).error, 'NONE')
    assert.equal((await groups.describe('g')).error, 'GROUP_ID_NOT_FOUND')
    await groups.close()
    const next = start()
    await clock.run(10)
    assert.equal(await committedOffset(next, 'g'), -1)
    assert.deepEqual((await next.list()).groups, [])
  })

  test('deletes individual offsets on request', async () => {
    const { groups } = await scene()
    await groups.commit(commit('g', 5))
    const deleted = await groups.deleteOffsets('g', [{ topic: 'tides', partition: 0 }])
    assert.deepEqual(deleted, { error: 'NONE', partitions: ['NONE'], offsets: 1 })
    assert.equal(await committedOffset(groups, 'g'), -1)
  })

  test('loses its offsets after offsets.retention.minutes if it has no members', async () => {
    const { clock, groups } = await scene({ set: { 'offsets.retention.minutes': '10' } })
    await groups.commit(commit('g', 5))
    await clock.run(600_000 - 1)
    assert.equal(await committedOffset(groups, 'g'), 5)
    await clock.run(600_001)
    assert.equal(await committedOffset(groups, 'g'), -1)
  })

  test('is not created while the coordinator holds too many other groups that have nothing stored yet', async () => {
    const { groups } = await scene({ bounds: { fleetingMax: 2 } })
    for (const groupId of ['a', 'b']) {
      assert.equal((await groups.join({ ...join, groupId })).error, 'MEMBER_ID_REQUIRED')
    }
    assert.equal((await groups.join({ ...join, groupId: 'c' })).error, 'COORDINATOR_NOT_AVAILABLE')
    assert.deepEqual((await groups.commit(commit('c', 1))).errors, ['COORDINATOR_NOT_AVAILABLE'])
    assert.equal((await groups.join({ ...join, groupId: 'a' })).error, 'MEMBER_ID_REQUIRED')
  })

  test("refuses a new member while the node's memory limit for members is reached, until another member leaves", async () => {
    const { clock, groups } = await scene({ bounds: { memberBytesMax: 10_000 } })
    const fat = { protocols: [{ name: 'range', metadata: Buffer.alloc(5_000) }], requiresKnownMember: false }
    const first = groups.join({ ...join, ...fat, groupId: 'a' })
    await clock.run(10)
    const { error, memberId } = await first
    assert.equal(error, 'NONE')
    assert.equal((await groups.join({ ...join, ...fat, groupId: 'b' })).error, 'COORDINATOR_NOT_AVAILABLE')
    await groups.leave({ groupId: 'a', members: [{ memberId, instanceId: null, reason: null }] })
    const second = groups.join({ ...join, ...fat, groupId: 'b' })
    await clock.run(10)
    assert.equal((await second).error, 'NONE')
  })

  test("counts its group id and its pending members toward the node's memory limit for members", async () => {
    const { clock, groups } = await scene({ bounds: { memberBytesMax: 100_000 } })
    const long = 'g'.repeat(30_000)
    const errors = []
    for (const i of [1, 2, 3, 4]) errors.push((await groups.join({ ...join, groupId: `${long}${i}` })).error)
    assert.deepEqual(errors, [...Array(3).fill('MEMBER_ID_REQUIRED'), 'COORDINATOR_NOT_AVAILABLE'])
    await clock.run(join.sessionTimeoutMs)
    assert.equal((await groups.join({ ...join, groupId: `${long}5` })).error, 'MEMBER_ID_REQUIRED')
    let members = 0
    const { error } = await joinUntilRefused(groups, () => members++)
    assert.equal(error, 'COORDINATOR_NOT_AVAILABLE')
    assert.ok(members < 300, `${members} ids are given out`)
  })

  test('refuses an offset commit while too many other requests wait for their writes', async () => {
    const { storage, groups } = await scene({ bounds: { waitingMax: 3 } })
    await groups.find('g')
    for (const partition of storage.topicByName(offsetsTopicName)?.partitions ?? []) partition.hold()
    const waiting = [1, 2, 3].map(at => groups.commit(commit('g', at)))
    await settle()
    assert.deepEqual((await groups.commit(commit('g', 4))).errors, ['COORDINATOR_NOT_AVAILABLE'])
    for (const partition of storage.topicByName(offsetsTopicName)?.partitions ?? []) partition.release()
    for (const each of await Promise.all(waiting)) assert.deepEqual(each.errors, ['NONE'])
  })
})

describe('while the group coordinator loads a partition of __consumer_offsets', () => {
  const loading = async () => {
    const all = await scene()
    await all.groups.commit(commit('g', 5))
    await all.groups.close()
    const partitions = all.storage.topicByName(offsetsTopicName)?.partitions ?? []
    for (const partition of partitions) partition.readError = 'KAFKA_STORAGE_ERROR'
    const next = all.start()
    const finish = () => {
      for (const partition of partitions) partition.readError = 'NONE'
    }
    return { ...all, next, finish }
  }

  test('requests wait, and then see the loaded offsets', async () => {
    const { clock, next, finish } = await loading()
    const fetching = next.fetchOffsets(fetchAll('g'))
    const finding = next.find('g')
    finish()
    await clock.run(2000)
    assert.equal((await fetching).partitions[0]?.offset, 5)
    assert.equal(await finding, 'NONE')
  })

  test('requests that wait too long get COORDINATOR_LOAD_IN_PROGRESS, but a heartbeat succeeds', async () => {
    const { clock, next } = await loading()
    const asked = Promise.all([
      next.fetchOffsets(fetchAll('g')),
      next.join(join),
      next.commit(commit('g', 9)),
      next.describe('g'),
      next.deleteOffsets('g', []),
      next.leave({ groupId: 'g', members: [] }),
      next.list(),
    ])
    const beating = next.heartbeat({ groupId: 'g', memberId: 'm', generation: 1, instanceId: null })
    const finding = next.find('g')
    await clock.run(5000)
    for (const answer of await asked) {
      const error = 'errors' in answer ? answer.errors[0] : answer.error
      assert.equal(error, 'COORDINATOR_LOAD_IN_PROGRESS')
    }
    assert.equal((await beating).error, 'NONE')
    assert.equal(await finding, 'COORDINATOR_NOT_AVAILABLE')
  })

  test('closing the coordinator fails the waiting requests', async () => {
    const { clock, next } = await loading()
    const fetching = next.fetchOffsets(fetchAll('g'))
    await settle()
    const closing = next.close()
    assert.equal((await fetching).error, 'COORDINATOR_NOT_AVAILABLE')
    await clock.run(2000)
    await closing
    assert.equal(clock.pendingTimers, 0)
  })
})

describe('stopping the group coordinator', () => {
  test('fails waiting requests and leaves no timers', async () => {
    const { clock, storage, groups } = await scene()
    const member = await becomeMember(groups, clock)
    // A second member makes the first one's group rebalance; it waits for that one.
    const { memberId } = await groups.join(join)
    const joining = groups.join({ ...join, memberId })
    for (const partition of storage.topicByName(offsetsTopicName)?.partitions ?? []) partition.hold()
    const committing = groups.commit(commit('g', 7, member))
    await settle()
    const closing = groups.close()
    assert.equal((await joining).error, 'COORDINATOR_NOT_AVAILABLE')
    assert.deepEqual((await committing).errors, ['COORDINATOR_NOT_AVAILABLE'])
    await clock.run(3000)
    await closing
    assert.equal(clock.pendingTimers, 0)
    assert.equal((await groups.heartbeat(member)).error, 'COORDINATOR_NOT_AVAILABLE')
    assert.equal(await groups.find('g'), 'COORDINATOR_NOT_AVAILABLE')
  })

  test('happens automatically after a storage failure, and no later commit succeeds', async () => {
    const { storage, groups, fatal } = await scene()
    await groups.commit(commit('g', 5))
    const fault = new Error('the sync failed')
    for (const partition of storage.topicByName(offsetsTopicName)?.partitions ?? []) partition.fault = fault
    await groups.commit(commit('g', 6)).then(
      ({ errors }) => assert.deepEqual(errors, ['COORDINATOR_NOT_AVAILABLE']),
      error => assert.equal(error, fault),
    )
    assert.deepEqual(fatal, [fault])
    await assert.rejects(groups.commit(commit('g', 7)), fault)
  })
})

describe('deleting a topic', () => {
  const committedTo = (topicId: TopicId) => {
    const place = { topic: 'tides', topicId, partition: 0, leaderEpoch: -1, metadata: '' }
    return commit('g', 0, { offsets: [{ ...place, offset: 5 }] })
  }

  test('deletes its committed offsets', async () => {
    const { id, groups } = await scene()
    await groups.commit(committedTo(id))
    await groups.deletedTopics.now('tides', id)
    await settle()
    assert.equal(await committedOffset(groups, 'g'), -1)
  })

  test('hides its committed offsets from a new topic of the same name, even before they are deleted on disk', async () => {
    const { storage, id, groups } = await scene()
    await groups.commit(committedTo(id))
    const offsets = storage.topicByName(offsetsTopicName)!.partitions[partitionFor('g', 2)]!
    offsets.hold()
    await storage.deleteTopic(id)
    await groups.deletedTopics.now('tides', id)
    await settle()
    await storage.add('tides')
    assert.deepEqual((await groups.fetchOffsets(fetchAll('g'))).partitions, [])
    const asked = { ...fetchAll('g'), partitions: [{ topic: 'tides', partition: 0 }] }
    assert.equal((await groups.fetchOffsets(asked)).partitions[0]?.offset, -1)
  })

  test("while the coordinator is stopped deletes the topic's committed offsets at the next start", async () => {
    const { clock, storage, id, groups, start } = await scene()
    await groups.commit(committedTo(id))
    await groups.close()
    await storage.deleteTopic(id)
    await storage.add('tides')
    const next = start()
    await clock.run(10)
    assert.equal(await committedOffset(next, 'g'), -1)
  })

  test('during a pending offset commit fails the commit for that topic, but not for other topics', async () => {
    const { storage, id, groups } = await scene()
    const other = await storage.add('ebb')
    const making = Promise.withResolvers<void>()
    storage.creating = making.promise
    const [gone] = committedTo(id).offsets
    const offsets = [gone!, { ...gone!, topic: 'ebb', topicId: other.id, offset: 7 }]
    const committing = groups.commit(commit('g', 0, { offsets }))
    await settle()
    await storage.deleteTopic(id)
    await groups.deletedTopics.now('tides', id)
    await storage.add('tides')
    making.resolve()
    assert.deepEqual(await committing, { errors: ['UNKNOWN_TOPIC_OR_PARTITION', 'NONE'] })
    const { partitions } = await groups.fetchOffsets(fetchAll('g'))
    assert.deepEqual(
      partitions.map(({ topic, offset: at }) => [topic, at]),
      [['ebb', 7]],
    )
  })

  test('keeps the offsets that were committed for a recreated topic of the same name', async () => {
    const { clock, storage, id, groups, start } = await scene()
    await groups.commit(committedTo(id))
    await storage.deleteTopic(id)
    await groups.commit(committedTo((await storage.add('tides')).id))
    await groups.deletedTopics.now('tides', id)
    await settle()
    assert.equal(await committedOffset(groups, 'g'), 5)
    await groups.close()
    const next = start()
    await clock.run(10)
    assert.equal(await committedOffset(next, 'g'), 5)
  })
})

test('corruption in the offsets log is reported, and the remaining offsets are loaded', async () => {
  const { clock, storage, groups, start, reports } = await scene({ set: { 'offsets.topic.num.partitions': '1' } })
  for (let i = 0; i < 3; i++) await groups.commit(commit(`g${i}`, 5))
  await groups.close()
  const [partition] = storage.topicByName(offsetsTopicName)?.partitions ?? []
  assert.ok(partition)
  const read = partition.read.bind(partition)
  partition.read = request => {
    const outcome = read({ ...request, bytesMax: 1 })
    if (request.from !== offset(1) || outcome instanceof Promise) return outcome
    return { ...outcome, error: 'CORRUPT_MESSAGE' }
  }
  const next = start()
  await clock.run(10)
  assert.deepEqual(await Promise.all(['g0', 'g1', 'g2'].map(group => committedOffset(next, group))), [5, -1, 5])
  assert.match(reports.join(), /offsets 1 to 1 are lost/)
})
