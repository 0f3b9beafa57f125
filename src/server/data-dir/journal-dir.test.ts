import assert from 'node:assert/strict'
import * as fs from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { DiskSpaceMonitor } from '../../log/disk/disk-space-monitor.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { SnapshotDisk } from '../../restore/backup/snapshot-disk.ts'
import { journalDirOf, moveJournal, takeJournalDir } from './journal-dir.ts'
import { withJournalOn } from './two-disks.ts'

const file = join('journal', '000001.journal')

/** A data directory with a journal, and places for it on other disks. */
async function setUp(t: TestContext) {
  const root = await fs.mkdtemp(join(tmpdir(), 'tidelog-journal-dir-'))
  t.after(() => fs.rm(root, { recursive: true }))
  const [data = '', fast = '', faster = ''] = ['data', 'fast', 'faster'].map(name => join(root, name))
  await fs.mkdir(join(data, 'journal'), { recursive: true })
  await fs.writeFile(join(data, file), 'records')
  return { root, data, fast, faster }
}

/** What a start finds in the journal. */
async function start(data: string, journalDir: string | null, acceptDataLoss = false): Promise<string | null> {
  const taken = await takeJournalDir(data, journalDir, acceptDataLoss)
  await taken?.bind()
  await taken?.lock.release()
  return fs.readFile(join(journalDir ?? data, file), 'utf8').catch(() => null)
}

const refused = (message: RegExp) => ({ code: 'CONFIG', message })

test('the journal can be moved to other disks and back, and leaves no data on the previous disk', async t => {
  const { data, fast, faster } = await setUp(t)
  for (const to of [fast, faster, data]) {
    await moveJournal(data, to)
    assert.equal(await start(data, to === data ? null : to), 'records')
  }
  assert.deepEqual(await Promise.all([data, fast, faster].map(one => fs.readdir(one))), [
    ['journal'],
    ['.lock'],
    ['.lock'],
  ])
})

test('a broker refuses to start if --journal-dir is omitted or does not hold its current journal', async t => {
  const { root, data, fast, faster } = await setUp(t)
  await assert.rejects(start(data, fast), refused(/still in the data directory.*move-journal/))
  await moveJournal(data, fast)
  await assert.rejects(start(data, null, true), refused(/start with --journal-dir .*fast/))
  await assert.rejects(start(data, faster), refused(/may not be mounted/))
  await assert.rejects(start(data, join(data, 'inner')), refused(/outside the data directory/))
  assert.deepEqual(await fs.readdir(root), ['data', 'fast'])
  const unmounted = join(root, 'unmounted')
  await fs.mkdir(unmounted)
  await assert.rejects(start(unmounted, fast, true), refused(/does not belong to/))
  await fs.cp(fast, join(root, 'copy'), { recursive: true })
  await moveJournal(data, faster)
  await assert.rejects(
    start(data, join(root, 'copy'), true),
    refused(/another journal than the one that .*data last used/),
  )
})

test('a journal directory may be mounted at a new path, and can be replaced by an empty one with --accept-data-loss', async t => {
  const { data, fast, faster } = await setUp(t)
  await moveJournal(data, fast)
  await fs.rename(fast, faster)
  assert.equal(await start(data, faster), 'records')
  assert.equal(await journalDirOf(data), faster)
  const taken = await takeJournalDir(data, faster, false)
  await assert.rejects(start(data, faster), { code: 'DATA_DIR_IN_USE' })
  await taken?.lock.release()
  assert.equal(await start(data, fast, true), null)
  await assert.rejects(start(data, faster), refused(/another journal than the one that .*data last used/))
})

test('an interrupted move of the journal leaves a complete journal', async t => {
  const { data, fast } = await setUp(t)
  const [entry = '', leaving = '', arriving = ''] = ['', '.moving-out', '.moving-in'].map(end =>
    join(data, `journal${end}`),
  )
  await fs.rename(entry, leaving)
  assert.equal(await start(data, null), 'records', 'on the way out, before the commit')
  await moveJournal(data, fast)
  await fs.rename(join(fast, 'journal'), join(fast, 'journal.moving-in'))
  await fs.mkdir(leaving)
  assert.equal(await start(data, fast), 'records', 'on the way out, after the commit')
  await fs.mkdir(arriving)
  assert.equal(await start(data, fast), 'records', 'on the way back, while copying')
  assert.deepEqual(await fs.readdir(data), ['journal'])
  await fs.cp(join(fast, 'journal'), arriving, { recursive: true })
  await fs.rm(entry)
  assert.equal(await start(data, null), 'records', 'on the way back, after the commit')
})

test('low free space on a separate journal disk is reported for that disk, not for the data disk', async () => {
  const data = new MemoryDisk()
  const journal = new MemoryDisk()
  const clock = new ManualClock()
  journal.files.capacityBytes = 1500
  const { promise: told, resolve } = Promise.withResolvers<string>()
  const disk = new SnapshotDisk(withJournalOn(data, journal))
  const watch = new DiskSpaceMonitor({
    disk,
    clock,
    journalFileBytes: 1000,
    onLittle: ({ freeBytes }, of) => resolve(`${of} ${freeBytes}`),
    onGone: () => assert.fail(),
  })
  watch.start()
  assert.equal(await told, 'journal 1500')
  assert.equal(watch.space?.totalBytes, data.files.capacityBytes)
  watch.stop()
})

test('a deleted journal file stays on the journal disk as long as a running backup needs it', async t => {
  const { data, fast } = await setUp(t)
  await moveJournal(data, fast)
  const disk = new SnapshotDisk(withJournalOn(nodeDisk(data), nodeDisk(fast)))
  const path = 'journal/000001.journal'
  await disk.prepare()
  disk.keep({ files: new Map([[path, 7]]), goneBytesMax: 100, onLost: assert.fail })
  await disk.remove(path)
  const countKept = async () => (await fs.readdir(fast, { recursive: true })).filter(name => /\d$/.test(name)).length
  const kept = await disk.openKept(path)
  assert.deepEqual([await kept?.size(), await countKept()], [7, 1])
  await kept?.close()
  await disk.release()
  assert.equal(await countKept(), 0)
  assert.deepEqual([(await disk.space()).path, (await disk.space('journal')).path], [data, fast])
})
