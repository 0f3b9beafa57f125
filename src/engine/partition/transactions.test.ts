/** A partition's transactions on the real engine, over restarts and changes of the leader: what readers of committed records get. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { ropeOf } from '../../base/rope.ts'
import { transactionalBatch } from '../../broker/testing/committed-reader.ts'
import { mortalClock, startNode, type TestNode } from '../../broker/testing/engine-broker.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { batchOf } from '../../broker/testing/test-broker.ts'
import { Producers } from '../../broker/testing/transactional-producers.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { folderOfPartition } from '../../log/disk/paths.ts'
import { parsePartitionKey } from '../../objects/keys.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import type { PartitionApi } from '../api/storage.ts'
import { MemoryStore } from '../tiering/testing/tiering.ts'

/** The topic's only partition, once all these nodes have heard of it: that of its leader at any time. */
async function whenEverywhere(cluster: EngineCluster, nodes: readonly number[]) {
  const at = (id: number) => cluster.node(id).engine.topicByName('t')?.partitions[0] as PartitionApi
  await cluster.until('the topic everywhere', () => nodes.every(id => at(id) !== undefined))
  const leader = () => Math.max(at(1).leader, 1)
  return { leader, partition: () => at(leader()) }
}

describe('transactions of a partition', () => {
  it('look the same to consumers after every kill, seal and stop', async () => {
    for (let seed = 1; seed <= 4; seed++) {
      const prng = new Prng(seed)
      const producers = new Producers()
      let disk = new MemoryDisk()
      let life = mortalClock()
      let node: TestNode = await startNode(disk, { clock: life.clock })
      await node.engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
      const partition = () => node.engine.topicByName('t')!.partitions[0]!
      for (let step = 0; step < 60; step++) {
        const chance = prng.between(0, 20)
        const producerId = prng.between(0, 4)
        if (chance < 9) await producers.write(partition, producerId)
        else if (chance < 15) await producers.end(partition, producerId, prng.chance(0.5))
        else if (chance < 18) await node.engine.seal(node.engine.topicByName('t')!.id, 0)
        else {
          if (chance === 18) await node[Symbol.asyncDispose]()
          life.end()
          disk = disk.kill()
          life = mortalClock()
          node = await startNode(disk, { clock: life.clock })
        }
        await producers.check(node, partition()).catch(error => {
          throw new Error(`seed ${seed}, step ${step}`, { cause: error })
        })
      }
      await node[Symbol.asyncDispose]()
      life.end()
    }
  })

  it('that were aborted cause a segment roll when their list grows too large, and stay aborted', async () => {
    for (const [cacheBytes, segments] of [
      [16 << 20, 1],
      [128 << 10, 2],
    ] as const) {
      await using node = await startNode(new MemoryDisk(), { cacheBytes })
      await node.engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
      const partition = () => node.engine.topicByName('t')!.partitions[0]!
      const producers = new Producers()
      const abort = (id: number) => producers.write(partition, id).then(() => producers.end(partition, id, false))
      for (let round = 0; round < 16; round++) await Promise.all(Array.from({ length: 50 }, (_, id) => abort(id)))
      assert.equal([...node.engine.node.metadata.topics.values()][0]?.partitions[0]?.chain.length, segments)
      await producers.check(node, partition())
    }
  })

  it('that were aborted stay aborted if the segment with their marker loses its index file (.seal)', async () => {
    const disk = new MemoryDisk()
    const life = mortalClock()
    const node = await startNode(disk, { clock: life.clock })
    await node.engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
    const { id, partitions } = node.engine.topicByName('t')!
    const producers = new Producers()
    const partition = () => partitions[0]!
    // Over the segment that will not say so it is open, without a record there.
    await producers.write(partition, 3)
    for (const isCommit of [true, false]) {
      await producers.write(partition, 1)
      await producers.write(partition, 2)
      await node.engine.seal(id, 0)
      await producers.end(partition, 1, isCommit)
      await producers.end(partition, 2, !isCommit)
      if (!isCommit) await producers.end(partition, 3, false)
      await node.engine.seal(id, 0)
    }
    const folder = folderOfPartition(id, 0)
    let seals: string[] = []
    while (seals.length < 4) {
      await new Promise(resolve => setTimeout(resolve, 5))
      seals = (await disk.list(folder)).filter(name => name.endsWith('.seal')).sort()
    }
    await node[Symbol.asyncDispose]()
    life.end()
    await disk.remove(`${folder}/${seals[1]}`)
    await using next = await startNode(disk.kill())
    await producers.check(next, next.engine.topicByName('t')!.partitions[0]!)
  })

  it('that were aborted stay hidden from a fetch that begins in a segment that compaction has emptied', async () => {
    await using cluster = await EngineCluster.start(1, { set: { 'log.cleaner.backoff.ms': '5' } })
    const node = cluster.node(1)
    const { engine } = node
    await engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
    const { partition } = await whenEverywhere(cluster, [1])
    const { id, version } = engine.topicByName('t')!
    await cluster.until('a leader', () => partition().isReady)
    // Compaction removes a record without a key.
    const keyless = buildBatch([{ value: 'x' }], { baseTimestamp: Date.now() })
    await partition().append({ header: readBatchHeader(keyless), bytes: ropeOf(keyless) }, -1)
    await engine.seal(id, 0)
    const producers = new Producers()
    await producers.write(partition, 1)
    await producers.end(partition, 1, false)
    await engine.seal(id, 0)
    const compacted = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' }
    await engine.configureTopic(id, version, new Map(Object.entries(compacted)))
    await cluster.until('compaction', () => partition().segments()[0]?.sealReason === 'compaction')
    // The first lookup reads the seal file, and so finds that the emptied segment has no transactions.
    assert.deepEqual(await partition().abortedIn(0 as Offset, 1 as Offset), [])
    await producers.check(node, partition())
  })

  it('are reported correctly by ListOffsets and DescribeProducers', async () => {
    await using node = await startNode(new MemoryDisk())
    const { engine, ask } = node
    await engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
    const partition = engine.topicByName('t')!.partitions[0]!
    const plain = batchOf(['plain'])
    const topicData = [{ name: 't', partitionData: [{ index: 0, records: plain }] }]
    await ask(apis.produce, 9, { transactionalId: null, acks: -1, timeoutMs: 1000, topicData })
    await partition.append(transactionalBatch({ producerId: 7, baseSequence: 0, values: ['a', 'b'] }), -1)
    const latest = async (isolationLevel: number, timestamp = -1) => {
      const topics = [{ name: 't', partitions: [{ partitionIndex: 0, timestamp }] }]
      const answer = await ask(apis.listOffsets, 7, { replicaId: -1, isolationLevel, topics })
      return answer.topics[0]?.partitions[0]?.offset
    }
    assert.deepEqual([await latest(0), await latest(1)], [3, 1])
    const recent = Date.now() - 60_000
    assert.deepEqual([await latest(0, recent), await latest(1, recent)], [1, -1])
    const described = async () => {
      const { topics } = await ask(apis.describeProducers, 0, { topics: [{ name: 't', partitionIndexes: [0] }] })
      const [one] = topics[0]?.partitions[0]?.activeProducers ?? []
      return [one?.producerEpoch, one?.lastSequence, one?.coordinatorEpoch, one?.currentTxnStartOffset]
    }
    assert.deepEqual(await described(), [0, 1, -1, 1])
    await partition.appendMarker({ producerId: 7, producerEpoch: 1, coordinatorEpoch: 5, isCommit: true })
    assert.deepEqual(await described(), [1, -1, 5, -1])
    assert.deepEqual([await latest(0), await latest(1)], [4, 4])
  })

  it('wake a waiting read_committed fetch when they end, and not before', async () => {
    await using node = await startNode(new MemoryDisk())
    const { engine, ask } = node
    await engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
    const partition = engine.topicByName('t')!.partitions[0]!
    const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1000 }]
    const topics = [{ topic: 't', partitions }]
    let isAnswered = false
    const fetching = ask(apis.fetch, 11, { maxWaitMs: 10_000, minBytes: 1, maxBytes: 1000, isolationLevel: 1, topics })
    void fetching.then(() => (isAnswered = true))
    await partition.append(transactionalBatch({ producerId: 7, baseSequence: 0, values: ['a'] }), -1)
    await partition.append(transactionalBatch({ producerId: 7, baseSequence: 1, values: ['b'] }), -1)
    for (let i = 0; i < 20; i++) await new Promise(resolve => setImmediate(resolve))
    assert.equal(isAnswered, false)
    await partition.appendMarker({ producerId: 7, producerEpoch: 0, coordinatorEpoch: 1, isCommit: true })
    const told = (await fetching).responses[0]?.partitions[0]
    assert.deepEqual([told?.lastStableOffset, (told?.records?.length ?? 0) > 0], [3, true])
  })

  it('are not ended by a repeated marker of the previous transaction', async () => {
    await using node = await startNode(new MemoryDisk())
    await node.engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
    const partition = node.engine.topicByName('t')!.partitions[0]!
    const marker = { producerId: 7, producerEpoch: 1, coordinatorEpoch: 1, isCommit: true, transactionVersion: 2 }
    await partition.append(transactionalBatch({ producerId: 7, baseSequence: 0, values: ['a'] }), -1)
    assert.equal((await partition.appendMarker(marker)).error, 'NONE')
    const next = transactionalBatch({ producerId: 7, producerEpoch: 1, baseSequence: 0, values: ['b'] })
    assert.equal((await partition.append(next, -1)).error, 'NONE')
    assert.equal((await partition.appendMarker(marker)).error, 'INVALID_PRODUCER_EPOCH')
    assert.equal(partition.openTransaction(7)?.firstOffset, 2)
  })

  it('must begin with sequence 0 if each has a new producer epoch, even for an unknown producer', async () => {
    await using node = await startNode(new MemoryDisk())
    await node.engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
    const partition = node.engine.topicByName('t')!.partitions[0]!
    const second = transactionalBatch({ producerId: 7, baseSequence: 1, values: ['b'] })
    const { error } = await partition.append({ ...second, isOfOwnEpoch: true }, -1)
    assert.equal(error, 'OUT_OF_ORDER_SEQUENCE_NUMBER')
    assert.equal((await partition.append(second, -1)).error, 'NONE')
  })

  it('are known to the next leader, and are read from segments on other nodes', async () => {
    await using cluster = await EngineCluster.start(4)
    const configs = [
      { name: 'tidelog.segment.records', value: '6' },
      { name: 'tidelog.segment.writer', value: 'rotate' },
    ]
    const topic = { name: 't', numPartitions: 1, replicationFactor: 2, assignments: [], configs }
    await cluster.node(2).ask(apis.createTopics, 5, { topics: [topic], timeoutMs: 5000 })
    const { leader, partition } = await whenEverywhere(cluster, [1, 2, 3, 4])
    const producers = new Producers()
    const prng = new Prng(3)
    let stable = 0
    for (let step = 0; step < 60; step++) {
      const producerId = prng.between(0, 4)
      if (prng.chance(0.6)) await producers.write(partition, producerId)
      else await producers.end(partition, producerId, prng.chance(0.5))
      const now = partition().lastStableOffset
      if (partition().leader === leader() && partition().isReady && now !== null) {
        assert.ok(now >= stable, 'the last stable offset never goes back')
        stable = now
      }
    }
    await cluster.until('a leader that knows its producers', () => {
      return partition().isReady && partition().lastStableOffset !== null
    })
    assert.ok(partition().segments().length > 5)
    const client = cluster.node(leader())
    for (const from of [0, 17, 40]) await producers.check(client, partition(), from)
    for (const id of [1, 2, 3, 4]) await producers.checkProducer(cluster.node(id).broker)
  })

  it('are read from the object store as they are from disk', async () => {
    const set = {
      'remote.log.manager.task.interval.ms': '20',
      'tidelog.store.metadata.ms': '100',
      'log.segment.delete.delay.ms': '0',
    }
    await using cluster = await EngineCluster.start(3, { store: new MemoryStore(), set, retentionCheckMs: 50 })
    const configs = new Map([
      ['remote.storage.enable', 'true'],
      ['local.retention.ms', '0'],
      ['tidelog.segment.records', '6'],
    ])
    const made = await cluster.node(1).engine.createTopic({ name: 't', partitions: 1, replicationFactor: 3, configs })
    assert.ok(made.error === 'NONE')
    const { leader, partition } = await whenEverywhere(cluster, [1, 2, 3])
    const producers = new Producers()
    const prng = new Prng(5)
    for (let step = 0; step < 50; step++) {
      const producerId = prng.between(0, 4)
      if (prng.chance(0.6)) await producers.write(partition, producerId)
      else await producers.end(partition, producerId, prng.chance(0.5))
    }
    await cluster.until('old segments are in the store alone', () => {
      return (
        partition()
          .segments()
          .filter(({ place }) => place === 'store').length > 4
      )
    })
    await producers.check(cluster.node(leader()), partition())
  })

  it('are read from other nodes if the object store has lost their segments', async () => {
    const store = new MemoryStore()
    const set = { 'remote.log.manager.task.interval.ms': '20', 'tidelog.store.metadata.ms': '100' }
    await using cluster = await EngineCluster.start(3, { store, set })
    const configs = new Map([
      ['remote.storage.enable', 'true'],
      ['tidelog.segment.records', '6'],
      ['tidelog.segment.writer', 'rotate'],
    ])
    const made = await cluster.node(1).engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs })
    assert.ok(made.error === 'NONE')
    const { leader, partition } = await whenEverywhere(cluster, [1, 2, 3])
    const producers = new Producers()
    for (let step = 0; step < 20; step++) {
      await producers.write(partition, 1)
      await producers.end(partition, 1, step % 2 === 0)
    }
    const chain = () =>
      cluster.node(1).engine.node.metadata.partition({ topicId: made.topic.id, index: 0 })?.chain ?? []
    await cluster.until('all that is sealed is in the store', () =>
      chain().every(({ end, archive }) => end === null || archive.length > 0),
    )
    for (const key of store.objects.keys()) if (parsePartitionKey(key) !== null) store.objects.delete(key)
    await cluster.until('a leader that knows its producers', () => {
      return partition().isReady && partition().lastStableOffset !== null
    })
    await producers.check(cluster.node(leader()), partition())
  })
})
