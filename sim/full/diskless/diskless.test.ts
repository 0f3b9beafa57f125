import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../../src/base/ids.ts'
import type { DisklessJournal } from '../../../src/cluster/diskless-journals.ts'
import type { Engine } from '../../../src/engine/engine.ts'
import { handOverMs } from '../../../src/node/settings.ts'
import { isSeal, journalObjectKey, parseJournalKey } from '../../../src/objects/keys.ts'
import { disklessScenarios } from '../scenarios/diskless.ts'
import { runUntil } from '../testing/seeds.ts'
import { DisklessFixture } from './fixture.ts'

const journalOf = ({ run }: DisklessFixture) =>
  [...(run.metadata?.journals.records.values() ?? [])][0] as DisklessJournal

test('a paused leader of a diskless topic acknowledges no record that its successor has missed', async () => {
  const scenario = disklessScenarios.find(({ name }) => name === 'nodes-stored-frozen')
  assert.ok(scenario !== undefined)
  await runUntil(scenario, ['frozen writers'], 2)
})

test('an object store outage during a failover blocks only the diskless topic, and loses no records', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await run.createTopic('replicated', 3, {})
  await ground.createStored('stored', 1)
  await ground.finish(ground.append('stored', 0, '<a>'))
  bucket.trouble = 'STORE_BUSY'
  run.kill(journalOf(ground).nodeId)
  await run.pass(3000)
  for (let minute = 0; minute < 5; minute++) {
    assert.ok((await ground.finish(ground.append('replicated', minute % 3, 'goes on'))) < 100)
    assert.equal(ground.partition('stored'), undefined)
    await run.pass(60_000)
  }
  assert.ok(run.engines.every(({ tiering }) => tiering?.warning != null))
  bucket.heal()
  assert.ok((await ground.finish(ground.append('stored', 0, '<b>'))) < 8000)
  assert.equal(await ground.valuesOf('stored'), 'ab')
})

test('a gracefully stopping node uploads its diskless segments, so that clients do not wait for a failover', async () => {
  using ground = await DisklessFixture.start()
  const { run } = ground
  await ground.createStored('stored', 1)
  for (const value of ['<a>', '<b>']) await ground.finish(ground.append('stored', 0, value))
  const sinceMs = ground.nowMs
  await run.stop(journalOf(ground).nodeId)
  assert.ok(ground.nowMs - sinceMs < 500)
  assert.equal(await ground.valuesOf('stored'), 'ab')
  assert.ok((await ground.finish(ground.append('stored', 0, '<c>'))) < 1000)
})

test('a graceful stop does not wait for the segments of a topic that is being deleted', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await ground.createStored('stored', 1)
  await ground.finish(ground.append('stored', 0, '<a>'))
  const engine = run.engines.find(({ nodeId }) => nodeId === journalOf(ground).nodeId) as Engine
  bucket.trouble = 'silent'
  const handOver = engine.handOver()
  await run.pass(200)
  // The deletion takes effect at once. Only its response waits for the store.
  engine.deleteTopic(engine.topicByName('stored')?.id as never).catch(() => {})
  await ground.finish(handOver, 500)
})

test('a gracefully stopping node leaves its diskless segments to other nodes if the object store hangs', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await ground.createStored('stored', 1)
  await ground.finish(ground.append('stored', 0, '<a>'))
  const { nodeId } = journalOf(ground)
  bucket.trouble = 'silent'
  const sinceMs = ground.nowMs
  await ground.finish((run.engines.find(engine => engine.nodeId === nodeId) as Engine).handOver())
  assert.ok(ground.nowMs - sinceMs < handOverMs, 'time is left for the Raft leadership')
  run.kill(nodeId)
  bucket.heal()
  await run.until(() => run.engines.some(({ diskless }) => diskless?.figures.takeovers === 1), 20_000)
  await ground.finish(ground.append('stored', 0, '<b>'))
  assert.equal(await ground.valuesOf('stored'), 'ab')
})

test('batches that wait for the object store are limited in bytes, and further ones are refused at once', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await run.createTopic('replicated', 3, {})
  await ground.createStored('stored', 30)
  bucket.trouble = 'silent'
  const value = Buffer.alloc(200_000)
  const outcomes: string[] = []
  for (let i = 0; i < 60; i++) void ground.appendOnce('stored', i % 30, value).then(error => outcomes.push(error))
  await run.pass(4000)
  assert.deepEqual(new Set(outcomes), new Set(['KAFKA_STORAGE_ERROR']))
  assert.ok(run.engines.every(({ diskless }) => (diskless?.figures.waitingBytes ?? 0) <= 1 << 20))
  for (const index of [0, 1, 2]) assert.ok((await ground.finish(ground.append('replicated', index, value))) < 500)
  bucket.heal()
  await run.until(() => outcomes.length === 60, 20_000)
  assert.equal(outcomes.filter(error => error === 'NONE').length, 15)
})

test('a diskless failover waits while an acknowledged object is missing, and a warning names the object', async () => {
  using ground = await DisklessFixture.start()
  const { run, bucket } = ground
  await ground.createStored('stored', 1)
  for (const value of ['<a>', '<b>', '<c>']) await ground.finish(ground.append('stored', 0, value))
  const { id, nodeId } = journalOf(ground)
  const key = journalObjectKey(run.clusterId, id, 1)
  bucket.lose(key)
  run.kill(nodeId)
  await run.pass(4000)
  assert.equal(ground.partition('stored'), undefined)
  assert.ok(run.engines.some(({ tiering }) => tiering?.warning?.includes(`${key} is missing`)))
  bucket.giveBack()
  await ground.finish(ground.append('stored', 0, '<d>'))
  assert.equal(await ground.valuesOf('stored'), 'abcd')
})

test('a diskless topic keeps few journal objects in the store, and only an end marker once it is deleted', async () => {
  using ground = await DisklessFixture.start({
    sharedMs: 0,
    ackMs: 1,
    cacheBytes: 0,
    taskIntervalMs: 200,
    metadataMs: 500,
  })
  const { run, bucket } = ground
  await ground.createStored('stored', 1, { 'file.delete.delay.ms': '0' })
  for (let i = 0; i < 70; i++) {
    await ground.finish(ground.append('stored', 0, `<${i % 10}>`))
    await run.pass(300)
  }
  const ofJournals = () => [...bucket.objects].filter(([key]) => parseJournalKey(key) !== null)
  const [first] = run.metadata?.topicNamed('stored')?.partitions[0]?.chain ?? []
  assert.deepEqual([first?.state, first?.replicas, first?.archive[0]?.object[0]], ['sealed', [], 'p'])
  assert.ok(ofJournals().length < 30, `${ofJournals().length} objects`)
  const { nodeId } = journalOf(ground)
  run.kill(nodeId)
  await ground.finish(ground.append('stored', 0, '<x>'))
  assert.equal(await ground.valuesOf('stored'), `${'0123456789'.repeat(7)}x`)
  const engine = run.engines[0] as Engine
  const writer = ground.partition('stored')?.leader as NodeId
  await ground.finish(engine.deleteTopic(engine.topicByName('stored')?.id as never))
  run.start(nodeId)
  await run.pass(1000)
  run.kill(writer)
  await run.pass(8000)
  assert.deepEqual(
    ofJournals().map(([key, { bytes }]) => isSeal({ key, size: bytes.length })),
    [true],
  )
  assert.equal(run.metadata?.journals.records.size, 0)
})

test('a diskless topic cannot be created on an object store without atomic conditional puts', async () => {
  using ground = await DisklessFixture.start()
  ground.bucket.overwrites = true
  const engine = ground.run.engines[0] as Engine
  const configs = new Map([['tidelog.flush', 'store']])
  const outcome = await ground.finish(engine.createTopic({ name: 'a', partitions: 1, replicationFactor: 1, configs }))
  assert.equal(outcome.error, 'INVALID_CONFIG')
  assert.match('message' in outcome ? String(outcome.message) : '', /does not put new objects atomically/)
})

test('moving the leader of a diskless partition delays an append by less than 1.5 s', async () => {
  using ground = await DisklessFixture.start()
  await ground.createStored('stored', 1)
  for (let move = 0; move < 8; move++) {
    await ground.finish(ground.append('stored', 0, 'before'))
    const from = ground.partition('stored')
    assert.ok(from !== undefined)
    const { leader } = from
    ground.run.machine(leader).incarnation?.engine?.node.partitions.roll(from, 'rotation')
    assert.ok((await ground.finish(ground.append('stored', 0, 'during'))) < 1500)
    assert.notEqual(ground.partition('stored')?.leader, leader)
  }
})
