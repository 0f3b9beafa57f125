import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset, SegmentId, TopicId } from '../base/ids.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { folderOfPartition } from '../log/disk/paths.ts'
import { FileDescriptorCache } from '../log/segments/descriptors.ts'
import { StagedReplicas } from './staged-replicas.ts'

test('the files of a discarded segment are removed later if a full disk prevents it at first', async () => {
  let isFull = true
  const disk = new MemoryDisk({
    fault: ({ kind }) => (isFull && kind === 'syncDirectory' ? { error: 'ENOSPC' } : null),
  })
  const replicas = new StagedReplicas({ disk, descriptors: new FileDescriptorCache(disk, 10) })
  const partition = { topicId: 'ab'.repeat(16) as TopicId, index: 0 }
  const staged = { partition, id: 7 as SegmentId, base: 0 as Offset }
  await disk.makeDirectory('topics')
  await disk.makeDirectory(folderOfPartition(partition.topicId, 0))
  replicas.add(staged)
  for (const { path } of replicas.filesNow()) disk.files.poke(path, Buffer.from('x'))
  await assert.rejects(replicas.discard(staged))
  assert.equal(disk.files.walk().length, 1)
  isFull = false
  await replicas.discardFormer()
  assert.deepEqual(disk.files.walk(), [])
})
