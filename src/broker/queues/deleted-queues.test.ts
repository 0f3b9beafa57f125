import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import { configuredGroupsMax } from '../../engine/api/group-config-api.ts'
import { queuesOf } from '../../services/queues/service.ts'
import { groupId, ok, QueueWorld, topic } from './testing/queue-world.ts'

const gatewayOf = (world: QueueWorld, node = 1) => world.broker(node).gateway('User:ada')
const open = (world: QueueWorld, id = groupId, node = 1) =>
  world.until(queuesOf(gatewayOf(world, node)).setup(id, { topic, attempts: 2, deadLetters: 'dlq.jobs' }))
const hasSettings = (world: QueueWorld, id = groupId) =>
  world.cluster.node(1).groupConfigs.overrides(id).get('share.delivery.count.limit') === '2'

async function passDays(world: QueueWorld, days: number): Promise<void> {
  // The scripted cluster announces only changes of topics, and the sweeps begin with an announcement.
  await world.createTopic(`at-${world.clock.nowMs()}`)
  world.clock.jumpWall(days * 86_400_000)
  await world.clock.run(11_000)
}

function fillTable(world: QueueWorld): void {
  const { groupConfigs } = world.cluster.node(1).metadata.current!
  const record = { version: 1, configs: new Map([['share.delivery.count.limit', '2']]) }
  while (groupConfigs.records.size < configuredGroupsMax) groupConfigs.put(`g${groupConfigs.records.size}`, record)
}

const deletions = {
  group: (world: QueueWorld) => world.broker().queueStorage.deleteGroup(groupId),
  topic: (world: QueueWorld) => gatewayOf(world).deleteTopic(topic),
  offsets: (world: QueueWorld) =>
    world
      .broker()
      .queueStorage.local.reset(groupId, false, ({ queues }) =>
        Array.from(queues.ids(), id => ({ ...id, start: null })),
      ),
}

for (const [what, remove] of Object.entries<(world: QueueWorld) => Promise<unknown>>(deletions)) {
  test(`a queue's settings expire a week after the deletion of its ${what}, also across a restart`, async () => {
    await using world = await QueueWorld.start()
    await world.configure({ 'share.delivery.count.limit': 2 }, 'not begun')
    ok(await open(world))
    await world.until(remove(world))
    await passDays(world, 6)
    assert.ok(hasSettings(world))
    await world.restart()
    await passDays(world, 2)
    assert.deepEqual(world.cluster.node(1).groupConfigs.groupIds(), ['not begun'])
  })

  test(`at the limit of configured groups, deleting a queue's ${what} makes room for a new queue`, async () => {
    await using world = await QueueWorld.start({ nodes: 3 })
    ok(await open(world))
    fillTable(world)
    assert.equal((await open(world, 'next', 3)).error, 'POLICY_VIOLATION')
    await world.until(remove(world))
    ok(await open(world, 'next', 3))
    assert.deepEqual([hasSettings(world), hasSettings(world, 'next')], [false, true])
  })
}

test('a deleted queue that had no setup, and that a worker uses again, keeps its settings even without a coordinator', async () => {
  await using world = await QueueWorld.start({ nodes: 3, group: { 'share.delivery.count.limit': 2 } })
  await world.take()
  await world.until(deletions.group(world))
  await world.add(['a'])
  await world.take()
  fillTable(world)
  const configure = () =>
    world.cluster.node(3).groupConfigs.change('next', { apply: () => new Map([['tidelog.share.order', 'key']]) })
  world.silent.add(1)
  assert.equal((await world.until(configure()))?.error, 'REQUEST_TIMED_OUT')
  world.silent.clear()
  assert.equal((await world.until(configure()))?.error, 'POLICY_VIOLATION')
  await passDays(world, 8)
  assert.ok(hasSettings(world))
})

test('a deleted queue keeps its settings if it is set up again just as they are about to expire', async t => {
  await using world = await QueueWorld.start()
  ok(await open(world))
  await world.until(deletions.group(world))
  const late = Promise.withResolvers<{ error: 'GROUP_ID_NOT_FOUND'; queues: [] }>()
  const { mock } = t.mock.method(world.broker().queueStorage, 'summaries', () => late.promise, { times: 1 })
  await passDays(world, 8)
  assert.equal(mock.callCount(), 1)
  ok(await open(world))
  late.resolve({ error: 'GROUP_ID_NOT_FOUND', queues: [] })
  await passDays(world, 8)
  assert.ok(hasSettings(world))
})

test('at the limit of configured groups, a queue without settings still opens with its defaults, and takes no place', async () => {
  await using world = await QueueWorld.start()
  const { groupConfigs } = world.cluster.node(1)
  fillTable(world)
  ok(await world.until(world.queues().setup(groupId, { topic })))
  assert.deepEqual([groupConfigs.isQueue(groupId), groupConfigs.groupIds().length], [true, configuredGroupsMax])
  assert.equal((await open(world)).error, 'POLICY_VIOLATION')
  await world.configure({ 'share.delivery.count.limit': null }, 'g0')
  ok(await open(world, 'next'))
})

test("a deleted queue's settings do not expire if they are set again after the deletion", async () => {
  await using world = await QueueWorld.start()
  ok(await open(world))
  await world.until(deletions.group(world))
  await world.configure({ 'share.delivery.count.limit': 2 })
  await passDays(world, 8)
  assert.ok(hasSettings(world))
})

test('the internal group that tracks retried dead letters expires with the settings of its deleted queue', async () => {
  await using world = await QueueWorld.start()
  const hidden = async () =>
    (await world.until(world.broker().queueStorage.summaries(retryGroupPrefix + groupId))).error
  ok(await open(world))
  await world.add(['a'])
  await world.acknowledge(await world.take(), 'reject')
  await world.clock.run(100)
  ok(await world.until(world.queues().retry(groupId)))
  await passDays(world, 1)
  assert.equal(await hidden(), 'NONE')
  await world.until(deletions.group(world))
  await passDays(world, 8)
  assert.equal(await hidden(), 'GROUP_ID_NOT_FOUND')
})

test('a topic that is deleted right after its creation leaves no queue or committed offsets behind', async () => {
  await using world = await QueueWorld.start({ nodes: 3 })
  const gateway = gatewayOf(world, 3)
  for (const name of ['of-queue', 'of-group']) await world.createTopic(name)
  ok(await world.until(queuesOf(gateway).setup(groupId, { topic: 'of-queue' })))
  ok(await world.until(gateway.commit('readers', 'of-group', 0, 0 as Offset)))
  for (const name of ['of-queue', 'of-group']) ok(await world.until(gateway.deleteTopic(name)))
  await world.clock.run(2000)
  assert.deepEqual((await world.broker().groups.list()).groups, [])
})

test('at the tidelog.groups.bytes limit, a new queue is refused until another is deleted', async () => {
  await using world = await QueueWorld.start({ nodes: 3, set: { 'tidelog.groups.bytes': '1' } })
  ok(await open(world))
  const refused = await open(world, 'next', 3)
  assert.ok(refused.error === 'POLICY_VIOLATION' && refused.message.includes('tidelog.groups.bytes'), refused.error)
  const taken = await world.until(world.queues(3).take({ groupId: 'next', topic, recordsMax: 1 }))
  assert.equal(taken.error, 'POLICY_VIOLATION')
  await world.until(deletions.group(world))
  ok(await open(world, 'next', 3))
})
