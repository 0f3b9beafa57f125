/** Compaction of a node by itself, from producers to readers, over restarts and crashes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { ropeOf } from '../../base/rope.ts'
import { decodeRecords } from '../../broker/records/decode-records.ts'
import { machineClock, mortalClock } from '../../broker/testing/engine-broker.ts'
import { inlineCompute } from '../../broker/testing/inline-compute.ts'
import { brokerConfigs, topicSettings } from '../../config/configs.ts'
import type { Clock } from '../../io/clock.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import type { BrokerEvent } from '../api/events.ts'
import type { PartitionApi, Topic } from '../api/storage.ts'
import { Engine } from '../engine.ts'
import { nodeLogSettings } from '../settings.ts'

let starts = 0

interface Opening {
  readonly onEvent?: (event: BrokerEvent) => void
  readonly clock?: Clock
  readonly isOn?: boolean
  readonly mapBytesMax?: number
}

async function open(disk: MemoryDisk, opening: Opening = {}): Promise<Engine> {
  const { onEvent = () => {}, clock = machineClock, isOn = true, mapBytesMax = 1 << 20 } = opening
  const configs = brokerConfigs()
  return Engine.open(
    { disk, clock, random: new Prng(++starts), compute: inlineCompute },
    {
      log: nodeLogSettings({ journalBytes: 16 << 20, cacheBytes: 4 << 20, openFilesMax: 100, acceptDataLoss: false }),
      retentionCheckMs: 60_000,
      producerIdExpirationMs: 86_400_000,
      topicSettings: given => topicSettings(configs, given),
      compaction: { isOn, idleMs: 5, mapBytesMax },
    },
    {
      report: () => {},
      fail: error => assert.fail(error),
      onEvent: event => event.event.startsWith('compaction') && onEvent(event),
    },
  )
}

const configs = {
  'cleanup.policy': 'compact',
  'min.cleanable.dirty.ratio': '0',
  'delete.retention.ms': '0',
  'file.delete.delay.ms': '0',
}

async function makeTopic(engine: Engine, more: Record<string, string> = {}): Promise<PartitionApi> {
  const spec = {
    name: 't',
    partitions: 1,
    replicationFactor: 1,
    configs: new Map(Object.entries({ ...configs, ...more })),
  }
  const created = await engine.createTopic(spec)
  return (created as { topic: Topic }).topic.partitions[0] as PartitionApi
}

const partitionOf = (engine: Engine) => engine.topicByName('t')?.partitions[0] as PartitionApi

async function append(partition: PartitionApi, records: readonly RecordDraft[]): Promise<void> {
  const bytes = buildBatch(records.map(record => ({ timestampMs: Date.now(), ...record })))
  const outcome = await partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
  assert.equal(outcome.error, 'NONE')
}

const seal = (engine: Engine) => engine.seal(engine.topicByName('t')!.id, 0)

/** What a consumer gets that begins at an offset: `offset key=value`. */
async function readAll(partition: PartitionApi, from = 0, bytesMax = 200): Promise<string[]> {
  const found: string[] = []
  for (let next = from as Offset; next < partition.highWatermark; ) {
    const { error, records, release } = await partition.read({ from: next, bytesMax, minOne: true })
    assert.equal(error, 'NONE')
    assert.ok(records.length > 0, `nothing at ${next}`)
    const bounds = { recordsMax: 1e6, bytesMax: 1e6 }
    const decoded = await decodeRecords(records, next, inlineCompute, bounds)
    release?.()
    assert.ok(decoded.records.length > 0, 'an answer has records')
    for (const { offset, key, value } of decoded.records) found.push(`${offset} ${key}=${value}`)
    next = decoded.next
  }
  return found
}

/** Resolves when no round is due any more, or nobody waits for that. */
async function compacted(engine: Engine, segments: number, isWanted = () => true): Promise<void> {
  const partition = partitionOf(engine)
  while (partition.segments().length > segments && isWanted()) await new Promise(resolve => setTimeout(resolve, 2))
}

const segmentFiles = async (disk: MemoryDisk) => {
  const [folder] = await disk.list('topics')
  return disk.list(`topics/${folder}`)
}

test('compaction keeps the newest record of each key at its offset, and consumers skip the gaps', async () => {
  const disk = new MemoryDisk()
  const events: BrokerEvent[] = []
  const engine = await open(disk, { onEvent: event => events.push(event) })
  const partition = await makeTopic(engine)
  for (const value of ['1', '2', '3']) {
    await append(partition, [
      { key: 'a', value },
      { key: 'b', value },
    ])
    await append(partition, [{ key: `only ${value}`, value }])
    await seal(engine)
  }
  await append(partition, [{ key: 'c', value: 'x' }])
  await compacted(engine, 3)
  const left = ['2 only 1=1', '3 a=2', '4 b=2', '5 only 2=2', '6 a=3', '7 b=3', '8 only 3=3', '9 c=x']
  assert.deepEqual(await readAll(partition), left)
  for (let from = 0; from < 10; from++) {
    const rest = left.filter(line => Number.parseInt(line, 10) >= from)
    assert.deepEqual(await readAll(partition, from), rest)
  }
  assert.deepEqual(
    events.filter(({ event }) => event === 'compaction').map(event => ({ ...event, bytes: 0 })),
    [{ event: 'compaction', topic: 't', partition: 0, segments: 2, records: 2, bytes: 0 }],
  )
  await engine.close()
  // The compacted one, the newest sealed one; the open one is in the journal.
  assert.equal((await segmentFiles(disk)).length, 4)
  const again = await open(disk)
  assert.deepEqual(await readAll(partitionOf(again)), left)
  await again.close()
  assert.deepEqual(disk.violations, [])
})

test('producer sequences and duplicate detection survive a compaction and a restart', async () => {
  const disk = new MemoryDisk()
  const engine = await open(disk)
  await makeTopic(engine)
  const send = async (from: Engine, baseSequence: number) => {
    const options = { producerId: 7, producerEpoch: 0, baseSequence }
    const bytes = buildBatch([{ key: 'a', value: String(baseSequence), timestampMs: Date.now() }], options)
    return partitionOf(from).append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
  }
  for (let sequence = 0; sequence < 4; sequence++) {
    assert.equal((await send(engine, sequence)).error, 'NONE')
    await seal(engine)
  }
  await compacted(engine, 3)
  await engine.close()
  const again = await open(disk)
  assert.deepEqual(await readAll(partitionOf(again)), ['2 a=2', '3 a=3'])
  const known = await send(again, 3)
  assert.deepEqual([known.error, known.error === 'NONE' && known.baseOffset], ['NONE', 3])
  assert.equal((await send(again, 5)).error, 'OUT_OF_ORDER_SEQUENCE_NUMBER')
  const next = await send(again, 4)
  assert.deepEqual([next.error, next.error === 'NONE' && next.baseOffset], ['NONE', 4])
  await again.close()
})

test('a compacted segment whose index file (.seal) is missing or corrupt is compacted again', async () => {
  for (const isGone of [false, true]) {
    const disk = new MemoryDisk()
    const engine = await open(disk)
    await fill(engine)
    await compacted(engine, 3)
    await engine.close()
    const [folder] = await disk.list('topics')
    const seal = `topics/${folder}/${(await segmentFiles(disk)).find(name => name.endsWith('.seal'))}`
    if (isGone) await disk.remove(seal)
    else disk.files.flip(seal, disk.files.file(seal).size - 10, 1)
    const told = Promise.withResolvers<BrokerEvent>()
    const again = await open(disk, { onEvent: event => told.resolve(event) })
    assert.equal((await told.promise).event, 'compaction')
    const left = await readAll(partitionOf(again))
    assert.deepEqual(
      left.filter(line => line !== '6 1=null'),
      filled,
    )
    await again.close()
  }
})

test('a partition with a corrupt segment is skipped, and other partitions are still compacted', async () => {
  const disk = new MemoryDisk()
  const engine = await open(disk, { isOn: false })
  await fill(engine)
  await engine.close()
  const [folder] = await disk.list('topics')
  disk.files.flip(`topics/${folder}/${(await segmentFiles(disk)).find(name => name.endsWith('.log'))}`, 80, 1)
  const told = Promise.withResolvers<BrokerEvent>()
  const again = await open(disk, { onEvent: event => told.resolve(event) })
  const { event, topic, partition } = (await told.promise) as Extract<BrokerEvent, { event: 'compaction failed' }>
  assert.deepEqual([event, topic, partition], ['compaction failed', 't', 0])
  const created = await again.createTopic({
    name: 'u',
    partitions: 1,
    replicationFactor: 1,
    configs: new Map(Object.entries(configs)),
  })
  const { id, partitions } = (created as { topic: Topic }).topic
  for (const value of ['1', '2', '3']) {
    await append(partitions[0] as PartitionApi, [{ key: 'a', value }])
    await again.seal(id, 0)
  }
  while ((partitions[0] as PartitionApi).segments().length > 3) await new Promise(resolve => setTimeout(resolve, 2))
  assert.equal(partitionOf(again).segments().length, 4)
  await again.close()
})

/** Three sealed segments, of which two are due, and an open one. */
async function fill(engine: Engine, more: Record<string, string> = {}): Promise<void> {
  const partition = await makeTopic(engine, more)
  for (const value of ['1', '2', '3']) {
    for (const key of ['a', 'b', value]) await append(partition, [{ key, value }])
    if (value === '2') await append(partition, [{ key: '1', value: null }])
    await seal(engine)
  }
  await append(partition, [{ key: 'c', value: 'x' }])
}

const filled = ['3 a=2', '4 b=2', '5 2=2', '7 a=3', '8 b=3', '9 3=3', '10 c=x']

test('a power loss during compaction keeps the newest records and leaves no unused file', async t => {
  /** Ends the machine at the given step of the work, if there are so many; the steps that there were. */
  const crashAt = async (step: number): Promise<number> => {
    const before = new MemoryDisk()
    const filling = await open(before, { isOn: false })
    await fill(filling)
    await filling.close()
    let operations = 0
    const over = Promise.withResolvers<void>()
    const disk = new MemoryDisk({
      files: before.files,
      prng: new Prng(step),
      fault: ({ path }) => {
        if (path.startsWith('topics') && ++operations === step) over.resolve()
        return null
      },
    })
    const { clock, end } = mortalClock()
    const opened = open(disk, { clock })
    opened.catch(() => {})
    let isAlive = true
    await Promise.race([over.promise, opened.then(engine => compacted(engine, 3, () => isAlive))])
    isAlive = false
    const stepsTaken = operations
    end()
    const next = disk.losePower().disk
    const again = await open(next)
    await compacted(again, 3)
    const left = await readAll(partitionOf(again))
    const known = left.filter(line => line !== '6 1=null')
    assert.deepEqual(known, filled, `after a crash at step ${step}`)
    await again.close()
    assert.equal((await segmentFiles(next)).length, 4, `after a crash at step ${step}`)
    assert.deepEqual([...disk.violations, ...next.violations], [])
    return stepsTaken
  }
  const steps = await crashAt(0)
  t.diagnostic(`${steps} steps`)
  for (let step = 1; step <= steps; step += 4) await crashAt(step)
})
