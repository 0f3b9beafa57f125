/** A topic that leaves the object store, or comes there, with all that its partitions have. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { isReleased, isUploaded } from '../../chain/segment.ts'
import { folderOfPartition, segmentPath } from '../../log/disk/paths.ts'
import { parsePartitionKey } from '../../objects/keys.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { TieringDisablement } from './disablement.ts'
import { MemoryStore } from './testing/tiering.ts'

const set = {
  'remote.log.manager.task.interval.ms': '10',
  'tidelog.store.metadata.ms': '100',
  'log.segment.delete.delay.ms': '0',
  'log.cleaner.backoff.ms': '5',
}

/** One node, and a topic with one partition. */
async function start(configs: Readonly<Record<string, string>>) {
  const store = new MemoryStore()
  const cluster = await EngineCluster.start(1, { store, set })
  const { engine, ask, disk } = cluster.node(1)
  const spec = { name: 't', partitions: 1, replicationFactor: 1, configs: new Map(Object.entries(configs)) }
  const made = await engine.createTopic(spec)
  assert.ok(made.error === 'NONE')
  const { id } = made.topic
  const partition = made.topic.partitions[0] ?? assert.fail('it has a partition')
  const isOfTopic = (key: string) => parsePartitionKey(key)?.partition.topicId === id
  return {
    cluster,
    engine,
    disk,
    id,
    partition,
    /** Of all records that can be read. */
    async offsets() {
      const found: number[] = []
      for (let next = partition.logStartOffset; next < partition.highWatermark; ) {
        const { error, records, release } = await partition.read({ from: next, bytesMax: 1, minOne: true })
        assert.equal(error, 'NONE', `at offset ${next}`)
        const { baseOffset } = readBatchHeader(flattenRope(records))
        release?.()
        found.push(baseOffset)
        next = (baseOffset + 1) as Offset
      }
      return found
    },
    chain: () => engine.node.metadata.partition({ topicId: id, index: 0 })?.chain ?? [],
    objects: () => [...store.objects.keys()].filter(isOfTopic).length,
    async alter(changed: Readonly<Record<string, string>>) {
      const changes = Object.entries(changed).map(([name, value]) => ({ name, value, configOperation: 0 }))
      const resources = [{ resourceType: 2, resourceName: 't', configs: changes }]
      const { responses } = await ask(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
      return responses[0]
    },
    /** A segment with one record. */
    async write(key: string, value: string) {
      const batch = buildBatch([{ key, value, timestampMs: Date.now() }])
      await partition.append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)
      await engine.seal(id, 0)
    },
  }
}

const leaving = { 'remote.storage.enable': 'false', 'remote.log.delete.on.disable': 'true' }

describe('a topic whose tiering is disabled', () => {
  it('needs remote.log.delete.on.disable=true if some records are only in the object store', async () => {
    const { cluster, partition, chain, objects, alter, write } = await start({})
    await using _ = cluster
    assert.equal((await alter({ 'remote.storage.enable': 'true', 'local.retention.ms': '0' }))?.errorCode, 0)
    for (const value of ['0', '1', '2']) await write('a', value)
    await cluster.until('two are only in the store', () => chain().filter(isReleased).length === 2)

    const refused = await alter({ 'remote.storage.enable': 'false' })
    assert.equal(refused?.errorCode, kafkaErrors.INVALID_CONFIG)
    assert.match(refused?.errorMessage ?? '', /set remote.log.delete.on.disable=true/)
    assert.equal(partition.logStartOffset, 0)
    assert.equal((await alter(leaving))?.errorCode, 0)
    assert.equal(partition.logStartOffset, 2)
    assert.deepEqual(chain().filter(isReleased), [])
    await cluster.until('nothing of it is left there', () => objects() === 0)
    assert.equal(partition.logStartOffset, 2)
  })

  it('keeps the objects of segments that its disk has lost', async () => {
    const { cluster, engine, disk, id, chain, objects, alter, write, offsets } = await start({
      'remote.storage.enable': 'true',
    })
    await using _ = cluster
    for (const value of ['0', '1', '2', '3']) await write('a', value)
    await cluster.until('all are in the store', () => chain().filter(isUploaded).length >= 4)
    const { replicas } = engine.tiering?.deps ?? assert.fail('there is an archive')
    const [first, second] = replicas.logOf({ topicId: id, index: 0 }).replicas
    disk.files.flip(first?.logPath ?? '', 65, 1)
    await disk.remove(second?.logPath ?? '')
    assert.equal((await alter(leaving))?.errorCode, 0)
    await cluster.until('the others have left', () => objects() === 2)
    assert.deepEqual(
      chain().map(({ archive }) => archive.length),
      [1, 1, 0, 0, 0],
    )
    assert.deepEqual(await offsets(), [0, 1, 2, 3])
  })

  it('keeps its objects if its owner never asked for their deletion', async () => {
    const { cluster, engine, id, chain, objects, write } = await start({ 'remote.storage.enable': 'true' })
    await using _ = cluster
    for (const value of ['0', '1']) await write('a', value)
    await cluster.until('all are in the store', () => chain().filter(isUploaded).length >= 2)
    const { metadata } = engine.node
    const { version, replication } = metadata.topics.get(id) ?? assert.fail('it is there')
    const changed = { do: 'configureTopic', topicId: id, version, configs: [], replication } as const
    assert.ok((await engine.node.propose(changed)).ok)
    assert.equal(engine.topicById(id)?.settings.isTiered, false)
    await new TieringDisablement(engine.tiering?.deps ?? assert.fail('there is an archive')).check()
    assert.equal(objects(), 2)
  })

  it('can then be compacted, and its objects are deleted', async () => {
    const { cluster, partition, chain, objects, alter, write } = await start({ 'remote.storage.enable': 'true' })
    await using _ = cluster
    for (const value of ['0', '1', '2']) await write('a', value)
    await cluster.until('all are in the store', () => chain().filter(isUploaded).length >= 3)
    const compacted = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' }
    assert.equal((await alter({ ...leaving, ...compacted }))?.errorCode, 0)
    for (const value of ['3', '4']) await write('a', value)
    await cluster.until('a round was made', () => chain()[0]?.sealReason === 'compaction' && chain().length === 3)
    await cluster.until('nothing of it is left there', () => objects() === 0)
    assert.equal(partition.logStartOffset, 0)
  })
})

it('the result of a compaction is discarded if its topic became tiered in the meantime', async () => {
  const { cluster, engine, disk, id, chain, alter, write } = await start({
    'cleanup.policy': 'compact',
    'min.cleanable.dirty.ratio': '0',
  })
  await using _ = cluster
  const { node } = engine
  const { propose } = node
  let made: SegmentId | undefined
  node.propose = async command => {
    if (command.do === 'replaceSealed' && made === undefined) {
      made = command.compacted.id ?? assert.fail('it has an id')
      assert.equal((await alter({ 'cleanup.policy': 'delete', 'remote.storage.enable': 'true' }))?.errorCode, 0)
      await cluster.until('all are in the store', () => chain().filter(isUploaded).length >= 3)
    }
    return propose.call(node, command)
  }
  for (const value of ['0', '1', '2']) await write('a', value)
  await cluster.until('it has come to that', () => made !== undefined && chain().some(isUploaded))
  const path = `${segmentPath(folderOfPartition(id, 0), { id: made as SegmentId, base: chain()[0]!.base })}.log`
  const isNamed = () => chain().some(segment => segment.id === made)
  await cluster.until('the round is over', () => isNamed() || !disk.files.walk('topics').includes(path))
  assert.equal(isNamed(), false)
  assert.ok(chain().slice(0, 3).every(isUploaded))
})
