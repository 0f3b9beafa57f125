import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CatchUps, catchUpsMax } from './catch-ups.ts'

test('callers beyond the limit share one read of the quorum, which begins after their calls', async () => {
  const reads: PromiseWithResolvers<boolean>[] = []
  const catchUps = new CatchUps(() => reads[reads.push(Promise.withResolvers()) - 1]!.promise)
  const first = Array.from({ length: catchUpsMax }, () => catchUps.run())
  const waiting = Array.from({ length: 100 }, () => catchUps.run())
  assert.equal(reads.length, catchUpsMax)

  reads[0]!.resolve(true)
  assert.equal(await first[0], true)
  assert.equal(reads.length, catchUpsMax + 1)
  const later = catchUps.run()
  reads[catchUpsMax]!.resolve(false)
  assert.deepEqual(await Promise.all(waiting), Array(100).fill(false))

  assert.equal(reads.length, catchUpsMax + 2)
  reads[catchUpsMax + 1]!.resolve(true)
  assert.equal(await later, true)
})
