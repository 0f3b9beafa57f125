import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeId, Offset } from '../../base/ids.ts'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { isReleased, isUploaded } from '../../chain/segment.ts'
import { parsePartitionKey } from '../../objects/keys.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import type { PartitionApi } from '../api/storage.ts'
import { MemoryStore } from './testing/tiering.ts'
import { SegmentUploader } from './uploader.ts'

const set = {
  'remote.log.manager.task.interval.ms': '20',
  'tidelog.store.metadata.ms': '100',
  'log.segment.delete.delay.ms': '0',
}

async function start(store: MemoryStore, isTiered = 'true', nodes = 3) {
  const cluster = await EngineCluster.start(nodes, { store, set, retentionCheckMs: 50 })
  const configs = new Map([
    ['remote.storage.enable', isTiered],
    ['local.retention.ms', '0'],
  ])
  const made = await cluster.node(1).engine.createTopic({ name: 't', partitions: 1, replicationFactor: 3, configs })
  assert.ok(made.error === 'NONE')
  const id = { topicId: made.topic.id, index: 0 }
  const partitionAt = (node: number) => cluster.node(node).engine.topicById(id.topicId)?.partitions[0] as PartitionApi
  const all = Array.from({ length: nodes }, (_, i) => i + 1)
  const leader = () => all.find(node => !cluster.silent.has(node) && partitionAt(node)?.isReady) ?? 0
  return {
    cluster,
    partitionAt,
    leader,
    chain: (node = 1) => cluster.node(node).engine.node.metadata.partition(id)?.chain ?? [],
    async writeSegment(text: string, bytes = 1000) {
      await cluster.until('somebody leads', () => leader() !== 0)
      const node = leader()
      for (let i = 0; i < 3; i++) {
        const batch = buildBatch([{ value: `${text} ${i}`.padEnd(bytes, '.'), timestampMs: Date.now() }])
        const { error } = await partitionAt(node).append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)
        assert.equal(error, 'NONE')
      }
      await cluster.node(node).engine.seal(id.topicId, 0)
    },
  }
}

async function readAll(partition: PartitionApi): Promise<string[]> {
  const values: string[] = []
  for (let next = 0; next < partition.highWatermark; ) {
    const { error, records, release } = await partition.read({ from: next as Offset, bytesMax: 1, minOne: true })
    assert.equal(error, 'NONE', `at offset ${next}`)
    const bytes = flattenRope(records)
    values.push(/[a-z]+ \d/.exec(bytes.toString('latin1', 61))?.[0] ?? '')
    next = readBatchHeader(bytes).baseOffset + 1
    release?.()
  }
  return values
}

describe('tiered storage in a cluster', () => {
  it('uploads each segment once, deletes it from the disks, and serves it from every node', async () => {
    const store = new MemoryStore()
    const { cluster, writeSegment, chain, partitionAt } = await start(store)
    await using _ = cluster
    const names = ['a', 'b', 'c', 'd']
    for (const name of names) await writeSegment(name)
    await cluster.until('three are released', () => chain().filter(isReleased).length === 3)
    await cluster.until('all are archived', () => chain().slice(0, 4).every(isUploaded))
    const objects = [...store.objects.keys()].flatMap(key => parsePartitionKey(key)?.object ?? [])
    assert.equal(objects.length, 4)
    const expected = names.flatMap(name => [0, 1, 2].map(i => `${name} ${i}`))
    for (const node of [1, 2, 3]) {
      await cluster.until('it has heard of all', () => partitionAt(node).highWatermark === 12)
      assert.deepEqual(await readAll(partitionAt(node)), expected, `node ${node}`)
    }
  })

  it('spares the new node of a reassignment from copying segments that are only in the object store', async () => {
    const { cluster, writeSegment, chain, partitionAt } = await start(new MemoryStore(), 'true', 4)
    await using _ = cluster
    const names = ['a', 'b', 'c', 'd']
    for (const name of names) await writeSegment(name)
    await cluster.until('three are released', () => chain().filter(isReleased).length === 3)
    const newcomer = [1, 2, 3, 4].find(node => !partitionAt(1).replicas.includes(node as NodeId)) as number
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, replicas: [newcomer] }] }]
    await cluster.node(1).ask(apis.alterPartitionReassignments, 1, { topics, timeoutMs: 5000 })
    await cluster.until('it has moved', () => partitionAt(1).move === null && partitionAt(1).leader === newcomer)
    const { replicas } = cluster.node(newcomer).engine.tiering?.deps ?? assert.fail('there is an archive')
    const copied = replicas.logOf(partitionAt(newcomer)).replicas.filter(({ isEmpty }) => !isEmpty)
    assert.deepEqual(
      copied.map(({ base, end }) => [base, end]),
      [[9, 12]],
    )
    assert.deepEqual(
      await readAll(partitionAt(newcomer)),
      names.flatMap(name => [0, 1, 2].map(i => `${name} ${i}`)),
    )
  })

  it('continues when the uploading node fails', async () => {
    const store = new MemoryStore()
    /** Of the first segment. */
    const uploads = new Set<string>()
    store.before = (request, key) => {
      if (request === 'put' && parsePartitionKey(key)?.base === 0) uploads.add(key)
    }
    const { cluster, writeSegment, chain, leader } = await start(store)
    await using _ = cluster
    await writeSegment('a')
    await cluster.until('it is archived', () => chain().slice(0, 1).every(isUploaded))
    const first = leader()
    cluster.silent.add(first)
    const other = first === 1 ? 2 : 1
    await cluster.until('another one leads', () => leader() !== 0 && leader() !== first)
    await writeSegment('b')
    await cluster.until('what came since is archived', () => {
      const sealed = chain(other).filter(({ end, base }) => end !== null && end > base)
      return sealed.length >= 2 && sealed.every(isUploaded)
    })
    assert.equal(uploads.size, 1, 'what the first one had uploaded is not uploaded again')
  })

  for (const change of ['another node leads the partition', 'the controller is gone'] as const) {
    it(`does not repeat an upload in progress when ${change}`, async () => {
      const store = new MemoryStore()
      const { promise: held, resolve: letGo } = Promise.withResolvers<void>()
      const uploads: string[] = []
      store.before = async (request, key) => {
        const { base, object = '' } = parsePartitionKey(key) ?? {}
        if (request !== 'put' || base !== 0) return
        uploads.push(object)
        await held
      }
      const { cluster, writeSegment, chain, leader } = await start(store)
      await using _ = cluster
      await writeSegment('a')
      await cluster.until('it is on its way', () => uploads.length === 1)
      const uploader = Number(/^p(\d+)-/.exec(uploads[0] as string)?.[1])
      const other = (uploader === 1 ? 2 : 1) as NodeId
      const { node } = cluster.node(uploader).engine
      if (change === 'the controller is gone') {
        if (node.leader !== other) cluster.node(node.leader as number).engine.node.transferLead(other)
        await cluster.until('another is the controller', () => node.leader === other)
        cluster.silent.add(other)
        await cluster.until('there is a new one', () => node.leader !== null && node.leader !== other)
      } else {
        const replicas = [other, ...[1, 2, 3].filter(one => one !== other)]
        const topics = [{ name: 't', partitions: [{ partitionIndex: 0, replicas }] }]
        await cluster.node(1).ask(apis.alterPartitionReassignments, 1, { topics, timeoutMs: 5000 })
        await cluster.until('the other leads', () => leader() === other)
      }
      // Who has looked for that has seen the first one, too.
      await writeSegment('b')
      await cluster.until('the next is archived', () => chain(uploader).some(one => one.base === 3 && isUploaded(one)))
      letGo()
      await cluster.until('the first is archived', () => chain(uploader).slice(0, 1).every(isUploaded))
      assert.equal(uploads.length, 1)
    })
  }

  it('spreads the uploads of one partition over all its replicas', async () => {
    const store = new MemoryStore()
    const { cluster, writeSegment, chain } = await start(store, 'false')
    await using _ = cluster
    for (let i = 0; i < 6; i++) await writeSegment('a')
    const sealed = () => chain().filter(({ end, base }) => end !== null && end > base)
    await cluster.until('all have all', () => sealed().filter(({ complete }) => complete?.length === 3).length === 6)
    const { engine } = cluster.node(1)
    const { id, version } = engine.topicByName('t') ?? assert.fail('the topic is there')
    assert.equal(await engine.configureTopic(id, version, new Map([['remote.storage.enable', 'true']])), 'NONE')
    await cluster.until('all are archived', () => sealed().every(isUploaded))
    const uploaders = [...store.objects.keys()].flatMap(key => parsePartitionKey(key)?.object.split('-')[0] ?? [])
    assert.deepEqual(uploaders.sort(), ['p1', 'p1', 'p2', 'p2', 'p3', 'p3'])
  })

  it('reads from another node the batches that are corrupt on the uploading node', async () => {
    const { cluster, writeSegment, chain, leader, partitionAt } = await start(new MemoryStore(), 'false')
    await using _ = cluster
    // More than the cache has: what is read comes from the files.
    for (let i = 0; i < 6; i++) await writeSegment('a', 900_000)
    const { engine, disk } = cluster.node(leader())
    const { replicas } = engine.tiering?.deps ?? assert.fail('there is an archive')
    const log = replicas.logOf(partitionAt(leader()))
    await cluster.until('its files are written', () => !log.flush.awaitsSeal)
    const [first] = log.replicas
    assert.ok(first !== undefined && first.cachedFrom > 1)
    disk.files.flip(first.logPath, 1_000_000, 1)
    const { id, version } = engine.topicByName('t') ?? assert.fail('the topic is there')
    assert.equal(await engine.configureTopic(id, version, new Map([['remote.storage.enable', 'true']])), 'NONE')
    await cluster.until('all are archived', () => chain(leader()).slice(0, 6).every(isUploaded))
    const [segment] = chain(leader())
    assert.equal(
      segment?.archive.reduce((sum, { length }) => sum + length, 0),
      segment?.bytes,
    )
  })

  it('waits for another replica rather than upload a segment without its corrupt batches', async () => {
    const store = new MemoryStore()
    const never = { ...set, 'remote.log.manager.task.interval.ms': '3600000' }
    await using cluster = await EngineCluster.start(3, { store, set: never })
    const { engine } = cluster.node(1)
    const configs = new Map([['min.insync.replicas', '2']])
    const assignments = [[1, 2] as NodeId[]]
    const made = await engine.createTopic({ name: 't', partitions: 1, replicationFactor: 2, configs, assignments })
    assert.ok(made.error === 'NONE')
    const { id: topicId, partitions } = made.topic
    const partition = partitions[0] as PartitionApi
    await cluster.until('it is led there', () => partition.isReady)
    // More than the cache has: what is read comes from the file.
    for (let i = 0; i < 20; i++) {
      const batch = buildBatch([{ value: 'x'.repeat(900_000), timestampMs: 0 }])
      await partition.append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)
    }
    await engine.seal(topicId, 0)
    const { deps } = engine.tiering ?? assert.fail('there is an archive')
    const log = deps.replicas.logOf({ topicId, index: 0 })
    await cluster.until('its file is written', () => !log.flush.awaitsSeal && (log.replicas[0]?.cachedFrom ?? 0) > 1)
    cluster.node(1).disk.files.flip(log.replicas[0]?.logPath ?? '', 1_000_000, 1)
    assert.equal(await engine.configureTopic(topicId, 0, new Map([['remote.storage.enable', 'true']])), 'NONE')

    const told: string[] = []
    const report = ({ what }: { readonly what: string }) => told.push(what)
    const check = () => {
      const uploader = new SegmentUploader({ ...deps, report }, { isOpen: () => true })
      uploader.order(log.replicas.map(({ id }) => id))
      return uploader.check()
    }
    const uploaded = () => engine.node.metadata.partition({ topicId, index: 0 })?.chain[0]?.archive ?? []
    cluster.silent.add(2)
    await check()
    assert.match(told.join(), /was not uploaded: this disk lacks some of it, and the nodes that have it do not respond/)
    assert.deepEqual(uploaded(), [])
    cluster.silent.clear()
    await check()
    assert.equal(
      uploaded().reduce((sum, { length }) => sum + length, 0),
      log.replicas[0]?.bytes,
    )
  })
})
