import assert from 'node:assert/strict'
import { test } from 'node:test'
import { deadJobs } from '../gateway/admin/dead-jobs.ts'
import { countQueue } from '../gateway/queue-counts.ts'
import type { Acknowledgement, TakenRecord } from './api.ts'
import { groupId, numbered, ok, QueueWorld, topic } from './testing/queue-world.ts'

const letters = 'dlq.jobs'

const gatewayOf = (world: QueueWorld, node = 1) => world.broker(node).gateway('User:ada')

async function setUp(world: QueueWorld, settings: object = {}): Promise<void> {
  ok(await world.until(gatewayOf(world).setUpQueue(groupId, topic, settings)))
}

async function info(world: QueueWorld, node = 1) {
  return ok(await world.until(countQueue(gatewayOf(world, node), groupId, topic))).counts
}

async function send(world: QueueWorld, record: TakenRecord | undefined, rest: Omit<Acknowledgement, 'receipt'>) {
  const sending = world.queues().acknowledge(groupId, topic, [{ receipt: record?.receipt ?? '', ...rest }])
  return ok(await world.until(sending)).results[0]?.error
}

async function dead(world: QueueWorld) {
  await world.clock.run(100)
  const gateway = gatewayOf(world)
  const page = { limit: 100, resumeAt: null }
  return ok(await world.until(gateway.withContext('admin', context => deadJobs(context, gateway, groupId, page)))).jobs
}

test('a queue is listed and counted from its setup on, and its first worker still decides the isolation', async () => {
  await using world = await QueueWorld.start({ nodes: 2, partitions: 2 })
  await setUp(world)
  await world.add(numbered(500), 1)
  const { groups } = await world.until(world.broker().ownOverview().allGroups())
  assert.deepEqual(
    groups.map(group => [group.groupId, group.type]),
    [[groupId, 'share']],
  )
  const { partitions } = ok(await world.until(world.queues(2).describe(groupId)))
  assert.deepEqual(
    partitions.map(({ counts }) => counts?.ready),
    [0, 500],
  )
  assert.equal((await info(world, 2)).hasBegun, false)
  await world.take()
  assert.equal((await info(world, 2)).hasBegun, true)
  assert.equal(
    world.broker(2).queues.loaded.find(groupId, world.cluster.node(2).topicByName(topic)!.partitions[1]!)?.starter,
    'tidelog',
  )
})

test("a job's last error is cut, reaches its dead letter through a move, and stays in the counts", async () => {
  await using world = await QueueWorld.start({ nodes: 2 })
  await setUp(world, { attempts: 2, lockMs: 1000, deadLetters: letters })
  world.cluster.lead(topic, 0, 2)
  await world.add(['hangs', 'large', 'silent'])
  const [hangs, large, silent] = await world.take()
  await send(world, hangs, { type: 'release', error: '<b>down</b>\n\u001b[2J at send' })
  await send(world, large, { type: 'reject', error: `x${'é'.repeat(5_000_000)}` })
  await send(world, silent, { type: 'reject' })
  world.cluster.lead(topic, 0, 1)
  await world.take()
  await world.clock.run(1100)
  const cut = `x${'é'.repeat(1023)}`
  assert.deepEqual(
    (await dead(world)).map(({ error }) => error),
    [cut, null, '<b>down</b>\n [2J at send'],
  )
  await world.restart(1)
  const { lastError } = await info(world, 2)
  assert.deepEqual([lastError?.offset, lastError?.text], [1, cut])
  await world.reset(3)
  assert.equal((await info(world)).lastError, null)
})
