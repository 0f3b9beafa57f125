/**
 * Replicas and objects that lack producer state, as release 0.2.0 could write them: their seal file or directory lists no producer and
 * no aborted transaction, although the batches have both. A read_committed consumer must get the same records as from complete ones.
 */

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { assembleBroker } from '../assembly/broker.ts'
import { crc32c } from '../base/crc32c.ts'
import type { Offset } from '../base/ids.ts'
import { Prng } from '../base/prng.ts'
import { machineClock } from '../broker/testing/engine-broker.ts'
import { EngineCluster } from '../broker/testing/engine-cluster.ts'
import { clientOf, noCompute } from '../broker/testing/test-broker.ts'
import { Producers } from '../broker/testing/transactional-producers.ts'
import { isUploaded } from '../chain/segment.ts'
import { later, type SegmentStorage } from '../chain/storage.ts'
import { brokerConfigs } from '../config/configs.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { type SealBody, SealFile, writeSealFile } from '../log/segments/seal-file.ts'
import { loadDirectory } from '../objects/directory.ts'
import { parsePartitionKey } from '../objects/keys.ts'
import { clustersIn } from '../objects/metadata-folder.ts'
import { type ObjectPart, objectDirectory, readFooter } from '../objects/object-format.ts'
import { restoreDisk } from '../restore/from-store/restoring.ts'
import { encodeRecord } from '../wire/on-disk.ts'
import { readBatchHeaderOfRope, writeInt64 } from '../wire/record-batch.ts'
import type { Engine } from './engine.ts'
import type { Partition } from './partition/partition.ts'
import { MemoryStore, startTiered, type TieredNode } from './tiering/testing/tiering.ts'

const unknown = { producers: [], aborted: [], producersAtBase: null, knowsProducers: false }
const localOnly = { topic: { 'remote.storage.enable': 'false' } }
const storeOnly = { 'remote.storage.enable': 'true', 'local.retention.ms': '0' }

const partitionOf = (engine: Engine) => engine.topicByName('t')!.partitions[0] as Partition
const sealedCopies = (engine: Engine) => partitionOf(engine).log.replicas.filter(({ end }) => end !== null)

async function until(isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await new Promise(resolve => setTimeout(resolve, 2))
}

/**
 * Four sealed segments. Producers 1 (aborts) and 2 (commits) reach from the first into the second, 3 and 4 pass through the second
 * without a record, 5 aborts and then commits within it, and 6 and 7 begin in it. 8 stays open from the third on.
 */
async function writeHistory(engine: Engine, padding = async () => {}): Promise<Producers> {
  const producers = new Producers()
  const partition = () => partitionOf(engine)
  const segments = ['1 2 3 4', '1 2 5 1a 2c 5a 5 5c 6 7 1 1c', '6 3a 4c 6a 7c 2 2c 8', '1 1c']
  for (const steps of segments) {
    for (const [producer, outcome] of steps.split(' ')) {
      if (outcome === undefined) await producers.write(partition, Number(producer))
      else await producers.end(partition, Number(producer), outcome === 'c')
      await padding()
    }
    await engine.seal(partition().topicId, 0)
  }
  await until(() => sealedCopies(engine).every(({ isFlushed }) => isFlushed))
  return producers
}

async function check({ engine, partition }: TieredNode, producers: Producers): Promise<void> {
  const onFault = (error: unknown) => assert.fail(error as Error)
  const parts = { clock: machineClock, random: new Prng(1), compute: noCompute, configs: brokerConfigs({}) }
  const broker = assembleBroker({ ...parts, storage: engine, onFault })
  try {
    await until(() => partition.lastStableOffset !== null)
    for (const { base } of partition.segments().slice(0, 3)) await producers.check(clientOf(broker), partition, base)
    await producers.checkProducer(broker)
  } finally {
    await broker.close()
  }
}

async function rewriteSeal(engine: Engine, disk: MemoryDisk, index: number, change: Partial<SealBody>): Promise<void> {
  const { sealPath } = sealedCopies(engine)[index]!
  const { descriptors } = partitionOf(engine).log.logManager
  const seal = await SealFile.open(sealPath, descriptors)
  await writeSealFile(disk, sealPath, { ...seal.body, ...change }, [])
  await descriptors.forget(sealPath)
}

/** The disk of a stopped node with the history, where the seal files of these segments are changed. */
async function withSeals(store: MemoryStore, indexes: readonly number[], change: Partial<SealBody>) {
  await using node = await startTiered(store, new MemoryDisk(), localOnly)
  const producers = await writeHistory(node.engine)
  for (const index of indexes) await rewriteSeal(node.engine, node.disk, index, change)
  return { producers, disk: node.disk }
}

async function untilReleased(node: TieredNode): Promise<void> {
  await node.configure(storeOnly)
  await node.until(chain => chain.every(one => one.end === null || isUploaded(one)))
  await until(() => sealedCopies(node.engine).length === 1)
}

/** Rewrites the directories of these segments' objects. Returns how many objects that were. */
async function forgetInObjects(store: MemoryStore, segments: readonly { id: number; end: number | null }[]) {
  let count = 0
  for (const [key, bytes] of store.objects) {
    const [part] = parsePartitionKey(key) === null ? [] : (await loadDirectory(store, key)).parts
    const segment = segments.find(({ id }) => id === part?.segmentId)
    if (part === undefined || segment === undefined) continue
    const producers = part.end === segment.end ? [] : part.producers
    const old = { ...part, ...unknown, producers, open: [], ended: null, isChecked: false }
    store.objects.set(key, withDirectory(bytes, old))
    count++
  }
  return count
}

function withDirectory(object: Buffer, part: ObjectPart): Buffer {
  const { from } = readFooter(object, object.length, 'the object').directory
  const directory = encodeRecord(objectDirectory, { parts: [part] })
  const footer = Buffer.from(object.subarray(-64))
  writeInt64(footer, from + directory.length + footer.length, 12)
  footer.writeInt32BE(directory.length, 28)
  footer.writeUInt32BE(crc32c(directory), 32)
  footer.writeUInt32BE(crc32c(footer.subarray(0, 60)), 60)
  return Buffer.concat([object.subarray(0, from), directory, footer])
}

describe('a segment index (.seal) that lacks producer state', () => {
  for (const indexes of [[0], [1], [2], [3], [0, 1, 2, 3]]) {
    it(`exposes no aborted record, on disk or after the upload (segment ${indexes.join(', ')})`, async () => {
      const store = new MemoryStore()
      const { producers, disk } = await withSeals(store, indexes, unknown)
      await using node = await startTiered(store, disk.kill())
      await check(node, producers)
      await untilReleased(node)
      await check(node, producers)
    })
  }

  it('is completed with the aborted transactions when the segment is copied to a new replica', async () => {
    await using cluster = await EngineCluster.start(2)
    const { engine, disk } = cluster.node(1)
    const spec = { name: 't', partitions: 1, replicationFactor: 1, configs: new Map(), assignments: [[engine.nodeId]] }
    await engine.createTopic(spec)
    await writeHistory(engine)
    // A standalone node writes this for the segment that was open at its start.
    for (const index of [0, 1, 2, 3]) await rewriteSeal(engine, disk, index, { producersAtBase: null })
    await engine.replicate(partitionOf(engine).topicId, 2)
    const other = cluster.node(2).engine
    const flushed = () => (other.topicByName('t') ? sealedCopies(other).filter(({ isFlushed }) => isFlushed) : [])
    await cluster.until('node 2 has all sealed segments', () => flushed().length === 4)
    for (const [index, replica] of flushed().entries()) {
      const own = (await replica.seal()).body
      const source = (await sealedCopies(engine)[index]!.seal()).body
      assert.deepEqual([own.knowsProducers, own.aborted], [true, source.aborted])
    }
  })

  it('still yields correct producer state for the next leader, and for reads from other nodes', async () => {
    await using cluster = await EngineCluster.start(2)
    const { engine, disk } = cluster.node(1)
    const spec = { name: 't', partitions: 1, replicationFactor: 1, configs: new Map(), assignments: [[engine.nodeId]] }
    await engine.createTopic(spec)
    await writeHistory(engine)
    for (const index of [1, 2, 3]) await rewriteSeal(engine, disk, index, unknown)
    const { id, end } = sealedCopies(engine)[3]!
    let told: ReturnType<SegmentStorage['producersAtEnd']> = later
    await until(() => {
      told = engine.node.ports.storage.producersAtEnd(id, end!, 0)
      return told !== later
    })
    const summary = (states: readonly { producerId: number; transactionStart: number }[]) =>
      new Map(states.map(one => [one.producerId, one.transactionStart]))
    assert.ok(Array.isArray(told))
    assert.deepEqual(summary(told), summary(partitionOf(engine).producers()))

    const other = cluster.node(2).engine
    await other.catchUp()
    const aborted = await partitionOf(other).abortedIn(0 as Offset, sealedCopies(engine)[0]!.end!)
    assert.deepEqual(
      aborted.map(({ producerId }) => producerId),
      [1, 3],
    )
  })
})

describe('a node that does not know the open transactions', () => {
  it('reports no last stable offset', async () => {
    await using cluster = await EngineCluster.start(2)
    const { engine } = cluster.node(1)
    const spec = { name: 't', partitions: 1, replicationFactor: 1, configs: new Map(), assignments: [[engine.nodeId]] }
    await engine.createTopic(spec)
    await writeHistory(engine)
    const other = cluster.node(2).engine
    await other.catchUp()
    assert.ok(partitionOf(engine).lastStableOffset! < partitionOf(other).highWatermark)
    assert.equal(partitionOf(other).lastStableOffset, null)
    // A writer that is told to roll while it still asks for the producers is in this state.
    partitionOf(engine).log.replicas.at(-1)!.producers = null
    assert.equal(partitionOf(engine).lastStableOffset, null)
  })
})

describe('an upload', () => {
  it('trusts the transaction markers if the segment index contradicts them, and reports that', async () => {
    const store = new MemoryStore()
    const { producers, disk } = await withSeals(store, [1], { aborted: [] })
    await using node = await startTiered(store, disk.kill())
    await untilReleased(node)
    await check(node, producers)
    assert.match(node.problems.join(), /aborted or open transactions .* do not match its markers/)
  })
})

describe('uploaded objects that lack producer state', () => {
  // On a busy machine, a read that rebuilds producer state can outlast the default wait, and then returns no records.
  const small = { set: { 'tidelog.store.object.bytes': '1048576', 'remote.fetch.max.wait.ms': '30000' } }

  /** A stopped node whose first three segments are only in the store, the second in several objects. */
  async function uploaded(store: MemoryStore) {
    await using node = await startTiered(store, new MemoryDisk(), small)
    const producers = await writeHistory(node.engine, async () => {
      if (node.chain().length !== 2) return
      await node.write('', 300_000)
    })
    await untilReleased(node)
    const id = { topicId: node.partition.topicId, index: 0 }
    await until(() =>
      node.chain().every(one => one.end === null || node.engine.tiering?.snapshots.saysUploaded(id, one.id)),
    )
    const aborted = await abortedByOffset(node)
    return { producers, disk: node.disk, chain: node.chain(), aborted }
  }

  /** The producers whose aborted transactions a fetch of each offset's batch is told of. */
  async function abortedByOffset({ partition }: TieredNode): Promise<number[][]> {
    const found = []
    for (let at = 0; at < (partition.lastStableOffset ?? 0); at++) {
      const { records, release } = await partition.read({ from: at as Offset, bytesMax: 1, minOne: true })
      const { producerId } = readBatchHeaderOfRope(records)!
      release?.()
      const aborted = await partition.abortedIn(at as Offset, (at + 1) as Offset)
      found.push([at, producerId, +aborted.some(one => one.producerId === producerId)])
    }
    return found
  }

  for (const indexes of [[0], [1], [2], [0, 1, 2]]) {
    it(`still yield the correct aborted transactions (segment ${indexes.join(', ')})`, async () => {
      const store = new MemoryStore()
      const { disk, chain, aborted } = await uploaded(store)
      const changed = await forgetInObjects(
        store,
        indexes.map(index => chain[index]!),
      )
      assert.ok(changed >= indexes.length + (indexes.includes(1) ? 2 : 0))
      await using node = await startTiered(store, disk.kill(), small)
      assert.deepEqual(await abortedByOffset(node), aborted)
    })
  }

  it('still give a restored partition its producers and open transactions', async () => {
    const store = new MemoryStore()
    const { chain } = await uploaded(store)
    const restore = async () => {
      const replica = new MemoryStore()
      for (const [key, bytes] of store.objects) replica.objects.set(key, bytes)
      const disk = new MemoryDisk()
      const [clusterId = ''] = await clustersIn(replica)
      await restoreDisk({ store: replica, disk, random: new Prng(5), nowMs: 0, warn: assert.fail }, clusterId, null)
      await using node = await startTiered(replica, disk, small)
      await until(() => node.partition.lastStableOffset !== null)
      const producers = node.partition.producers().map(one => [one.producerId, one.lastSequence, one.transactionStart])
      return producers.sort(([a], [b]) => a! - b!)
    }
    const expected = await restore()
    assert.equal(expected.length, 8)
    await forgetInObjects(store, chain.slice(2))
    assert.deepEqual(await restore(), expected)
  })

  it('cause an error instead of a commit for a transaction whose marker is in a lost object', async () => {
    const store = new MemoryStore()
    const { disk, chain } = await uploaded(store)
    for (const key of store.objects.keys())
      if (parsePartitionKey(key)?.base === chain[2]!.base) store.objects.delete(key)
    await using node = await startTiered(store, disk.kill(), small)
    await assert.rejects(node.partition.abortedIn(0 as Offset, chain[0]!.end!), { code: 'CORRUPT' })
    assert.deepEqual(await node.partition.abortedIn(0 as Offset, 1 as Offset), [{ producerId: 1, firstOffset: 0 }])
  })
})
