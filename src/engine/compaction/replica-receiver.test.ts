import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { inlineCompute } from '../../broker/testing/inline-compute.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { backgroundIoOf } from '../../log/disk/background-throttle.ts'
import { folderOfPartition } from '../../log/disk/paths.ts'
import { PartitionFiles } from '../../log/flushing/partition-files.ts'
import { openLogManager, topicId } from '../../log/testing/log.ts'
import { StagedReplicas } from '../../node/staged-replicas.ts'
import { CompactedReplicaReceiver } from './replica-receiver.ts'

const segment = { partition: { topicId, index: 0 }, id: 9 as SegmentId, base: 0 as Offset }

async function start(silentMsMax?: number, isStrained = false) {
  const { disk, logManager } = await openLogManager(new MemoryDisk())
  const staged = new StagedReplicas({ disk, descriptors: logManager.descriptors })
  const files = new PartitionFiles(logManager, folderOfPartition(topicId, 0))
  const node = {
    metadata: { partition: () => ({ version: 1, chain: [] }) },
    peer: { diskId: 'disk', incarnation: 1 },
    conditions: { isStrained },
  }
  const received = new CompactedReplicaReceiver(
    {
      logManager,
      replicas: { staged, find: () => undefined, hasFiles: () => false, logOf: () => ({ files }) } as never,
      compute: inlineCompute,
      node: () => node as never,
    },
    silentMsMax,
  )
  return { disk, logManager, staged, received }
}

test('a node that restarts while it receives a compacted segment does not confirm it, and deletes it', async () => {
  const { disk, logManager, staged, received } = await start()
  // What came before the start went with it.
  assert.equal(await received.take(segment, { isSeal: true, position: 0, data: Buffer.from('seal') }), 'NONE')
  const said = { version: 1, bytes: 100, checksum: 1 }
  assert.deepEqual(await Promise.all([received.vouch(segment, said), received.vouch(segment, said)]), [null, null])
  assert.equal(staged.has(segment.id), false)
  assert.deepEqual(await disk.list(folderOfPartition(topicId, 0)).catch(() => []), [])
  await logManager.close()
})

test('a follower accepts compacted data faster if compaction is behind, unless it is itself slow', async t => {
  const pausesPerWork = async (isStrained: boolean) => {
    const { logManager, received } = await start(undefined, isStrained)
    const take = t.mock.method(backgroundIoOf(logManager), 'take')
    for (const [position, behindPercent] of [0, 50, 100].entries())
      await received.take(segment, { isSeal: false, position, data: Buffer.of(0), behindPercent })
    await logManager.close()
    return take.mock.calls.map(call => call.arguments[1])
  }
  assert.deepEqual(await pausesPerWork(false), [3, 1.5, 0])
  assert.deepEqual(await pausesPerWork(true), [3, 3, 3])
})

test('the cleanup of abandoned transfers of compacted segments does not race with an incoming chunk', async () => {
  // Every sender counts as silent.
  const { disk, logManager, received } = await start(-1)
  const take = () => received.take(segment, { isSeal: false, position: 0, data: Buffer.from('log') })
  const files = () => disk.list(folderOfPartition(topicId, 0))
  const [taken] = await Promise.all([take(), received.sweep()])
  assert.deepEqual([taken, (await files()).length], ['NONE', 1])
  const [, refused] = await Promise.all([received.sweep(), take()])
  assert.deepEqual([refused, await files()], ['INVALID_REQUEST', []])
  await logManager.close()
})
