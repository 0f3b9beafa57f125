/** Stored topics where they meet deletions, corruption, backups and operators. */
import assert from 'node:assert/strict'
import { mock, test } from 'node:test'
import type { NodeId } from '../../../src/base/ids.ts'
import { whyNotState } from '../../../src/cluster/departures.ts'
import { viewCurrentCluster } from '../../../src/engine/health/cluster-view.ts'
import { SimulatedBucket } from '../../../src/io/testing/object-store.ts'
import { journalObjectKey } from '../../../src/objects/keys.ts'
import { lacksFenceQuorum } from '../../../src/restore/recover/plan.ts'
import { takeBackup } from '../restore.ts'
import { DisklessFixture } from './fixture.ts'
import {
  appendAll,
  batchAt,
  createAt,
  engineOf,
  journalOf,
  openSegment,
  restore,
  setFlush,
  valuesOf,
} from './testing/steps.ts'

/** Sealed segments stay in their journal. */
function holdUploads({ bucket }: DisklessFixture): void {
  const { intercept } = bucket
  bucket.intercept = request =>
    request.kind === 'put' && request.key.includes('/p/')
      ? { until: new Promise(() => {}), isAfter: false }
      : (intercept?.(request) ?? null)
}

async function problemsAt(ground: DisklessFixture, nodeId: number): Promise<string[]> {
  const engine = engineOf(ground, nodeId)
  const topics = () => [engine.topicByName('stored')].filter(topic => topic !== undefined)
  const { problems } = await ground.finish(viewCurrentCluster(engine, topics, 10))
  return problems.map(({ code }) => code)
}

test('a diskless topic that is being deleted does not block the restore of other topics', async () => {
  using ground = await DisklessFixture.start({ sharedMs: 0, taskIntervalMs: 100 })
  const { run } = ground
  await createAt(ground, 'deleted', 1 as NodeId)
  await createAt(ground, 'kept', 1 as NodeId)
  await appendAll(ground, 'deleted', 'ab')
  await run.pass(1000)
  await appendAll(ground, 'kept', 'ab')
  await run.pass(1000)
  const engine = engineOf(ground, 1)
  holdUploads(ground)
  engine.node.partitions.roll(ground.partition('deleted') as never, 'age')
  await run.pass(500)
  const id = engine.topicByName('deleted')?.id as never
  const [oldest] = journalOf(ground).shared
  void engine.deleteTopic(id)
  assert.ok(await run.until(() => !journalOf(ground).shared.includes(oldest as string), 1500))
  await ground.finish(engine.node.stored.wait(run.metadata?.applied ?? 0, 1000))
  assert.equal(run.metadata?.topics.get(id)?.isDeleting, true)
  assert.deepEqual((await restore(ground)).topics, [{ name: 'kept', restored: 2, missing: 0, isDiskless: true }])
})

test('a corrupt local cache of a diskless topic loses no records: readers get them from the object store', async () => {
  using ground = await DisklessFixture.start({ sharedMs: 0 }, 1 << 20)
  const { run } = ground
  await ground.createStored('stored', 1)
  await appendAll(ground, 'stored', 'ab')
  for (let i = 0; i < 12; i++) await ground.finish(ground.append('stored', 0, Buffer.alloc(150_000)))
  await run.pass(4000)
  const { nodeId } = journalOf(ground)
  const machine = run.machine(nodeId)
  const path = machine.files.walk('cache').find(name => name.endsWith('.log')) as string
  machine.mayReportDamage = true
  machine.files.flip(path, machine.files.peek(path).indexOf('<a>'), 1)
  assert.equal((await batchAt(ground, 'stored', 0))?.error, 'KAFKA_STORAGE_ERROR')
  await run.pass(6000)
  await appendAll(ground, 'stored', 'c')
  assert.equal(await valuesOf(ground, 'stored'), `ab${'?'.repeat(12)}c`)
})

test('a cluster is not healthy while diskless records wait for the object store or for a failover', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await ground.createStored('stored', 1)
  await appendAll(ground, 'stored', 'ab')
  const { id, nodeId } = journalOf(ground)
  const other = (nodeId % 3) + 1
  assert.deepEqual(await problemsAt(ground, other), [])
  bucket.trouble = 'STORE_BUSY'
  const waiting = ground.append('stored', 0, '<c>')
  await run.pass(12_000)
  assert.deepEqual(await problemsAt(ground, other), ['STORE_UNAVAILABLE'])
  bucket.heal()
  await ground.finish(waiting)
  assert.deepEqual(await problemsAt(ground, other), [])

  // The partition has moved on, and its sealed segment is only in a journal that cannot be taken over.
  holdUploads(ground)
  engineOf(ground, nodeId).node.partitions.roll(ground.partition('stored') as never, 'rotation')
  await run.until(() => openSegment(ground, 'stored')?.writer !== nodeId, 2000)
  await appendAll(ground, 'stored', 'd')
  bucket.lose(journalObjectKey(run.clusterId, id, 0))
  run.kill(nodeId)
  run.start(nodeId)
  await run.pass(8000)
  assert.deepEqual(await problemsAt(ground, other), ['RECORDS_OFFLINE'])
  assert.match(run.nodeIds.flatMap(id => run.machine(id).storeProblems).join(), /is missing; put the object back/)
  bucket.giveBack()
  await run.pass(4000)
  assert.deepEqual(await problemsAt(ground, other), [])
  assert.equal(await valuesOf(ground, 'stored'), 'abcd')
})

test('an isolated node reports no data loss when another node has taken over and deleted its diskless journal', async () => {
  using ground = await DisklessFixture.start({ taskIntervalMs: 100 })
  const { run, bucket } = ground
  await ground.createStored('stored', 1)
  await appendAll(ground, 'stored', 'ab')
  const { id, nodeId } = journalOf(ground)
  const first = journalObjectKey(run.clusterId, id, 0)
  const { promise: until, resolve: release } = Promise.withResolvers<void>()
  const { urgentStore } = engineOf(ground, nodeId).tiering?.deps ?? assert.fail('there is a store')
  const { get } = urgentStore
  const held = mock.method(urgentStore, 'get', (...request: Parameters<typeof get>) =>
    until.then(() => get.apply(urgentStore, request)),
  )
  void engineOf(ground, nodeId).node.propose({ do: 'closeJournal', journal: id })
  assert.ok(await run.until(() => held.mock.callCount() > 0, 2000))
  run.part(
    [nodeId],
    run.nodeIds.filter(other => other !== nodeId),
  )
  assert.ok(await run.until(() => !bucket.objects.has(first), 60_000))
  release()
  await run.pass(3000)
  run.heal()
  await run.pass(3000)
  assert.deepEqual([run.machine(nodeId).storeProblems, await valuesOf(ground, 'stored')], [[], 'ab'])
})

test('with --accept-data-loss, a diskless failover truncates the partition at a missing object', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await ground.createStored('stored', 1)
  await appendAll(ground, 'stored', 'abcd')
  const { id, nodeId } = journalOf(ground)
  const epoch = openSegment(ground, 'stored')?.leaderEpoch ?? 0
  bucket.lose(journalObjectKey(run.clusterId, id, 2))
  run.kill(nodeId)
  await run.pass(8000)
  assert.equal(ground.partition('stored'), undefined)
  run.machine(nodeId).acceptsDataLoss = true
  run.start(nodeId)
  await appendAll(ground, 'stored', 'e')
  assert.equal(await valuesOf(ground, 'stored'), 'abe')
  assert.ok((openSegment(ground, 'stored')?.leaderEpoch ?? 0) > epoch)
})

test('nodes that start from old backups do not overwrite newer diskless records in the object store', async () => {
  using ground = await DisklessFixture.start({ taskIntervalMs: 200 })
  const { run, bucket } = ground
  await ground.createStored('stored', 1)
  await appendAll(ground, 'stored', 'ab')
  const backups = await ground.finish(Promise.all(run.engines.map(({ backups }) => takeBackup(backups))))
  await appendAll(ground, 'stored', 'c')
  await ground.createStored('later', 1)
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  run.forgetMetadata()
  for (const [i, backup] of backups.entries()) await run.machine(i + 1).restore(backup as Map<string, Buffer>)
  for (const nodeId of run.nodeIds) run.start(nodeId)
  await run.pass(20_000)
  assert.equal(ground.partition('stored'), undefined)
  assert.ok(run.engines.some(({ tiering }) => tiering?.problem != null))
  assert.deepEqual(
    [...bucket.objects.keys()].filter(key => key.includes('/b/')),
    [],
  )
  await (await restore(ground)).start()
  await appendAll(ground, 'stored', 'd')
  assert.equal(await valuesOf(ground, 'stored'), 'abcd')
})

test('the replication factor of a diskless topic does not block the drain of a node', async () => {
  using ground = await DisklessFixture.start()
  const { run } = ground
  const drain = () => {
    const change = { do: 'setNodeState', nodeId: 3 as NodeId, state: 'draining', acceptsDataLoss: false } as const
    return whyNotState(run.metadata as never, { ...change, nowMs: 0 })?.message
  }
  await ground.createStored('stored', 1)
  await appendAll(ground, 'stored', 'a')
  const [partition] = run.metadata?.topicNamed('stored')?.partitions ?? []
  assert.equal(partition?.config.replicas, 3)
  assert.equal(lacksFenceQuorum(partition, []), false)
  assert.equal(drain(), undefined)
  // Its segments from before need three nodes.
  await run.createTopic('changed', 1, {})
  await appendAll(ground, 'changed', 'a')
  await setFlush(ground, 'changed', 'store')
  assert.match(drain() ?? '', /replicas of changed;/)
})

test('a node with the wrong object store acknowledges no diskless records, and takes over none from others', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await createAt(ground, 'stored', 2 as NodeId)
  await appendAll(ground, 'stored', 'ab')
  await run.stop(3)
  const clock = run.scheduler.clock(() => true)
  const wrong = new SimulatedBucket(clock, run.prng.fork())
  const connect = bucket.connect.bind(bucket)
  bucket.connect = wrong.connect.bind(wrong)
  run.start(3)
  bucket.connect = connect
  await run.pass(5000)
  await createAt(ground, 'misled', 3 as NodeId)
  await run.pass(1000)
  assert.equal(ground.partition('misled')?.leader, 3)
  assert.equal(await run.complete(ground.appendOnce('misled', 0, '<a>'), 5000), null)
  // Node 3 is the first in turn.
  run.kill(2)
  await run.pass(12_000)
  assert.deepEqual([...wrong.objects.keys()], [])
  run.kill(3)
  run.start(3)
  await appendAll(ground, 'stored', 'c')
  assert.equal(await valuesOf(ground, 'stored'), 'abc')
})
