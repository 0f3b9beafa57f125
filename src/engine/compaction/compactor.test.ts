/** The worker by itself, over stand-ins for the node and its partitions. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { inlineCompute } from '../../broker/testing/inline-compute.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { folderOfPartition, segmentPath } from '../../log/disk/paths.ts'
import { replaceFile } from '../../log/disk/whole-file.ts'
import { openLogManager, topicId } from '../../log/testing/log.ts'
import { StagedReplicas } from '../../node/staged-replicas.ts'
import { Compactor } from './compactor.ts'

const settings = { isOn: true, idleMs: 5, mapBytesMax: 1 << 20 }

test('leftover compaction files are deleted after a restart only once the metadata is up to date', async () => {
  const { disk, clock, logManager } = await openLogManager(new MemoryDisk())
  const folder = folderOfPartition(topicId, 0)
  const former = { partition: { topicId, index: 0 }, id: 9 as SegmentId, base: 0 as Offset }
  await disk.makeDirectory(folder)
  const path = segmentPath(folder, former)
  for (const ending of ['log', 'seal']) await replaceFile(disk, `${path}.${ending}`, [Buffer.from('x')])
  const staged = new StagedReplicas({ disk, descriptors: logManager.descriptors })
  staged.addFormer(former)

  // Registered by the leader's word: nothing of the metadata's log has come yet.
  const chain = { isCurrent: false }
  let checks = 0
  const topics = () => {
    checks++
    return []
  }
  const compactor = new Compactor({
    logManager,
    replicas: { staged } as never,
    compute: inlineCompute,
    holds: new Map(),
    settings,
    node: () => ({ chain }) as never,
    others: () => null,
    topics,
    isAmidBackups: () => false,
    propose: () => assert.fail('nothing is to be compacted'),
    onEvent: () => {},
    fail: error => assert.fail(error as Error),
  })
  const check = async () => {
    const before = checks
    while (checks === before) await clock.run(settings.idleMs)
  }
  compactor.start()
  await check()
  assert.equal((await disk.list(folder)).length, 2)
  chain.isCurrent = true
  await check()
  assert.deepEqual(await disk.list(folder), [])
  await compactor.close()
  await logManager.close()
})
