import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../../base/ids.ts'
import {
  groupId,
  numbered,
  ok,
  QueueWorld,
  topic,
  valuesOf,
  watched,
} from '../../../broker/queues/testing/queue-world.ts'
import { startNode } from '../../../broker/testing/engine-broker.ts'
import type { Partition } from '../../../engine/partition/partition.ts'
import { ManualClock } from '../../../io/testing/clock.ts'
import { MemoryDisk } from '../../../io/testing/disk.ts'
import { type Acknowledgement, type JobPosition, parsePageCursor, type TakenRecord } from '../model/api.ts'
import { queuesOf } from '../service.ts'

const letters = 'dlq.jobs'

const gatewayOf = (world: QueueWorld, node = 1) => world.broker(node).gateway('User:ada')

async function setUp(world: QueueWorld, settings: object = {}): Promise<void> {
  ok(await world.until(queuesOf(gatewayOf(world)).setup(groupId, { topic, ...settings })))
}

async function info(world: QueueWorld, node = 1) {
  return ok(await world.until(queuesOf(gatewayOf(world, node)).info(groupId, { topic })))
}

async function send(world: QueueWorld, record: TakenRecord | undefined, rest: Omit<Acknowledgement, 'receipt'>) {
  const sending = world.queues().acknowledge(groupId, topic, [{ receipt: record?.receipt ?? '', ...rest }])
  return ok(await world.until(sending)).results[0]?.error
}

async function dead(world: QueueWorld) {
  await world.clock.run(100)
  const gateway = gatewayOf(world)
  const page = { limit: 100, resumeAt: null }
  return ok(await world.until(queuesOf(gateway).deadJobs(groupId, page))).jobs
}

test('a queue is listed and its jobs are counted as soon as it is set up, before any worker has used it', async () => {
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

test("a failed job's error is shown in the list of dead jobs, even after a leader change", async () => {
  await using world = await QueueWorld.start({ nodes: 2 })
  await setUp(world, { attempts: 2, backoffMs: 0, lockMs: 1000, deadLetters: letters })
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
  const lockRanOut = "The job's last lock ran out, because its worker has died, blocked or lost its connection."
  const lost = `${lockRanOut} An earlier attempt failed with: <b>down</b>\n [2J at send`
  assert.deepEqual(
    (await dead(world)).map(({ error }) => error),
    [cut, null, lost],
  )
  await world.restart(1)
  const { lastError } = await info(world, 2)
  assert.deepEqual([lastError?.offset, lastError?.text], [0, lost])
  await world.reset(3)
  assert.equal((await info(world)).lastError, null)
})

const at = (offset: number, partition = 0) => ({ topic, partition, offset })

async function cancel(world: QueueWorld, offset: number, partition = 0) {
  return ok(await world.until(world.queues().cancel(groupId, at(offset, partition)))).outcome
}

test('cancelling a job in an unknown queue is refused, and does not create the queue', async () => {
  await using world = await QueueWorld.start({ nodes: 2 })
  await setUp(world)
  await world.createTopic('other')
  await world.add(['a'])
  const gateway = gatewayOf(world, 2)
  const refusals = await world.until(
    Promise.all([
      queuesOf(gateway).cancel('wrokers', at(0)),
      queuesOf(gateway).cancel(groupId, { ...at(0), topic: 'other' }),
    ]),
  )
  const [wrongGroup = '', wrongTopic = ''] = refusals.map(refusal => ('message' in refusal ? refusal.message : ''))
  assert.match(wrongGroup, /has the queue workers\. No worker of the group wrokers has used it/)
  assert.match(wrongTopic, /has no queue/)
  assert.equal((await world.until(queuesOf(gateway).describe('wrokers'))).error, 'GROUP_ID_NOT_FOUND')
})

test('a paused queue delivers no jobs, and a waiting worker gets one as soon as the queue is resumed', async () => {
  await using world = await QueueWorld.start({ nodes: 2 })
  world.cluster.lead(topic, 0, 2)
  await world.add(['running', 'waiting'])
  const running = await world.take({ recordsMax: 1 })
  ok(await world.until(queuesOf(gatewayOf(world)).pause(groupId)))
  assert.deepEqual(await world.take({ waitMs: 3000 }), [])
  assert.deepEqual(await world.acknowledge(running), ['NONE'])
  await world.restart(2)
  const { isPaused, ready } = await info(world)
  assert.deepEqual({ isPaused, ready }, { isPaused: true, ready: 1 })
  const taking = world.queues().take({ groupId, topic, waitMs: 30_000 })
  await world.clock.run(10)
  ok(await world.until(queuesOf(gatewayOf(world)).resume(groupId)))
  assert.deepEqual(valuesOf(ok(await world.until(taking, 100)).records), ['waiting'])
})

test("a queue's rate limit applies to all of its partitions together, and starves none of them", async () => {
  await using world = await QueueWorld.start({ nodes: 3, partitions: 3 })
  await setUp(world, { rateMax: 10, ratePerMs: 500 })
  for (const index of [0, 1, 2]) {
    world.cluster.lead(topic, index, index + 1)
    await world.add(numbered(200), index)
  }
  const seen: { atMs: number; partition: number }[] = []
  const stop = new AbortController()
  const workers = [1, 2, 3].map(async node => {
    while (!stop.signal.aborted) {
      const request = { groupId, topic, recordsMax: node === 1 ? 50 : 3, waitMs: 5000, signal: stop.signal }
      for (const { partition } of ok(await world.queues(node).take(request)).records)
        seen.push({ atMs: world.clock.monotonicMs(), partition })
    }
  })
  await world.clock.run(5000)
  stop.abort()
  await world.until(Promise.all(workers))
  for (const [i, { atMs }] of seen.slice(10).entries())
    assert.ok(atMs - seen[i]!.atMs >= 500, `delivery ${i + 10} is early`)
  assert.ok(seen.length >= 90, `${seen.length} deliveries`)
  for (const index of [0, 1, 2]) assert.ok(seen.filter(({ partition }) => partition === index).length >= 10)
  await setUp(world, { rateMax: 0 })
  await world.clock.run(1000)
  assert.equal((await world.take()).length, 100)
})

test('a waiting job can be cancelled even deep in the backlog, but a running job cannot', async () => {
  await using world = await QueueWorld.start({ nodes: 2 })
  world.cluster.lead(topic, 0, 2)
  await setUp(world)
  for (let i = 0; i < 5; i++) await world.add(numbered(1000, i * 1000))
  const [first, second] = await world.take({ recordsMax: 2 })
  await send(world, second, { type: 'release', delayMs: 500 })
  const outcomes = []
  for (const offset of [0, 1, 1, 2, 4999, 5000]) outcomes.push(await cancel(world, offset))
  assert.deepEqual(outcomes, ['locked', 'cancelled', 'finished', 'cancelled', 'cancelled', 'unknown'])
  assert.equal(await cancel(world, 0, 7), 'unknown')
  assert.equal(await send(world, first, { type: 'accept' }), 'NONE')
  await world.restart(2)
  await world.clock.run(1000)
  assert.deepEqual(valuesOf(await world.take({ recordsMax: 1 })), ['job 3'])
  assert.equal((await info(world)).ready, 4995)
})

test('retrying a single dead job redelivers it once, and removes it from the list of dead jobs', async () => {
  await using world = await QueueWorld.start({ nodes: 2 })
  await setUp(world, { deadLetters: letters })
  world.cluster.lead(letters, 0, 2)
  await world.add(numbered(4))
  await world.acknowledge(await world.take(), 'reject')
  const listed = await dead(world)
  const retry = async (offset: number, letter?: JobPosition) =>
    ok(await queuesOf(gatewayOf(world)).retry(groupId, { job: at(offset), letter: letter })).retried
  const twice = await world.until(Promise.all([retry(1, listed[1]?.letter), retry(1, listed[1]?.letter)]))
  assert.deepEqual(twice.sort(), [0, 1])
  assert.equal(await world.until(retry(3)), 1)
  assert.equal(await world.until(retry(0, listed[2]?.letter)), 0)
  const again = await world.take()
  assert.deepEqual(valuesOf(again), ['job 1', 'job 3'])
  await world.acknowledge(again)
  assert.deepEqual(await world.until(Promise.all([retry(1, listed[1]?.letter), retry(3), retry(99)])), [0, 0, 0])
  assert.deepEqual(
    (await dead(world)).map(({ offset }) => offset),
    [0, 2],
  )
  assert.equal(ok(await world.until(world.queues().retry(groupId))).retried, 2)
  assert.deepEqual(valuesOf(await world.take()), ['job 0', 'job 2'])
})

test('locked and delayed jobs are listed in pages, with their deadlines and last errors', async () => {
  await using world = await QueueWorld.start({ nodes: 2, partitions: 2 })
  await setUp(world, { lockMs: 60_000 })
  await world.add(numbered(3), 0)
  await world.add(numbered(3, 3), 1)
  const taken = [...(await world.take()), ...(await world.take())]
  const nowMs = world.clock.nowMs()
  await send(
    world,
    taken.find(({ value }) => String(value) === 'job 4'),
    { type: 'release', delayMs: 9000, error: 'busy' },
  )
  const list = async (state: 'locked' | 'delayed', after: string | null) =>
    ok(
      await world.until(
        world.queues().list(groupId, topic, { state, limit: 2, resumeAt: parsePageCursor(after ?? '') }),
      ),
    )
  const pages = [await list('locked', null)]
  while (pages.at(-1)?.next) pages.push(await list('locked', pages.at(-1)!.next))
  assert.deepEqual(
    pages.map(({ jobs }) => jobs.map(({ value }) => value?.text)),
    [['job 0', 'job 1'], ['job 2', 'job 3'], ['job 5']],
  )
  assert.ok(Math.abs(pages[0]!.jobs[0]!.untilMs - nowMs - 60_000) < 100)
  const { jobs, lastError } = await list('delayed', null)
  assert.deepEqual(
    jobs.map(job => [job.partition, job.offset, job.deliveries, job.untilMs - nowMs, job.error]),
    [[1, 1, 1, 9000, 'busy']],
  )
  assert.equal(lastError?.text, 'busy')
})

test('a dead job whose original record has been deleted is retried from the copy in its dead letter', async () => {
  await using world = await QueueWorld.start({ nodes: 2 })
  await setUp(world, { deadLetters: letters, order: 'key' })
  world.cluster.lead(letters, 0, 2)
  const keyed = (value: string) => ({ key: 'k', value, headers: [['trace', 'abc'] as const] })
  await world.add([keyed('old'), 'second'])
  await world.acknowledge(await world.take(), 'reject')
  await world.clock.run(100)
  await world.partition().deleteRecords(2 as Offset)
  const retryAll = async () => ok(await world.until(world.queues().retry(groupId)))
  assert.deepEqual(await retryAll(), { error: 'NONE', retried: 2, skipped: 0 })
  await world.add([keyed('new')])
  await world.restart(1)
  const [old, second, ...blocked] = await world.take()
  assert.deepEqual(
    [old?.offset, `${old?.key} ${old?.value}`, old?.headers.map(({ key }) => key), String(second?.value), blocked],
    [0, 'k old', ['trace'], 'second', []],
  )
  assert.deepEqual(valuesOf(await world.take({ groupId: 'other' })), ['new'])
  await send(world, old, { type: 'accept' })
  await send(world, second, { type: 'reject' })
  assert.deepEqual(valuesOf(await world.take({ waitMs: 100 })), ['new'])
  assert.deepEqual(
    (await dead(world)).map(({ value }) => value?.text),
    ['second'],
  )
  assert.equal((await retryAll()).retried, 1)
  await world.partition(0, letters).deleteRecords(3 as Offset)
  assert.deepEqual(await world.take(), [])
  const { expired, ready } = await info(world)
  assert.deepEqual({ expired, ready }, { expired: 1, ready: 0 })
})

test('a retried dead job still runs if its original record is deleted right after the retry', async () => {
  await using world = await QueueWorld.start()
  await setUp(world, { deadLetters: letters, keepUnfinished: true })
  await world.add(['old'])
  await world.acknowledge(await world.take(), 'reject')
  await world.clock.run(100)
  ok(await world.until(world.queues().retry(groupId)))
  await world.partition().deleteRecords(1 as Offset)
  await world.clock.run(1100)
  await world.restart()
  assert.deepEqual(valuesOf(await world.take()), ['old'])
})

test("a job cannot be delayed beyond the topic's retention, unless `keepUnfinished` is set", async () => {
  await using world = await QueueWorld.start()
  const dayMs = 86_400_000
  await setUp(world, { retentionMs: 7 * dayMs })
  await world.add([{ value: 'aged', timestampMs: world.clock.nowMs() - 5 * dayMs }])
  const add = async (delayMs: number) =>
    (await world.until(gatewayOf(world).addRecords(topic, [{ value: Buffer.from('x'), delayMs }]))).refusal?.error
  const [job] = await world.take()
  assert.equal(await send(world, job, { type: 'release', delayMs: 3 * dayMs }), 'POLICY_VIOLATION')
  assert.equal(await add(14 * dayMs), 'INVALID_RECORD')
  await setUp(world, { keepUnfinished: true })
  assert.deepEqual([await add(366 * dayMs), await add(367 * dayMs)], [undefined, 'INVALID_RECORD'])
  assert.equal(await send(world, job, { type: 'release', delayMs: 367 * dayMs }), 'POLICY_VIOLATION')
  assert.equal(await send(world, job, { type: 'release', delayMs: 300 * dayMs }), 'NONE')
})

test('the health report shows JOBS_EXPIRING when jobs are deleted before any worker has run them', async () => {
  await using world = await QueueWorld.start({ nodes: 2 })
  await setUp(world)
  await world.add(numbered(3))
  await world.restart()
  const notes = () => world.until(world.broker(2).ownOverview().queueNotes())
  assert.deepEqual(await notes(), [])
  await world.partition().deleteRecords(2 as Offset)
  await world.clock.run(11_000)
  const [note] = await notes()
  assert.equal(note?.code, 'JOBS_EXPIRING')
  assert.match(note.message, /group workers on jobs/)
  await world.until(world.broker().queueStorage.deleteGroup(groupId))
  assert.deepEqual(await notes(), [])
})

test('`keepUnfinished` protects unfinished jobs from time-based retention, but not from size-based', async () => {
  const clock = new ManualClock()
  const run = async <T>(work: Promise<T>) => {
    for (const state = watched(work); !state.isOver; ) await clock.run(5)
    return work
  }
  const node = await run(startNode(new MemoryDisk(), { clock, set: { 'offsets.topic.num.partitions': '1' } }))
  await using _ = { [Symbol.asyncDispose]: () => run(Promise.resolve(node[Symbol.asyncDispose]())) }
  const gateway = node.broker.gateway('User:ada')
  ok(await run(queuesOf(gateway).setup(groupId, { topic, partitions: 1, retentionMs: 1000, keepUnfinished: true })))
  const partition = node.engine.topicByName(topic)!.partitions[0] as Partition
  for (const value of numbered(4)) {
    await run(gateway.addRecords(topic, [{ value: Buffer.from(value) }]))
    await run(partition.seal())
  }
  const { records } = ok(await run(queuesOf(gateway).take({ groupId, topic, recordsMax: 3 })))
  const types = ['accept', 'release', 'accept'] as const
  const acknowledgements = records.map(({ receipt }, i) => ({ receipt, type: types[i]! }))
  ok(await run(queuesOf(gateway).acknowledge(groupId, topic, acknowledgements)))
  const afterRetention = async () => {
    await clock.run(61_000)
    const { holdsLog, expired } = ok(await run(queuesOf(gateway).info(groupId, { topic })))
    return [partition.logStartOffset, holdsLog, expired]
  }
  assert.deepEqual(await afterRetention(), [1, true, 0])
  const { id, version, configs } = node.engine.topicByName(topic)!
  await run(node.engine.configureTopic(id, version, new Map(configs).set('retention.bytes', '1')))
  assert.deepEqual(await afterRetention(), [3, true, 1])
  ok(await run(queuesOf(gateway).setup(groupId, { topic, keepUnfinished: false })))
  assert.deepEqual(await afterRetention(), [4, false, 2])
})
