/** Batches of a producer that the partition does not know yet, when the first of them is refused for a while. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { startNode } from '../broker/testing/engine-broker.ts'
import { batchOf } from '../broker/testing/test-broker.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { readBatchHeaderOfRope } from '../wire/record-batch.ts'
import type { PartitionApi } from './api/storage.ts'

async function send(partition: PartitionApi, baseSequence: number): Promise<string> {
  const bytes = batchOf(['x'], { producerId: 7, producerEpoch: 0, baseSequence })
  const { error } = await partition.append({ header: readBatchHeaderOfRope(bytes)!, bytes }, -1)
  return error
}

async function takesTheirPlaces(partition: PartitionApi): Promise<void> {
  assert.equal(await send(partition, 1), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
  assert.deepEqual([await send(partition, 0), await send(partition, 1)], ['NONE', 'NONE'])
}

describe('batches that follow a refused batch', () => {
  it('are not stored ahead of it if min.insync.replicas was above the replication factor', async () => {
    await using node = await startNode(new MemoryDisk())
    const configs = new Map([['min.insync.replicas', '2']])
    await node.engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs })
    const { id, version, partitions } = node.engine.topicByName('t')!
    assert.equal(await send(partitions[0]!, 0), 'NOT_ENOUGH_REPLICAS')
    await node.engine.configureTopic(id, version, new Map())
    await takesTheirPlaces(node.engine.topicByName('t')!.partitions[0]!)
  })

  it('are not stored ahead of it if too few replicas were available', async () => {
    await using node = await startNode(new MemoryDisk())
    await node.engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs: new Map() })
    const [partition] = node.engine.topicByName('t')!.partitions
    const core = node.engine.node.partitions
    const produce = core.produce.bind(core)
    core.produce = (_partition, _batch, _acks, onResult) =>
      onResult({ ok: false, error: 'NOT_ENOUGH_REPLICAS', isDefinite: true })
    assert.equal(await send(partition!, 0), 'NOT_ENOUGH_REPLICAS')
    core.produce = produce
    await takesTheirPlaces(partition!)
  })
})
