/** A standalone broker whose files or disks are from different times follows the advice that it gets, and ends healthy with all records or the announced loss. */
import assert from 'node:assert/strict'
import { cp, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { accept, offline } from '../support/advice.ts'
import { findInJournal, moveFiles } from '../support/damaged-journal.ts'
import { at, copyOf, restoreInPlaceOf } from './standalone-copies.ts'

describe('a data directory that mixes older and newer files', () => {
  const olderCopy = /older copy.* restore a backup into another directory .* start with --accept-data-loss/

  it('is refused, and restoring the backup gives a healthy broker', async () => {
    const { dir, refusal, endsWith } = await copyOf('killed')
    await cp(at.pathOf('stopped/identity'), join(dir, 'identity'))
    assert.match(
      await refusal(),
      /different times .* restore a complete copy into an empty directory and keep this one/,
    )
    await restoreInPlaceOf(dir)
    await endsWith(['one', 'two'])
  })

  it('starts with --accept-data-loss if its journal is older than its identity file', async () => {
    const { name, dir, endsWith } = await copyOf('stopped')
    await cp(at.pathOf('killed/identity'), join(dir, 'identity'))
    await assert.rejects(at.start(name), olderCopy)
    await endsWith(['one'], accept)
  })

  it('is refused if its journal is older than its identity file, and can be replaced by a backup', async () => {
    const { name, dir, endsWith } = await copyOf('stopped')
    await cp(at.pathOf('killed/identity'), join(dir, 'identity'))
    await assert.rejects(at.start(name), olderCopy)
    await restoreInPlaceOf(dir)
    await endsWith(['one', 'two'])
  })

  it('starts with --accept-data-loss and loses no record if only its identity file is old', async () => {
    const { dir, endsWith } = await copyOf('killed')
    await cp(at.pathOf('stopped/identity'), join(dir, 'identity'))
    await endsWith(['one', 'two', 'newest'], accept)
  })
})

describe('a journal directory whose data directory is lost', () => {
  it('is refused until its files are moved aside, and the restored backup then starts', async () => {
    const { dir, refusal, endsWith } = await copyOf('killed')
    const fast = `${dir}-fast`
    const aside = `${dir}-aside`
    const move = ['move-journal', '--data-dir', dir, '--to', fast]
    await offline.text(move)
    await rm(dir, { recursive: true })
    const advice =
      /which was at \S+ before; .* only if that data directory is lost, move these files elsewhere, and keep them/
    assert.match(await refusal('--journal-dir', fast), advice)
    await offline.text(['restore', at.pathOf('backups'), '--data-dir', dir])
    assert.match(await refusal('--journal-dir', fast), /move it with 'tidelog move-journal/)
    assert.match((await offline.run(move)).stderr, advice)
    await moveFiles(fast, aside)
    await offline.text(move)
    await endsWith(['one', 'two'], '--journal-dir', fast)
    await findInJournal(aside, 'newest')
  })
})

describe('an old journal disk that is mounted in place of its replacement', () => {
  async function withEarlierJournal() {
    const copy = await copyOf('killed')
    const fast = `${copy.dir}-fast`
    await offline.text(['move-journal', '--data-dir', copy.dir, '--to', fast])
    await rename(fast, `${fast}-earlier`)
    await copy.endsWith(['one', 'two'], '--journal-dir', fast, accept)
    await rename(fast, `${fast}-current`)
    await rename(`${fast}-earlier`, fast)
    assert.match(
      await copy.refusal('--journal-dir', fast),
      /another journal than the one that \S+ last used; mount the two disks .* only if one of them is lost, move these files/,
    )
    return { ...copy, fast }
  }

  it('is refused, and no record is lost when the replacement is mounted again', async () => {
    const { fast, endsWith } = await withEarlierJournal()
    await rename(fast, `${fast}-earlier`)
    await rename(`${fast}-current`, fast)
    await endsWith(['one', 'two', 'after'], '--journal-dir', fast)
  })

  it('can be emptied and reused if the replacement is lost, which loses only the records on that disk', async () => {
    const { fast, refusal, endsWith } = await withEarlierJournal()
    await moveFiles(fast, `${fast}-aside`)
    assert.match(await refusal('--journal-dir', fast), /if that disk is lost, start with --accept-data-loss/)
    await endsWith(['one', 'two'], '--journal-dir', fast, accept)
  })
})
