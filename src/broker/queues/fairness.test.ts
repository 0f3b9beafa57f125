import assert from 'node:assert/strict'
import { test } from 'node:test'
import { delayHeader } from '../../wire/queue-frames.ts'
import { groupId, numbered, ok, QueueWorld, topic, valuesOf, type WorldOptions } from './testing/queue-world.ts'

async function start(settings: object, options: WorldOptions = {}): Promise<QueueWorld> {
  const world = await QueueWorld.start(options)
  ok(await setUp(world, settings))
  return world
}

const setUp = (world: QueueWorld, settings: object) =>
  world.until(world.queues().setup(groupId, { topic, ...settings }))
const info = async (world: QueueWorld) => ok(await world.until(world.queues().info(groupId, { topic })))

/** The letter of each value is its key, and `-` is none. */
const jobs = (values: string) => values.split(' ').map(value => ({ key: value[0] === '-' ? null : value[0]!, value }))
const text = (taken: Parameters<typeof valuesOf>[0]) => valuesOf(taken).join(' ')

async function addBacklog(world: QueueWorld, thousands: number, job: (value: string) => object): Promise<void> {
  for (let i = 0; i < thousands; i++) await world.add(numbered(1000, i * 1000).map(value => ({ value, ...job(value) })))
}

test('`keyConcurrency` limits the running jobs of each key, but does not limit jobs without a key', async () => {
  await using world = await start({ keyConcurrency: 2 })
  await world.add(jobs('a1 a2 a3 a4 -1 -2 -3 -4 b1 b2 b3 c1'))
  const taken = await world.take()
  assert.equal(text(taken), 'a1 -1 b1 c1 a2 -2 b2 -3 -4')
  assert.partialDeepStrictEqual(await info(world), { ready: 0, locked: 9, blocked: 3 })
  const listed = ok(await world.until(world.queues().jobs(groupId, { topic, state: 'blocked' })))
  assert.equal(text(listed.jobs), 'a3 a4 b3')
  const waiting = world.queues().take({ groupId, topic, recordsMax: 10, waitMs: 30_000 })
  await world.acknowledge(taken.slice(0, 1))
  assert.equal(text(ok(await world.until(waiting, 100)).records), 'a3')
})

test('with `keyConcurrency`, a worker that takes single jobs gets different keys in rotation', async () => {
  await using world = await start({ keyConcurrency: 5 })
  await world.add(jobs('a1 a2 a3 a4 b1 b2'))
  const order = []
  for (let i = 0; i < 7; i++) {
    if (i === 3) await world.add(jobs('c1'))
    const taken = await world.take({ recordsMax: 1 })
    await world.acknowledge(taken)
    order.push(...taken)
  }
  assert.equal(text(order), 'a1 b1 a2 b2 a3 c1 a4')
})

test('a delayed job, a dead job or one with an expired lock does not count toward `keyConcurrency`', async () => {
  await using world = await start({ keyConcurrency: 1, backoffMs: 60_000, lockMs: 1000, deadLetters: 'dlq.jobs' })
  await world.add([{ key: 'a', value: 'late', headers: [[delayHeader, String(world.clock.nowMs() + 90_000)]] }])
  await world.add(jobs('a1 a2 a3 a4'))
  await world.acknowledge(await world.take(), 'release')
  await world.acknowledge(await world.take(), 'reject')
  assert.equal(text(await world.take()), 'a3')
  assert.equal(text(await world.take({ waitMs: 2000 })), 'a4')
})

test('a high-priority job is delivered before the jobs of other keys, but still obeys `keyConcurrency`', async () => {
  await using world = await start({ keyConcurrency: 2 })
  await world.add(jobs('a1 b1 a2'))
  const records = ['c1', 'c2', 'c3', 'a3'].map(value => ({ key: Buffer.from(value[0]!), value: Buffer.from(value) }))
  const urgent = records.map(record => ({ ...record, priority: 1 }))
  await world.until(world.broker().gateway('User:ada').addRecords(topic, urgent))
  assert.equal(text(await world.take()), 'c1 a3 c2 a1 b1')
})

test('a new `keyConcurrency` limit counts the jobs that are already running, also after a leader change', async () => {
  await using world = await start({}, { nodes: 2 })
  await world.add(jobs('a1 a2 a3 a4 a5 a6'))
  const [first, ...running] = await world.take({ recordsMax: 3 })
  await world.acknowledge([first!], 'giveBack')
  ok(await setUp(world, { keyConcurrency: 2 }))
  assert.equal(text(await world.take()), '')
  world.cluster.lead(topic, 0, 2)
  assert.equal(text(await world.take()), '')
  ok(await setUp(world, { keyConcurrency: 3 }))
  assert.equal(text(await world.take()), 'a1')
  ok(await setUp(world, { keyConcurrency: 1 }))
  assert.deepEqual(await world.acknowledge(running), ['NONE', 'NONE'])
  assert.equal(text(await world.take()), '')
  ok(await setUp(world, { keyConcurrency: 0 }))
  assert.equal(text(await world.take()), 'a4 a5 a6')
})

test('`keyConcurrency` is refused if it is out of range or combined with per-key ordering', async () => {
  await using world = await start({ order: 'key', keyConcurrency: 0 })
  const refusal = async (settings: object) => JSON.stringify(await setUp(world, settings))
  for (const keyConcurrency of [-1, 10_001])
    assert.match(await refusal({ keyConcurrency }), /keyConcurrency must be from 1 to 10000, or 0 for no limit/)
  assert.match(await refusal({ keyConcurrency: 2 }), /exclude each other/)
  ok(await setUp(world, { order: 'none', keyConcurrency: 2 }))
  assert.match(await refusal({ order: 'key' }), /exclude each other/)
})

for (const settings of [{ order: 'key' }, { keyConcurrency: 1 }]) {
  const name = JSON.stringify(settings)

  test(`with ${name}, a backlog of 110,000 jobs for one key blocks no other key`, async () => {
    await using world = await start(settings)
    await addBacklog(world, 110, () => ({ key: 'a' }))
    await world.add(jobs('b1'))
    assert.equal(text([...(await world.take()), ...(await world.take())]), 'job 0 b1')
  })

  test(`with ${name}, delayed jobs that fill the memory for queues do not stall another queue`, async () => {
    const queueBytesMax = 750_000
    await using world = await start(settings, { queueBytesMax })
    const { loaded } = world.broker().queues
    const dueMs = world.clock.nowMs() + 30_000
    await addBacklog(world, 25, key => ({ key, headers: [[delayHeader, String(dueMs)]] }))
    assert.deepEqual(await world.take({ waitMs: 1500 }), [])
    assert.deepEqual([(await info(world)).isMemoryFull, loaded.health().isMemoryFull], [true, true])
    assert.match(world.reports.join(), /for queues .* full on this node.*group workers on jobs-0/)
    assert.ok(loaded.memoryBytes <= queueBytesMax)
    await world.createTopic('mail')
    await world.until(
      world
        .broker()
        .gateway('User:ada')
        .addRecords('mail', [{ value: Buffer.from('hello') }]),
    )
    assert.equal(text(await world.take({ groupId: 'mail', topic: 'mail' })), 'hello')
    ok(
      await world.until(
        world.queues().cancel(groupId, { topic, partition: 0, offset: (await info(world)).delayed + 2000 }),
      ),
    )
    await world.restart()
    await world.clock.run(dueMs - world.clock.nowMs())
    for (let left = 24_999; left > 0; ) {
      const taken = await world.take({ recordsMax: 2000, waitMs: 5000 })
      assert.ok(taken.length > 0, `${left} jobs do not run`)
      await world.acknowledge(taken)
      left -= taken.length
    }
    assert.partialDeepStrictEqual(await info(world), { ready: 0, blocked: 0, delayed: 0, isMemoryFull: false })
    assert.equal(world.broker().queues.loaded.health().isMemoryFull, false)
  })
}

test('cancelling a job that cannot be loaded because queue memory is full fails at once', async () => {
  await using world = await start({ order: 'key' }, { queueBytesMax: 100_000 })
  await addBacklog(world, 20, key => ({ key, headers: [[delayHeader, String(world.clock.nowMs() + 30_000)]] }))
  await world.take()
  const cancelling = world.queues().cancel(groupId, { topic, partition: 0, offset: 19_999 })
  assert.match(JSON.stringify(await world.until(cancelling, 500)), /memory for queues is full/)
})

test('with per-key ordering, a retried dead job waits for the running job of its key to finish', async () => {
  await using world = await start({ order: 'key', deadLetters: 'dlq.jobs' }, { nodes: 2 })
  await world.add(jobs('a1 a2'))
  await world.acknowledge(await world.take(), 'reject')
  const running = await world.take({ waitMs: 1000 })
  ok(await world.until(world.queues().retry(groupId)))
  assert.equal(text(await world.take()), '')
  world.cluster.lead(topic, 0, 2)
  assert.equal(text(await world.take()), '')
  await world.acknowledge(running)
  assert.equal(text(await world.take()), 'a1')
})
