import assert from 'node:assert/strict'
import { it } from 'node:test'
import { historyOfStore } from './checks.ts'
import type { Backup } from './folder.ts'
import { restoresAfter } from './keep.ts'

it('a new backup counts a restore that only backups of 0.9.0 have followed, which store no count', async () => {
  const checks = { historyOf: async ({ history }: Backup) => history ?? null }
  const backup = (restoredAtMs: number, restores?: number) =>
    ({ history: historyOfStore(restoredAtMs), restores }) as Backup
  const countAfter = (...newestFirst: Backup[]) => restoresAfter(newestFirst, historyOfStore(2000), checks)
  assert.equal(await countAfter(backup(2000), backup(2000), backup(1000, 4)), 5)
  assert.equal(await countAfter(backup(2000), backup(2000, 5), backup(1000, 4)), 5)
})
