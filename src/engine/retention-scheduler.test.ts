/** Retention while the cluster decides nothing, or a segment's records are not to be had: what is due stays until a later look. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TidelogError } from '../base/errors.ts'
import { ropeOf } from '../base/rope.ts'
import { startNode, type TestNode } from '../broker/testing/engine-broker.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { buildBatch } from '../wire/build-batch.ts'
import { readBatchHeader } from '../wire/record-batch.ts'
import { Partition } from './partition/partition.ts'

/** A partition with a sealed segment of which the records have had their time. */
async function withOldRecords({ engine }: TestNode): Promise<Partition> {
  const configs = new Map([['retention.ms', '1000']])
  await engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs })
  const partition = engine.topicByName('t')?.partitions[0]
  assert.ok(partition instanceof Partition)
  const bytes = buildBatch([{ value: 'old', timestampMs: Date.now() - 60_000 }])
  assert.equal((await partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)).error, 'NONE')
  await partition.seal()
  return partition
}

for (const code of ['TIMED_OUT', 'OVERLOADED'] as const) {
  test(`expired records stay while the quorum is unavailable (${code}), and are deleted later`, async () => {
    await using node = await startNode(new MemoryDisk())
    const partition = await withOldRecords(node)
    const cluster = node.engine.node
    const { propose } = cluster
    cluster.propose = () => Promise.reject(new TidelogError(code, 'there is no majority'))
    assert.equal(await partition.tick(), null)
    assert.equal(partition.logStartOffset, 0)
    cluster.propose = propose
    assert.equal((await partition.tick())?.records, 1)
    assert.equal(partition.logStartOffset, 1)
  })
}
