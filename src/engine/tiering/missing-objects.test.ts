import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { TieringDeps } from './deps.ts'
import { MissingObjectDetector } from './missing-objects.ts'

test('a controller that learned after its start that the cluster is stateless checks as soon as health asks', async () => {
  const metadata = { isStateless: false, restoredFrom: 0, topics: new Map(), allPartitions: () => [] }
  const missing = new MissingObjectDetector({
    node: () => ({ metadata, isLeader: true }),
    lifetime: { sleep: () => new Promise(() => {}) },
    storeFor: () => ({}),
  } as unknown as TieringDeps)
  await missing.check()
  metadata.isStateless = true
  assert.equal(missing.problems()[0]?.code, 'CATCHING_UP')
  await setImmediate()
  assert.deepEqual(missing.problems(), [])
})
