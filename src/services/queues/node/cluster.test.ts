import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import {
  groupId,
  numbered,
  ok,
  QueueWorld,
  topic,
  valuesOf,
  watched,
} from '../../../broker/queues/testing/queue-world.ts'
import { offsetsTopicName } from '../../../config/topic-names.ts'
import { sleep } from '../../../io/clock.ts'
import { lockApi, watchApi } from '../leaders/messages.ts'

const three = { nodes: 3, partitions: 3 }

test('a worker at any node gets jobs from all partitions, and can acknowledge them at another node', async () => {
  await using world = await QueueWorld.start(three)
  const headers = [['k'.repeat(40_000), null] as const, ['', 'v'] as const]
  for (let index = 0; index < 3; index++) await world.add([{ value: 'a', headers }, 'b'], index)
  const records = []
  for (let i = 0; i < 6; i++) records.push(...(await world.take({ recordsMax: 1 }, 2)))
  assert.deepEqual(
    records.map(({ partition }) => partition),
    [0, 1, 2, 0, 1, 2],
  )
  assert.deepEqual(records[0]?.headers, records[1]?.headers)
  assert.deepEqual(await world.acknowledge(records, 'accept', 3), Array(6).fill('NONE'))
  assert.deepEqual(await world.take(), [])
})

test('100 workers that wait for jobs at one node cause only one request to each partition leader', async () => {
  await using world = await QueueWorld.start(three)
  const waits = Array.from({ length: 100 }, () => world.queues(1).take({ groupId, topic, waitMs: 25_000 }))
  await world.clock.run(20_000)
  const sent = () => [lockApi.key, watchApi.key].map(key => world.calls.get(key))
  assert.deepEqual(sent(), [2, 2])
  await Promise.all([world.add(numbered(80), 1), world.add(numbered(80), 2)])
  for (const outcome of await world.until(Promise.all(waits))) assert.equal(ok(outcome).records.length, 1)
  assert.equal(sent()[0], 4)
  assert.equal((await world.counts(1)).locked + (await world.counts(2)).locked, 100)
})

test('after a leader fails, waiting workers get the jobs that were locked, but not the accepted ones', async () => {
  await using world = await QueueWorld.start({ nodes: 3 })
  world.cluster.lead(offsetsTopicName, 0, 3)
  await world.add(['a', 'b'])
  const [a, b] = await world.take({}, 3)
  await world.acknowledge([a!])
  const waiting = world.queues(3).take({ groupId, topic, waitMs: 20_000 })
  await world.clock.run(100)
  world.silent.add(1)
  world.cluster.lead(topic, 0, -1)
  await world.clock.run(100)
  const brief = world.queues(3).take({ groupId, topic })
  await world.clock.run(500)
  world.cluster.lead(topic, 0, 2)
  const outcomes = await world.until(Promise.all([waiting, brief]), 3000)
  assert.deepEqual(valuesOf(outcomes.flatMap(outcome => ok(outcome).records)), ['b'])
  assert.deepEqual(await world.acknowledge([b!], 'accept', 3), ['INVALID_RECORD_STATE'])
  assert.equal(world.broker(1).queues.loaded.size, 0)
})

test('acknowledgements in flight survive a coordinator change, a leader change and a graceful restart', async () => {
  await using world = await QueueWorld.start({ nodes: 3 })
  world.cluster.lead(topic, 0, 2)
  const disturbances = [
    () => world.cluster.lead(offsetsTopicName, 0, 3, false),
    () => world.cluster.lead(topic, 0, 1),
    () => world.restart(1),
  ]
  for (const disturb of disturbances) {
    await world.add(['a', 'b'])
    const records = await world.take()
    assert.equal(records.length, 2)
    world.stateLog.hold()
    // The first is in a round, and the second waits for the next one.
    const accepting = []
    for (const { receipt } of records) {
      accepting.push(world.queues(2).acknowledge(groupId, topic, [{ receipt, type: 'accept' }]))
      await world.clock.run(1)
    }
    world.clock.setTimer(50, () => world.stateLog.release())
    await disturb()
    for (const outcome of await world.until(Promise.all(accepting))) assert.equal(ok(outcome).results[0]?.error, 'NONE')
    assert.deepEqual(await world.take(), [])
  }
})

test('an acknowledgement times out while the group has no coordinator, but is stored later', async () => {
  await using world = await QueueWorld.start({ nodes: 2, group: { 'share.record.lock.duration.ms': 1000 } })
  await world.add(['a'])
  const records = await world.take()
  world.cluster.lead(offsetsTopicName, 0, -1)
  assert.deepEqual(await world.acknowledge(records), ['REQUEST_TIMED_OUT'])
  assert.equal((await world.until(world.queues().describe(groupId))).error, 'COORDINATOR_NOT_AVAILABLE')
  world.cluster.lead(offsetsTopicName, 0, 2)
  await world.clock.run(1000)
  await world.restart(1)
  assert.deepEqual(await world.take(), [])
})

test('an unresponsive leader is reported, and does not delay the jobs of other leaders', async () => {
  await using world = await QueueWorld.start(three)
  world.silent.add(3)
  assert.equal((await world.until(world.queues().take({ groupId, topic }))).error, 'LEADER_NOT_AVAILABLE')
  await world.add(['a'], 1)
  const taking = watched(world.queues().take({ groupId, topic, waitMs: 1000 }))
  await world.clock.run(0)
  assert.ok(taking.isOver)
  const { partitions } = ok(await world.until(world.queues().describe(groupId)))
  assert.deepEqual(
    partitions.map(({ counts, problem }) => counts?.locked ?? problem),
    [0, 1, "The partition's leader does not respond; try again."],
  )
})

test('a busy worker periodically gets an error for an unresponsive leader, so that it tries another node', async () => {
  await using world = await QueueWorld.start(three)
  await world.add(numbered(100), 1)
  async function failuresOfTakes(): Promise<number> {
    let failures = 0
    for (let i = 0; i < 30; i++) {
      const { error } = await world.until(world.queues().take({ groupId, topic, recordsMax: 1, waitMs: 30_000 }))
      if (error === 'LEADER_NOT_AVAILABLE') failures++
      await world.clock.run(1000)
    }
    return failures
  }
  world.silent.add(3)
  assert.equal(await failuresOfTakes(), 2)
  world.silent.clear()
  assert.ok((await failuresOfTakes()) <= 1)
})

test('a partition leader whose leadership lease has expired delivers no jobs', async () => {
  await using world = await QueueWorld.start({ nodes: 2 })
  await world.add(['a', 'b'])
  await world.take({ recordsMax: 1 })
  world.cluster.node(1).isLeased = false
  assert.equal((await world.until(world.queues(2).take({ groupId, topic }))).error, 'NOT_LEADER_OR_FOLLOWER')
  world.cluster.node(1).isLeased = true
})

test('a worker gets no ready job if ACLs, a paused queue or an expired leader lease forbid it', async () => {
  let isAllowed = true
  await using world = await QueueWorld.start({ nodes: 2, access: { check: () => isAllowed } })
  await world.add(numbered(10))
  let waits = 0
  const beginWait = () => {
    waits++
    return new AbortController().signal
  }
  const take = async () => {
    const taken = await world.until(world.queues().take({ groupId, topic, beginWait }))
    return taken.error === 'NONE' ? taken.records.length : taken.error
  }
  assert.deepEqual([await take(), await take(), await take(), waits], [1, 1, 1, 1])
  isAllowed = false
  assert.equal(await take(), 'GROUP_AUTHORIZATION_FAILED')
  isAllowed = true
  world.cluster.node(1).isLeased = false
  assert.equal(await take(), 'NOT_LEADER_OR_FOLLOWER')
  world.cluster.node(1).isLeased = true
  assert.equal(await take(), 1)
  await world.configure({ 'tidelog.share.paused': true })
  assert.equal(await take(), 0)
})

for (let seed = 1; seed <= Number(process.env['QUEUE_SEEDS'] ?? 2); seed++) {
  test(`random leader changes and failures lose no job and redeliver no accepted job (seed ${seed})`, async () => {
    const random = new Prng(seed)
    const isOrdered = seed % 2 === 0
    const group = {
      'share.record.lock.duration.ms': 500,
      'share.delivery.count.limit': 1000,
      'tidelog.share.retry.backoff.ms': 20,
      'tidelog.share.retry.backoff.max.ms': 100,
      'tidelog.share.order': isOrdered ? 'key' : 'none',
    }
    await using world = await QueueWorld.start({ ...three, group })
    const accepted = new Set<string>()
    /** An acceptance was sent, whatever became of it. */
    const done = new Set<string>()
    const earlierOfKey = new Map<string, string | undefined>()
    const lastOfKey = new Map<string, string>()
    let isOver = false
    const work = async () => {
      while (!isOver) {
        const acceptedBefore = new Set(accepted)
        const queues = () => world.queues(random.between(1, 4))
        const taken = await queues().take({ groupId, topic, recordsMax: random.between(1, 5), waitMs: 300 })
        await sleep(world.clock, random.between(1, 60))
        for (const { value, receipt } of taken.error === 'NONE' ? taken.records : []) {
          const job = String(value)
          assert.ok(!acceptedBefore.has(job), `${job} came again`)
          const earlier = earlierOfKey.get(job)
          assert.ok(!isOrdered || earlier === undefined || done.has(earlier), `${job} came before ${earlier}`)
          if (random.chance(0.1)) continue
          const type = random.chance(0.8) ? 'accept' : 'release'
          if (type === 'accept') done.add(job)
          const outcome = await queues().acknowledge(groupId, topic, [{ receipt, type }])
          if (type === 'release' || outcome.error !== 'NONE' || outcome.results[0]?.error !== 'NONE') continue
          assert.ok(!accepted.has(job), `${job} was accepted twice`)
          accepted.add(job)
        }
      }
    }
    const working = Promise.all([work(), work(), work(), work()])
    const workers = watched(working)
    for (let step = 0; step < 40; step++) {
      const index = random.between(0, 3)
      const records = numbered(3, 3 * step).map(value => ({ value, key: `${index} ${random.between(0, 3)}` }))
      for (const { key, value } of records) {
        earlierOfKey.set(value, lastOfKey.get(key))
        lastOfKey.set(key, value)
      }
      await world.add(records, index)
      const node = random.between(1, 4)
      await random.pick([
        () => world.cluster.lead(topic, random.between(0, 3), node),
        () => world.cluster.lead(offsetsTopicName, 0, node, random.chance(0.5)),
        () => world.stateLog.hold(),
        () => world.stateLog.release(),
        () => world.silent.add(node),
        () => world.silent.clear(),
        () => world.silent.clear(),
        () => {
          world.stateLog.release()
          return world.restart(node)
        },
      ])()
      await world.clock.run(random.between(1, 200))
    }
    world.silent.clear()
    world.stateLog.release()
    for (let ms = 0; ms < 120_000 && done.size < 120 && !workers.isOver; ms += 500) await world.clock.run(500)
    isOver = true
    await world.until(working)
    assert.equal(done.size, 120)
    assert.ok(accepted.size > 60)
  })
}

test('a job whose lock has expired twice is delivered with `isSuspect`, but a job released twice is not', async () => {
  await using world = await QueueWorld.start({ nodes: 2, group: { 'share.record.lock.duration.ms': 100 } })
  await world.add(['crashes', 'fails'])
  const seen = []
  for (let delivery = 1; delivery <= 3; delivery++) {
    const records = await world.take({}, 2)
    seen.push(records.map(({ isSuspect }) => isSuspect))
    await world.acknowledge(records.slice(1), 'release')
    await world.clock.run(200)
  }
  assert.deepEqual(seen.flat(), [false, false, false, false, true, false])
})

test('a running job keeps its lock across planned leader changes and graceful restarts', async () => {
  await using world = await QueueWorld.start({ nodes: 3, group: { 'tidelog.share.order': 'key' } })
  await world.add(['first', 'second'].map(value => ({ key: 'k', value })))
  const running = await world.take({}, 3)
  const moves = [
    () => world.cluster.lead(topic, 0, 2),
    () => world.restart(2),
    // The coordinator, which has to read the locks from its log.
    () => world.restart(2).then(() => world.restart(1)),
    () => world.cluster.lead(topic, 0, 3),
  ]
  for (const move of moves) {
    await move()
    assert.deepEqual(await world.take(), [])
    assert.deepEqual(await world.acknowledge(running, 'renew'), ['NONE'])
  }
  world.cluster.lead(topic, 0, -1)
  world.clock.setTimer(500, () => world.cluster.lead(topic, 0, 1))
  assert.deepEqual(await world.acknowledge(running, 'accept', 2), ['NONE'])
  assert.deepEqual(valuesOf(await world.take()), ['second'])
})

test('a stopping node returns the jobs it had requested for workers, without counting a delivery', async () => {
  await using world = await QueueWorld.start({ nodes: 3 })
  await world.add(['a'])
  // The leader locks nothing until the coordinator has stored the new queue.
  world.stateLog.hold()
  const taking = world.queues(2).take({ groupId, topic })
  await world.clock.run(10)
  world.clock.setTimer(500, () => world.stateLog.release())
  await world.restart(2)
  world.silent.add(2)
  assert.equal((await taking).error, 'BROKER_NOT_AVAILABLE')
  await world.clock.run(1000)
  assert.deepEqual(
    (await world.take()).map(({ deliveryCount }) => deliveryCount),
    [1],
  )

  world.broker(1).queues.receipts.lock = () => new Promise(() => {})
  void world.queues(3).take({ groupId, topic })
  await world.clock.run(10)
  await world.until(world.broker(3).close(), 4000)
})

test('workers at three nodes get equal numbers of jobs from one partition', async () => {
  await using world = await QueueWorld.start({ nodes: 3 })
  const shares = [0, 0, 0]
  const stops = shares.map(() => new AbortController())
  const working = stops.map(async ({ signal }, at) => {
    while (!signal.aborted)
      shares[at]! += ok(await world.queues(at + 1).take({ groupId, topic, waitMs: 20_000, signal })).records.length
  })
  const add = async (count: number) => {
    for (const job of numbered(count)) await world.add([job]).then(() => world.clock.run(30))
  }
  await world.clock.run(100)
  await add(30)
  assert.deepEqual(shares, [10, 10, 10])
  for (const stop of stops.slice(1)) stop.abort()
  for (let added = 1; added <= 3; added++) await add(1).then(() => assert.equal(shares[0], 10 + added))
  stops[0]?.abort()
  await world.until(Promise.all(working))
})

test('a leader with stale metadata makes clients retry, instead of reporting the topic as deleted', async t => {
  await using world = await QueueWorld.start({ nodes: 3 })
  await world.add(['a'])
  const records = await world.take({}, 3)
  const leader = world.cluster.nodes.get(world.partition().leader)!
  t.mock.method(leader, 'topicById', () => undefined)
  assert.deepEqual(await world.acknowledge(records, 'accept', 3), ['NOT_LEADER_OR_FOLLOWER'])
  t.mock.method(leader, 'topicByName', () => undefined)
  const gateway = world.broker(3).gateway('User:ada')
  const calls = [
    gateway.produce(topic, 0, [{ key: null, value: Buffer.from('b') }]),
    gateway.offsetAt(topic, 0, 'latest'),
  ]
  await world.clock.run(200)
  t.mock.restoreAll()
  assert.deepEqual(
    (await world.until(Promise.all(calls))).map(({ error }) => error),
    ['NONE', 'NONE'],
  )
})
