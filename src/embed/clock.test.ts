import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import kafkajs from 'kafkajs'
import type { Offset } from '../base/ids.ts'
import { StoredWindow } from '../broker/queues/stored-window.ts'
import { connect } from '../clients/queue/connection.ts'
import type { Queue } from '../clients/queue/queue-types.ts'
import { nodeClock } from '../platform/clock.ts'
import { processHost } from '../server/host.ts'
import { startBroker } from './broker.ts'
import { type ClusterBroker, startCluster } from './cluster/cluster.ts'
import { checkOptions } from './options.ts'

const minute = 60_000
const hour = 3_600_000
const day = 86_400_000
const now = Date.UTC(2001, 0, 1, 12)
const nightly = { cron: '0 3 * * *' }
const nights = (count: number) => Array.from({ length: count }, (_, i) => Date.UTC(2001, 0, 2 + i, 3))

const kafkaOf = ({ bootstrap }: ClusterBroker) => new kafkajs.Kafka({ brokers: [bootstrap], logLevel: 0 })
const isNear = (a: number, b: number) => Math.abs(a - b) < minute

async function valuesOf(broker: ClusterBroker, topic: string, field: 'value' | 'timestampMs' = 'value') {
  const values: string[] = []
  for await (const record of broker.read(topic)) values.push(String(record[field]))
  return values
}

/** Starts a worker, and returns the timestamps of the jobs that it gets. */
function runsOf(queue: Queue<unknown>): number[] {
  const runs: number[] = []
  queue.work(job => runs.push(job.timestampMs))
  return runs
}

for (const kind of ['broker', 'stateless broker', 'cluster']) {
  const start = async () => {
    const host = await (kind === 'cluster' ? startCluster({ now }) : startBroker({ now, stateless: kind !== 'broker' }))
    const broker = 'broker' in host ? host.broker(2) : host
    return { broker, clock: host.clock, queue: host.queue, [Symbol.asyncDispose]: () => host.close() }
  }

  describe(`advancing the test clock of a ${kind}`, () => {
    it('makes a delayed job ready and frees its id for reuse, on time and not earlier', async () => {
      await using host = await start()
      const queue = await host.queue('jobs', { idWindowMs: 3 * day })
      const add = () => queue.add({ value: 1, id: 'a' }, { delayMs: 3 * day })
      await add()
      await host.clock.advance(3 * day - minute)
      assert.deepEqual([(await queue.take()).length, (await add()).offset], [0, 0])
      await host.clock.advance(minute)
      assert.deepEqual([(await queue.take()).length, (await add()).offset], [1, 1])
    })

    it('runs every scheduled job and every retry that falls due, before retention can delete them', async () => {
      await using host = await start()
      const digests = await host.queue('digests', { partitions: 2 })
      await digests.schedule('nightly', nightly, { value: 1 })
      const runs = runsOf(digests)
      const failing = await host.queue('failing', { attempts: 4, backoffMs: minute, onError: () => {} })
      await failing.add({ value: 1 }, { delayMs: day })
      failing.work(() => assert.fail())
      await host.clock.advance(16 * day)
      assert.deepEqual(runs, nights(16))
      assert.partialDeepStrictEqual(await failing.info(), { dead: 1, expired: 0, delayed: 0 })
    })

    it('lets a rate-limited queue run the jobs of each period that has passed', async () => {
      await using host = await start()
      const queue = await host.queue('jobs', { rateMax: 2, ratePerMs: hour })
      await queue.add(Array.from({ length: 12 }, (_, value) => ({ value })))
      const runs = runsOf(queue)
      await host.clock.advance(hour - minute)
      assert.equal(runs.length, 2)
      await host.clock.advance(minute)
      assert.equal(runs.length, 4)
      await host.clock.advance(3 * hour)
      assert.equal(runs.length, 10)
    })

    it('applies retention by the time at which records arrived, not by their timestamps', async () => {
      await using host = await start()
      const { broker, clock } = host
      await broker.createTopic('t', { partitions: 2, configs: { 'retention.ms': day } })
      const stamps = [1, Date.UTC(2100, 0)]
      for (const [partition, timestampMs] of stamps.entries())
        await broker.produce('t', { value: 'x', timestampMs }, { partition })
      await clock.advance(day - minute)
      assert.deepEqual((await valuesOf(broker, 't', 'timestampMs')).sort(), stamps.map(String))
      await clock.advance(2 * minute)
      assert.deepEqual(await valuesOf(broker, 't'), [])
    })

    it('compacts a topic after its compaction lag', async () => {
      await using host = await start()
      const { broker, clock } = host
      const lags = { 'min.compaction.lag.ms': day, 'max.compaction.lag.ms': 2 * day }
      await broker.createTopic('t', { configs: { 'cleanup.policy': 'compact', ...lags } })
      for (const value of 'abc') await broker.produce('t', { key: 'k', value, timestampMs: Date.UTC(2100, 0) })
      await clock.advance(day - minute)
      assert.deepEqual(await valuesOf(broker, 't'), ['a', 'b', 'c'])
      await clock.advance(2 * day)
      assert.deepEqual(await valuesOf(broker, 't'), ['c'])
    })

    it('expires the offsets of an empty group', async t => {
      await using host = await start()
      const { broker, clock } = host
      await broker.createTopic('t')
      await broker.withGateway(gateway => gateway.commit('g', 't', 0, 0 as Offset))
      const admin = kafkaOf(broker).admin()
      t.after(() => admin.disconnect())
      await admin.connect()
      await clock.advance(7 * day - minute)
      assert.equal((await admin.fetchOffsets({ groupId: 'g' })).length, 1)
      await clock.advance(2 * minute)
      assert.deepEqual(await admin.fetchOffsets({ groupId: 'g' }), [])
    })
  })
}

describe('the test clock', () => {
  it('adds about 1,000 jobs of a frequent schedule at most in one advance(), and all jobs of a rare schedule', async () => {
    await using broker = await startBroker({ now })
    await (await broker.queue('often')).schedule('s', { everyMs: minute }, { value: 1 })
    await (await broker.queue('rare')).schedule('s', nightly, { value: 1 })
    await broker.clock.advance(3 * day)
    assert.equal((await valuesOf(broker, 'rare')).length, 3)
    // One more job at each later stop: two nights, and the end.
    assert.equal((await valuesOf(broker, 'often')).length, 1_003)
  })

  it('does not expire the lock of a running job, even if its handler advances the clock by a day', async () => {
    await using broker = await startBroker()
    const errors: unknown[] = []
    const queue = await broker.queue('jobs', { onError: error => errors.push(error) })
    await queue.add({ value: 1 })
    const attempts: number[] = []
    queue.work(job => broker.clock.advance(day).then(() => attempts.push(job.attempt)), { concurrency: 2 })
    await queue.idle({ timeoutMs: minute })
    assert.deepEqual([attempts, errors], [[1], []])
  })

  it('can advance by a year without ending the sessions, offsets or transactions of connected Kafka clients', async () => {
    await using broker = await startBroker({ now })
    await broker.createTopic('t', { configs: { 'retention.ms': -1 } })
    const kafka = kafkaOf(broker)
    const producer = kafka.producer({ transactionalId: 'p' })
    const consumer = kafka.consumer({ groupId: 'g' })
    await using _ = { [Symbol.asyncDispose]: () => producer.disconnect().then(() => consumer.disconnect()) }
    let joins = 0
    const seen: string[] = []
    consumer.on('consumer.group_join', () => joins++)
    await Promise.all([producer.connect(), consumer.connect()])
    await consumer.subscribe({ topic: 't', fromBeginning: true })
    await consumer.run({ eachMessage: async ({ message }) => void seen.push(String(message.value)) })
    for (const value of 'ab') {
      const transaction = await producer.transaction()
      await transaction.send({ topic: 't', messages: [{ value }] })
      await broker.clock.advance(day)
      await transaction.commit()
      await broker.waitForLag('g', 1)
      await broker.clock.advance(365 * day)
      await broker.waitForLag('g', 1, { timeoutMs: 0 })
    }
    assert.deepEqual([seen, joins], [['a', 'b'], 1])
  })

  it('can advance by a year without an unused queue losing its state', async () => {
    await using broker = await startBroker({ now: 0 })
    const queue = await broker.queue('jobs', { retentionMs: -1 })
    await queue.add([{ value: 1, id: 'a' }, { value: 2 }])
    await (await queue.take())[0]?.accept()
    await broker.clock.advance(365 * day)
    assert.partialDeepStrictEqual(await queue.info(), { ready: 1, locked: 0 })
  })

  it("counts a job's age from its arrival, not from its record timestamp", async () => {
    await using broker = await startBroker({ now })
    const queue = await broker.queue('jobs')
    await broker.produce('jobs', { value: '1', timestampMs: 1 })
    await broker.clock.advance(day)
    assert.ok(isNear((await queue.info()).oldestAgeMs ?? 0, day))
    await (await queue.take())[0]?.release({ delayMs: day })
    assert.equal((await queue.info()).delayed, 1)
  })

  it('waits in advance() for rate-limited jobs to start, even if the rate limiter is slow', async t => {
    const ask = t.mock.method(StoredWindow.prototype, 'ask')
    for (const call of [1, 2, 3]) ask.mock.mockImplementationOnce(async () => ({ count: 0, waitMs: 20 }), call)
    await using broker = await startBroker({ now })
    const queue = await broker.queue('jobs', { rateMax: 2, ratePerMs: hour })
    await queue.add([1, 2, 3].map(value => ({ value })))
    const runs = runsOf(queue)
    await broker.clock.advance(0)
    assert.equal(runs.length, 2)
  })

  it("follows real time until it is first advanced, and retention then counts from each record's arrival", async () => {
    await using broker = await startBroker()
    await broker.createTopic('t')
    assert.ok(Date.now() <= broker.clock.now() && broker.clock.now() <= Date.now())
    await assert.rejects(broker.produce('t', { value: 'x', timestampMs: Date.now() + day }), /INVALID_TIMESTAMP/)
    await broker.produce('t', { value: 'x', timestampMs: now })
    await Promise.all([broker.clock.advance(day), broker.clock.advance(day)])
    assert.ok(isNear(broker.clock.now(), Date.now() + 2 * day))
    assert.deepEqual(await valuesOf(broker, 't'), ['x'])
  })

  it('is rewound by a reset, which aborts a running advance()', async () => {
    await using broker = await startBroker({ now: new Date(now) })
    const queue = await broker.queue('jobs')
    await queue.schedule('nightly', nightly, { value: 1 })
    const runs = runsOf(queue)
    await broker.clock.advance(day)
    const snapshot = await broker.snapshot()
    const ended = assert.rejects(broker.clock.advance(900 * day), { code: 'CLOSED' })
    for (let round = 0; round < 2; round++) {
      await broker.reset(snapshot)
      await ended
      runs.length = 0
      await broker.clock.advance(20 * day)
      assert.deepEqual(runs, nights(21).slice(1))
    }
    await broker.reset()
    assert.ok(isNear(broker.clock.now(), now))
  })

  it('misses no scheduled job when a broker is killed, and does not advance without a majority of brokers', async () => {
    await using cluster = await startCluster({ now })
    const queue = await cluster.queue('jobs', { retentionMs: -1 })
    await queue.schedule('nightly', nightly, { value: 1 })
    const runs = runsOf(queue)
    await cluster.kill(await cluster.writerOf('__queue_schedules', 0))
    await cluster.clock.advance(3 * day)
    await cluster.restart()
    await cluster.broker(3).clock.advance(3 * day)
    await queue.idle({ timeoutMs: minute })
    assert.deepEqual(runs, nights(6))
    await queue.close()
    await cluster.kill(1, 2)
    await assert.rejects(cluster.clock.advance(day), { code: 'OVERLOADED' })
    assert.ok(isNear(cluster.clock.now(), now + 6 * day))
  })

  it('refuses negative and invalid times', async () => {
    await using broker = await startBroker({ now })
    for (const bad of [-1, Number.NaN, Infinity, 1e15, '5', null, 5n, new Date(Number.NaN)] as never[]) {
      await assert.rejects(broker.clock.advance(bad), { code: 'USAGE' })
      for (const start of [startBroker, startCluster]) await assert.rejects(start({ now: bad }), { code: 'USAGE' })
    }
    await assert.rejects(broker.clock.advance(new Date() as never), { code: 'USAGE', message: /not a Date\.$/ })
    assert.ok(isNear(broker.clock.now(), now))
    await broker.close()
    await assert.rejects(broker.clock.advance(1), { code: 'CLOSED' })
  })

  it('is not available to a broker with a data directory, or to `tidelog start`', async t => {
    const storage = { dir: await mkdtemp(join(tmpdir(), 'tidelog-clock-')) }
    t.after(() => rm(storage.dir, { recursive: true }))
    await assert.rejects(startBroker({ storage, now }), { code: 'CONFIG', message: /data directory/ })
    await using broker = await startBroker({ storage })
    await assert.rejects(broker.clock.advance(1), { code: 'REFUSED', message: /data directory/ })
    assert.equal(processHost(checkOptions({ now }).settings).clock, nodeClock)
    assert.equal(nodeClock.calendar, undefined)
  })
})

for (const way of ['in the program', 'over HTTP']) {
  const start = async (options = {}) => {
    const broker = await startBroker({ http: true, ...options })
    const connection = connect(broker.http as string)
    const { queue: open } = way === 'over HTTP' ? connection : broker
    const queue = await open<number>('jobs', { partitions: 3, order: 'key', onError: () => {} })
    return { broker, queue, [Symbol.asyncDispose]: () => connection.close().then(() => broker.close()) }
  }

  describe(`a queue of an embedded broker, used ${way},`, () => {
    for (const date of ['pinned', 'a mocked Date.now', 'past', 'future']) {
      it(`delays a job for a day if its option "at" is tomorrow (current date: ${date})`, async t => {
        const own = { past: now, future: Date.UTC(2100, 0) }[date]
        if (date === 'pinned') t.mock.timers.enable({ apis: ['Date', 'setTimeout'], now })
        else if (own === undefined) t.mock.method(Date, 'now', () => now)
        await using host = await start({ now: own })
        await host.queue.add({ value: 1 }, { at: new Date((own ?? now) + day) })
        const runs = runsOf(host.queue)
        await host.broker.clock.advance(day - minute)
        await host.queue.idle()
        assert.equal(runs.length, 0)
        await host.broker.clock.advance(2 * minute)
        assert.equal(runs.length, 1)
      })
    }

    it('returns from idle() once all ready jobs and their follow-up jobs have run, even if delayed jobs remain', async () => {
      await using host = await start()
      await host.queue.add([
        { key: 'late', value: -1, delayMs: day },
        { key: 'late', value: -2 },
      ])
      await host.queue.idle()
      const other = await host.broker.queue<number>('jobs')
      let count = 0
      other.work(({ value }) => ++count < 40 && other.add({ key: `k${value >> 1}`, value: value + 1 }))
      void host.queue.add({ value: 0 })
      await host.queue.idle({ timeoutMs: minute })
      assert.equal(count, 40)
    })

    it('says how many jobs are left when idle() times out', async () => {
      await using host = await start()
      const { queue } = host
      await queue.add([1, 2, 3].map(value => ({ value })))
      await queue.take()
      await queue.pause()
      const message = 'After 20 ms the queue jobs is not idle: 2 ready, 1 running, 0 delayed, 0 blocked; it is paused.'
      await assert.rejects(queue.idle({ timeoutMs: 20 }), { code: 'TIMED_OUT', message })
      await assert.rejects(queue.idle({ timeoutMs: Number.NaN }), { code: 'USAGE' })
      host.broker.faults.once('*', { delayMs: hour })
      await assert.rejects(queue.idle({ timeoutMs: 0 }), /does not respond/)
    })

    it("is subject to the broker's injected faults, and retries after the temporary ones", async () => {
      await using host = await start()
      const { queue, broker } = host
      const foreign = broker.faults.always('*', { drop: true, clientId: 'other' })
      broker.faults.once('Produce', { error: 'MESSAGE_TOO_LARGE' })
      await assert.rejects(queue.add({ value: 0 }), { code: 'TOO_LARGE' })
      broker.faults.once('*', { error: 'GROUP_AUTHORIZATION_FAILED' })
      await assert.rejects(queue.schedules(), { code: 'REFUSED' })
      const passing = [{ drop: true }, { error: 'NOT_LEADER_OR_FOLLOWER' }, { delayMs: 5 }] as const
      const apis = ['Produce', 'ShareFetch', 'ShareAcknowledge']
      const rules = apis.flatMap(api => passing.map(fault => broker.faults.once(api, fault)))
      rules.push(broker.faults.once('Produce', { loseResponse: true }))
      await queue.add({ value: 1 })
      const runs = runsOf(queue)
      await queue.idle({ timeoutMs: minute })
      assert.deepEqual([runs.length, foreign.met, rules.map(({ met }) => met)], [1, 0, rules.map(() => 1)])
    })
  })
}
