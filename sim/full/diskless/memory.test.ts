/** Diskless topics upload from the log cache. The simulator wipes released memory, and its store reports a body that changes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BufferPool } from '../../../src/base/buffer-pool.ts'
import type { LeaderEpoch, Offset } from '../../../src/base/ids.ts'
import { ropeOf } from '../../../src/base/rope.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { readBatchHeader, stampBatch } from '../../../src/wire/record-batch.ts'
import { DisklessFixture } from './fixture.ts'
import { journalOf, valuesOf } from './testing/steps.ts'

const letters = 'abcdefghijklmnopqrstuvwxyz'.repeat(2)

/** The store reads the next put to `folder` only when the returned function is called. */
function delayNextPut({ bucket }: DisklessFixture, folder: string): () => void {
  const { intercept } = bucket
  const { promise, resolve } = Promise.withResolvers<void>()
  bucket.intercept = request => {
    if (request.kind !== 'put' || !request.key.includes(folder)) return intercept?.(request) ?? null
    bucket.intercept = intercept
    return { until: promise, isAfter: false }
  }
  return () => {
    assert.equal(bucket.intercept, intercept, 'a put came')
    resolve()
  }
}

for (const [what, folder] of [
  ['journal object', '/j/'],
  ['shared object', '/b/'],
  ['segment', '/p/'],
] as const) {
  test(`a slow upload of a ${what} keeps its bytes while the log cache is overwritten`, async () => {
    using ground = await DisklessFixture.start({ sharedMs: 500 }, 2 << 20)
    await ground.createStored('stored', 1, { 'segment.bytes': String(1 << 20) })
    const proceed = delayNextPut(ground, folder)
    for (const letter of letters) await ground.finish(ground.append('stored', 0, `<${letter}>`.padEnd(100_000, letter)))
    proceed()
    await ground.finish(ground.run.sleep(1000))
    ground.run.kill(journalOf(ground).nodeId)
    assert.equal(await valuesOf(ground, 'stored'), letters)
  })
}

test('a slow upload keeps the original header of a batch that is given a new offset and epoch meanwhile', async () => {
  using ground = await DisklessFixture.start()
  await ground.createStored('stored', 1)
  const proceed = delayNextPut(ground, '/j/')
  const batch = buildBatch([{ value: Buffer.alloc(60_000), timestampMs: Math.floor(ground.run.scheduler.wallMs) }])
  const request = new BufferPool(0).take(batch.length).bytes
  const bytes = ropeOf(request.subarray(0, batch.copy(request)))
  const appending = ground.partition('stored')?.append({ header: readBatchHeader(batch), bytes }, -1)
  assert.equal((await ground.finish(Promise.resolve(appending)))?.error, 'NONE')
  stampBatch(bytes, 7 as Offset, 9 as LeaderEpoch)
  proceed()
  await ground.finish(ground.run.sleep(10))
})
