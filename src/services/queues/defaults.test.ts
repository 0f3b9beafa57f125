/** What a queue does with no settings, on the real engine, whose retention runs. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { groupId, ok, QueueWorld, topic, valuesOf, watched } from '../../broker/queues/testing/queue-world.ts'
import { startNode } from '../../broker/testing/engine-broker.ts'
import { clusterWide } from '../../cluster/broker-configs.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { ownLetterTopicOf } from '../../security/own-letter-topics.ts'
import type { Acknowledgement, TakenRecord } from './model/api.ts'
import { queuesOf } from './service.ts'
import type { QueueSettings } from './setup.ts'

const ownLetters = ownLetterTopicOf(groupId)

/** A broker whose topics keep their records for a minute. */
async function start(set: Record<string, string> = {}) {
  const clock = new ManualClock()
  const run = async <T>(work: Promise<T>) => {
    for (const state = watched(work); !state.isOver; ) await clock.run(5)
    return work
  }
  const configs = { 'offsets.topic.num.partitions': '1', 'log.retention.ms': '60000', ...set }
  const node = await run(startNode(new MemoryDisk(), { clock, set: configs }))
  const gateway = node.broker.gateway('User:ada')
  const queues = queuesOf(gateway)
  const partitionOf = (name: string) => node.engine.topicByName(name)?.partitions[0] ?? assert.fail(`no topic ${name}`)
  const take = async (group = groupId) => ok(await run(queues.take({ groupId: group, topic, recordsMax: 100 }))).records
  const end = async (records: readonly TakenRecord[], type: Acknowledgement['type'], group = groupId) => {
    const acknowledgements = records.map(({ receipt }) => ({ receipt, type }))
    ok(await run(queues.acknowledge(group, topic, acknowledgements)))
    await clock.run(200)
  }
  return {
    node,
    clock,
    run,
    gateway,
    queues,
    take,
    end,
    open: async (settings: QueueSettings = {}, group = groupId) =>
      ok(await run(queues.setup(group, { topic, ...settings }))),
    add: async (...values: (string | Buffer)[]) => {
      const records = values.map(value => ({ value: Buffer.from(value) }))
      assert.equal((await run(gateway.addRecords(topic, records))).refusal, null)
    },
    work: async (type: Acknowledgement['type'], group = groupId) => end(await take(group), type, group),
    dead: async (group = groupId) =>
      ok(await run(queues.jobs(group, { topic, state: 'dead' }))).jobs.map(({ value }) => value),
    /** Lets retention pass, and returns how many records the topic still has. */
    kept: async (name = topic) => {
      const { id, version, configs } = node.engine.topicByName(name) ?? assert.fail(`no topic ${name}`)
      if (configs.get('retention.ms') === '3600000')
        await run(node.engine.configureTopic(id, version, new Map(configs).set('retention.ms', '60000')))
      await clock.run(200_000)
      return partitionOf(name).highWatermark - partitionOf(name).logStartOffset
    },
    /** Takes as a Kafka share consumer does. */
    startByKafka: (group: string) =>
      run(
        Promise.resolve(
          node.broker.queues.loaded.open(group, { topicId: partitionOf(topic).topicId, partition: 0 }, 'latest'),
        ),
      ),
    [Symbol.asyncDispose]: () => run(Promise.resolve(node[Symbol.asyncDispose]())),
  }
}

test('a failed job waits one second, and then twice as long, unless the queue says otherwise', async () => {
  await using t = await start()
  await t.open()
  await t.add('a')
  for (const waitMs of [1_000, 2_000]) {
    await t.work('release')
    await t.clock.run(waitMs - 400)
    assert.deepEqual(await t.take(), [])
    await t.clock.run(400 + waitMs / 5)
  }
  for (const settings of [{ backoffMsMax: 0 }, { backoffMs: 0, backoffMsMax: 5_000 }]) {
    await t.open(settings)
    await t.open()
    await t.work('release')
    assert.partialDeepStrictEqual(await t.run(t.queues.info(groupId, { topic })), { ready: 1 })
  }
})

test('a dead job stays until it is retried or discarded, and then frees its space', async () => {
  await using t = await start()
  await t.open()
  assert.deepEqual(
    [await t.dead(), await t.run(t.queues.retry(groupId))],
    [[], { error: 'NONE', retried: 0, skipped: 0 }],
  )
  assert.equal(t.node.engine.topicByName(ownLetters), undefined)
  await t.add('a', 'b')
  await t.work('reject')
  assert.deepEqual([await t.kept(ownLetters), await t.kept(), await t.dead()], [2, 0, ['a', 'b']])
  assert.equal(ok(await t.run(t.queues.discard(groupId, { job: { topic, partition: 0, offset: 0 } }))).discarded, 1)
  assert.equal(ok(await t.run(t.queues.retry(groupId))).retried, 1)
  // The retried job has only its letter left.
  assert.equal(await t.kept(ownLetters), 2)
  const retried = await t.take()
  assert.deepEqual(valuesOf(retried), ['b'])
  await t.end(retried, 'accept')
  assert.equal(await t.kept(ownLetters), 0)
})

test('a named topic keeps the dead jobs of each group that shares it, and outlasts their queues', async () => {
  await using t = await start()
  const deadLetters = 'dlq.shared'
  await t.open({ deadLetters, keepUnfinished: true, retentionMs: 120_000 })
  await t.open({ deadLetters }, 'faultless')
  await t.add('a')
  await t.work('reject')
  assert.deepEqual([await t.kept(deadLetters), await t.dead()], [1, ['a']])
  ok(await t.run(t.queues.discard(groupId, {})))
  assert.equal(await t.kept(deadLetters), 0)
  await t.add('b')
  await t.work('reject')
  await t.clock.run(1_000)
  assert.equal((await t.run(t.node.broker.queueStorage.deleteGroup(groupId))).error, 'NONE')
  assert.equal(await t.kept(deadLetters), 0)
})

test("a retention that is set on the running broker is no topic's own, and waits for unfinished and dead jobs", async () => {
  await using t = await start()
  await t.open({ deadLetters: 'dlq.jobs' })
  const { brokerConfigs, node } = t.node.engine
  const retention = new Map([['log.retention.ms', '30000']])
  await t.run(brokerConfigs.change(clusterWide, node.metadata.brokerConfigs.version, retention))
  await t.add('a')
  assert.equal(await t.kept(), 1)
  await t.work('reject')
  assert.deepEqual([await t.kept(), await t.kept('dlq.jobs')], [0, 1])
})

test('`deadLetters: false` only counts dead jobs, also after a start without it', async () => {
  await using t = await start()
  await t.open({ deadLetters: false })
  await t.open()
  await t.add('a')
  await t.work('reject')
  assert.equal((await t.run(t.queues.retry(groupId))).error, 'INVALID_CONFIG')
  assert.equal(t.node.engine.topicByName(ownLetters), undefined)
})

test('a job whose letter is too large stays unfinished, until the letter fits', async () => {
  await using t = await start()
  const configs = { 'errors.deadletterqueue.group.enable': 'true', 'max.message.bytes': '1000' }
  ok(await t.run(t.gateway.createTopic('dlq.small', { configs })))
  await t.open({ deadLetters: 'dlq.small' })
  await t.add('x'.repeat(2_000), 'b')
  await t.work('reject')
  assert.deepEqual([await t.kept(), await t.dead()], [2, ['b']])
  assert.match(
    String(ok(await t.run(t.queues.info(groupId, { topic }))).deadLetterProblem),
    /max.message.bytes of dlq.small/,
  )
  const { id, version } = t.node.engine.topicByName('dlq.small')!
  await t.run(
    t.node.engine.configureTopic(id, version, new Map(Object.entries(configs)).set('max.message.bytes', '9000')),
  )
  assert.deepEqual([await t.kept(), await t.dead()], [0, ['b', 'x'.repeat(2_000)]])
})

test('retention waits for the jobs of a paused queue, and only until they are finished', async () => {
  await using t = await start()
  await t.open()
  await t.add('a', 'b')
  ok(await t.run(t.queues.pause(groupId)))
  assert.equal(await t.kept(), 2)
  assert.partialDeepStrictEqual(await t.run(t.queues.info(groupId, { topic })), { holdsLog: true, expired: 0 })
  ok(await t.run(t.queues.resume(groupId)))
  await t.work('accept')
  assert.equal(await t.kept(), 0)
})

for (const first of [{ keepUnfinished: false }, { retentionMs: 60_000 }, {}]) {
  test(`an explicit setting lets jobs expire, also after a start without it: ${JSON.stringify(first)}`, async () => {
    await using t = await start()
    await t.open(first)
    if (Object.keys(first).length === 0) await t.open({ keepUnfinished: false })
    await t.open()
    await t.add('a')
    assert.equal(await t.kept(), 0)
  })
}

test('a group that has never had a worker holds jobs only while no other has had one', async () => {
  await using t = await start()
  await t.open({}, topic)
  await t.open()
  await t.add('a')
  assert.equal(await t.kept(), 1)
  await t.work('accept')
  assert.equal(await t.kept(), 0)
})

test("Kafka's share groups keep Kafka's defaults, also on a queue's topic and after `queue()`", async () => {
  await using t = await start()
  await t.open()
  await t.startByKafka('java')
  await t.open({}, 'java')
  assert.partialDeepStrictEqual(t.gateway.queueDeps.configOf('java'), { backoffMs: 0, deadLetters: null })
  await t.add('a')
  await t.work('accept')
  assert.equal(await t.kept(), 0)
})

const delays = { 'tidelog.share.delay.enable': 'true' }
for (const [what, configs, hasConsumer, kept] of [
  ['an ordinary topic', {}, false, 0],
  ['a topic from release 0.9.0', delays, false, 1],
  ['such a topic with its own retention', { ...delays, 'retention.ms': '60000' }, false, 0],
  ['such a topic with a consumer group', delays, true, 0],
] as const) {
  test(`a queue on ${what} ${kept ? 'holds' : 'does not hold'} its retention`, async () => {
    await using t = await start()
    ok(await t.run(t.gateway.createTopic(topic, { configs })))
    if (hasConsumer) ok(await t.run(t.gateway.commit('readers', topic, 0, 0 as Offset)))
    await t.open()
    await t.add('a')
    assert.equal(await t.kept(), kept)
    ok(await t.run(t.gateway.commit('latecomers', topic, 0, 0 as Offset)))
    assert.equal(await t.kept(), kept)
  })
}

test('deleting a queue deletes its dead jobs, and ends its hold', async () => {
  await using t = await start()
  await t.open()
  await t.add('a')
  await t.work('reject')
  await t.add('b')
  assert.deepEqual(await t.dead(), ['a'])
  assert.equal((await t.run(t.node.broker.queueStorage.deleteGroup(groupId))).error, 'NONE')
  assert.deepEqual([await t.kept(), t.node.engine.topicByName(ownLetters)], [0, undefined])
})

test('health names a queue that holds more than a tenth of the disk', async context => {
  await using t = await start()
  context.mock.method(t.node.engine, 'logDirs', async () => [{ path: '', totalBytes: 100_000, usableBytes: 0 }])
  const notes = async () => {
    await t.kept()
    return t.run(t.node.broker.ownOverview().queueNotes())
  }
  await t.open()
  await t.add('a')
  assert.deepEqual(await notes(), [])
  await t.add(Buffer.alloc(20_000))
  const [note] = await notes()
  assert.equal(note?.code, 'QUEUE_HOLDS_DISK')
  assert.match(note.message, /jobs keeps .* for group workers/)
  await t.work('accept')
  assert.deepEqual(await notes(), [])
})

for (const node of [1, 3]) {
  test(`a queue is not deleted while a worker waits or has a job, and a later take does not start it anew (node ${node})`, async () => {
    await using world = await QueueWorld.start({ nodes: node })
    const remove = async () => (await world.until(world.broker().queueStorage.deleteGroup(groupId))).error
    const open = async () => ok(await world.until(world.queues(node).setup(groupId, { topic })))
    await open()
    const waiting = world.queues(node).take({ groupId, topic, waitMs: 20_000 })
    await world.clock.run(5_000)
    assert.equal(await remove(), 'NON_EMPTY_GROUP')
    await world.add(['a'])
    const { records } = ok(await world.until(waiting))
    await world.clock.run(5_000)
    assert.equal(await remove(), 'NON_EMPTY_GROUP')
    await world.acknowledge(records)
    assert.equal(await remove(), 'NONE')
    assert.deepEqual(await world.until(world.queues(node).take({ groupId, topic })), {
      error: 'GROUP_ID_NOT_FOUND',
      message: 'The queue workers was deleted. Open it to start anew.',
    })
    assert.equal((await world.until(world.broker().queueStorage.summaries(groupId))).error, 'GROUP_ID_NOT_FOUND')
    await open()
    assert.deepEqual(valuesOf(await world.take({ waitMs: 1_000 }, node)), ['a'])
  })
}
