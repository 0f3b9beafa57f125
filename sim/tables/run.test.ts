/** The simulation of a table's writer, and the bugs that it must find. `TABLE_SEEDS` runs more seeds. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { copyMutated } from '../single/mutants.ts'
import { runTable } from './testing/run.ts'

test('every committed record has one Iceberg table row, despite competing leaders, restores and store faults', async () => {
  const first = Number(process.env['TEST_SEED'] ?? 1)
  const happened = new Set<string>()
  for (let seed = first; seed < first + Number(process.env['TABLE_SEEDS'] ?? 3); seed++) {
    const counts = await runTable(seed).catch(error => assert.fail(`seed ${seed}: ${error.stack}`))
    for (const [name, count] of Object.entries(counts)) if (count > 0) happened.add(name)
  }
  assert.deepEqual([...happened].sort(), ['freezes', 'kills', 'lostRaces', 'merges', 'removals', 'restores'])
})

const mutants = [
  [
    'a commit overwrites its version',
    'commit',
    'encodeMetadata(metadata), true)',
    'encodeMetadata(metadata), false)',
    /vanished|misses|two rows|no row/,
  ],
  [
    'a writer trusts offsets after a restore',
    'partition-reader',
    'shared === position && endOffset >= position.offset',
    'true',
    /no row|still fails/,
  ],
  [
    'the cleanup deletes files that running queries still need',
    'sweep',
    'of [base, now.snapshots.at(-1)]',
    'of [now.snapshots.at(-1)]',
    /misses/,
  ],
] as const

for (const [name, file, find, replace, anomaly] of mutants) {
  test(`the Iceberg table simulation finds the planted bug that ${name}`, async t => {
    const folder = mkdtempSync(join(tmpdir(), 'tidelog-mutant-'))
    t.after(() => rmSync(folder, { recursive: true }))
    copyMutated(folder, [{ file: `src/services/tables/${file}.ts`, find, replace }])
    const mutated = await import(pathToFileURL(join(folder, 'sim/tables/testing/run.ts')).href)
    await assert.rejects(async () => {
      for (let seed = 1; seed <= 10; seed++) await mutated.runTable(seed)
    }, anomaly)
  })
}
