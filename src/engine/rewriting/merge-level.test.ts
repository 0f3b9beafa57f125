import assert from 'node:assert/strict'
import { test } from 'node:test'
import { merges } from '../../base/feature-levels.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { mergePermission } from './merge-level.ts'

test('segment merging is allowed only twelve hours after the last node was upgraded to support it', async () => {
  const clock = new ManualClock()
  const other = { featureLevel: merges - 1 }
  const metadata = { featureLevel: merges - 1, nodes: new Map([[2, other]]) }
  const mayMerge = mergePermission(
    clock,
    () => metadata as never,
    () => -1,
  )
  const after = (hours: number) => clock.run(hours * 3_600_000).then(mayMerge)
  assert.equal(await after(100), false)
  other.featureLevel = merges
  assert.deepEqual([await after(11), await after(1)], [false, true])
})
