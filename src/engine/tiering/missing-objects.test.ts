import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { reuploadErased } from '../rewriting/lost-objects.ts'
import { type DetectorDeps, MissingObjectDetector } from './missing-objects.ts'
import { MemoryStore } from './testing/tiering.ts'

test('health starts the check for missing objects once a controller learns that it is stateless', async () => {
  const metadata = { isStateless: false, restoredFrom: 0, topics: new Map(), allPartitions: () => [] }
  const missing = new MissingObjectDetector({
    node: () => ({ metadata, isLeader: true }),
    lifetime: { sleep: () => new Promise(() => {}) },
    storeFor: () => ({}),
    isOpen: () => true,
  } as unknown as DetectorDeps)
  await missing.check()
  metadata.isStateless = true
  assert.equal(missing.problems()[0]?.code, 'CATCHING_UP')
  await setImmediate()
  assert.deepEqual(missing.problems(), [])
})

test('an object counts as missing only if a quorum confirms the metadata that references it', async () => {
  const topicId = 'a'.repeat(32)
  const archive = [{ object: 'p1-1-1', base: 0, end: 1, length: 100 }]
  const partition = { chain: [{ state: 'sealed', base: 0, end: 1, leaderEpoch: 0, archive, replicas: [] }] }
  const metadata = {
    isStateless: true,
    topics: new Map([[topicId, { name: 't', isDeleting: false, partitions: [partition] }]]),
    allPartitions: () => [{ topicId, index: 0 }],
    partition: () => partition,
  }
  for (const isCurrent of [true, false]) {
    const { promise: checked, resolve } = Promise.withResolvers<void>()
    let isReported = false
    const missing = new MissingObjectDetector({
      clusterId: topicId,
      node: () => ({ metadata, isLeader: true, catchUp: async () => isCurrent }),
      lifetime: { sleep: () => new Promise(() => resolve()), within: (task: () => unknown) => task() },
      nextRepairName: () => ({ nodeId: 1, incarnation: 1, number: 2 }),
      storeFor: () => new MemoryStore(),
      reuploadErased,
      report: () => (isReported = true),
      isOpen: () => true,
    } as unknown as DetectorDeps)
    await Promise.race([missing.check(), checked])
    assert.deepEqual(
      [missing.problems()[0]?.code, isReported],
      [isCurrent ? 'OBJECTS_MISSING' : 'CATCHING_UP', isCurrent],
    )
  }
})
