import assert from 'node:assert/strict'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { nodeClock } from '../../platform/clock.ts'
import { FolderJournalVolume } from '../../platform/store/volume.ts'
import { checkJournalStore } from './journal-store.ts'

test('the folder of the journal store may not overlap a data directory or the object store, even through symlinks', async () => {
  await using dir = await tempDir()
  const at = (name: string) => join(dir.path, name)
  for (const name of ['data', 'volume/inner', 'other/journal']) mkdirSync(at(name), { recursive: true })
  for (const name of ['other/identity', 'file']) writeFileSync(at(name), '')
  const links = { 'to-data': 'data', dangling: 'data/not/yet', 'to-volume': 'volume/inner', circle: 'circle' }
  // On Windows, only a junction needs no administrator.
  for (const [name, target] of Object.entries(links)) symlinkSync(target, at(name), 'junction')
  const check = (journalStore: string, dataDir = 'data') =>
    checkJournalStore({
      journalStore: at(journalStore),
      dataDir: at(dataDir),
      store: { kind: 'folder', path: at('store') },
    })
  for (const inside of ['data', 'data/a/b', 'to-data/a', 'dangling', 'volume/../data/a', 'other/a'])
    assert.throws(() => check(inside), { code: 'CONFIG', message: /is inside the data directory/ }, inside)
  for (const dataDir of ['volume/data', 'to-volume', 'to-volume/data'])
    assert.throws(() => check('volume', dataDir), { code: 'CONFIG', message: /contains the data directory/ }, dataDir)
  assert.throws(() => check('store/a'), /is inside the object store/)
  assert.throws(() => check('file/a'), /is not a folder/)
  assert.throws(() => check('circle'), /leads to itself/)
  assert.match(check('data-2') ?? '', /is on the file system of the data directory/)
})

test('an address is refused as the journal store, unless a folder of that name already has a journal', async () => {
  await using dir = await tempDir()
  await using back = new AsyncDisposableStack()
  back.adopt(process.cwd(), process.chdir)
  process.chdir(dir.path)
  const check = (journalStore: string) => checkJournalStore({ journalStore, dataDir: 'data', store: null })
  const addresses = [
    's3://key:secret@bucket',
    'nfs://host/a',
    'host:/a',
    '10.0.0.5:/a',
    '[::1]:/a',
    '"/mnt/a"',
    '$VOLUME',
  ]
  for (const text of [...addresses, ' host:/a', 'AccountKey=secret', 'arn:aws:s3:::bucket'])
    assert.throws(() => check(text), { code: 'CONFIG', message: /^(?!.*secret).*looks like an address/ }, text)
  for (const text of ['volume', 'volumes/a:b', './host:/a']) assert.doesNotMatch(check(text) ?? '', /an address/)
  if (process.platform === 'win32') return
  mkdirSync('host:/a/journals', { recursive: true })
  assert.throws(() => check('host:/a'), /looks like an address/)
  await new FolderJournalVolume('host:/a', nodeClock).open('1'.repeat(32))
  assert.throws(() => check('host:/a'), /has a journal, so begin it with \.\//)
})
