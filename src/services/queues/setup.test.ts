import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import type { Access } from '../../broker/access/api-permissions.ts'
import { groupId, ok, QueueWorld, topic } from '../../broker/queues/testing/queue-world.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import { operations } from '../../security/acl.ts'
import { operationOf } from '../../security/acl-spec.ts'
import { queuesOf } from './service.ts'

for (const nodes of [1, 3]) {
  test(`a queue cannot use the group id of an existing consumer group (${nodes} nodes)`, async () => {
    await using world = await QueueWorld.start({ nodes })
    const gateway = world.broker(nodes).gateway('User:ada')
    ok(await world.until(gateway.commit('harbour', topic, 0, 0 as Offset)))
    const refusal = {
      error: 'GROUP_ID_NOT_FOUND',
      message: 'harbour is a classic consumer group, not a queue. Give the queue another group.',
    }
    assert.deepEqual(await world.until(queuesOf(gateway).setup('harbour', { topic: 'new', attempts: 2 })), refusal)
    assert.deepEqual(await world.until(queuesOf(gateway).info('harbour', { topic })), refusal)
    assert.equal(world.cluster.node(1).groupConfigs.overrides('harbour').size, 0)
    assert.equal(world.cluster.node(1).topicByName('new'), undefined)
    await world.take()
    assert.deepEqual(await world.until(queuesOf(gateway).info('harbour', { topic })), refusal)
  })
}

test('a queue reports `hasBegun` only after the first `take`', async () => {
  await using world = await QueueWorld.start()
  const gateway = world.broker().gateway('User:ada')
  const counts = async (id: string) => ok(await world.until(queuesOf(gateway).info(id, { topic })))
  await world.add(['a', 'b'])
  assert.partialDeepStrictEqual(await counts(groupId), { hasBegun: false, ready: 2 })
  await world.take({ recordsMax: 1 })
  assert.partialDeepStrictEqual(await counts(groupId), { hasBegun: true, ready: 1 })
  assert.partialDeepStrictEqual(await counts('other'), { hasBegun: false, ready: 2 })
})

test("retrying dead jobs lowers the queue's count of dead jobs, also after a restart", async () => {
  await using world = await QueueWorld.start()
  ok(await world.until(queuesOf(world.broker().gateway('User:ada')).setup(groupId, { topic, deadLetters: 'dlq.jobs' })))
  await world.add(['a', 'b'])
  for (let round = 0; round < 2; round++) {
    await world.acknowledge(await world.take(), 'reject')
    await world.clock.run(100)
    assert.partialDeepStrictEqual(await world.counts(), { dead: 2, ready: 0 })
    assert.equal(ok(await world.until(world.queues().retry(groupId))).retried, 2)
    await world.restart()
    assert.partialDeepStrictEqual(await world.counts(), { dead: 0, ready: 2 })
  }
})

test("a queue's `isolation` setting is stored as the group config share.isolation.level", async () => {
  await using world = await QueueWorld.start()
  const setUp = (isolation: string) =>
    world.until(queuesOf(world.broker().gateway('User:ada')).setup(groupId, { topic, isolation }))
  assert.equal((await setUp('committed')).error, 'INVALID_CONFIG')
  ok(await setUp('read_uncommitted'))
  const overrides = world.cluster.node(1).groupConfigs.overrides(groupId)
  assert.deepEqual(Object.fromEntries(overrides), {
    'share.isolation.level': 'read_uncommitted',
    'tidelog.queue': 'true',
  })
})

test("a new dead-letter topic of a Kafka share group has at least the retention of the group's topic", async () => {
  await using world = await QueueWorld.start()
  const id = { topicId: world.partition().topicId, partition: 0 }
  await world.until(Promise.resolve(world.broker().queues.loaded.open(groupId, id, 'latest')))
  const kept = async (deadLetters: string, retentionMs?: number) => {
    ok(
      await world.until(
        queuesOf(world.broker().gateway('User:ada')).setup(groupId, { topic, deadLetters, retentionMs }),
      ),
    )
    return world.cluster.node(1).topicByName(deadLetters)?.settings.retentionMs
  }
  const weekMs = 7 * 86_400_000
  assert.deepEqual(
    [await kept('dlq.a', -1), await kept('dlq.b', 2 * weekMs), await kept('dlq.c', 1_000), await kept('dlq.d')],
    [-1, 2 * weekMs, weekMs, weekMs],
  )
  assert.equal(await kept('dlq.a', 2 * weekMs), -1)
})

test('setting up a queue on a new topic needs no AlterConfigs, also when repeated with the same settings', async () => {
  const check: Access['check'] = (_principal, { resource, operation }) =>
    resource === 'group' || operation === 'CREATE' || operation === 'DESCRIBE'
  await using world = await QueueWorld.start({ access: { check } as Access })
  const setUp = (idWindowMs: number) => {
    const settings = { idWindowMs, retentionMs: -1, keepUnfinished: true, deadLetters: 'dlq.new' }
    return world.until(queuesOf(world.broker().gateway('User:ada')).setup(groupId, { topic: 'new', ...settings }))
  }
  ok(await setUp(5_000))
  ok(await setUp(5_000))
  assert.equal((await setUp(6_000)).error, 'TOPIC_AUTHORIZATION_FAILED')
  assert.equal(world.cluster.node(1).topicByName('new')?.settings.idWindowMs, 5_000)
})

test('pausing or cancelling in an unknown queue is refused, and the error suggests only queues that the client may see', async () => {
  const check: Access['check'] = (principal, _rule, name) => principal !== 'User:ada' || name !== 'secret'
  await using world = await QueueWorld.start({ nodes: 3, access: { check } as Access })
  for (const id of ['senders', 'secret'])
    ok(await world.until(queuesOf(world.broker().gateway('User:bo')).setup(id, { topic })))
  for (const node of [1, 2, 3]) {
    const gateway = world.broker(node).gateway('User:ada')
    ok(await world.until(queuesOf(gateway).setup(topic, { topic })))
    const outcomes = await world.until(
      Promise.all([
        queuesOf(gateway).pause(topic),
        queuesOf(gateway).cancel('sendres', { topic, partition: 0, offset: 0 }),
      ]),
    )
    for (const outcome of outcomes) assert.match(outcome.error === 'NONE' ? '' : outcome.message, /the queue senders\./)
    assert.equal((await world.until(queuesOf(gateway).pause('sendres'))).error, 'GROUP_ID_NOT_FOUND')
    assert.equal((await world.until(queuesOf(gateway).pause(''))).error, 'INVALID_GROUP_ID')
  }
  const { groups } = await world.until(world.broker().ownOverview().allGroups())
  assert.deepEqual(
    groups.map(group => group.groupId),
    ['secret', 'senders'],
  )
})

test('an authorization error of a queue names the missing operation as `tidelog acl add` expects it', async () => {
  const check: Access['check'] = (_principal, { resource, operation }, name) =>
    name === topic ? operation === 'DESCRIBE' : resource === 'group' && name === groupId
  await using world = await QueueWorld.start({ access: { check } as Access })
  const gateway = world.broker().gateway('User:ada')
  const outcomes = await world.until(
    Promise.all([
      queuesOf(gateway).take({ groupId, topic }),
      queuesOf(gateway).take({ groupId: 'other', topic }),
      queuesOf(gateway).setup(groupId, { topic: 'new' }),
    ]),
  )
  assert.deepEqual(
    outcomes.map(outcome => outcome.error !== 'NONE' && outcome.message),
    [
      'Not authorised for jobs; that needs READ on the topic.',
      'Not authorised for other; that needs READ on the group.',
      'Not authorised for new; that needs DESCRIBE on the topic, and CREATE if it does not exist.',
    ],
  )
  for (const word of ['alter-configs', 'AlterConfigs', 'ALTER_CONFIGS'])
    assert.equal(operationOf(word), operations.ALTER_CONFIGS)
})

test('the list of all groups is incomplete while a partition of the offsets topic has no leader', async () => {
  await using world = await QueueWorld.start({ nodes: 3 })
  await world.take()
  const list = () => world.until(world.broker(2).ownOverview().allGroups())
  assert.partialDeepStrictEqual(await list(), { isComplete: true, groups: [{ groupId }] })
  world.cluster.lead(offsetsTopicName, 0, -1)
  assert.deepEqual(await list(), { isComplete: false, leaderless: [0], groups: [] })
})
