/** A journal on a disk of its own, and several data disks, with real processes. */
import assert from 'node:assert/strict'
import { rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { refusal } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'
import { runTidelog, Tidelog } from '../support/tidelog.ts'

const addressesOf = ({ stdout }: Tidelog) => /kafka=(\S+)/.exec(stdout)?.[1] ?? ''

async function succeed(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await runTidelog(words)
  assert.equal(code, 0, stderr)
  return stdout
}

const produce = (tidelog: Tidelog, value: string) =>
  succeed('produce', 't', '--create', '-v', value, '-b', addressesOf(tidelog))
const consume = (tidelog: Tidelog) => succeed('consume', 't', '-b', addressesOf(tidelog))

it('records that only the journal has survive a kill, a move to another disk, a backup and the move back', async () => {
  await using folder = await tempDir()
  const [dataDir = '', fast = '', backup = '', restored = ''] = ['data', 'fast', 'backup', 'restored'].map(name =>
    join(folder.path, name),
  )
  const flags = ['--journal-dir', fast]
  await using first = await Tidelog.start({ dataDir })
  await produce(first, 'one')
  assert.match((await runTidelog(['move-journal', '-D', dataDir, '--to', fast])).stderr, /uses it/)
  await first.kill()
  await succeed('move-journal', '-D', dataDir, '--to', fast)
  assert.match(await refusal({ dataDir }), /start with --journal-dir/)
  await using second = await Tidelog.start({ dataDir, flags })
  await produce(second, 'two')
  await succeed('backup', backup, '-b', addressesOf(second))
  await second.kill()
  await succeed('move-journal', '-D', dataDir, '--to', dataDir)
  await succeed('restore', backup, '--data-dir', restored)
  for (const one of [dataDir, restored]) {
    await using again = await Tidelog.start({ dataDir: one })
    assert.equal(await consume(again), 'one\ntwo\n')
  }
})

it('three data disks run three nodes, and two of them start without the first', async () => {
  await using folder = await tempDir()
  const [a = '', b = '', c = '', fast = ''] = ['a', 'b', 'c', 'fast'].map(name => join(folder.path, name))
  const options = { dataDir: a, flags: ['--data-dir', b, '--data-dir', c, '--journal-dir', fast] }
  await using whole = await Tidelog.start(options)
  assert.equal(addressesOf(whole).split(',').length, 3)
  await produce(whole, 'one')
  await whole.stop()
  assert.match(await refusal({ dataDir: b }), /is disk 2 of 3/)
  assert.match(await refusal({ dataDir: a, flags: ['--data-dir', c, '--data-dir', b] }), /is disk 3 of 3.*same order/)
  await rename(a, `${a}.failed`)
  await writeFile(a, '')
  await using rest = await Tidelog.start(options)
  assert.equal(addressesOf(rest).split(',').length, 2)
  await produce(rest, 'two')
  assert.equal(await consume(rest), 'one\ntwo\n')
})

it('a command line whose last --data-dir has the data keeps using only that one', async () => {
  await using folder = await tempDir()
  const dataDir = join(folder.path, 'used')
  await using first = await Tidelog.start({ dataDir, flags: ['--rack', 'cellar'] })
  await produce(first, 'one')
  await first.stop()
  await using second = await Tidelog.start({ dataDir: join(folder.path, 'overridden'), flags: ['--data-dir', dataDir] })
  await second.logs(/only the last --data-dir is used/)
  assert.equal(await consume(second), 'one\n')
})
