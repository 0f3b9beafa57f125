/** A standalone broker with a damaged or missing journal follows the advice that it gets, and ends healthy with all records or the announced loss. */
import assert from 'node:assert/strict'
import { cp, readdir, rename, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { accept, append, create, healthyValues, lastWords, offline, untilFlushed } from '../support/advice.ts'
import { destroyGroup, findInJournal, flipLastBit, moveFiles, zeroSector } from '../support/damaged-journal.ts'
import { at, copyOf, restoreInPlaceOf } from './standalone-copies.ts'

const newestFile = async (dir: string) => (await findInJournal(dir, 'newest')).path
const strangersFile = () => at.pathOf('stranger/journal/000001.journal')

describe('a broker with an unreadable journal', () => {
  for (const [what, damage, said] of [
    ['has a corrupt header', async dir => zeroSector(await newestFile(dir), 0), /header of the journal .* is corrupt/],
    ['is truncated', async dir => truncate(await newestFile(dir), 4096), /is truncated/],
    ['lacks metadata entries', dir => destroyGroup(dir, 'lately'), /metadata entries \d+ to \d+ are missing/],
  ] as [string, (dir: string) => Promise<void>, RegExp][]) {
    it(`loses only the journal's records when a journal that ${what} is moved aside as advised`, async () => {
      const { dir, journal, refusal, endsWith } = await copyOf('killed')
      await damage(dir)
      const text = await refusal()
      assert.match(text, said)
      assert.match(text, /move the files in journal\/ elsewhere and start with --accept-data-loss, which gives up/)
      await moveFiles(journal, `${dir}-aside`)
      await endsWith(['one', 'two'], accept)
    })
  }

  it('is healthy after its backup is restored into another directory, as advised', async () => {
    const { dir, refusal, endsWith } = await copyOf('killed')
    await zeroSector(await newestFile(dir), 0)
    assert.match(await refusal(), /restore a standalone broker from a backup into another directory/)
    await restoreInPlaceOf(dir)
    await endsWith(['one', 'two'])
  })
})

describe('--accept-data-loss with a missing journal', () => {
  for (const [original, left] of [
    ['killed', ['one', 'two']],
    ['stopped', []],
  ] as const) {
    it(`starts a broker that was ${original}, and loses the records that were only in the journal`, async () => {
      const { journal, refusal, endsWith } = await copyOf(original)
      await rm(journal, { recursive: true })
      assert.match(await refusal(), /has no journal, .* start with --accept-data-loss to continue without them/)
      await endsWith(left, accept)
    })
  }

  it('starts a broker without its topics if the metadata was never saved', async () => {
    const first = await at.start('young')
    await create(first, 'orders', 1)
    await append(first, 'orders', 'one')
    await untilFlushed(first.dataDir)
    await first.kill()
    await rm(at.pathOf('young/journal'), { recursive: true })
    assert.match(await lastWords(at.spawn('young')), /has no journal, .* these may be all/)
    await using node = await at.start('young', accept)
    await create(node, 'orders')
    await append(node, 'orders', 'after')
    assert.deepEqual(await healthyValues(node), ['after'])
  })

  it('starts a broker whose --journal-dir disk is lost, and loses the records that were only there', async () => {
    const { dir, refusal, endsWith } = await copyOf('killed')
    await offline.text(['move-journal', '--data-dir', dir, '--to', `${dir}-fast`])
    await rm(`${dir}-fast`, { recursive: true })
    assert.match(await refusal('--journal-dir', `${dir}-fast`), /if that disk is lost, start with --accept-data-loss/)
    await endsWith(['one', 'two'], '--journal-dir', `${dir}-fast`, accept)
  })
})

describe('a corrupt write in the middle of the journal', () => {
  it('blocks appends to the affected partition until the broker starts with --accept-data-loss', async () => {
    const { name, dir, endsWith } = await copyOf('killed')
    await destroyGroup(dir, 'newest')
    const node = await at.start(name)
    await node.logs(/may have lost records from offset 2 on; it takes no appends until a start with --accept-data-loss/)
    await node.stop()
    await endsWith(['one', 'two'], accept)
  })
})

describe('a journal with a missing file in the middle', () => {
  it('can be moved aside as advised, and the records in segment files survive', async () => {
    const { name, dir, journal, refusal, endsWith } = await copyOf('killed')
    const node = await at.start(name)
    await append(node, 'orders', 'in the first file')
    await untilFlushed(dir, 2)
    await create(node, 'bulk')
    const { path, bytes } = await findInJournal(dir, 'in the first file')
    for (let written = 0; written <= bytes.length; written += 1 << 19) await append(node, 'bulk', 'x'.repeat(1 << 19))
    await node.kill()
    await rm(path)
    assert.match(await refusal(), /has files of different times \(the journal has no part \d+/)
    assert.match(await refusal(accept), /journal file number \d+ is missing .* move the files in journal\/ elsewhere/)
    await moveFiles(journal, `${dir}-aside`)
    await endsWith(['one', 'two', 'newest', 'in the first file'], accept)
  })
})

describe('a journal that has lost the entry for a segment roll', () => {
  it('is refused, and restoring the backup into another directory gives a healthy broker', async () => {
    const { name, dir, refusal, endsWith } = await copyOf('killed')
    const node = await at.start(name)
    await create(node, 'sealed', 1)
    await append(node, 'sealed', 'before the seal')
    await untilFlushed(dir, 2)
    await node.kill()
    const { path, bytes, at: position } = await findInJournal(dir, 'before the seal')
    await writeFile(path, bytes.fill(0, bytes.indexOf('TGRP', position)))
    assert.match(await refusal(), /lost the newest changes .* sealed-0 .* Restore a backup into another directory/)
    await restoreInPlaceOf(dir)
    await endsWith(['one', 'two'])
  })
})

describe('a journal file from another disk', () => {
  it('is refused, and the broker has all records once its own file is put back', async () => {
    const { dir, refusal, endsWith } = await copyOf('killed')
    const path = await newestFile(dir)
    await rename(path, `${dir}-own`)
    await cp(strangersFile(), path)
    assert.match(await refusal(), /has files of different times .* restore a complete copy/)
    assert.match(await refusal(accept), /belongs to another disk; move it elsewhere, .* put that back/)
    await rename(path, `${dir}-aside`)
    await rename(`${dir}-own`, path)
    await endsWith(['one', 'two', 'newest'])
  })
})

describe('a standalone broker with a wrong checksum', () => {
  /** The broker writes its metadata and a checkpoint when its journal needs room. */
  async function withCorrupt(file: RegExp) {
    const copy = await copyOf('killed')
    const node = await at.start(copy.name)
    const names = async () => (await readdir(copy.dir)).filter(name => file.test(name))
    // This seals the segment. A record that is only in the journal would be lost with it, as the advice says.
    await append(node, 'orders', 'last')
    await untilFlushed(copy.dir, 2)
    await create(node, 'bulk')
    while ((await names()).length === 0) await append(node, 'bulk', 'x'.repeat(1 << 19))
    await node.stop()
    for (const name of await names()) await flipLastBit(join(copy.dir, name))
    return { ...copy, names: await names() }
  }

  it('of its metadata is healthy after its backup is restored, as advised', async () => {
    const { dir, refusal, endsWith } = await withCorrupt(/^metadata$/)
    assert.match(await refusal(), /metadata does not match its checksum; restore a standalone broker from a backup/)
    await restoreInPlaceOf(dir)
    await endsWith(['one', 'two'])
  })

  it('of its checkpoint keeps its records when the files are moved aside, as advised', async () => {
    const { dir, journal, names, refusal, endsWith } = await withCorrupt(/^checkpoint\.\d+$/)
    assert.match(
      await refusal(),
      /move the files checkpoint\.\* and those in journal\/ elsewhere and start with --accept/,
    )
    await moveFiles(journal, `${dir}-aside`)
    for (const name of names) await rename(join(dir, name), join(`${dir}-aside`, name))
    await endsWith(['one', 'two', 'newest', 'last'], accept)
  })
})
