import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import { withAction } from '../../services/queues/leaders/messages.ts'
import { lettersRemedy } from './queue-health.ts'
import { groupId, numbered, ok, QueueWorld, topic, valuesOf, type WorldOptions } from './testing/queue-world.ts'

const dlq = 'dlq.jobs'
const allowsLetters = { 'errors.deadletterqueue.group.enable': 'true' }
const group = {
  'errors.deadletterqueue.topic.name': dlq,
  'errors.deadletterqueue.copy.record.enable': true,
  'share.delivery.count.limit': 2,
}

async function start(options: WorldOptions = {}, configs: Record<string, string> = {}): Promise<QueueWorld> {
  const world = await QueueWorld.start({ group, ...options })
  await world.createTopic(dlq, 2, { ...allowsLetters, ...configs })
  return world
}

async function letters(world: QueueWorld, partition = 0) {
  await world.clock.run(1100)
  const read = await world.until(
    world
      .broker()
      .ownGateway('User:ada')
      .read({ topic: dlq, partition, from: 0 as Offset }),
  )
  return ok(read).records
}

test("a dead letter has Kafka's error headers, and includes the original record only if so configured", async () => {
  await using world = await start({ nodes: 3, partitions: 4 })
  await world.add([{ key: 'k', value: 'a', headers: [['own', 'x']] }, 'b'], 3)
  await world.acknowledge(await world.take({ recordsMax: 1 }), 'reject')
  await letters(world, 1)
  await world.configure({ 'errors.deadletterqueue.copy.record.enable': false })
  for (let i = 0; i < 2; i++) await world.acknowledge(await world.take(), 'release')
  const facts = (offset: number, count: number, message: string) =>
    [
      'topic=jobs',
      'partition=3',
      `offset=${offset}`,
      'group=workers',
      `delivery.count=${count}`,
      `message=${message}`,
    ].map(text => `__dlq.errors.${text}`)
  const { queues } = await world.until(world.broker().queueStorage.summaries(groupId))
  const origin = `tidelog-origin=${world.partition(3).topicId}:0:${queues.find(({ partition }) => partition === 3)?.ownerEpoch}`
  assert.deepEqual(
    (await letters(world, 1)).map(({ key, value, headers }) => [
      `${key} ${value}`,
      ...headers.map(header => `${header.key}=${header.value}`),
    ]),
    [
      ['k a', 'own=x', ...facts(0, 1, 'Offset rejected by client.'), origin],
      ['null null', ...facts(1, 2, 'Offset delivery count exceeded the threshold.'), origin],
    ],
  )
  assert.partialDeepStrictEqual(await world.counts(3), { startOffset: 2, dead: 2, deadLettersWaiting: 0 })
})

test('a dead letter that cannot be written is kept until it can be, and each cause is reported once', async () => {
  await using world = await QueueWorld.start({ group })
  await world.add(['a', 'b'])
  await world.acknowledge(await world.take({ recordsMax: 1 }), 'reject')
  const waitsBecause = async (problem: RegExp) => {
    await world.clock.run(3000)
    const { deadLettersWaiting, deadLetterProblem } = await world.counts()
    assert.equal(deadLettersWaiting, 1)
    assert.match(deadLetterProblem ?? '', problem)
    assert.deepEqual(world.reports.splice(0), [
      `dead letters of group workers for jobs-0 wait: ${deadLetterProblem} ${lettersRemedy}.`,
    ])
  }
  await waitsBecause(/no topic dlq.jobs/)
  await world.createTopic('dlq.closed')
  await world.createTopic('plain', 1, allowsLetters)
  const targets = { 'dlq.closed': /lacks errors/, plain: /does not start with dlq\./, [topic]: /records come from/ }
  for (const [name, problem] of Object.entries(targets)) {
    await world.configure({ 'errors.deadletterqueue.topic.name': name })
    await waitsBecause(problem)
  }
  await world.createTopic(dlq, 1, allowsLetters)
  world.partition(0, dlq).appendRefusal = { error: 'KAFKA_STORAGE_ERROR', message: 'The disk is full.' }
  await world.configure(group)
  await waitsBecause(/The disk is full/)
  await world.restart()
  world.partition(0, dlq).appendRefusal = null
  assert.deepEqual(valuesOf(await world.take()), ['b'])
  assert.deepEqual(valuesOf(await letters(world)), ['a'])
  assert.partialDeepStrictEqual(await world.counts(), { dead: 1, deadLettersWaiting: 0, deadLetterProblem: null })
})

test("a dead letter that would exceed max.message.bytes is written without the record's value", async () => {
  await using world = await start({}, { 'max.message.bytes': '1000' })
  await world.add([...numbered(20), 'x'.repeat(900)])
  await world.acknowledge(await world.take(), 'reject')
  assert.deepEqual(valuesOf(await letters(world)), [...numbered(20), 'null'])
})

test('the broker creates the dead letter topic if it is configured to', async () => {
  await using world = await QueueWorld.start({
    group,
    set: { 'errors.deadletterqueue.auto.create.topics.enable': 'true' },
  })
  await world.add(['a'])
  await world.acknowledge(await world.take(), 'reject')
  assert.deepEqual(valuesOf(await letters(world)), ['a'])
})

test("retrying dead letters redelivers only the group's own dead jobs, each of them once", async () => {
  const denied = new Set<string>()
  await using world = await start({ nodes: 3, partitions: 2, access: { check: (_, __, name) => !denied.has(name) } })
  await world.configure(group, 'others')
  await world.add(['deleted', 'a'], 0)
  await world.add(['b'], 1)
  for (let i = 0; i < 2; i++) await world.acknowledge(await world.take(), 'reject')
  const others = (await world.take({ groupId: 'others' })).map(({ receipt }) => ({ receipt, type: 'reject' as const }))
  await world.until(world.queues().acknowledge('others', topic, others))
  await letters(world)
  await world.partition().deleteRecords(1 as Offset)
  const retry = (node = 3) => world.until(world.queues(node).retry(groupId))

  denied.add(topic)
  assert.equal((await retry()).error, 'TOPIC_AUTHORIZATION_FAILED')
  denied.clear()
  assert.deepEqual(await retry(), { error: 'NONE', retried: 3, skipped: 0 })
  const again = [...(await world.take()), ...(await world.take())].sort((a, b) => a.partition - b.partition)
  assert.deepEqual(
    again.map(({ value, deliveryCount }) => `${value} ${deliveryCount}`),
    ['deleted 1', 'a 1', 'b 1'],
  )
  await world.acknowledge(again.slice(0, 2))
  await world.restart(1)
  assert.deepEqual(await retry(2), { error: 'NONE', retried: 0, skipped: 0 })
  await world.acknowledge([again[2]!], 'reject')
  await letters(world, 1)
  assert.deepEqual(await retry(), { error: 'NONE', retried: 1, skipped: 0 })
  assert.equal((await world.until(world.queues().retry('plain'))).error, 'INVALID_CONFIG')
})

/** A world with two dead jobs, and what a retry does that loses its node after it has locked the first letter. */
async function withDeadJobs() {
  const world = await start()
  await world.add(['a', 'b'])
  await world.acknowledge(await world.take(), 'reject')
  await letters(world)
  const ofLetters = { groupId: retryGroupPrefix + groupId, topicId: world.partition(0, dlq).topicId, partitions: [0] }
  const lockFirst = async () => {
    const takes = [{ recordsMax: 1, bytesMax: 1000 }]
    const locked = await world.until(world.broker().queues.receipts.lock({ ...ofLetters, takes }))
    assert.deepEqual(valuesOf(locked.takes.flat()), ['a'])
    return locked.takes.flat()
  }
  return { world, ofLetters, lockFirst, retry: () => world.until(world.queues().retry(groupId)) }
}

test('retrying dead letters times out while an earlier, failed retry still has some of them locked', async () => {
  const { world, lockFirst, retry } = await withDeadJobs()
  await using _ = world
  await lockFirst()
  const refused = await retry()
  assert.equal(refused.error, 'REQUEST_TIMED_OUT')
  assert.match('message' in refused ? refused.message : '', /locked by another retry.* 1 records were retried/)
  await world.clock.run(30_000)
  assert.deepEqual(await retry(), { error: 'NONE', retried: 1, skipped: 0 })
  assert.deepEqual(valuesOf(await world.take()), ['a', 'b'])
})

for (const restarts of [false, true])
  test(`retrying dead letters twice repeats no accepted job${restarts ? ', also after restarts' : ''}`, async t => {
    const { world, retry } = await withDeadJobs()
    await using _ = world
    const lost = async () => ({ errorCode: 7, message: 'lost', errorCodes: [], lockMs: 0 })
    t.mock.method(world.broker().queues.receipts, 'acknowledge', lost, { times: 1 })
    assert.equal((await retry()).error, 'REQUEST_TIMED_OUT')
    if (restarts) await world.restart()
    const [accepted, diesAgain] = await world.take()
    await world.acknowledge([accepted!])
    await world.acknowledge([diesAgain!], 'reject')
    await letters(world)
    if (restarts) await world.restart()
    await world.clock.run(300_000)
    assert.deepEqual(await retry(), { error: 'NONE', retried: 1, skipped: 2 })
    assert.deepEqual(valuesOf(await world.take()), ['b'])
  })

test('retrying dead letters also picks up those that a concurrent retry releases', async () => {
  const { world, ofLetters, lockFirst, retry } = await withDeadJobs()
  await using _ = world
  const receipts = (await lockFirst()).map(letter => withAction(letter, 'giveBack'))
  world.clock.setTimer(
    500,
    () => void world.broker().queues.receipts.acknowledge({ ...ofLetters, receipts, mayWait: false }),
  )
  assert.deepEqual(await retry(), { error: 'NONE', retried: 2, skipped: 0 })
})

test('a dead letter can still be retried after six retries have failed', async () => {
  const { world, lockFirst, retry } = await withDeadJobs()
  await using _ = world
  for (let failed = 0; failed < 6; failed++) {
    await lockFirst()
    await world.clock.run(31_000)
  }
  assert.deepEqual(await retry(), { error: 'NONE', retried: 2, skipped: 0 })
})

test('retrying dead letters skips the jobs that an offset reset has already redelivered', async () => {
  await using world = await start()
  const retry = () => world.until(world.queues().retry(groupId))
  const finishAll = async (type: 'accept' | 'reject') => {
    const taken = await world.take()
    await world.acknowledge(taken, type)
    await letters(world)
    return valuesOf(taken)
  }
  await world.add(['stays dead', 'accepted', 'dies again'])
  await finishAll('reject')
  await world.reset(1)
  await world.acknowledge(await world.take({ recordsMax: 1 }))
  assert.deepEqual(await finishAll('reject'), ['dies again'])
  // A later reset that delivers nothing neither hides the first one, nor takes the dead jobs away.
  await world.reset(3)
  await world.restart()
  assert.deepEqual(await retry(), { error: 'NONE', retried: 2, skipped: 2 })
  assert.deepEqual(await finishAll('accept'), ['stays dead', 'dies again'])
})

test('retrying dead letters skips the jobs that the group has accepted since it was recreated', async () => {
  await using world = await start()
  await world.add(['a'])
  await world.acknowledge(await world.take(), 'reject')
  await letters(world)
  await world.until(world.broker().queueStorage.deleteGroup(groupId))
  await world.configure(group)
  await world.acknowledge(await world.take())
  assert.deepEqual(await world.until(world.queues().retry(groupId)), { error: 'NONE', retried: 0, skipped: 1 })
})
