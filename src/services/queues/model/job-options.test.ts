import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  groupId,
  numbered,
  ok,
  QueueWorld,
  topic,
  valuesOf,
  type WorldOptions,
} from '../../../broker/queues/testing/queue-world.ts'
import type { BodyOf } from '../../../wire/queue-operations.ts'
import type { AddedRecord } from '../../gateway/add-records.ts'

async function start(settings: object = {}, options: WorldOptions = {}): Promise<QueueWorld> {
  const world = await QueueWorld.start(options)
  ok(await world.until(world.queues().setup(groupId, { topic, ...settings })))
  return world
}

/** Adds jobs by their values, and returns the message of a refusal. */
async function add(world: QueueWorld, jobs: Record<string, Partial<AddedRecord>>, name = topic) {
  const records = Object.entries(jobs).map(([value, job]) => ({ ...job, value: Buffer.from(value) }))
  return (await world.until(world.broker().gateway('User:ada').addRecords(name, records))).refusal?.message ?? ''
}

async function listed(world: QueueWorld, state: BodyOf<'jobs'>['state'], limit = 1000): Promise<string[]> {
  const values: string[] = []
  for (let after: string | null | undefined; after !== null; ) {
    const query: BodyOf<'jobs'> = { topic, state, limit, after }
    const page = ok(await world.until(world.queues().jobs(groupId, query)))
    values.push(...valuesOf(page.jobs))
    after = page.next
  }
  return values
}

const key = Buffer.from('k')

test('a high-priority job is delivered before a backlog, also on each kind of redelivery', async () => {
  await using world = await start({ backoffMs: 0, lockMs: 1000, deadLetters: 'dlq.jobs' }, { nodes: 2 })
  for (let i = 0; i < 9; i++) await world.add(numbered(1000, i * 1000))
  await add(world, { low: { priority: -1 }, high: { priority: 1 }, top: { priority: 10, delayMs: 50 } })
  const next = async () => {
    await world.clock.run(1100)
    const taken = await world.take({ recordsMax: 3 })
    assert.deepEqual(valuesOf(taken), ['top', 'high', 'job 0'])
    return taken
  }
  await world.acknowledge(await next(), 'release')
  await next()
  await world.acknowledge(await next(), 'giveBack')
  world.cluster.lead(topic, 0, 2)
  await world.acknowledge(await next(), 'reject')
  await world.clock.run(100)
  ok(await world.until(world.queues().retry(groupId)))
  await next()
})

test('jobs are delivered by priority, except within one ordered key; a malformed priority counts as 0', async () => {
  await using world = await start({ order: 'key', rateMax: 1, ratePerMs: 100 })
  await add(world, { first: { key, priority: -10 }, second: { key, priority: 10 }, plain: {}, high: { priority: 2 } })
  await world.add(['11', '1e1'].map(value => ({ value, headers: [['tidelog-priority', value]] })))
  const order: string[] = []
  for (let i = 0; i < 6; i++) {
    const taken = await world.take({ waitMs: 1000 })
    order.push(...valuesOf(taken))
    await world.acknowledge(taken)
  }
  assert.deepEqual(order, ['high', 'plain', '11', '1e1', 'first', 'second'])
})

test('a request for jobs times out, instead of returning none, if job priorities cannot be read', async () => {
  await using world = await start()
  await add(world, { plain: {}, high: { priority: 1 } })
  Object.assign(world.partition(), { cold: true, lateReads: Number.POSITIVE_INFINITY })
  assert.equal((await world.until(world.queues().take({ groupId, topic }))).error, 'REQUEST_TIMED_OUT')
  world.partition().lateReads = 0
  assert.deepEqual(valuesOf(await world.take()), ['high', 'plain'])
})

test("scanning a backlog for high-priority jobs stays within the node's memory limit for queues", async () => {
  await using world = await start({ order: 'key' }, { queueBytesMax: 700_000 })
  await add(world, { high: { priority: 1 } })
  for (let i = 0; i < 24; i++) await world.add(numbered(1000, i * 1000).map(value => ({ key: value, value })))
  assert.deepEqual(valuesOf(await world.take({ recordsMax: 1 })), ['high'])
  assert.ok(world.broker().queues.loaded.memoryBytes <= 700_000 && (await world.counts()).isMemoryFull)
})

test('job options that are out of range or disabled for the topic are refused, and nothing is stored', async () => {
  await using world = await start({}, { topicConfigs: { 'tidelog.share.priority.enable': 'false' } })
  await world.createTopic('events')
  assert.match(await add(world, { a: {}, b: { priority: 11 } }), /priority must be a whole number from -10 to 10/)
  assert.match(await add(world, { a: { attempts: 0 } }), /attempts must be/)
  assert.match(await add(world, { a: { backoffMs: 0.5 } }), /backoffMs must be/)
  for (const name of [topic, 'events'])
    assert.match(await add(world, { a: { priority: 1 } }, name), /has no priorities/)
  assert.match(await add(world, { a: { attempts: 2 } }, 'events'), /delay.enable=true/)
  assert.equal(world.partition().highWatermark, 0)
})

test("a job's own `attempts` and `backoffMs` override those of its queue, also across leader changes", async () => {
  await using world = await start({ attempts: 2, backoffMsMax: 100 }, { nodes: 2 })
  await add(world, { once: { attempts: 1 }, usual: {}, patient: { attempts: 3, backoffMs: 2000 } })
  const seen: string[] = []
  for (let round = 0, beganMs = world.clock.nowMs(); round < 5; round++) {
    const taken = await world.take({ waitMs: 3000 })
    const seconds = Math.floor((world.clock.nowMs() - beganMs) / 1000)
    seen.push(...taken.map(job => `${job.value} ${job.deliveryCount}/${job.attempts} at ${seconds}`))
    world.cluster.lead(topic, 0, 2 - (round % 2))
    await world.acknowledge(taken, 'release')
  }
  assert.equal(
    seen.join(),
    'once 1/1 at 0,usual 1/2 at 0,patient 1/3 at 0,usual 2/2 at 0,patient 2/3 at 2,patient 3/3 at 4',
  )
  assert.equal((await world.counts()).dead, 3)
})

test('a queue lists its jobs by state, and clearing the queue cancels only the waiting jobs', async () => {
  await using world = await start({ order: 'key', deadLetters: 'dlq.jobs' }, { nodes: 2, partitions: 2 })
  world.cluster.lead(topic, 0, 2)
  await world.add(['done', 'dead', { key, value: 'locked' }, { key, value: 'blocked' }])
  const [done, dead, locked] = await world.take()
  await world.acknowledge([done!])
  await world.acknowledge([dead!], 'reject')
  const ready = [...numbered(5), ...['a', 'b', 'c'].map(letter => letter.repeat(600_000))]
  for (const [i, value] of ready.entries()) await world.add([value], i < 3 ? 0 : 1)
  assert.deepEqual(await listed(world, 'ready', 2), ready)
  assert.equal(ok(await world.until(world.queues().jobs(groupId, { topic, state: 'ready' }))).jobs.length, 7)
  for (let i = 0; i < 15; i++) await world.add(numbered(1000))
  await add(world, { delayed: { partition: 0, delayMs: 600_000, priority: 0 } })
  for (const state of ['delayed', 'blocked', 'locked', 'dead'] as const)
    assert.deepEqual(await listed(world, state), [state])
  await add(world, { unread: { priority: 3 } })
  ok(await world.until(world.queues().pause(groupId)))
  const clear = async (keepDelayed: boolean) =>
    ok(await world.until(world.queues().clear(groupId, { topic, keepDelayed }))).cancelled
  assert.deepEqual([await clear(true), await clear(false), await clear(false)], [15_010, 1, 0])
  assert.deepEqual(await world.acknowledge([locked!]), ['NONE'])
  for (const node of [1, 2]) await world.restart(node)
  const info = ok(await world.until(world.queues().info(groupId, { topic })))
  assert.deepEqual([info.ready, info.delayed, info.blocked, info.dead, info.completed], [0, 0, 0, 1, 2])
  await world.reset(2)
  assert.equal((await world.counts()).completed, 0)
  assert.equal(
    (await world.until(world.queues().jobs('wrokers', { topic, state: 'ready' }))).error,
    'GROUP_ID_NOT_FOUND',
  )
})

test('listing the jobs of a partition that the group has not used stores no start offset for it', async () => {
  await using world = await QueueWorld.start({ partitions: 2 })
  const { queues, queueStorage } = world.broker()
  await world.until(
    Promise.resolve(queues.loaded.open(groupId, { topicId: world.partition().topicId, partition: 0 }, 'latest')),
  )
  await world.add(numbered(3), 1)
  assert.deepEqual([await listed(world, 'ready', 2), await listed(world, 'delayed')], [numbered(3), []])
  assert.equal((await world.until(queueStorage.summaries(groupId))).queues.length, 1)
})

test('after a crash, the broker stores delivery counts only for jobs that were added before the crash', async () => {
  await using world = await start({ lockMs: 1000 })
  await world.add(['old'])
  await world.crash()
  await world.take()
  const before = world.stateLog.highWatermark
  await world.add(['new'])
  assert.deepEqual([valuesOf(await world.take()), world.stateLog.highWatermark], [['new'], before])
  await world.crash()
  const counts = async () => (await world.take({ waitMs: 3000 })).map(({ deliveryCount }) => deliveryCount)
  assert.deepEqual(await counts(), [2, 1])
  await world.restart()
  assert.deepEqual(await counts(), [2, 1])
})

test('after a crash, jobs with `attempts: 1` run one at a time, so that another crash fails only one', async () => {
  await using world = await start({ attempts: 1 })
  await world.add(['harmless', 'crashes', 'after'])
  const ofOther = () => world.take({ groupId: 'other', waitMs: 100 })
  await world.crash()
  const first = await world.take()
  assert.deepEqual([valuesOf(first), first[0]?.isSuspect, await ofOther()], [['harmless'], true, []])
  await world.acknowledge(first)
  assert.equal((await ofOther()).length, 3)
  assert.deepEqual(await world.take({ waitMs: 1000 }), [])
  await world.crash()
  assert.deepEqual(valuesOf(await world.take()), ['crashes'])
  await world.crash()
  assert.deepEqual(valuesOf(await world.take()), ['after'])
  const { dead, lastError } = await world.counts()
  assert.deepEqual([dead, lastError?.text], [1, 'The process ended while the job was running.'])
})
