import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../base/ids.ts'
import { flattenRope, ropeOf } from '../base/rope.ts'
import { inlineCompute } from '../broker/testing/inline-compute.ts'
import { loadIdentity, type NodeIdentity, saveIdentity } from '../cluster/identity.ts'
import { brokerConfigs, topicSettings } from '../config/configs.ts'
import type { Compute } from '../io/compute.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { buildBatch } from '../wire/build-batch.ts'
import { readBatchHeader } from '../wire/record-batch.ts'
import type { AppendOutcome, PartitionApi } from './api/storage.ts'
import { Engine } from './engine.ts'
import { type EngineSettings, nodeLogSettings } from './settings.ts'

const refuse = () => Promise.reject(new Error('nothing is compressed here'))
const compute: Compute = { ...inlineCompute, decompress: refuse, timesOf: refuse, compress: refuse }

function settings(overrides: Record<string, string> = {}): EngineSettings {
  const configs = brokerConfigs(overrides)
  return {
    log: nodeLogSettings({ journalBytes: 64 << 20, cacheBytes: 16 << 20, openFilesMax: 100, acceptDataLoss: false }),
    retentionCheckMs: 60_000,
    producerIdExpirationMs: 86_400_000,
    topicSettings: given => topicSettings(configs, given),
  }
}

const realClock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  setTimer(delayMs: number, task: () => void) {
    const timer = setTimeout(task, delayMs)
    return { cancel: () => clearTimeout(timer) }
  },
}

async function open(disk: MemoryDisk, given = settings()): Promise<Engine> {
  return Engine.open(
    {
      disk,
      clock: realClock,
      random: { bytes: length => Buffer.from(crypto.getRandomValues(new Uint8Array(length))) },
      compute,
    },
    given,
    {
      report: () => {},
      fail: error => {
        throw error
      },
    },
  )
}

function batch(value: string, count = 1) {
  const bytes = buildBatch(
    Array.from({ length: count }, (_, i) => ({ key: null, value: Buffer.from(`${value}-${i}`) })),
  )
  return { header: readBatchHeader(bytes), bytes: ropeOf(bytes) }
}

function accepted(outcome: AppendOutcome): Offset {
  assert.equal(outcome.error, 'NONE')
  return (outcome as { baseOffset: Offset }).baseOffset
}

async function readAll(partition: PartitionApi): Promise<string> {
  let text = ''
  for (let from = partition.logStartOffset; from < partition.highWatermark; ) {
    const { error, records } = await partition.read({ from, bytesMax: 1 << 20, minOne: true })
    assert.equal(error, 'NONE')
    const bytes = flattenRope(records)
    assert.ok(bytes.length > 0)
    text += bytes.toString('latin1')
    for (let at = 0; at < bytes.length; ) {
      const header = readBatchHeader(bytes, at)
      from = (header.baseOffset + header.lastOffsetDelta + 1) as Offset
      at += header.bytes
    }
  }
  return text
}

test('acknowledged records are read back, before and after a restart', async () => {
  const disk = new MemoryDisk()
  const engine = await open(disk)
  const created = await engine.createTopic({ name: 'orders', partitions: 2, replicationFactor: 1, configs: new Map() })
  assert.equal(created.error, 'NONE')
  const partition = engine.topicByName('orders')!.partitions[0]!
  for (let i = 0; i < 100; i++) assert.equal(accepted(await partition.append(batch(`value-${i}`, 3), -1)), i * 3)
  assert.equal(partition.highWatermark, 300)
  const before = await readAll(partition)
  await engine.close()

  const again = await open(disk)
  const recovered = again.topicByName('orders')!.partitions[0]!
  assert.equal(recovered.highWatermark, 300)
  assert.equal(await readAll(recovered), before)
  assert.equal(accepted(await recovered.append(batch('after'), 1)), 300)
  await again.close()
})

test('a full segment is sealed, and reads continue across segment boundaries', async () => {
  const disk = new MemoryDisk()
  const engine = await open(disk, settings({ 'tidelog.segment.records': '10' }))
  await engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
  const partition = engine.topicByName('t')!.partitions[0]!
  await Promise.all(Array.from({ length: 95 }, (_, i) => partition.append(batch(`v${i}`), -1)))
  assert.equal(partition.highWatermark, 95)
  const text = await readAll(partition)
  for (let i = 0; i < 95; i++) assert.ok(text.includes(`v${i}-0`))
  await engine.close()
  const again = await open(disk, settings({ 'tidelog.segment.records': '10' }))
  assert.equal(await readAll(again.topicByName('t')!.partitions[0]!), text)
  assert.deepEqual(disk.violations, [])
  await again.close()
})

test('a partition whose newest records may be lost refuses writes until --accept-data-loss is given', async () => {
  const disk = new MemoryDisk()
  const engine = await open(disk)
  await engine.createTopic({ name: 't', partitions: 2, replicationFactor: 1, configs: new Map() })
  const [hit, other] = engine.topicByName('t')!.partitions as [PartitionApi, PartitionApi]
  for (const value of ['kept', 'lost']) accepted(await hit.append(batch(value), -1))
  accepted(await other.append(batch('later'), -1))
  await engine.close()
  // Where the header of a group is damaged nobody can say what was in it.
  const file = disk.files.walk('journal').find(path => disk.files.peek(path).includes('lost-0')) as string
  const bytes = disk.files.peek(file)
  disk.files.flip(file, bytes.lastIndexOf('TGRP', bytes.indexOf('lost-0')) + 20, 1)

  const again = await open(disk)
  const [suspect, sound] = again.topicByName('t')!.partitions as [PartitionApi, PartitionApi]
  assert.equal(accepted(await sound.append(batch('x'), -1)), 1)
  for (const acks of [-1, 0, 1] as const) {
    const outcome = await suspect.append(batch('x'), acks)
    assert.equal(outcome.error, 'KAFKA_STORAGE_ERROR')
  }
  assert.match(await readAll(suspect), /kept-0/)
  await again.close()

  const { log, ...rest } = settings()
  const last = await open(disk, { ...rest, log: { ...log, acceptDataLoss: true } })
  accepted(await last.topicByName('t')!.partitions[0]!.append(batch('x'), -1))
  await last.close()
})

test('a node whose journal has lost the end of a sealed segment starts only with --accept-data-loss', async () => {
  const disk = new MemoryDisk()
  const engine = await open(disk)
  await engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
  const partition = engine.topicByName('t')!.partitions[0]!
  accepted(await partition.append(batch('kept'), -1))
  const file = disk.files.walk('journal').find(path => disk.files.peek(path).includes('kept-0')) as string
  await engine.seal(partition.topicId, 0)
  const isSealed = () => disk.files.walk('topics').some(path => path.endsWith('.seal'))
  while (!isSealed()) await new Promise(resolve => setTimeout(resolve, 2))
  const damaged = new MemoryDisk()
  for (const path of disk.files.walk()) {
    const folders = path.split('/').slice(0, -1)
    for (const i of folders.keys()) await damaged.makeDirectory(folders.slice(0, i + 1).join('/'))
    const bytes = Buffer.from(disk.files.peek(path))
    // Everything behind the record is gone.
    if (path === file) bytes.fill(0, bytes.indexOf('TGRP', bytes.indexOf('kept-0')))
    damaged.files.poke(path, bytes)
  }
  await engine.close()

  for (let starts = 0; starts < 2; starts++)
    await assert.rejects(open(damaged), { code: 'CORRUPT', message: /t-0.*--accept-data-loss/ })
  const { log, ...rest } = settings()
  const last = await open(damaged, { ...rest, log: { ...log, acceptDataLoss: true } })
  const after = last.topicByName('t')!.partitions[0]!
  assert.equal(accepted(await after.append(batch('x'), -1)), 1)
  assert.match(await readAll(after), /kept-0.*x-0/s)
  await last.close()
})

test('a node with an outdated identity file refuses to start, however often it is retried', async () => {
  const disk = new MemoryDisk()
  await (await open(disk)).close()
  const old = (await loadIdentity(disk)) as NodeIdentity
  for (let starts = 0; starts < 2; starts++) await (await open(disk)).close()
  const now = (await loadIdentity(disk)) as NodeIdentity
  await saveIdentity(disk, { ...now, confirmed: old.confirmed, attempted: old.attempted })
  const start = async () => (await open(disk)).close()
  for (let starts = 0; starts < 4; starts++) await assert.rejects(start(), { code: 'REFUSED', message: /older copy/ })
})
