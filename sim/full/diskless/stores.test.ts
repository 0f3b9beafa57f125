/** Stored topics on stores that lose requests, cannot fence, or are out of one node's reach. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../../src/base/ids.ts'
import { ropeOf } from '../../../src/base/rope.ts'
import type { PartitionApi } from '../../../src/engine/api/storage.ts'
import { viewCurrentCluster } from '../../../src/engine/health/cluster-view.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../../src/wire/record-batch.ts'
import { DisklessFixture } from './fixture.ts'
import { appendAll, createAt, engineOf, journalOf, openSegment, valuesOf } from './testing/steps.ts'

async function healthAt(ground: DisklessFixture, nodeId: number): Promise<string> {
  const engine = engineOf(ground, nodeId)
  const { status, problems, notes } = await ground.finish(viewCurrentCluster(engine, () => engine.topics(), 10))
  return [status, ...[...problems, ...notes].map(({ code, message }) => `${code}: ${message}`)].join('\n')
}

/** Up to `count` requests that match never get a response. Returns whether that many came. */
function lose({ bucket }: DisklessFixture, kind: string, key: RegExp, count: number, isDone = false): () => boolean {
  const { intercept } = bucket
  let left = count
  bucket.intercept = request => {
    if (left === 0 || request.kind !== kind || !key.test(request.key)) return intercept?.(request) ?? null
    left--
    return { until: new Promise(() => {}), isAfter: isDone }
  }
  return () => left === 0
}

test('one object store request without a response delays an acknowledgement by only a few seconds', async () => {
  using ground = await DisklessFixture.start()
  await ground.createStored('stored', 1)
  await appendAll(ground, 'stored', 'a')
  for (const [kind, folder, isDone] of [
    ['put', '/j/', false],
    ['put', '/j/', true],
    ['put', '/l/', false],
    ['list', '/m/', false],
  ] as const) {
    const wasLost = lose(ground, kind, new RegExp(folder), 1, isDone)
    // The first record of a segment waits for the metadata, too.
    engineOf(ground, journalOf(ground).nodeId).node.partitions.roll(ground.partition('stored') as never, 'age')
    assert.ok((await ground.finish(ground.append('stored', 0, '<b>'))) < 3000, `${kind} ${folder}`)
    assert.ok(wasLost())
  }
  const wasLost = lose(ground, 'get', /\/j\//, 1)
  ground.run.kill(journalOf(ground).nodeId)
  assert.ok((await ground.finish(ground.append('stored', 0, '<c>'))) < 7000)
  assert.ok(wasLost())
  assert.equal(await valuesOf(ground, 'stored'), 'abbbbc')
})

test('after a restart on an object store without conditional puts, only diskless topics are blocked', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await ground.createStored('stored', 1)
  await run.createTopic('replicated', 1, {})
  await appendAll(ground, 'stored', 'a')
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  bucket.overwrites = true
  ground.requests.length = 0
  for (const nodeId of run.nodeIds) run.start(nodeId)
  await appendAll(ground, 'replicated', 'a')
  const waiting = ground.append('stored', 0, '<b>')
  assert.equal(await run.complete(waiting, 10_000), null)
  assert.equal(ground.count('put', '/j/'), 0)
  assert.match(await healthAt(ground, 1), /^failing\n.*does not put new objects atomically/s)
  bucket.overwrites = false
  await ground.finish(waiting, 70_000)
  assert.equal(await valuesOf(ground, 'stored'), 'ab')
})

test('records that retention has deleted are removed from the object store, even if the topic is idle', async () => {
  using ground = await DisklessFixture.start({ sharedMs: 1000, taskIntervalMs: 500, rollMs: 4000 }, 4 << 20, {}, 1000)
  const { run, bucket } = ground
  const short = { 'retention.ms': '8000', 'file.delete.delay.ms': '0' }
  await ground.createStored('stored', 3, short)
  await ground.createStored('kept', 3)
  await run.createTopic('tiered', 1, { ...short, 'remote.storage.enable': 'true' })
  const holders = (value: string) =>
    [...bucket.objects].flatMap(([key, { bytes }]) => (bytes.includes(value) ? key : []))
  const expire = async (disturb: () => void) => {
    await ground.finish(ground.append('tiered', 0, '<tiered>'))
    for (const index of [0, 1, 2]) await ground.finish(ground.append('kept', index, '<k>'))
    for (const index of [0, 1, 2]) await ground.finish(ground.append('stored', index, '<stored>'))
    disturb()
    assert.ok(await run.poll(() => holders('<tiered>').length > 0, 500, 10_000))
    await run.poll(() => holders('<tiered>').length + holders('<stored>').length === 0, 500, 30_000)
    assert.deepEqual([holders('<tiered>'), holders('<stored>')], [[], []])
  }
  const sent = (baseSequence: number) => {
    const bytes = buildBatch([{ value: '<stored>' }], {
      producerId: 7,
      producerEpoch: 0,
      baseSequence,
      baseTimestamp: 1,
    })
    return { header: readBatchHeader(bytes), bytes: ropeOf(bytes) }
  }
  const append = (topic: string, sequence: number) =>
    ground.finish(Promise.resolve(ground.partition(topic)?.append(sent(sequence), -1)))
  for (const topic of ['stored', 'tiered']) assert.equal((await append(topic, 0))?.error, 'NONE')
  await expire(() => {})
  // The next leader still knows the producer: it stores no retry.
  for (const topic of ['stored', 'tiered']) {
    const { leader } = ground.partition(topic) as PartitionApi
    run.kill(leader)
    assert.ok(await run.until(() => ground.partition(topic)?.lastStableOffset != null, 10_000))
    await append(topic, 0)
    assert.equal(ground.partition(topic)?.highWatermark, 2)
    run.start(leader)
    await run.mustBeHealthy(leader)
  }
  // An upload that a kill interrupts leaves an orphan, which only the sweep deletes (`store-hours.test.ts`). So the store
  // receives no further partition objects from the node that is about to be killed.
  const { nodeId } = journalOf(ground)
  lose(ground, 'put', new RegExp(`/p/.*\\.${nodeId}-`), Number.POSITIVE_INFINITY)
  // This takeover finds a journal that has had an object without records.
  await expire(() => run.kill(nodeId))
  assert.equal(await valuesOf(ground, 'kept'), 'kk')
  await run.pass(3000)
  const puts = ground.count('put', '/j/')
  await run.pass(5000)
  assert.equal(ground.count('put', '/j/'), puts)
})

for (const [role, trouble] of [
  ['writer', 'STORE_DENIED'],
  ['controller', 'silent'],
] as const) {
  test(`the only node (a ${role}) that cannot reach the object store stops leading until it can again`, async () => {
    using ground = await DisklessFixture.start()
    const { run, bucket } = ground
    await ground.createStored('stored', 3)
    const controller = engineOf(ground, 1).node.leader as NodeId
    const nodeId = role === 'controller' ? controller : (((controller % 3) + 1) as NodeId)
    const leaders = () => [0, 1, 2].map(index => ground.partition('stored', index)?.leader)
    const appendToAll = (value: string) => Promise.all([0, 1, 2].map(index => ground.append('stored', index, value)))
    await ground.finish(appendToAll('<a>'))
    assert.ok(leaders().includes(nodeId))
    bucket.troubleOf.set(nodeId, trouble)
    await ground.finish(appendToAll('<b>'), 20_000)
    assert.notEqual(engineOf(ground, 1).node.leader, nodeId)
    const moved = leaders()
    assert.ok(!moved.includes(nodeId))
    await createAt(ground, 'assigned', nodeId)
    await ground.finish(ground.append('assigned', 0, '<a>'), 3000)
    await run.pass(12_000)
    assert.deepEqual(leaders(), moved)
    assert.match(await healthAt(ground, (nodeId % 3) + 1), new RegExp(`^degraded\nSTORE_UNREACHABLE: node ${nodeId} `))
    bucket.heal()
    assert.ok(await run.poll(() => ground.partition('assigned')?.leader === nodeId, 500, 30_000))
    await ground.finish(ground.append('assigned', 0, '<b>'), 3000)
    assert.match(await healthAt(ground, nodeId), /^healthy/)
    assert.equal(await valuesOf(ground, 'stored'), 'ab')
  })
}

test('no leader moves while all nodes have lost the object store, or while they regain it one by one', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await ground.createStored('stored', 1)
  await appendAll(ground, 'stored', 'a')
  const places = () => [openSegment(ground, 'stored')?.id, journalOf(ground).state, engineOf(ground, 1).node.leader]
  const before = places()
  for (const nodeId of run.nodeIds) bucket.troubleOf.set(nodeId, 'STORE_BUSY')
  const waiting = ground.append('stored', 0, '<b>')
  await run.pass(20_000)
  assert.equal(await valuesOf(ground, 'stored'), 'a')
  bucket.troubleOf.delete((journalOf(ground).nodeId % 3) + 1)
  await run.pass(900)
  bucket.heal()
  await ground.finish(waiting)
  await run.pass(3000)
  assert.deepEqual(places(), before)
})

test('a start against an empty object store by mistake loses no records of the right store', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await ground.createStored('stored', 1)
  await appendAll(ground, 'stored', 'ab')
  const restartWith = async (objects: typeof bucket.objects) => {
    for (const nodeId of run.nodeIds) run.kill(nodeId)
    await run.pass(2000)
    const before = new Map(bucket.objects)
    for (const key of before.keys()) bucket.lose(key)
    for (const [key, object] of objects) bucket.objects.set(key, object)
    for (const nodeId of run.nodeIds) run.start(nodeId)
    await run.pass(20_000)
    return before
  }
  const right = await restartWith(new Map())
  assert.match(await healthAt(ground, 1), /^failing\n.*has no data of this cluster/s)
  assert.deepEqual([...bucket.objects.keys()], [])
  await restartWith(right)
  await appendAll(ground, 'stored', 'c')
  assert.equal(await valuesOf(ground, 'stored'), 'abc')
})

test('the first diskless topic can be created only after the object store has a metadata snapshot', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  await run.pass(2000)
  for (const key of [...bucket.objects.keys()]) bucket.lose(key)
  const { intercept } = bucket
  const held = Promise.withResolvers<void>()
  bucket.intercept = request =>
    request.kind === 'put' && request.key.includes('/m/')
      ? { until: held.promise, isAfter: false }
      : (intercept?.(request) ?? null)
  for (const nodeId of run.nodeIds) run.start(nodeId)
  assert.ok(await run.until(() => run.engines.length === 3 && run.engines.some(({ node }) => node.isLeader), 20_000))
  const topic = { name: 'stored', partitions: 1, replicationFactor: 1, configs: new Map([['tidelog.flush', 'store']]) }
  const create = async () => (await ground.finish(engineOf(ground, 1).createTopic(topic))).error
  assert.equal(await create(), 'INVALID_CONFIG')
  void run.sleep(1000).then(held.resolve)
  assert.equal(await create(), 'NONE')
})
