import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { TakenRecord } from '../../services/queues/model/api.ts'
import { groupId, numbered, ok, QueueWorld, topic, watched } from './testing/queue-world.ts'

/** Accepts each record in a request of its own that may wait. No time passes. */
async function acceptEach(world: QueueWorld, records: readonly TakenRecord[], node = 1) {
  const requests: { isOver: boolean }[] = []
  for (const { receipt } of records) {
    const accepting = world.queues(node).acknowledge(groupId, topic, [{ receipt, type: 'accept' }], true)
    requests.push(watched(accepting.then(done => assert.equal(ok(done).results[0]?.error, 'NONE'))))
    await world.clock.run(0)
  }
  return () => requests.filter(({ isOver }) => isOver).length
}

async function withBacklog(options: Parameters<typeof QueueWorld.start>[0] = {}) {
  const world = await QueueWorld.start(options)
  for (let index = 0; index < (options.partitions ?? 1); index++) await world.add(numbered(50), index)
  const taken: TakenRecord[] = []
  while (taken.length < 10) taken.push(...(await world.take({ recordsMax: 1 })))
  const before = world.stateLog.logEndOffset
  return {
    world,
    taken,
    isWritten: () => world.stateLog.logEndOffset > before,
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  }
}

test('eight acknowledgements for several partitions of a queue are batched into one write', async () => {
  await using backlog = await withBacklog({ partitions: 3 })
  const { world, taken, isWritten } = backlog
  const confirmed = await acceptEach(world, taken.slice(0, 7))
  const locked = world
    .broker()
    .queues.loaded.all()
    .map(({ core }) => core.summary(0).locked)
  assert.deepEqual([confirmed(), isWritten(), locked.reduce((a, b) => a + b)], [0, false, 3])
  const last = await acceptEach(world, taken.slice(7, 8))
  assert.deepEqual([confirmed(), last(), isWritten()], [7, 1, true])
})

test('an acknowledgement waits at most 10 ms to be written together with others', async () => {
  await using backlog = await withBacklog({ nodes: 2 })
  const { world, taken } = backlog
  const confirmed = await acceptEach(world, taken.slice(0, 1), world.partition().leader === 1 ? 2 : 1)
  await world.clock.run(9)
  assert.equal(confirmed(), 0)
  await world.clock.run(1)
  assert.equal(confirmed(), 1)
})

const hurries: Record<string, (world: QueueWorld, other: TakenRecord) => Promise<unknown>> = {
  'an urgent acknowledgement': (world, other) => world.acknowledge([other]),
  'the start of a graceful shutdown': world => world.broker().queues.handOver(),
}
for (const [name, hurry] of Object.entries(hurries)) {
  test(`${name} makes the broker write the batched acknowledgements at once`, async () => {
    await using backlog = await withBacklog({ partitions: 2 })
    const { world, taken } = backlog
    const confirmed = await acceptEach(world, taken.slice(0, 1))
    const hurrying = watched(hurry(world, taken.find(({ partition }) => partition !== taken[0]?.partition)!))
    await world.clock.run(0)
    assert.deepEqual([confirmed(), hurrying.isOver], [1, true])
  })
}

test('an urgent acknowledgement is not delayed by a later one that allows batching', async () => {
  await using backlog = await withBacklog()
  const { world, taken } = backlog
  const requests = [false, true].map((mayWait, i) =>
    watched(world.queues().acknowledge(groupId, topic, [{ receipt: taken[i]!.receipt, type: 'accept' }], mayWait)),
  )
  await world.clock.run(0)
  assert.equal(requests[0]?.isOver, true)
})

test('an acknowledgement is written at once if the queue orders jobs by key or has no more jobs', async () => {
  await using ordered = await withBacklog({ group: { 'tidelog.share.order': 'key' } })
  assert.equal((await acceptEach(ordered.world, ordered.taken.slice(0, 1)))(), 1)
  await using drained = await withBacklog()
  await drained.world.take()
  assert.equal((await acceptEach(drained.world, drained.taken.slice(0, 1)))(), 1)
})
