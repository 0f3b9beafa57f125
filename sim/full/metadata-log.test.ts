import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeMetadata, fromFile, metadataFile } from '../../src/cluster/snapshot.ts'
import type { Engine } from '../../src/engine/engine.ts'
import { MemoryDisk } from '../../src/io/testing/disk.ts'
import type { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import { loadWhole } from '../../src/log/disk/whole-file.ts'
import { restoreDisk } from '../../src/restore/from-store/restoring.ts'
import { NodesRun } from './run.ts'
import { finisherOf } from './testing/finish.ts'

async function begin() {
  const run = new NodesRun(3, { storeShare: 1, isUnhurried: true })
  await run.begin(true)
  const bucket = run.bucket as SimulatedBucket
  const finish = finisherOf(run)
  const follower = () => run.engines.find(({ node }) => !node.isLeader) as Engine
  await run.pass(2000)
  const create = (name: string) =>
    finish(follower().createTopic({ name, partitions: 1, replicationFactor: 1, configs: new Map() }))
  const stored = (timeoutMs = 10_000) => {
    const { node } = follower()
    return finish(node.stored.wait(node.metadata.applied, timeoutMs))
  }
  const keysIn = (folder: string) => [...bucket.objects.keys()].filter(key => key.includes(`/${folder}/`)).sort()
  const warnings: string[] = []
  const restoredTopics = async (acceptDataLoss = false) => {
    const disk = new MemoryDisk()
    const warn = (message: string) => void warnings.push(message)
    const io = { store: bucket.connect(), disk, random: run.prng.fork(), nowMs: 0, warn, acceptDataLoss }
    await finish(restoreDisk(io, run.clusterId, null))
    const file = await loadWhole(disk, 'metadata', metadataFile)
    return file === null ? [] : [...decodeMetadata(fromFile(file).state).byName.keys()]
  }
  const createStored = async (...names: string[]) => {
    for (const name of names) {
      await create(name)
      await stored()
    }
  }
  return { run, bucket, finish, follower, create, stored, createStored, keysIn, warnings, restoredTopics }
}

test('a restore from the object store has all confirmed metadata changes, and fences the old cluster', async () => {
  const { run, create, stored, createStored, keysIn, restoredTopics } = await begin()
  const snapshots = keysIn('m')
  await createStored('a', 'b')
  assert.deepEqual(keysIn('m'), snapshots)
  assert.deepEqual(await restoredTopics(), ['a', 'b'])
  await create('late')
  await assert.rejects(stored(3000), { code: 'TIMED_OUT' })
  run.end()
})

test('a metadata change reaches the object store despite a store outage and a change of controller', async () => {
  const { run, bucket, finish, follower, create, restoredTopics } = await begin()
  bucket.trouble = 'STORE_BUSY'
  await create('a')
  const { node } = follower()
  const { applied } = node.metadata
  const waiting = node.stored.wait(applied, 30_000)
  await run.pass(2000)
  run.kill(node.leader as number)
  await run.pass(3000)
  assert.equal(node.stored.has(applied), false)
  bucket.heal()
  await finish(waiting)
  assert.deepEqual(await restoredTopics(), ['a'])
  run.end()
})

test('a restore needs --accept-data-loss if a part in the middle of the metadata log is missing', async () => {
  const { run, bucket, createStored, keysIn, warnings, restoredTopics } = await begin()
  await createStored('a')
  const before = keysIn('l')
  await createStored('b')
  const ofB = keysIn('l').filter(key => !before.includes(key))
  await createStored('c')
  for (const key of ofB) bucket.lose(key)
  await assert.rejects(restoredTopics(), { code: 'CONFIG', message: /shows that there were more.*--accept-data-loss/ })
  assert.deepEqual(await restoredTopics(true), ['a'])
  assert.match(warnings.join(), /later topics, configs, users and records are lost/)
  run.end()
})

test('a restore falls back to an older metadata snapshot and the log if the newest snapshots are corrupt', async () => {
  const { run, bucket, finish, follower, stored, createStored, keysIn, restoredTopics } = await begin()
  const [first] = keysIn('m').slice(-1)
  await createStored('a')
  const [oldest] = keysIn('l')
  const keys = Array.from({ length: 25 }, () => 'k'.repeat(1000))
  const snapshots = new Set<string>()
  for (let i = 0; i < 15; i++) {
    await finish(follower().node.propose({ do: 'forgetObjects', keys }))
    await stored()
    for (const key of keysIn('m')) if (key > (first as string)) snapshots.add(key)
    if (i === 12) await createStored('b')
  }
  await run.pass(1000)
  assert.ok(snapshots.size >= 4 && snapshots.size <= 5, `one for each 64 KiB of the log: ${snapshots.size}`)
  assert.equal(bucket.objects.has(oldest as string), false)
  for (const key of keysIn('m').slice(-2)) bucket.objects.set(key, { bytes: Buffer.from('corrupt'), changedMs: 0 })
  assert.deepEqual(await restoredTopics(), ['a', 'b'])
  run.end()
})
