import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { noCompute } from '../../broker/testing/test-broker.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { lacksOnlyTrimmed, withoutTrimmed } from './trimmed-batches.ts'

test('erased batches count as whole only if they have every record from the log start on', async () => {
  const batch = buildBatch(['a', 'b', 'c', 'd'].map(value => ({ value, timestampMs: 1 })))
  const isWhole = async (erasedTo: number, start: number) =>
    lacksOnlyTrimmed(await withoutTrimmed(batch, erasedTo as Offset, noCompute), start as Offset, noCompute)
  assert.deepEqual([await isWhole(1, 2), await isWhole(2, 2), await isWhole(4, 4)], [true, true, true])
  assert.deepEqual([await isWhole(3, 2), await isWhole(4, 2)], [false, false])
})
