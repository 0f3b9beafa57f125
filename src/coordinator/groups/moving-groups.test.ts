/** Groups whose coordinator moves: to the node that leads their partition of `__consumer_offsets`, with all that was promised. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { Prng } from '../../base/prng.ts'
import {
  answerTo,
  beat,
  commit,
  committed,
  described,
  isHeld,
  joinOnce,
  newMemberId,
  type Placed,
  stableGroup,
  sync,
} from '../../broker/testing/group-client.ts'
import { ScriptedBrokers, type TestNode } from '../../broker/testing/scripted-brokers.ts'
import { errorIn, settle } from '../../broker/testing/test-broker.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import { apis } from '../../wire/api-keys.ts'
import { partitionFor } from '../state/topic-manager.ts'

const partition = partitionFor('g', 2)

async function scene(nodes = 3, set: Record<string, string> = {}) {
  const all = await ScriptedBrokers.open(nodes, { 'offsets.topic.num.partitions': '2', ...set })
  const { storage } = all.node(1)
  const spec = { name: 't', partitions: 3, replicationFactor: Math.min(nodes, 3), configs: new Map() }
  await storage.createTopic(spec)
  const move = (to: number, keepsTail = true) => all.cluster.lead(offsetsTopicName, partition, to, keepsTail)
  const first = await coordinatorOf(all.node(1))
  return { all, move, first: all.node(first), firstId: first, second: all.node((first % nodes) + 1) }
}

async function coordinatorOf(node: TestNode, group = 'g'): Promise<number> {
  const asked = node.ask(apis.findCoordinator, 6, { keyType: 0, coordinatorKeys: [group] })
  const [found] = (await answerTo(node, asked)).coordinators
  assert.equal(errorIn(found), 'NONE')
  return found!.nodeId
}

const asMember = ({ memberId, generationId }: Placed) => ({ memberId, generationIdOrMemberEpoch: generationId })

const secondId = (firstId: number) => (firstId % 3) + 1

describe('the group coordinator', () => {
  test('is found through every node, and the other nodes return NOT_COORDINATOR', async () => {
    const { all, first, firstId, second } = await scene()
    for (const id of [1, 2, 3]) assert.equal(await coordinatorOf(all.node(id)), firstId)
    assert.deepEqual(await commit(first, [7]), ['NONE'])
    assert.deepEqual(await commit(second, [8]), ['NOT_COORDINATOR'])
    const fetched = await second.ask(apis.offsetFetch, 9, { groups: [{ groupId: 'g', topics: null }] })
    assert.equal(errorIn(fetched.groups[0]), 'NOT_COORDINATOR')
    const joined = await joinOnce(second)
    assert.equal(errorIn(joined), 'NOT_COORDINATOR')
    assert.equal(await beat(second, { memberId: 'm', generationId: 1 }), 'NOT_COORDINATOR')
    assert.deepEqual(await committed(first), [7])
  })

  test("keeps a group's members, generation and offsets when it moves to another node", async () => {
    const { first, firstId, second, move } = await scene()
    const [member] = await stableGroup(first, 2)
    assert.deepEqual(await commit(first, [5, 6], asMember(member!)), ['NONE', 'NONE'])
    move(secondId(firstId))
    assert.equal(await beat(first, member!), 'NOT_COORDINATOR')
    assert.equal(await beat(second, member!), 'NONE')
    assert.deepEqual(await committed(second), [5, 6])
    assert.deepEqual(await commit(second, [9], asMember(member!)), ['NONE'])
    const { groupState, members } = await described(second)
    assert.deepEqual([groupState, members.length], ['Stable', 2])
    move(firstId)
    assert.deepEqual(await committed(first), [9, 6])
  })

  test('fails waiting joins and syncs with NOT_COORDINATOR when it moves', async () => {
    const { first, firstId, second, move } = await scene()
    const [member] = await stableGroup(first)
    const memberId = await newMemberId(first)
    const joining = joinOnce(first, { memberId })
    assert.ok(await isHeld(first, joining))
    move(secondId(firstId))
    assert.equal(errorIn(await joining), 'NOT_COORDINATOR')
    // An id that was only given out is not in the log.
    assert.equal(errorIn(await answerTo(second, joinOnce(second, { memberId }))), 'UNKNOWN_MEMBER_ID')
    const again = joinOnce(second, { memberId: await newMemberId(second) })
    const old = joinOnce(second, { memberId: member!.memberId })
    const joined = await answerTo(second, Promise.all([again, old]))
    const leader = joined.find(one => one.leader === one.memberId)!
    const follower = joined.find(one => one.leader !== one.memberId)!
    const syncing = sync(second, follower)
    assert.ok(await isHeld(second, syncing))
    move(firstId)
    assert.equal(errorIn(await syncing), 'NOT_COORDINATOR')
    assert.equal(errorIn(await answerTo(second, sync(second, leader))), 'NOT_COORDINATOR')
  })

  for (const keepsTail of [true, false]) {
    const what = keepsTail ? 'although the commit was stored' : 'and the commit is lost'
    test(`fails a commit in flight with NOT_COORDINATOR when it moves, ${what}`, async () => {
      const { all, first, firstId, second, move } = await scene()
      assert.deepEqual(await commit(first, [1]), ['NONE'])
      all.cluster.partition(offsetsTopicName, partition).hold()
      const committing = commit(first, [2])
      await settle()
      move(secondId(firstId), keepsTail)
      assert.deepEqual(await committing, ['NOT_COORDINATOR'])
      assert.deepEqual(await committed(second), [keepsTail ? 2 : 1])
    })
  }

  test('discards its unwritten commits when it moves to another node and straight back', async () => {
    const { all, first, firstId, move } = await scene()
    await commit(first, [1])
    const log = all.cluster.partition(offsetsTopicName, partition)
    log.hold()
    // The second waits for the first; neither may be written by the node's next term.
    const commits = [commit(first, [2]), commit(first, [3])]
    await settle()
    move(secondId(firstId), false)
    move(firstId)
    assert.deepEqual(await Promise.all(commits), [['NOT_COORDINATOR'], ['NOT_COORDINATOR']])
    assert.deepEqual(await committed(first), [1])
    assert.equal(log.batches.length, 1)
  })

  test('makes requests wait while it loads its log, and then returns COORDINATOR_LOAD_IN_PROGRESS', async () => {
    const { all, first, firstId, second, move } = await scene()
    await commit(first, [4])
    const log = all.cluster.partition(offsetsTopicName, partition)
    log.isReady = false
    move(secondId(firstId))
    const request = { groups: [{ groupId: 'g', topics: null }] }
    const asked = second.ask(apis.offsetFetch, 9, request)
    await second.clock.run(5_000)
    assert.equal(errorIn((await asked).groups[0]), 'COORDINATOR_LOAD_IN_PROGRESS')
    log.isReady = true
    assert.deepEqual(await committed(second), [4])
  })

  test("returns COORDINATOR_NOT_AVAILABLE instead of stale data after its node's leadership lease has expired", async () => {
    const { first, firstId, second, move } = await scene()
    const [member] = await stableGroup(first)
    await commit(first, [5], asMember(member!))
    first.storage.fallBehind()
    first.storage.isLeased = false
    move(secondId(firstId))
    assert.deepEqual(await commit(second, [9], asMember(member!)), ['NONE'])
    const fetched = await answerTo(first, first.ask(apis.offsetFetch, 9, { groups: [{ groupId: 'g', topics: null }] }))
    assert.equal(errorIn(fetched.groups[0]), 'COORDINATOR_NOT_AVAILABLE')
    assert.equal(await beat(first, member!), 'COORDINATOR_NOT_AVAILABLE')
    assert.equal(errorIn(await described(first)), 'COORDINATOR_NOT_AVAILABLE')
  })

  test('lists only the groups that its own node coordinates', async () => {
    const { all } = await scene()
    const groups = ['a', 'b', 'c', 'd']
    const owners = new Map<string, number>()
    for (const group of groups) {
      const owner = await coordinatorOf(all.node(1), group)
      owners.set(group, owner)
      assert.deepEqual(await commit(all.node(owner), [1], { groupId: group }), ['NONE'])
    }
    for (const id of [1, 2, 3]) {
      const listed = await all.node(id).ask(apis.listGroups, 5, {})
      const names = listed.groups.map(({ groupId }) => groupId).sort()
      assert.deepEqual(
        names,
        groups.filter(group => owners.get(group) === id),
      )
    }
  })
})

describe('the __consumer_offsets topic', () => {
  test('gains replicas as nodes join, up to the configured replication factor', async () => {
    const { all, first } = await scene(1)
    const replicas = () => all.cluster.partition(offsetsTopicName, partition).replicas.length
    await commit(first, [3])
    assert.equal(replicas(), 1)
    all.cluster.join(2)
    await settle()
    assert.equal(replicas(), 2)
    all.cluster.join(3)
    all.cluster.join(4)
    await settle()
    assert.equal(replicas(), 3)
    assert.deepEqual(await committed(first), [3])
  })

  test('is not created again by a node with stale metadata', async () => {
    const all = await ScriptedBrokers.open(3, { 'offsets.topic.num.partitions': '2' })
    all.node(2).storage.fallBehind()
    const owner = await coordinatorOf(all.node(1))
    assert.equal(await coordinatorOf(all.node(2)), owner)
    assert.equal(all.cluster.shared.created.length, 1)
  })

  test("records the deletion of a topic's offsets when the topic is deleted through another node", async () => {
    const { all, first, second } = await scene()
    await commit(first, [3])
    await first.clock.run(1_000)
    const log = all.cluster.partition(offsetsTopicName, partition)
    const before = log.batches.length
    await second.ask(apis.deleteTopics, 5, { topicNames: ['t'], timeoutMs: 1_000 })
    await first.clock.run(1_000)
    assert.equal(log.batches.length, before + 1)
    assert.deepEqual(await committed(first), [])
  })
})

/**
 * Commits by way of whoever coordinates, while leaders move, lose their tails and are not ready: what was acknowledged is there, and
 * nothing that was never asked for.
 */
async function storm(seed: number): Promise<void> {
  const prng = new Prng(seed)
  const { all } = await scene()
  const log = all.cluster.partition(offsetsTopicName, partition)
  let asked = 0
  let acknowledged = 0
  const underWay = new Set<Promise<void>>()
  const ask = async (offset: number) => {
    const node = all.node(prng.between(1, 4))
    const partitions = [{ partitionIndex: 0, committedOffset: offset, committedMetadata: null }]
    const request = { groupId: 'g', memberId: '', topics: [{ name: 't', partitions }] }
    const { topics } = await node.ask(apis.offsetCommit, 9, request)
    const error = errorIn(topics[0]?.partitions[0])
    if (error === 'NONE') acknowledged = Math.max(acknowledged, offset)
    else assert.match(String(error), /^(?:NOT_COORDINATOR|COORDINATOR_(?:NOT_AVAILABLE|LOAD_IN_PROGRESS))$/)
  }
  for (let step = 0; step < 60; step++) {
    const what = prng.float()
    if (what < 0.5) {
      const committing = ask(++asked).finally(() => underWay.delete(committing))
      underWay.add(committing)
    } else if (what < 0.65) log.hold()
    else if (what < 0.8) log.release()
    else if (what < 0.95) all.cluster.lead(offsetsTopicName, partition, prng.between(1, 4), prng.chance(0.5))
    else log.isReady = !log.isReady
    await all.clock.run(prng.between(0, 30))
  }
  log.isReady = true
  log.release()
  await all.clock.run(6_000)
  assert.equal(underWay.size, 0, 'everybody is answered')
  const [found = 0] = await committed(all.node(log.leader))
  assert.ok(found >= acknowledged, `${acknowledged} was acknowledged, ${found} is there`)
  assert.ok(found <= asked)
  assert.deepEqual(all.faults, [])
  const closing = all.close()
  await all.clock.run(3_000)
  await closing
}

describe('acknowledged commits survive random coordinator moves', () => {
  for (let seed = 1; seed <= 40; seed++) test(`seed ${seed}`, () => storm(seed))
})

test('the group coordinator still accepts commits while it cannot add replicas to __consumer_offsets', async () => {
  const { all, first } = await scene(1)
  assert.deepEqual(await commit(first, [1]), ['NONE'])
  all.cluster.node(1).isCutOff = true
  all.cluster.join(2)
  await all.clock.run(11_000)
  assert.deepEqual(await commit(first, [2]), ['NONE'])
  assert.deepEqual(all.faults, [])
})
