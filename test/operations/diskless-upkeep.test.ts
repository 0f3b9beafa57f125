/** Restores, the sweep and small disks with stored topics: simulations that are too long for `npm test`. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DisklessFixture } from '../../sim/full/diskless/fixture.ts'
import {
  appendAll,
  createAt,
  engineOf,
  journalOf,
  restore,
  setFlush,
  valuesOf,
} from '../../sim/full/diskless/testing/steps.ts'
import type { NodeId } from '../../src/base/ids.ts'
import { isSeal, journalObjectKey, parseJournalKey, sharedObjectKey, sharedRef } from '../../src/objects/keys.ts'

test('a restore from the object store fences the running cluster, and has all its acknowledged records', async () => {
  using ground = await DisklessFixture.start({ sharedMs: 500 })
  const { run } = ground
  await ground.createStored('stored', 1)
  let acknowledged = 0
  let isWriting = true
  run.spawn(async () => {
    for (; isWriting; await run.sleep(20)) if ((await ground.appendOnce('stored', 0, '<a>')) === 'NONE') acknowledged++
  })
  await run.pass(2000)
  const { start } = await restore(ground)
  await run.pass(1000)
  const before = acknowledged
  await run.pass(15_000)
  isWriting = false
  assert.ok(before > 0 && acknowledged === before)
  await start()
  await appendAll(ground, 'stored', 'b')
  assert.match(await valuesOf(ground, 'stored'), new RegExp(`^a{${before},}b$`))
})

test('a restore from the object store has the records that a topic received while it was diskless', async () => {
  using ground = await DisklessFixture.start()
  await ground.run.createTopic('stored', 1, {})
  await appendAll(ground, 'stored', 'ab')
  await setFlush(ground, 'stored', 'store')
  await appendAll(ground, 'stored', 'cd')
  await setFlush(ground, 'stored', 'sync')
  await appendAll(ground, 'stored', 'e')
  await setFlush(ground, 'stored', 'store')
  await appendAll(ground, 'stored', 'f')
  await (await restore(ground)).start()
  await appendAll(ground, 'stored', 'g')
  assert.match(await valuesOf(ground, 'stored'), /^..cd.fg$/)
})

test("object store cleanup deletes a dead node's late uploads, and nothing that a restore needs", async () => {
  using ground = await DisklessFixture.start({ sharedMs: 0, taskIntervalMs: 200, metadataMs: 500, sweepAgeMs: 1000 })
  const { run, bucket } = ground
  await createAt(ground, 'deleted', 1 as NodeId)
  await createAt(ground, 'stored', 2 as NodeId)
  await appendAll(ground, 'deleted', 'a')
  await appendAll(ground, 'stored', 'abc')
  const { id } = journalOf(ground)
  run.kill(1)
  await run.pass(4000)
  await ground.finish(engineOf(ground, 2).deleteTopic(run.metadata?.topicNamed('deleted')?.id as never))
  await run.pass(6000)
  const ofEnded = () => [...bucket.objects].filter(([key]) => parseJournalKey(key)?.journal === id)
  const late = { bytes: Buffer.alloc(200), changedMs: 0 }
  bucket.objects.set(journalObjectKey(run.clusterId, id, 7), late)
  const name = { nodeId: 1 as NodeId, incarnation: 1, number: 99 }
  bucket.objects.set(sharedObjectKey(run.clusterId, sharedRef(id, name)), late)
  assert.ok(await run.poll(() => ofEnded().length === 1, 500, 120_000))
  assert.ok(ofEnded().every(([key, { bytes }]) => isSeal({ key, size: bytes.length })))
  await (await restore(ground)).start()
  await appendAll(ground, 'stored', 'd')
  assert.equal(await valuesOf(ground, 'stored'), 'abcd')
})

test('a diskless topic accepts more data than the local disks can hold', async () => {
  using ground = await DisklessFixture.start({ taskIntervalMs: 200 }, 1 << 20)
  const { run } = ground
  await ground.createStored('stored', 1)
  for (const { files } of run.machines.values()) files.capacityBytes = files.usedBytes + (4 << 20)
  for (let i = 0; i < 50; i++) {
    await ground.finish(ground.append('stored', 0, Buffer.concat([Buffer.from(`<${i % 10}>`), Buffer.alloc(300_000)])))
  }
  assert.equal((await valuesOf(ground, 'stored')).replaceAll(/(.)\1+/g, '$1'), '0123456789'.repeat(5))
})
