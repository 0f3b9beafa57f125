import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import type { Operation } from '../../io/testing/disk.ts'
import { pieceBytes } from '../disk/background-throttle.ts'
import { batchOfBytes, freshJournal, Gate, rest, TestEntry, until } from '../testing/journal.ts'

const workMs = 2
const firstFileBytes = 8192

/** A journal whose every write takes some time, and what is done to the first ordinary file, which comes third. */
async function setUp() {
  const clock = new ManualClock()
  const operations: Operation[] = []
  const schedule = (operation: Operation, _stallMs: number, task: () => void) => {
    if (operation.path.endsWith('000003.journal')) operations.push(operation)
    if (operation.kind === 'write') clock.advance(workMs)
    setImmediate(task)
  }
  const settings = { firstFileBytes, fileBytes: 4 * pieceBytes, bytesMax: 16 * pieceBytes, markDelayMs: 1e9 }
  const opened = await freshJournal({ clock, settings }, { schedule })
  const done = (kind: Operation['kind']) => operations.filter(operation => operation.kind === kind).length
  return { ...opened, clock, operations, done }
}

const commitOf = (bytes: number) =>
  Object.assign(new TestEntry({ name: 'commit', body: batchOfBytes(bytes) }), { isCommit: true })

describe('the next journal file, which is preallocated in the background,', () => {
  it('is written and synced in small steps, with a pause after each', async () => {
    const { clock, journal, files, operations, done } = await setUp()
    for (let piece = 1; piece <= 3; piece++) {
      await until(() => done('sync') === piece, `the sync of piece ${piece}`)
      await rest()
      clock.advance(3 * workMs - 1)
      await rest()
      assert.equal(done('write'), piece, 'it rests')
      clock.advance(1)
    }
    await until(() => done('write') === 5, 'the last piece and the header')
    let unsynced = 0
    for (const { kind, bytes } of operations) {
      unsynced = kind === 'write' ? unsynced + bytes : kind === 'sync' ? 0 : unsynced
      assert.ok(unsynced <= pieceBytes, 'no sync has more than a piece to store')
    }
    await journal.close()
    await files.close()
  })

  it('reports a failed sync at once, even if closing the file hangs', async () => {
    const isOfSpare = ({ kind, path }: Operation, wanted: string) => kind === wanted && path.endsWith('000003.journal')
    const { journal, files, failures } = await freshJournal(
      { settings: { firstFileBytes, fileBytes: pieceBytes, bytesMax: 16 * pieceBytes } },
      {
        fault: operation => (isOfSpare(operation, 'sync') ? { error: 'EIO' } : null),
        schedule: (operation, _stallMs, task) => void (isOfSpare(operation, 'close') || setImmediate(task)),
      },
    )
    await until(() => failures.length > 0, 'the failure')
    assert.match(String(failures[0]), /the sync of journal\/000003.journal failed/)
    await journal.close()
    await files.close()
  })

  it('is finished without pauses as soon as the journal is full', async () => {
    const { journal, files, done } = await setUp()
    await until(() => done('sync') === 1, 'the first piece')
    const entries = Array.from({ length: 5 }, (_, i) => new TestEntry({ name: `${i}`, body: batchOfBytes(3000, i) }))
    for (const entry of entries) journal.append(entry)
    await until(() => entries.every(entry => entry.isDurable), 'all, in the next file')
    await journal.close()
    await files.close()
  })

  it('is finished without pauses once the current file is half full, so that no batch waits', async () => {
    const { journal, files, done } = await setUp()
    await until(() => done('sync') === 1, 'the first piece')
    journal.append(new TestEntry({ name: 'half', body: batchOfBytes(firstFileBytes / 2) }))
    await until(() => done('write') === 3, 'the rest of the file, and its header')
    assert.equal(journal.stats.stalls, 0)
    await journal.close()
    await files.close()
  })

  it('is finished without pauses when an offset commit takes the last preallocated file', async () => {
    const { clock, journal, files, done } = await setUp()
    await until(() => done('sync') === 1, 'the first piece')
    await rest()
    // A file that fills within two seconds has its successor hurried anyway.
    clock.advance(5000)
    await until(() => done('sync') === 2, 'the second piece')
    journal.append(commitOf(firstFileBytes - 1024))
    const record = new TestEntry({ name: 'record', body: batchOfBytes(100) })
    journal.append(record)
    await until(() => record.isDurable, 'the record')
    await journal.close()
    await files.close()
  })

  it('must be ready before offset commits may use more than half of the last free file', async () => {
    const gate = new Gate()
    gate.hold('write', '000003.journal')
    const settings = { firstFileBytes, fileBytes: pieceBytes, bytesMax: 16 * pieceBytes }
    const { journal, files } = await freshJournal({ settings }, { schedule: gate.schedule })
    const commits = [commitOf(firstFileBytes - 1536), commitOf(firstFileBytes / 2), commitOf(100)]
    for (const commit of commits) journal.append(commit)
    await until(() => journal.stalled, 'the end of the share')
    assert.deepEqual([commits.map(({ isDurable }) => isDurable), journal.hasReserve(100)], [[true, true, false], false])
    gate.open()
    await journal.close()
    await files.close()
  })

  it('is abandoned and deleted when the journal is closed', async () => {
    const { disk, journal, files, failures, done } = await setUp()
    await until(() => done('sync') === 1, 'the first piece')
    await journal.close()
    await files.close()
    assert.deepEqual(await disk.list('journal'), ['000001.journal', '000002.journal'])
    assert.deepEqual(failures, [])
    assert.deepEqual(disk.openPaths, [])
  })
})
