import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { inlineCompute } from '../../broker/testing/inline-compute.ts'
import { openStore, topicId } from '../../log/log.test-kit.ts'
import { PartitionFiles } from '../../log/partition-files.ts'
import { folderOfPartition } from '../../log/paths.ts'
import { StagedCopies } from '../../node/staged-copies.ts'
import { MemoryDisk } from '../../sim/fakes/disk.ts'
import { ReceivedCopies } from './replica-receiver.ts'

test('a node that was started again between the pieces of a segment vouches for none of it, and lives on', async () => {
  const { disk, store } = await openStore(new MemoryDisk())
  const staged = new StagedCopies({ disk, descriptors: store.descriptors })
  const files = new PartitionFiles(store, folderOfPartition(topicId, 0), () => 4096)
  const node = { metadata: { partition: () => ({ version: 1, chain: [] }) }, peer: { diskId: 'disk', incarnation: 1 } }
  const received = new ReceivedCopies({
    store,
    copies: { staged, find: () => undefined, hasFiles: () => false, logOf: () => ({ files }) } as never,
    compute: inlineCompute,
    node: () => node as never,
  })
  const segment = { partition: { topicId, index: 0 }, id: 9 as SegmentId, base: 0 as Offset }
  // What came before the start went with it.
  assert.equal(await received.take(segment, { isSeal: true, position: 0, data: Buffer.from('seal') }), 'NONE')
  const said = { version: 1, bytes: 100, checksum: 1 }
  assert.deepEqual(await Promise.all([received.vouch(segment, said), received.vouch(segment, said)]), [null, null])
  assert.equal(staged.has(segment.id), false)
  assert.deepEqual(await disk.list(folderOfPartition(topicId, 0)).catch(() => []), [])
  await store.close()
})
