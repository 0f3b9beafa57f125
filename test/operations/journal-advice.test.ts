/** A standalone broker with a damaged or missing journal follows the advice that it gets, and ends healthy with all records or the announced loss. */
import assert from 'node:assert/strict'
import { cp, rename, rm, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { accept, append, create, healthyValues, lastWords, offline, small, untilFlushed } from '../support/advice.ts'
import { destroyGroup, findInJournal, moveFiles, zeroSector } from '../support/damaged-journal.ts'
import { cliAt, site } from '../support/stateless-site.ts'
import type { Tidelog } from '../support/tidelog.ts'

let at: Awaited<ReturnType<typeof site>>
let copies = 0

/**
 * `stopped` has the record `one` in its journal, and no segment file. `killed` has `one` and `two` in a segment file and in the backup;
 * `newest` and the topics `lately` and `last` are only in its journal.
 */
before(async () => {
  at = await site(small)
  await (await at.start('stranger')).stop()
  const first = await at.start('stopped')
  await create(first, 'orders', 2)
  await append(first, 'orders', 'one')
  await first.stop()
  await cp(at.pathOf('stopped'), at.pathOf('killed'), { recursive: true })
  const node = await at.start('killed')
  await append(node, 'orders', 'two')
  await untilFlushed(node.dataDir)
  await cliAt(node).text(['backup', at.pathOf('backups')])
  await node.stop()
  const last = await at.start('killed')
  await create(last, 'lately')
  await append(last, 'orders', 'newest')
  await create(last, 'last')
  await append(last, 'last', 'end')
  await last.kill()
})
after(() => at[Symbol.asyncDispose]())

async function copyOf(original: string) {
  const name = `copy-${++copies}`
  const dir = at.pathOf(name)
  await cp(at.pathOf(original), dir, { recursive: true })
  const refusal = (...flags: string[]) => lastWords(at.spawn(name, ...flags))
  /** Starts once with these flags. The broker has these records and takes another, and its next start needs no `--accept-data-loss`. */
  const endsWith = async (values: readonly string[], ...flags: string[]): Promise<void> => {
    const node = await at.start(name, ...flags)
    assert.deepEqual(await healthyValues(node), values)
    await append(node, 'orders', 'after')
    await node.kill()
    await using next: Tidelog = await at.start(name, ...flags.filter(flag => flag !== accept))
    assert.deepEqual(await healthyValues(next), [...values, 'after'])
  }
  return { name, dir, journal: join(dir, 'journal'), refusal, endsWith }
}

const newestFile = async (dir: string) => (await findInJournal(dir, 'newest')).path
const strangersFile = () => at.pathOf('stranger/journal/000001.journal')

describe('a journal that cannot be read', () => {
  for (const [what, damage, said] of [
    ['has a corrupt header', async dir => zeroSector(await newestFile(dir), 0), /header of the journal .* is corrupt/],
    ['is truncated', async dir => truncate(await newestFile(dir), 4096), /is truncated/],
    ['lacks metadata entries', dir => destroyGroup(dir, 'lately'), /metadata entries \d+ to \d+ are missing/],
  ] as [string, (dir: string) => Promise<void>, RegExp][]) {
    it(`as it ${what} is moved elsewhere, and only its records are lost`, async () => {
      const { dir, journal, refusal, endsWith } = await copyOf('killed')
      await damage(dir)
      const text = await refusal()
      assert.match(text, said)
      assert.match(text, /move the files in journal\/ elsewhere and start with --accept-data-loss, which gives up/)
      await moveFiles(journal, `${dir}-aside`)
      await endsWith(['one', 'two'], accept)
    })
  }

  it('is left as it is when the backup is restored into another directory', async () => {
    const { dir, refusal, endsWith } = await copyOf('killed')
    await zeroSector(await newestFile(dir), 0)
    assert.match(await refusal(), /restore a standalone broker from a backup into another directory/)
    await rename(dir, `${dir}-kept`)
    await offline.text(['restore', at.pathOf('backups'), '--data-dir', dir])
    await endsWith(['one', 'two'])
  })
})

describe('a journal that is gone', () => {
  for (const [original, left] of [
    ['killed', ['one', 'two']],
    ['stopped', []],
  ] as const) {
    it(`from a broker that was ${original} is given up with its records`, async () => {
      const { journal, refusal, endsWith } = await copyOf(original)
      await rm(journal, { recursive: true })
      assert.match(await refusal(), /has no journal, .* start with --accept-data-loss to continue without them/)
      await endsWith(left, accept)
    })
  }

  it('before the metadata was ever saved is given up with all topics', async () => {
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

  it('with the disk of --journal-dir is given up with its records', async () => {
    const { dir, refusal, endsWith } = await copyOf('killed')
    await offline.text(['move-journal', '--data-dir', dir, '--to', `${dir}-fast`])
    await rm(`${dir}-fast`, { recursive: true })
    assert.match(await refusal('--journal-dir', `${dir}-fast`), /if that disk is lost, start with --accept-data-loss/)
    await endsWith(['one', 'two'], '--journal-dir', `${dir}-fast`, accept)
  })
})

describe('a journal with a group that is destroyed', () => {
  it('lets the partition take records again after --accept-data-loss', async () => {
    const { name, dir, endsWith } = await copyOf('killed')
    await destroyGroup(dir, 'newest')
    const node = await at.start(name)
    await node.logs(/may have lost records from offset 2 on; it takes no appends until a start with --accept-data-loss/)
    await node.stop()
    await endsWith(['one', 'two'], accept)
  })
})

describe('a data directory with files of different times', () => {
  it('is left as it is when the backup is restored', async () => {
    const { dir, refusal, endsWith } = await copyOf('killed')
    await cp(at.pathOf('stopped/identity'), join(dir, 'identity'))
    assert.match(
      await refusal(),
      /different times .* restore a complete copy into an empty directory and keep this one/,
    )
    await rename(dir, `${dir}-kept`)
    await offline.text(['restore', at.pathOf('backups'), '--data-dir', dir])
    await endsWith(['one', 'two'])
  })

  it('whose journal lacks the last starts goes on after --accept-data-loss', async () => {
    const { name, dir, endsWith } = await copyOf('stopped')
    await cp(at.pathOf('killed/identity'), join(dir, 'identity'))
    await assert.rejects(at.start(name), /older copy/)
    await endsWith(['one'], accept)
  })
})

describe('a journal file of another disk', () => {
  it('is moved elsewhere, and the own one put back', async () => {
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

describe('a journal directory whose data directory is lost', () => {
  it('is moved elsewhere with its records, and the backup takes its place', async () => {
    const { dir, refusal, endsWith } = await copyOf('killed')
    const [fast, aside] = [`${dir}-fast`, `${dir}-aside`]
    const move = ['move-journal', '--data-dir', dir, '--to', fast]
    await offline.text(move)
    await rm(dir, { recursive: true })
    const advice = /only if that data directory is lost, move these files elsewhere, and keep them/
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
