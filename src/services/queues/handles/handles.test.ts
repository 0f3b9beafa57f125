import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../../../base/ids.ts'
import { allowAll } from '../../../broker/access/api-permissions.ts'
import {
  groupId,
  numbered,
  ok,
  QueueWorld,
  topic,
  valuesOf,
  type WorldOptions,
  watched,
} from '../../../broker/queues/testing/queue-world.ts'
import type { AddedRecord, Once } from '../../gateway/add-records.ts'
import type { Acknowledgement } from '../model/api.ts'
import { progressBytesMax, resultBytesMax } from '../model/found-job.ts'
import type { QueueSettings } from '../setup.ts'
import { endKeyOf } from './ends.ts'
import { HandleSubsystem } from './node-handles.ts'

const hourMs = 3_600_000
const skip = { ifUnfinished: 'skip' } as const
const replace = { ifUnfinished: 'replace' } as const
const supersede = { ifUnfinished: 'supersede' } as const
const keeping = { keepResultsMs: hourMs }
const down = { error: 'NOT_ENOUGH_REPLICAS', message: 'a replica is down' } as const

const job = (id: string, value = id, more: Partial<AddedRecord> = {}) => ({ id, value: Buffer.from(value), ...more })

async function open(settings: QueueSettings = {}, options: WorldOptions = {}) {
  const world = await QueueWorld.start(options)
  ok(await world.until(world.queues().setup(groupId, { topic, backoffMs: 0, ...settings })))
  const node = options.nodes ?? 1
  const send = (records: AddedRecord[], once?: Once, group = groupId) =>
    world.broker(node).gateway('User:ada').addRecords(topic, records, once, group)
  const find = async (id: string, waitMs = 0) => ok(await world.queues(node).job(groupId, { topic, id, waitMs })).job
  const answer = async (taken: { receipt: string } | undefined, how: Omit<Acknowledgement, 'receipt'>) =>
    ok(await world.until(world.queues(node).acknowledge(groupId, topic, [{ receipt: taken!.receipt, ...how }])))
      .results[0]!
  return Object.assign(world, {
    send,
    find,
    answer,
    /** Whether each was stored, or the refusal's message. */
    put: (...records: AddedRecord[]) =>
      world.until(send(records)).then(added => added.refusal?.message ?? added.stored),
    get: (id: string) => world.until(find(id)),
    run: async (how: Omit<Acknowledgement, 'receipt'>) =>
      ok(await answer((await world.take({ recordsMax: 1 }))[0], how)),
    cancel: async (id: string) => ok(await world.until(world.queues(node).cancel(groupId, { topic, id }))).outcome,
    promote: async (id: string) => ok(await world.until(world.queues(node).promote(groupId, { topic, id }))).outcome,
    retry: async (id: string) =>
      ok(await world.until(world.queues(node).retry(groupId, { job: { topic, id } }))).retried,
  })
}

describe("a job's id", () => {
  it('lets a client find, promote or cancel the job at any node, even after the deduplication window', async () => {
    await using q = await open({ idWindowMs: 1000, backoffMs: 60_000 }, { nodes: 3, partitions: 3 })
    const later = { delayMs: 5 * hourMs, partition: 1 }
    assert.deepEqual(await q.put(job('a', 'first', later), job('b', 'b', later), job('a')), [true, true, false])
    assert.deepEqual(await q.put(job('a'), { value: null, ...later }), [false, true])
    q.clock.jumpWall(2 * hourMs)
    assert.partialDeepStrictEqual(await q.get('a'), { state: 'delayed', deliveries: 0, record: { value: 'first' } })
    assert.deepEqual([await q.promote('a'), await q.cancel('b')], ['promoted', 'cancelled'])
    q.cluster.lead(topic, 1, q.partition(1).leader === 1 ? 2 : 1)
    const [taken] = await q.take()
    assert.deepEqual([await q.promote('a'), await q.cancel('a')], ['locked', 'locked'])
    await q.answer(taken, { type: 'release', error: 'no route' })
    assert.partialDeepStrictEqual(await q.get('a'), { state: 'delayed', deliveries: 1, error: 'no route' })
    assert.deepEqual([await q.get('b'), await q.cancel('b'), await q.promote('c')], [null, 'unknown', 'unknown'])
  })

  it('is looked up by reading one batch, also for jobs that were added after the first lookup', async t => {
    await using q = await open()
    const addMany = async (from: number) => {
      for (let i = from; i < from + 1000; i += 50) await q.put(...numbered(50, i).map(id => job(id)))
    }
    await addMany(0)
    assert.equal(await q.get('none'), null)
    await addMany(1000)
    const { mock } = t.mock.method(q.partition(), 'read')
    for (const offset of [75, 1975]) assert.equal((await q.get(`job ${offset}`))?.offset, offset)
    assert.equal(await q.get('none'), null)
    assert.deepEqual(
      mock.calls.map(({ arguments: [{ from, bytesMax }] }) => [from, bytesMax]),
      [
        [75, 1],
        [1975, 1],
      ],
    )
  })

  it('selects the newest dead job with that id for a retry, unless an unfinished job has the same id', async () => {
    await using q = await open({ deadLetters: 'dlq.jobs' })
    for (const value of ['first', 'second']) {
      assert.deepEqual(await q.put(job('a', value, skip)), [true])
      await q.run({ type: 'reject' })
    }
    await q.restart()
    assert.deepEqual([await q.retry('b'), await q.retry('a'), await q.retry('a')], [0, 1, 0])
    assert.deepEqual(await q.put(job('a', 'third', skip)), [false])
    assert.deepEqual(valuesOf(await q.take()), ['second'])
  })

  it('cannot be used in a call without the required ACLs, an existing queue and valid arguments', async () => {
    let denied = ''
    await using q = await open(
      {},
      { access: { ...allowAll, check: (_, { operation }, name) => `${operation} ${name}` !== denied } },
    )
    const named = { topic, id: 'a' }
    const refusals = async () => {
      const adds = [skip, replace, supersede].map(async rule => (await q.send([job('a', 'a', rule)])).refusal)
      const calls = [
        q.queues().job(groupId, named),
        q.queues().promote(groupId, named),
        q.queues().cancel(groupId, named),
        q.queues().cancel(groupId, { ...named, all: true }),
        q.queues().discard(groupId, { job: named }),
        q.queues().history(groupId, { topic }),
      ]
      return (await q.until(Promise.all([...adds, ...calls]))).map(done => /AUTHORIZATION/.test(done?.error ?? ''))
    }
    denied = `READ ${groupId}`
    assert.deepEqual(await refusals(), [false, true, true, false, true, true, true, true, false])
    denied = `READ ${topic}`
    assert.deepEqual(await refusals(), [false, true, true, true, true, true, true, true, true])
    denied = `DESCRIBE ${groupId}`
    assert.deepEqual(await refusals(), [true, false, false, true, true, true, true, true, true])
    denied = ''
    assert.match(
      `${(await q.until(q.send([job('a', 'a', skip)], undefined, 'typo'))).refusal?.message}`,
      /has no queue/,
    )
    assert.match(`${await q.put({ value: null, ...skip })}`, /needs the job's id/)
    assert.match(`${await q.put(job('a', 'a', { ifUnfinished: 'keep' as never }))}`, /must be skip or replace/)
    await assert.rejects(q.get('x'.repeat(257)), /1 to 256 bytes/)
  })
})

describe('adding a job with the option `ifUnfinished`', () => {
  it('set to "skip" stores nothing while a job with the same id is unfinished in any partition', async () => {
    await using q = await open({ attempts: 2, lockMs: 1000 }, { nodes: 2, partitions: 2 })
    const addBoth = async () => {
      const both = await q.until(Promise.all([0, 1].map(partition => q.send([job('a', 'a', { ...skip, partition })]))))
      return both.filter(({ stored }) => stored![0]).length
    }
    assert.deepEqual([await addBoth(), await addBoth()], [1, 0])
    await q.run({ type: 'release' })
    assert.equal(await addBoth(), 0)
    await q.take()
    assert.equal(await addBoth(), 0)
    // No worker reports this end.
    await q.clock.run(1000)
    assert.equal(await addBoth(), 1)
    await q.run({ type: 'accept' })
    assert.equal(await addBoth(), 1)
    await q.cancel('a')
    assert.equal(await addBoth(), 1)
  })

  it('does not reuse an id until the completion of its previous job is durable', async () => {
    await using q = await open()
    await q.put(job('a', 'old', skip))
    const [taken] = await q.take()
    q.stateLog.hold()
    const accepting = q.queues().acknowledge(groupId, topic, [{ receipt: taken!.receipt, type: 'accept' }])
    await q.clock.run(10)
    const adding = q.send([job('a', 'new', skip)])
    await q.clock.run(100)
    assert.equal(q.partition().highWatermark, 1)
    q.stateLog.release()
    assert.deepEqual((await q.until(accepting.then(() => adding))).stored, [true])
  })

  it('set to "replace" replaces a waiting job with the same id, but waits behind a running one', async () => {
    await using q = await open({ order: 'key' })
    const version = (value: string) => job('a', value, { ...replace, key: Buffer.from('a') })
    await q.put({ ...version('1'), delayMs: hourMs })
    assert.deepEqual(await q.put(version('2'), version('3')), [false, true])
    const running = await q.take()
    for (const value of numbered(40)) await q.put(version(value))
    assert.deepEqual([valuesOf(running), await q.take()], [['3'], []])
    await q.acknowledge(running)
    assert.deepEqual(await q.put(job('a', 'other', skip)), [false])
    assert.deepEqual(valuesOf(await q.take()), ['job 39'])
  })

  it('set to "replace" still lets the running old job be retried if it fails', async () => {
    await using q = await open()
    await q.put(job('a', '1', replace))
    const running = await q.take()
    await q.put(job('a', '2', replace))
    await q.acknowledge(running, 'release')
    const both = await q.take()
    assert.deepEqual(valuesOf(both), ['1', '2'])
    await q.acknowledge(both, 'release')
    await q.put(job('a', '3', replace))
    assert.deepEqual(valuesOf(await q.take()), ['3'])
  })

  it('set to "replace" keeps the current job if the append is refused or an older request is retried', async () => {
    await using q = await open()
    const once = { client: 'a client', sequence: 1, sinceMs: q.clock.nowMs(), partitions: 1, isRetry: true }
    const first = async () => (await q.until(q.send([job('a', '1', replace)], once))).stored
    await first()
    await q.put(job('a', '2', replace))
    q.partition().appendRefusal = down
    assert.equal(await q.put(job('a', '3', replace)), down.message)
    q.partition().appendRefusal = null
    await q.restart()
    assert.deepEqual(await first(), [true])
    assert.deepEqual(valuesOf(await q.take()), ['2'])
  })

  it('set to "replace" cancels the older job of another partition in a retry at another leader, but no newer one', async t => {
    await using q = await open({}, { nodes: 3, partitions: 2 })
    const once = { client: 'a client', sequence: 1, sinceMs: q.clock.nowMs(), partitions: 2, isRetry: true }
    const jobs = (value: string, partition: number) => ['a', 'b'].map(id => job(id, value, { ...replace, partition }))
    await q.put(...jobs('old', 0))
    t.mock.method(HandleSubsystem.prototype, 'cancel', async () => down, { times: 2 })
    const attempt = async () => (await q.until(q.send(jobs('new', 1), once))).refusal?.error
    assert.equal(await attempt(), down.error)
    q.cluster.lead(topic, 1, q.partition(1).leader === 1 ? 2 : 1)
    await q.put(job('b', 'newest', { ...replace, partition: 0 }))
    assert.equal(await attempt(), undefined)
    const taken = [...(await q.take()), ...(await q.take())]
    assert.deepEqual(valuesOf(taken).sort(), ['new', 'new', 'newest'])
  })

  it('counts only unfinished jobs towards tidelog.ids.max', async () => {
    await using q = await open({}, { set: { 'tidelog.ids.max': '2' } })
    await q.put(job('a', 'a', skip), job('b', 'b', skip))
    assert.match(`${await q.put(job('c', 'c', skip))}`, /at most 2 unfinished jobs with ids \(tidelog.ids.max\)/)
    assert.deepEqual(await q.put(job('a', 'a', skip), job('b', 'b', replace)), [false, true])
    for (const id of numbered(30)) {
      await q.run({ type: 'accept' })
      assert.deepEqual(await q.put(job(id, id, skip)), [true])
    }
  })
})

describe("a job's outcome", () => {
  it('is returned to a client that waits for it, and to later clients until it expires', async () => {
    await using q = await open(keeping, { nodes: 2 })
    await q.put(job('a', 'old', replace))
    const waiting = q.find('a', 10_000)
    const state = watched(waiting)
    await q.clock.run(10)
    await q.put(job('a', 'new', replace))
    q.clock.jumpWall(2 * hourMs)
    await q.clock.run(10)
    assert.equal(state.isOver, false)
    await q.run({ type: 'accept', result: '42' })
    const end = { state: 'completed', offset: 1, deliveries: 1, result: '42' }
    assert.partialDeepStrictEqual(await q.until(waiting, 100), end)
    for (const node of [1, 2]) await q.restart(node)
    assert.partialDeepStrictEqual(await q.get('a'), end)
    q.clock.jumpWall(hourMs)
    assert.equal(await q.get('a'), null)
  })

  it('is that of the newest job with its id, even if an older job with that id ends later', async () => {
    await using q = await open({ ...keeping, attempts: 1 })
    await q.put(job('a', 'slow', replace))
    const [slow] = await q.take()
    await q.put(job('a', 'fast', replace))
    await q.run({ type: 'accept', result: 'fast' })
    await q.answer(slow, { type: 'accept', result: 'slow' })
    assert.equal((await q.get('a'))?.result, 'fast')
    await q.put(job('a', 'a', skip))
    const waiting = q.find('a', 10_000)
    await q.clock.run(10)
    await q.cancel('a')
    assert.partialDeepStrictEqual(await q.until(waiting, 100), { state: 'finished', result: null })
    await q.restart()
    assert.equal((await q.get('a'))?.state, 'finished')
    await q.put(job('a', 'a', skip))
    await q.run({ type: 'release', error: 'no route' })
    assert.partialDeepStrictEqual(await q.get('a'), { state: 'dead', error: 'no route' })
  })

  it('completes the job even if its result cannot be stored', async () => {
    await using q = await open({ ...keeping, lockMs: 1000 })
    await q.put(job('full'), job('large'), { value: null }, job('down'), job('deleted'))
    const accept = async (result = '1') => `${(await q.run({ type: 'accept', result })).notStored}`
    await accept('x'.repeat(resultBytesMax))
    assert.equal((await q.get('full'))?.result?.length, resultBytesMax)
    assert.match(await accept('é'.repeat(resultBytesMax)), /32768 bytes, and the limit is 16384/)
    assert.match(`${(await q.get('large'))?.error}`, /the limit is 16384/)
    assert.match(await accept(), /no id/)
    const results = q.partition(0, 'jobs.results')
    results.appendRefusal = down
    assert.match(await accept(), /did not respond in time/)
    await q.cluster.node(1).deleteTopic(results.topicId)
    assert.match(await accept(), /no topic jobs.results/)
    assert.deepEqual(await q.take({ waitMs: 2000 }), [])
  })

  it('is not written to an existing results topic that lacks tidelog.results.accept', async () => {
    await using q = await open({}, { topicConfigs: { 'tidelog.results.ms': '1000' } })
    await q.createTopic('jobs.results')
    assert.equal((await q.until(q.queues().setup(groupId, { topic, ...keeping }))).error, 'INVALID_CONFIG')
    await q.put(job('a'))
    assert.match(`${(await q.run({ type: 'accept', result: '1' })).notStored}`, /tidelog.results.accept/)
  })

  it("is not written to another tenant's topic", async t => {
    await using q = await open(keeping)
    await q.put(job('a'))
    const [taken] = await q.take()
    t.mock.method(q.cluster.node(1).security.state.tenants, 'ofTopic', (name: string) => name)
    assert.match(`${ok(await q.answer(taken, { type: 'accept', result: '1' })).notStored}`, /another tenant/)
  })

  it("is accepted only from the worker that currently holds the job's lock", async () => {
    await using q = await open({ ...keeping, lockMs: 1000 })
    await q.put(job('a'))
    const [stale] = await q.take()
    await q.answer(stale, { type: 'renew', progress: '50' })
    const tooLarge = await q.answer(stale, { type: 'renew', progress: 'x'.repeat(progressBytesMax + 1) })
    assert.match(`${ok(tooLarge).notStored}`, /the limit is 1024/)
    assert.equal((await q.get('a'))?.progress, '50')
    const [current] = await q.take({ waitMs: 2000 })
    await q.answer(stale, { type: 'renew', progress: '60' })
    assert.partialDeepStrictEqual(await q.get('a'), { state: 'locked', deliveries: 2, progress: null })
    await q.answer(current, { type: 'accept', result: 'current' })
    assert.equal((await q.answer(stale, { type: 'accept', result: 'stale' })).error, 'INVALID_RECORD_STATE')
    assert.equal((await q.get('a'))?.result, 'current')
  })
})

describe('a running job that a newer job with the same id supersedes', () => {
  for (const event of ['restart', 'crash', 'the end of its lock'] as const) {
    it(`holds back later jobs with its key, and is not redelivered after ${event}`, async () => {
      await using q = await open({ order: 'key', deadLetters: 'dlq.jobs' })
      const key = Buffer.from('a')
      await q.put(job('a', 'old', { key }), job('b'))
      const [old, neighbour] = await q.take()
      await q.put(job('a', 'kept out', { key, ...supersede }), job('a', 'new', { key, ...replace }))
      if (event === 'restart') {
        for (let i = 0; i < 2; i++) {
          await q.restart()
          assert.deepEqual(await q.take(), [])
        }
        assert.deepEqual(await q.acknowledge([old!, neighbour!], 'release'), ['NONE', 'NONE'])
      } else await (event === 'crash' ? q.crash() : q.clock.run(31_000))
      assert.deepEqual(valuesOf([...(await q.take()), ...(await q.take({ waitMs: 1000 }))]), ['b', 'new'])
      assert.partialDeepStrictEqual(await q.counts(), { dead: 0, completed: 0, locked: 2 })
    })
  }
})

describe('a job that is cancelled while it runs', () => {
  for (const event of ['restart', 'crash', 'the end of its lock'] as const) {
    it(`holds back later jobs with its key, and is not redelivered after ${event}`, async () => {
      await using q = await open({ ...keeping, order: 'key', attempts: 1 })
      await q.put(...['a', 'b'].map(id => job(id, id, { key: Buffer.from('same') })))
      const [running] = await q.take()
      ok(await q.until(q.queues().cancel(groupId, { topic, id: 'a', running: true })))
      if (event === 'restart') {
        await q.restart()
        assert.deepEqual([ok(await q.answer(running, { type: 'renew' })).isCancelled, await q.take()], [true, []])
        ok(await q.answer(running, { type: 'release', delayMs: 1e12 }))
      } else await (event === 'crash' ? q.crash() : q.clock.run(31_000))
      assert.deepEqual(valuesOf(await q.take({ waitMs: 1000 })), ['b'])
      assert.partialDeepStrictEqual(await q.counts(), { dead: 0, completed: 0, locked: 1 })
      assert.equal((await q.get('a'))?.state, 'finished')
    })
  }
})

describe('a job whose lock expires on its last attempt', () => {
  it('can no longer be acknowledged, and is dead even if the results topic is down', async () => {
    await using q = await open({ ...keeping, attempts: 1, lockMs: 1000 })
    await q.put(job('a'))
    const taken = await q.take()
    q.partition(0, 'jobs.results').appendRefusal = down
    await q.clock.run(3000)
    assert.deepEqual([await q.acknowledge(taken), await q.take({ waitMs: 10_000 })], [['INVALID_RECORD_STATE'], []])
    assert.partialDeepStrictEqual(await q.counts(), { dead: 1, locked: 0 })
  })

  it("no longer counts toward its key's concurrency limit", async () => {
    await using q = await open({ ...keeping, attempts: 1, lockMs: 1000, keyConcurrency: 1 })
    await q.put(...['a', 'b', 'c'].map(id => job(id, id, { key: Buffer.from('same') })))
    assert.deepEqual(valuesOf(await q.take()), ['a'])
    const second = await q.take({ waitMs: 2000 })
    ok(await q.until(q.queues().cancel(groupId, { topic, id: 'b', running: true })))
    assert.deepEqual([valuesOf(second), (await q.get('a'))?.state, await q.take()], [['b'], 'dead', []])
    await q.acknowledge(second, 'giveBack')
    assert.deepEqual(valuesOf(await q.take({ waitMs: 100 })), ['c'])
  })

  it('is recorded as dead also if its last attempt ended in a crash of the embedded broker', async () => {
    await using q = await open({ ...keeping, attempts: 1 })
    await q.put(job('a'))
    for (let crashes = 0; (await q.take({ waitMs: 100 })).length > 0 && crashes < 3; crashes++) await q.crash()
    assert.partialDeepStrictEqual(await q.get('a'), {
      state: 'dead',
      error: 'The process ended while the job was running.',
    })
  })
})

it("discarding one topic's dead jobs leaves those of other topics in the same dead-letter topic", async () => {
  await using q = await open({ deadLetters: 'dlq.jobs' }, { nodes: 2 })
  const other = { groupId, topic: 'other', recordsMax: 1500 }
  ok(await q.until(q.queues().setup(groupId, { topic: other.topic })))
  for (let round = 0; round < 2; round++) {
    await q.until(
      q
        .broker()
        .gateway('User:ada')
        .addRecords(other.topic, Array(1500).fill({ value: null })),
    )
    const rejections = ok(await q.until(q.queues().take(other))).records.map(({ receipt }) => ({
      receipt,
      type: 'reject' as const,
    }))
    ok(await q.until(q.queues().acknowledge(groupId, other.topic, rejections)))
    await q.add(numbered(600))
    await q.acknowledge(await q.take({ recordsMax: 600 }), 'reject')
    await q.clock.run(100)
  }
  const discard = () => q.queues(2).discard(groupId, { topic })
  assert.equal(ok(await q.until(discard())).discarded, 1200)
  await q.add(numbered(600))
  await q.acknowledge(await q.take({ recordsMax: 600 }), 'reject')
  await q.clock.run(100)
  const [discarding, retrying] = await q.until(Promise.all([discard(), q.queues().retry(groupId)]))
  const { discarded } = ok(discarding)
  assert.equal(discarded + ok(retrying).retried, 3600)
  assert.partialDeepStrictEqual(await q.counts(), { dead: 0, ready: 600 - discarded })
})

it('a postponed job keeps its due time and delivery count after a crash, and still holds back later jobs with its key', async () => {
  await using q = await open({ order: 'key', attempts: 1 })
  await q.put(...['a', 'b'].map(id => job(id, id, { key: Buffer.from('same') })))
  await q.run({ type: 'postpone', delayMs: hourMs })
  await q.crash()
  assert.deepEqual(await q.take(), [])
  q.clock.jumpWall(hourMs)
  assert.partialDeepStrictEqual(await q.take({ waitMs: 5000 }), [{ offset: 0, deliveryCount: 1 }])
})

it('discarding all dead jobs also discards those in a previously configured dead-letter topic', async () => {
  await using q = await open({ deadLetters: 'dlq.former' })
  for (const id of ['a', 'b']) {
    await q.put(job(id))
    await q.run({ type: 'reject' })
    await q.clock.run(100)
    ok(await q.until(q.queues().setup(groupId, { topic, deadLetters: 'dlq.jobs' })))
  }
  const discard = async (which = {}) => ok(await q.until(q.queues().discard(groupId, which))).discarded
  assert.deepEqual([await discard({ olderThanMs: hourMs }), await discard(), await discard()], [0, 2, 0])
  await q.crash()
  assert.partialDeepStrictEqual(await q.counts(), { dead: 0, completed: 0 })
})

it('generated job ids do not count towards tidelog.ids.max, also after a restart', async () => {
  await using q = await open({}, { set: { 'tidelog.ids.max': '2' } })
  assert.deepEqual(await q.put(...numbered(5).map(id => job(id, id, { ifUnfinished: 'add' }))), Array(5).fill(true))
  await q.restart()
  assert.deepEqual([await q.put(job('a'), job('b')), (await q.get('job 3'))?.offset], [[true, true], 3])
})

it("a page of a queue's job history reads only the newest records of the results topic, and skips unrelated ones", async t => {
  await using q = await open({ ...keeping, keepHistory: true }, { nodes: 2 })
  const gateway = q.broker().gateway('User:ada')
  const forged = {
    version: 0,
    offset: 0,
    timestampMs: 0,
    state: 'dead',
    deliveries: 1,
    error: null,
    result: null,
    endedAtMs: 0,
  }
  const key = endKeyOf(q.partition().topicId, groupId, null)
  for (let i = 0; i < 12; i++) await q.until(gateway.addRecords('jobs.results', Array(1000).fill({ value: null })))
  await q.until(
    gateway.addRecords('jobs.results', [{ key, value: Buffer.from(JSON.stringify({ ...forged, partition: 9 })) }]),
  )
  await q.put(job('a', 'secret'), job('b', 'secret'))
  for (const type of ['accept', 'reject'] as const) await q.run({ type })
  const { mock } = t.mock.method(q.partition(0, 'jobs.results'), 'read')
  const page = async (limit: number) => ok(await q.until(q.queues(2).history(groupId, { topic, limit })))
  assert.partialDeepStrictEqual((await page(1)).jobs, [{ id: 'b', record: { value: 'secret' } }])
  assert.equal(mock.callCount(), 1)
  const { jobs, next } = await page(100)
  assert.deepEqual([jobs.map(({ id }) => id), next], [['b', 'a'], '2003'])
  const { records } = ok(
    await q.until(gateway.read({ topic: 'jobs.results', partition: 0, from: 12_001 as Offset, recordsMax: 2 })),
  )
  assert.deepEqual(
    valuesOf(records).map(end => end.includes('secret')),
    [false, false],
  )
})

it('a queue that uses no job lookups, results or history builds no index of job ids', async () => {
  await using q = await open({}, { nodes: 2, partitions: 2 })
  await q.put(job('a', 'a', { partition: 0 }), job('b', 'b', { partition: 1 }))
  for (const type of ['accept', 'reject'] as const) await q.run({ type })
  assert.deepEqual(
    [...q.calls.keys()].filter(key => key >= 20_142 && key <= 20_147),
    [],
  )
  assert.deepEqual(
    [1, 2].flatMap(node => [...q.broker(node).queues.loaded.of(groupId)]).map(({ observer }) => observer),
    [null, null],
  )
})

describe('a retry of all dead jobs', () => {
  async function withDead(...jobs: AddedRecord[]) {
    const q = await open()
    for (const one of jobs) {
      await q.put(one)
      await q.run({ type: 'reject' })
      await q.clock.run(200)
    }
    return Object.assign(q, { retryAll: () => q.until(q.queues().retry(groupId)) })
  }

  for (const rule of [skip, replace, supersede]) {
    it(`gives an id with '${rule.ifUnfinished}' one job, the newest`, async () => {
      const dead = [job('a', 'a1', rule), job('a', 'a2', rule), job('b', 'b1', rule), job('c', 'c1', rule)]
      await using q = await withDead(...dead)
      await q.put(job('b', 'b2', rule))
      assert.deepEqual(await q.retryAll(), { error: 'NONE', retried: 2, skipped: 2 })
      assert.deepEqual(valuesOf(await q.take()), ['a2', 'c1', 'b2'])
      assert.deepEqual([(await q.counts()).dead, ok(await q.retryAll()).retried], [0, 0])
    })
  }

  it('puts back each job that shares its id without such a rule', async () => {
    const rule = { ifUnfinished: 'add' } as const
    await using q = await withDead(job('a', 'a1'), job('a', 'a2', rule), job('a', 'a3', rule))
    assert.equal(ok(await q.retryAll()).retried, 3)
  })
})
