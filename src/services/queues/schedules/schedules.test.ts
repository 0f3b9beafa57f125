import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { describe, it } from 'node:test'
import type { TopicId } from '../../../base/ids.ts'
import { ropeOf, sliceRope } from '../../../base/rope.ts'
import { allowAll } from '../../../broker/access/api-permissions.ts'
import { groupId, ok, QueueWorld, topic } from '../../../broker/queues/testing/queue-world.ts'
import { schedulesTopicName } from '../../../cluster/commands.ts'
import { virtualEpochMs } from '../../../io/testing/clock.ts'
import { buildBatch } from '../../../wire/build-batch.ts'
import { batchHeaderBytes, readBatchHeader } from '../../../wire/record-batch.ts'
import { readRecords } from '../../../wire/records.ts'
import { type ScheduledJob, type Timing, tickHeader } from './api.ts'
import { decodeScheduleRecord, encodeScheduleRecord } from './records.ts'
import { schedulesMax } from './stored-schedules.ts'
import { parseTiming, tickAfter } from './timing.ts'

const minuteMs = 60_000
const hourMs = 3_600_000
const dayMs = 86_400_000
const job = { value: Buffer.from('report') }
const eachSecond = { everyMs: 1000 }
const refusal = { error: 'NOT_ENOUGH_REPLICAS', message: 'a replica is down' } as const

const at = (world: QueueWorld, node = 1) => world.broker(node).gateway('User:ada').schedules
const set = (world: QueueWorld, timing: Timing, what: ScheduledJob = job, name = 'report', node = 1) =>
  world.until(at(world, node).set(topic, name, timing, what))
const list = async (world: QueueWorld, node = 1) => ok(await world.until(at(world, node).list())).schedules
const stateLog = (world: QueueWorld) => world.partition(0, schedulesTopicName)

function jobsIn(world: QueueWorld, index = 0) {
  const { batches } = world.partition(index)
  return batches.flatMap(({ header, bytes }) => readRecords(header, sliceRope(bytes, batchHeaderBytes, bytes.length)))
}

/** The ticks of the jobs, in ms since the test's clock began. */
const ticksIn = (world: QueueWorld, index = 0) =>
  jobsIn(world, index).flatMap(({ headers }) =>
    headers.filter(({ key }) => key === tickHeader).map(({ value }) => Number(value) - virtualEpochMs),
  )

const runTo = (world: QueueWorld, ms: number) => world.clock.run(virtualEpochMs + ms - world.clock.nowMs())

async function jumpTo(world: QueueWorld, ms: number): Promise<void> {
  world.clock.jumpWall(virtualEpochMs + ms - world.clock.nowMs())
  await world.clock.run(1500)
}

/** Sets a schedule, and lets its first job be appended without the note that says so. */
async function loseNote(world: QueueWorld, timing: Timing, tickMs: number): Promise<void> {
  ok(await set(world, timing))
  world.partition().hold()
  await jumpTo(world, tickMs)
  stateLog(world).appendRefusal = refusal
  world.partition().release()
  await world.clock.run(10)
  assert.deepEqual(ticksIn(world), [tickMs])
}

describe('a job schedule', () => {
  it('loads the cron library only if it has a cron expression', async () => {
    const require = createRequire(import.meta.url)
    const isLoaded = () => require.resolve('croner') in require.cache
    await using world = await QueueWorld.start()
    ok(await set(world, eachSecond))
    await runTo(world, 1500)
    assert.equal(isLoaded(), false)
    assert.equal(ok(await set(world, { cron: '0 9 * * *' })).nextMs, virtualEpochMs + 9 * hourMs)
    assert.equal(isLoaded(), true)
  })

  it('adds one job each time it fires, however many clients have set it, until it is removed', async () => {
    await using world = await QueueWorld.start({ nodes: 3 })
    const full = { key: Buffer.from('k'), value: Buffer.from('v'), headers: [['a', Buffer.from('b')]] } as const
    const setEverywhere = () =>
      world.until(Promise.all([1, 2, 3].map(node => at(world, node).set(topic, 'report', eachSecond, full))))
    for (const done of await setEverywhere()) ok(done)
    await runTo(world, 2500)
    const writes = stateLog(world).batches.length
    for (const done of await setEverywhere()) assert.equal(ok(done).nextMs, virtualEpochMs + 3000)
    assert.equal(stateLog(world).batches.length, writes)
    world.cluster.lead(schedulesTopicName, 0, 2)
    world.cluster.lead(topic, 0, 3)
    await runTo(world, 3500)
    const last = { tickMs: virtualEpochMs + 3000, partition: 0, offset: 2 }
    const timing = { cron: null, timeZone: null, everyMs: 1000 }
    assert.deepEqual(await list(world), [
      { topic, name: 'report', ...timing, nextMs: virtualEpochMs + 4000, last, problem: null },
    ])
    assert.equal(ok(await world.until(at(world).remove(topic, 'report'))).removed, true)
    assert.equal(ok(await world.until(at(world).remove(topic, 'report'))).removed, false)
    await world.restart(2)
    await runTo(world, 6000)
    assert.deepEqual(ticksIn(world), [1000, 2000, 3000])
    const { key, value, headers } = (await world.take())[0]!
    assert.deepEqual([key, value, ...headers.flatMap(header => [header.key, header.value])].map(String), [
      ...['k', 'v', 'a', 'b'],
      ...['tidelog-schedule', 'report', 'tidelog-tick', String(virtualEpochMs + 1000)],
    ])
  })

  it('stays removed if the old coordinator trims the schedules topic while the new one is loading it', async t => {
    await using world = await QueueWorld.start({ nodes: 2 })
    ok(await set(world, { everyMs: dayMs }))
    ok(await world.until(at(world).remove(topic, 'report')))
    const log = stateLog(world)
    const afterRemoval = log.highWatermark
    ok(await set(world, { everyMs: dayMs }, job, 'kept'))
    const read = log.read.bind(log)
    t.mock.method(log, 'read').mock.mockImplementationOnce(async request => {
      const firstBatch = await read({ ...request, bytesMax: 1 })
      await log.deleteRecords(afterRemoval)
      return firstBatch
    })
    world.cluster.lead(schedulesTopicName, 0, log.leader === 1 ? 2 : 1)
    await world.clock.run(2000)
    assert.equal(log.logStartOffset, afterRemoval)
    assert.deepEqual(
      (await list(world)).map(({ name }) => name),
      ['kept'],
    )
  })

  it('still adds a job that was already due when the schedule was changed', async () => {
    await using world = await QueueWorld.start()
    ok(await set(world, { everyMs: minuteMs }))
    world.partition().isReady = false
    await jumpTo(world, minuteMs)
    ok(await set(world, { everyMs: hourMs }, { value: Buffer.from('new') }))
    world.partition().isReady = true
    await world.clock.run(2000)
    await jumpTo(world, hourMs)
    assert.deepEqual(ticksIn(world), [minuteMs, hourMs])
    assert.deepEqual(new Set(jobsIn(world).map(({ value }) => String(value))), new Set(['new']))
  })

  it('adds only one job for all the times that it missed during an outage', async () => {
    await using world = await QueueWorld.start()
    ok(await set(world, { everyMs: minuteMs }))
    await world.restart()
    await jumpTo(world, 10 * minuteMs)
    world.partition().appendRefusal = refusal
    await jumpTo(world, 11 * minuteMs)
    await world.restart()
    await jumpTo(world, 20 * minuteMs)
    world.partition().appendRefusal = null
    await world.clock.run(2000)
    await jumpTo(world, 21 * minuteMs)
    assert.deepEqual(ticksIn(world), [minuteMs, 11 * minuteMs, 21 * minuteMs])
  })

  it('does not add a job twice if the broker crashed before recording that the job was added', async () => {
    await using world = await QueueWorld.start({ topicConfigs: { 'retention.ms': '-1' } })
    await world.add(['before'])
    await loseNote(world, { cron: '0 1 1 1 *' }, hourMs)
    await world.add(['after'])
    await world.restart()
    await jumpTo(world, 300 * dayMs)
    stateLog(world).appendRefusal = null
    await world.clock.run(2000)
    assert.deepEqual(ticksIn(world), [hourMs])
    const { nextMs, last } = (await list(world))[0]!
    assert.deepEqual([nextMs, last?.offset], [virtualEpochMs + 365 * dayMs + hourMs, 1])
  })

  it('does not add a job again that was appended but is not yet committed', async () => {
    await using world = await QueueWorld.start()
    await loseNote(world, { everyMs: minuteMs }, minuteMs)
    Object.assign(world.partition(), { highWatermark: 0 })
    await world.restart()
    stateLog(world).appendRefusal = null
    await world.clock.run(1000)
    Object.assign(world.partition(), { highWatermark: 1 })
    await world.clock.run(1000)
    assert.deepEqual(ticksIn(world), [minuteMs])
    assert.equal((await list(world))[0]?.last?.offset, 0)
  })

  it('adds only one job if its coordinator changes while that job is being appended', async () => {
    await using world = await QueueWorld.start({ nodes: 3 })
    ok(await set(world, { everyMs: minuteMs }))
    world.cluster.lead(topic, 0, 3)
    world.partition().hold()
    await jumpTo(world, minuteMs)
    world.cluster.lead(schedulesTopicName, 0, 2)
    await world.clock.run(1000)
    world.partition().release()
    await world.clock.run(1000)
    assert.deepEqual(ticksIn(world), [minuteMs])
    assert.equal((await list(world))[0]?.nextMs, virtualEpochMs + 2 * minuteMs)
  })

  it('does not fire twice when the clock steps back, and resumes when a wrong clock is corrected', async () => {
    await using world = await QueueWorld.start()
    ok(await set(world, { everyMs: hourMs }))
    for (const ms of [hourMs, hourMs - minuteMs, hourMs, -400 * dayMs, hourMs + minuteMs]) await jumpTo(world, ms)
    assert.deepEqual(ticksIn(world), [hourMs])
    for (const ms of [400 * dayMs, 2 * hourMs + minuteMs]) await jumpTo(world, ms)
    assert.equal((await list(world))[0]?.nextMs, virtualEpochMs + 3 * hourMs)
    await jumpTo(world, 3 * hourMs)
    assert.deepEqual(ticksIn(world), [hourMs, 2 * hourMs, 3 * hourMs])
  })

  it("does not fire while the nodes' clocks disagree", async () => {
    await using world = await QueueWorld.start()
    ok(await set(world, { everyMs: hourMs }))
    Object.assign(world.clock, { trust: () => 'none' })
    await jumpTo(world, hourMs)
    assert.deepEqual(ticksIn(world), [])
    assert.match((await list(world))[0]?.problem ?? '', /clocks disagree/)
    Object.assign(world.clock, { trust: () => 'full' })
    await world.clock.run(1500)
    assert.deepEqual(ticksIn(world), [hourMs])
  })

  it('that cannot add its job reports the problem in the schedule list, the health check and the broker log', async () => {
    await using world = await QueueWorld.start()
    const notes = () => world.cluster.shared.health.ownNotes().map(({ code }) => code)
    ok(await set(world, eachSecond))
    world.partition().appendRefusal = refusal
    await runTo(world, 30_000)
    const { nextMs, problem } = (await list(world))[0]!
    assert.equal(nextMs, virtualEpochMs + 1000)
    assert.match(problem ?? '', /NOT_ENOUGH_REPLICAS: a replica is down/)
    assert.deepEqual(notes(), ['SCHEDULES_STUCK'])
    assert.deepEqual(world.reports, [
      `the schedule report of jobs cannot add its job, and the broker keeps trying: ${problem}`,
    ])
    world.partition().appendRefusal = null
    await runTo(world, 36_500)
    assert.deepEqual([notes(), (await list(world))[0]?.problem], [[], null])
  })

  it('is removed with its topic, and does not apply to a new topic of the same name', async () => {
    await using world = await QueueWorld.start()
    ok(await set(world, eachSecond))
    await world.until(world.cluster.node(1).deleteTopic(world.partition().topicId))
    await world.createTopic(topic)
    assert.deepEqual(await list(world), [])
    await runTo(world, 3000)
    assert.deepEqual(ticksIn(world), [])
    const { header, bytes } = stateLog(world).batches.at(-1)!
    const values = readRecords(header, sliceRope(bytes, batchHeaderBytes, bytes.length)).map(({ value }) => value)
    assert.deepEqual(values, [null, null])
  })

  it('is stored again when it is set after an update that may or may not have been applied', async () => {
    await using world = await QueueWorld.start()
    ok(await set(world, { everyMs: hourMs }))
    const log = stateLog(world)
    const append = log.append.bind(log)
    log.append = (...batch) => append(...batch).then(() => refusal)
    assert.equal((await set(world, { everyMs: dayMs })).error, refusal.error)
    log.append = append
    ok(await set(world, { everyMs: hourMs }))
    await world.restart()
    assert.equal((await list(world))[0]?.everyMs, hourMs)
  })

  it('needs the Write ACL on its topic to be changed, and the Describe ACL to be listed', async () => {
    const allowed = new Set(['write', 'describe'])
    const check = (_: string, rule: { operation: string }) => allowed.has(rule.operation.toLowerCase())
    await using world = await QueueWorld.start({ access: { ...allowAll, check } })
    ok(await set(world, { everyMs: hourMs }))
    allowed.delete('write')
    assert.equal((await set(world, eachSecond)).error, 'TOPIC_AUTHORIZATION_FAILED')
    assert.equal((await world.until(at(world).remove(topic, 'report'))).error, 'TOPIC_AUTHORIZATION_FAILED')
    assert.equal((await list(world))[0]?.everyMs, hourMs)
    allowed.delete('describe')
    assert.deepEqual(await list(world), [])
    assert.equal((await world.until(at(world).list(topic))).error, 'TOPIC_AUTHORIZATION_FAILED')
  })

  it('with an invalid timing, name or job is refused, and nothing is stored', async () => {
    await using world = await QueueWorld.start({ topicConfigs: { 'max.message.bytes': '2000' } })
    const refused = async (message: RegExp, ...asked: [Timing, ScheduledJob?, string?]) =>
      assert.match(((await set(world, ...asked)) as { message?: string }).message ?? 'accepted', message)
    await refused(/'0 0 30 2 \*' never fires/, { cron: '0 0 30 2 *' })
    for (const cron of ['every day', '61 * * * *', '2030-01-01T00:00:00', '@reboot', '0 0 0 1 1 * 2030'])
      await refused(/The cron line '.*' is invalid: /, { cron })
    await refused(/zone 'Europe\/Atlantis' is unknown/, { cron: '* * * * *', timeZone: 'Europe/Atlantis' })
    for (const timeZone of ['', 7 as never]) await refused(/timeZone must be/, { cron: '* * * * *', timeZone })
    for (const cron of ['* '.repeat(200), 7 as never]) await refused(/cron must be/, { cron })
    for (const timing of [{}, { cron: '* * * * *', everyMs: 1000 }]) await refused(/either cron or everyMs/, timing)
    for (const everyMs of [999, 1000.5, 1e15, '1000' as never]) await refused(/everyMs must be/, { everyMs })
    await refused(/only for cron/, { everyMs: 1000, timeZone: 'UTC' })
    for (const name of ['', 'é'.repeat(129), 'a\nb', '\ud800'])
      await refused(/name of a schedule/, eachSecond, job, name)
    await refused(/at most 65536/, eachSecond, { value: Buffer.alloc(65_537) })
    await refused(/max.message.bytes/, eachSecond, { value: Buffer.alloc(1990) })
    await refused(/broker sets the header/, eachSecond, { ...job, headers: [[tickHeader, null]] })
    assert.deepEqual(await list(world), [])
    assert.equal(ok(await world.until(at(world).remove(topic, 'report'))).removed, false)
    assert.equal(world.cluster.shared.topicByName(schedulesTopicName), undefined)
  })

  it('with `skipWhileUnfinishedIn` adds no job while its previous job is unfinished, also after a restart', async () => {
    await using world = await QueueWorld.start()
    ok(await set(world, { ...eachSecond, skipWhileUnfinishedIn: groupId }))
    await runTo(world, 2500)
    const running = await world.take()
    await world.restart()
    await runTo(world, 4500)
    assert.partialDeepStrictEqual(await list(world), [{ skipWhileUnfinishedIn: groupId, problem: null }])
    await world.acknowledge(running)
    await runTo(world, 6500)
    assert.deepEqual(ticksIn(world), [1000, 5000])
  })

  it('accepts a cron step from a single value, such as 0/5', async () => {
    await using world = await QueueWorld.start()
    const { nextMs } = ok(await set(world, { cron: '*/5 0-23/1 * * *' }))
    assert.equal(ok(await set(world, { cron: '0/5 * * * *' })).nextMs, nextMs)
    const timing = { cron: '7/20 * * * *', timeZone: 'UTC', everyMs: null }
    assert.deepEqual(
      [0, 7, 27, 47].map(minute => Number(tickAfter(timing, minute * minuteMs)) / minuteMs),
      [7, 27, 47, 67],
    )
  })

  it('passes options such as `attempts` to its jobs, and refuses invalid ones', async () => {
    await using world = await QueueWorld.start({ topicConfigs: { 'tidelog.share.delay.enable': 'true' } })
    assert.match(JSON.stringify(await set(world, eachSecond, { ...job, priority: 99 })), /priority/)
    ok(await set(world, eachSecond, { ...job, attempts: 9 }))
    assert.equal((await world.take({ waitMs: 2000 }))[0]?.attempts, 9)
  })

  it('causes no writes while it is not due, and shares one timer with up to 20,000 schedules', async () => {
    await using world = await QueueWorld.start()
    ok(await set(world, { everyMs: dayMs }))
    ok(await world.until(at(world).remove(topic, 'report')))
    await world.clock.run(2000)
    const timers = world.clock.pendingTimers
    // Writing the records directly is faster than 20,000 requests.
    const { topicId } = world.partition()
    const definition = {
      cron: '0 9 * * *',
      timeZone: 'UTC',
      everyMs: 0,
      skipWhileUnfinishedIn: null,
      setBy: null,
      job: { key: null, value: null, headers: [] },
    }
    const progress = { afterMs: virtualEpochMs, nextMs: virtualEpochMs + 9 * hourMs, claim: null, last: null }
    for (let first = 0; first < schedulesMax; first += 2000) {
      const records = Array.from({ length: 2000 }, (_, i) => ({ topicId, name: `user-${first + i}` })).flatMap(id => [
        encodeScheduleRecord({ ...id, of: 'progress', value: progress }),
        encodeScheduleRecord({ ...id, of: 'definition', value: definition }),
      ])
      const batch = buildBatch(records)
      await world.until(stateLog(world).append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1))
    }
    await world.restart()
    assert.match(((await set(world, eachSecond)) as { message: string }).message, /at most 20000 schedules/)
    const writes = stateLog(world).batches.length
    await world.clock.run(10_000)
    assert.equal(world.clock.pendingTimers, timers + 1)
    assert.deepEqual([stateLog(world).batches.length, world.partition().batches.length], [writes, 0])
    ok(await world.until(at(world).remove(topic, 'user-0')))
    ok(await set(world, { everyMs: dayMs }))
  })
})

describe('a cron expression', () => {
  const ticksOf = (cron: string, timeZone: string, from: string, count: number) => {
    const timing = parseTiming({ cron, timeZone }, 0)
    let ms = Date.parse(from)
    return Array.from({ length: count }, () => {
      ms = typeof timing === 'string' ? assert.fail(timing) : (tickAfter(timing, ms) as number)
      return new Date(ms).toISOString().slice(5, 16)
    }).join(' ')
  }
  const spring = '2027-03-28T00:00Z'
  const autumn = '2027-10-31T00:00Z'

  it('with a fixed time fires once on a day when daylight saving time skips or repeats that time', () => {
    assert.equal(ticksOf('30 2 * * *', 'Europe/Berlin', spring, 2), '03-28T01:00 03-29T00:30')
    assert.equal(ticksOf('30 2 * * *', 'Europe/Berlin', autumn, 2), '10-31T00:30 11-01T01:30')
    assert.equal(ticksOf('30 2,14 * * *', 'Europe/Berlin', spring, 2), '03-28T01:00 03-28T12:30')
    assert.equal(ticksOf('30 2,14 * * *', 'Europe/Berlin', autumn, 2), '10-31T00:30 10-31T13:30')
    // A job that was added late, during the repeated hour.
    assert.equal(ticksOf('30 2 * * *', 'Europe/Berlin', '2027-10-31T01:10Z', 1), '11-01T01:30')
    assert.equal(ticksOf('0 0 * * *', 'America/Santiago', '2027-09-04T12:00Z', 2), '09-05T04:00 09-06T03:00')
  })

  it('with a wildcard hour keeps its interval through both daylight saving changes', () => {
    assert.equal(ticksOf('30 * * * *', 'Europe/Berlin', spring, 3), '03-28T00:30 03-28T01:30 03-28T02:30')
    assert.equal(ticksOf('30 * * * *', 'Europe/Berlin', autumn, 3), '10-31T00:30 10-31T01:30 10-31T02:30')
  })
})

describe('the records in which job schedules are stored', () => {
  const id = { topicId: 'ab'.repeat(16) as TopicId, name: 'n' }
  const claim = { partition: 3, fromOffset: 4, leaderEpoch: 5 }
  const { key, value } = encodeScheduleRecord({
    ...id,
    of: 'progress',
    value: { afterMs: 1, nextMs: 2, claim, last: null },
  })

  it('match the documented binary format', () => {
    assert.equal(key.toString('hex'), `0001${id.topicId}026e00`)
    const fields = '0000 0000000000000001 0000000000000002 01 00000003 0000000000000004 00000005 00 ff 00'
    assert.equal(value?.toString('hex'), fields.replaceAll(' ', ''))
  })

  it('are skipped if they are truncated, and preserved if they have a newer format version', () => {
    for (let length = 0; length < value!.length; length++)
      assert.equal(decodeScheduleRecord(key, value!.subarray(0, length)).of, 'unknown')
    assert.partialDeepStrictEqual(decodeScheduleRecord(key, Buffer.from([0, 1])), { of: 'unknown', isKept: true })
  })
})
