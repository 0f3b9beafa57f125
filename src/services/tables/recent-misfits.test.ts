import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noColumns } from '../../formats/tables/columns.ts'
import { RecentMisfits } from './recent-misfits.ts'

/** The fields that are reported `afterMs` after commits of so many rows, of which so many fail in the field `a`. */
function frequent(commits: readonly (readonly [rows: number, failed: number])[], afterMs = 0): string[] {
  const recent = new RecentMisfits()
  for (const [rows, failed] of commits) {
    const files = [{ rows, bytes: Buffer.of(), statistics: [] }]
    const misfits = failed > 0 ? [{ field: 'a', rows: failed, why: 'no' }] : []
    recent.add({ columns: noColumns, files, errorRows: failed, lastError: null, misfits }, 0)
  }
  return recent.frequent(afterMs).map(({ field }) => field)
}

test('a field of a table is reported if it fails in more than one of a hundred rows, and more than once', () => {
  assert.deepEqual([frequent([[1000, 10]]), frequent([[1000, 11]]), frequent([[3, 1]])], [[], ['a'], []])
  assert.deepEqual(frequent(Array(2).fill([3, 1])), ['a'])
})

test('a field of a table is no longer reported after a thousand sound rows, or after a day', () => {
  const failed = [500, 500] as const
  assert.deepEqual([frequent([failed, [999, 0]]), frequent([failed, [999, 0], [1, 0]])], [['a'], []])
  assert.deepEqual([frequent([failed], 86_400_000), frequent([failed], 86_400_001)], [['a'], []])
})
