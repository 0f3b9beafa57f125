import { test } from 'node:test'
import { runUntil } from '../testing/seeds.ts'
import { staggeredBackups } from './staggered-backups.ts'

const checked = ['restore: due records that show', 'restore: committed offsets checked']

test('a cluster is restored from backups of one moment', async () => {
  await runUntil(staggeredBackups({ between: null, mishap: 'none' }), checked)
})

for (const [operation, shortfall, firstSeed] of [
  ['compaction', 'compacted segments', 1],
  ['erasure', 'erased segments', 1],
  ['trim', 'the log start offset of events', 1],
  ['commits', 'the log start offset of __consumer_offsets', 15],
] as const) {
  test(`a cluster is restored although no backup has ${shortfall}`, async () => {
    const scenario = staggeredBackups({ between: [operation], mishap: 'none' })
    await runUntil(scenario, [...checked, `in no backup: ${shortfall}`], firstSeed)
  })
}
