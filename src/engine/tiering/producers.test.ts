import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import { Prng } from '../../base/prng.ts'
import { ropeOf } from '../../base/rope.ts'
import { isUploaded } from '../../chain/segment.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { clustersIn } from '../../objects/metadata-folder.ts'
import { restoreDisk } from '../../restore/from-store/restoring.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { MemoryStore, startTiered, type TieredNode } from './testing/tiering.ts'

const small = { set: { 'tidelog.store.object.bytes': '1048576' } }

async function send({ partition }: TieredNode, producerId: number, baseSequence: number, bytes = 10) {
  const record = { value: `${producerId}:${baseSequence}`.padEnd(bytes, '.'), timestampMs: Date.now() }
  const batch = buildBatch([record], { producerId, producerEpoch: 0, baseSequence })
  const outcome = await partition.append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)
  return outcome.error === 'NONE' ? outcome.baseOffset : outcome.error
}

/** Two segments, the second in several objects; their disk is lost, and another has what the store had. */
async function restored(store: MemoryStore): Promise<MemoryDisk> {
  await using node = await startTiered(store, new MemoryDisk(), small)
  const { engine, partition } = node
  const topic = engine.topicByName('t')
  assert.ok(topic)
  assert.equal(await send(node, 8, 0), 0)
  await engine.seal(topic.id, 0)
  for (let i = 0; i < 8; i++) assert.equal(await send(node, 7, i, 300_000), i + 1)
  await engine.seal(topic.id, 0)
  await node.until(chain => chain.every(one => one.end === null || isUploaded(one)))
  while (
    !node
      .chain()
      .every(
        ({ id, end }) => end === null || engine.tiering?.snapshots.saysUploaded({ topicId: topic.id, index: 0 }, id),
      )
  )
    await new Promise(resolve => setTimeout(resolve, 20))
  assert.equal(await send(node, 7, 8), 9)
  assert.equal(partition.highWatermark, 10)
  node.kill()
  const disk = new MemoryDisk()
  const [clusterId = ''] = await clustersIn(store)
  await restoreDisk({ store, disk, random: new Prng(5), nowMs: 0, warn: assert.fail }, clusterId, null)
  return disk
}

describe('after a restore from the object store, idempotent producers', () => {
  it('have retries of restored batches deduplicated, and can continue after lost batches', async () => {
    const store = new MemoryStore()
    let disk = await restored(store)
    {
      await using node = await startTiered(store, disk, small)
      assert.equal(node.partition.highWatermark, 9)
      assert.deepEqual(
        [await send(node, 7, 7, 300_000), await send(node, 7, 5, 300_000), await send(node, 8, 0)],
        [8, 6, 0],
      )
      disk = node.kill()
    }
    {
      await using node = await startTiered(store, disk, small)
      assert.deepEqual([await send(node, 7, 7, 300_000), await send(node, 9, 0)], [8, 9])
      disk = node.kill()
    }
    // From the first batch on the disk itself knows them.
    store.before = request => {
      if (request === 'get') throw new TidelogError('STORE_BUSY', 'later')
    }
    await using node = await startTiered(store, disk, small)
    assert.equal(await send(node, 7, 7, 300_000), 8)
    assert.equal(await send(node, 7, 9), 10)
    assert.equal(await send(node, 7, 11), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
    assert.equal(await send(node, 8, 4), 11)
  })

  it('wait for an unavailable object store, also across a restart, and keep their state', async () => {
    const store = new MemoryStore()
    let disk = await restored(store)
    store.before = (request, key) => {
      if (request === 'get' && key.includes('/p/')) throw new TidelogError('STORE_BUSY', 'later')
    }
    {
      const told = Promise.withResolvers<void>()
      await using node = await startTiered(store, disk, { ...small, onProblem: told.resolve })
      await told.promise
      assert.match(node.problems.join(), /t-0 takes no records until its producer state can be read.*: later/)
      assert.equal(node.partition.lastStableOffset, null)
      disk = node.disk
    }
    await using node = await startTiered(store, disk.kill(), small)
    const retry = send(node, 7, 7, 300_000)
    assert.equal(node.partition.lastStableOffset, null)
    store.before = () => {}
    assert.equal(await retry, 8)
  })
})
