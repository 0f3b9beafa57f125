/** A backup that exits with 0 restores, and no run deletes the last good one. `BACKUP_SEEDS` runs more years, and the planted bugs. */
import assert from 'node:assert/strict'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { playYear } from '../src/cli/backup/testing/cron-year.ts'
import { root } from './support/source.ts'

/** In memory where possible, because a year has over ten thousand syncs. */
function newFolder(t: TestContext): string {
  const folder = mkdtempSync(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'tidelog-year-'))
  t.after(() => rmSync(folder, { recursive: true }))
  return folder
}

test('a year of cron keeps the last good backup, through new clusters, corruption, wrong clocks, kills and full disks', async t => {
  const first = Number(process.env['TEST_SEED'] ?? 1)
  for (let seed = first; seed < first + Number(process.env['BACKUP_SEEDS'] ?? 1); seed++)
    assert.ok((await playYear(newFolder(t), seed)).size >= 11, 'most of the 13 kinds of events have happened')
})

/** Copies only the code of backups, so that all other modules stay loaded. */
function withBug(folder: string, file: string, find: string, replace: string): string {
  const copied = ['backup', 'backup-folder']
  mkdirSync(join(folder, 'src/cli'), { recursive: true })
  for (const parent of ['src', 'src/cli']) {
    for (const name of readdirSync(join(root, parent)).filter(name => name !== 'cli')) {
      const [from, to] = [root, folder].map(top => join(top, parent, name)) as [string, string]
      if (parent === 'src/cli' && copied.includes(name)) cpSync(from, to, { recursive: true })
      else symlinkSync(from, to, 'junction')
    }
  }
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }')
  const path = join(folder, 'src/cli', file)
  writeFileSync(path, readFileSync(path, 'utf8').split(find).join(replace))
  return pathToFileURL(join(folder, 'src/cli/backup/testing/cron-year.ts')).href
}

const keep = 'backup-folder/keep.ts'
const bugs = [
  ['--keep counts other clusters', keep, ' || other.clusterId !== made.clusterId', '', /was deleted/],
  ['--keep ignores restores', keep, 'periods.push([])', 'periods.at(0)', /was deleted/],
  ['--keep counts damaged backups as sound', keep, 'problems?.length === 0', 'problems !== undefined', /was deleted/],
  ['--keep never deletes damaged backups', keep, '++damaged > count', '++damaged < 0', /the folder grows/],
  [
    '--keep deletes the last good copy of a file',
    keep,
    'needed.set(backup, `the last good copy of $' + '{path}`)',
    '',
    /last good copy/,
  ],
  ['--keep trusts unverified backups', keep, 'period.find(isVerifiedSound)', 'period[0]', /newest verified/],
  ['a run links without verifying', 'backup-folder/take.ts', 'mayTrust || (', 'true || (', /does not restore/],
  [
    'a run links an open segment by its length',
    'backup/node-copy.ts',
    'piece.position === known.end && ',
    '',
    /does not restore/,
  ],
  [
    'a run writes through a link',
    'backup-folder/part-in-progress.ts',
    'await rm(this.at(path), { force: true })',
    '',
    /changed an earlier|does not restore|was deleted/,
  ],
  [
    'backups are ordered by their clocks',
    'backup-folder/folder.ts',
    'rankOf(b) - rankOf(a) || ',
    '',
    /did not take the newest|was deleted/,
  ],
  [
    'a restore takes the newest cluster',
    'backup-folder/choose.ts',
    'clusters.length > 1',
    'false',
    /chose among clusters/,
  ],
] as const

test('each planted bug fits the code once', () => {
  for (const [name, file, find] of bugs)
    assert.equal(readFileSync(join(root, 'src/cli', file), 'utf8').split(find).length, 2, name)
})

const skip = process.env['BACKUP_SEEDS'] === undefined && 'the planted bugs take minutes; set BACKUP_SEEDS'

for (const [name, file, find, replace, anomaly] of bugs) {
  test(`the year of cron finds the planted bug that ${name}`, { skip }, async t => {
    const planted = await import(withBug(newFolder(t), file, find, replace))
    await assert.rejects(async () => {
      for (let seed = 1; seed <= 6; seed++) await planted.playYear(newFolder(t), seed)
    }, anomaly)
  })
}
