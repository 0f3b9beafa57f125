/** A real broker writes a table to a folder, through kills of the broker and its child, and a restore. */
import assert from 'node:assert/strict'
import { cp, readFile, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { rowsIn } from '../src/formats/tables/testing/table.ts'
import { decodeManifest, decodeManifestList } from '../src/services/tables/manifests.ts'
import { parseMetadata } from '../src/services/tables/metadata.ts'
import { Cli } from './support/cli.ts'
import { clientOf, quick, send } from './support/stored.ts'
import { tableProcessesOf } from './support/table-folder.ts'
import { pathsIn, tempDir } from './support/temp-dir.ts'
import { Tidelog } from './support/tidelog.ts'

const configs = ['--config', 'tidelog.table=true', '--config', 'tidelog.table.commit.ms=1000']
const foldersIn = async (store: string) => pathsIn(store).filter(path => /^tables\/[^/]+\/[^/]+$/.test(path))

/** Opens the table by its folder, as a reader does. Each row is `GENERATION OFFSET VALUE`. */
async function rowsOf(folder: string): Promise<string[]> {
  const version = await readFile(join(folder, 'metadata/version-hint.text'), 'utf8').catch(() => null)
  if (version === null) return []
  const { snapshots } = parseMetadata(await readFile(join(folder, `metadata/v${version}.metadata.json`), 'utf8'), '')
  const list = snapshots.at(-1)?.['manifest-list']
  const rows = []
  for (const manifest of list === undefined ? [] : decodeManifestList(await readFile(new URL(list))))
    for (const { path } of decodeManifest(await readFile(join(folder, manifest.path))))
      rows.push(...(await rowsIn({ bytes: await readFile(join(folder, path)) })))
  return rows.map(({ _kafka: { generation, offset, value } }) => `${generation} ${offset} ${value}`)
}

async function until<T>(find: () => Promise<T | undefined | false>): Promise<T> {
  for (let left = 1200; left > 0; left--) {
    const found = await find()
    if (found) return found
    await sleep(100)
  }
  return assert.fail(`waited in vain for ${find}`)
}

test('an Iceberg table has each committed record once, and keeps the rows that its topic loses in a restore', async () => {
  await using dir = await tempDir()
  const store = join(dir.path, 'the store')
  const options = { dataDir: join(dir.path, 'data'), set: quick, flags: ['--store', store] }
  const expected = ['0 0 before']
  let folder = ''
  const expect = async (...more: string[]) => {
    expected.push(...more)
    await until(async () => (await rowsOf(folder)).length >= expected.length)
    assert.deepEqual(await rowsOf(folder), expected)
  }
  {
    await using tidelog = await Tidelog.start(options)
    const cli = new Cli(tidelog.address)
    await cli.text(['topic', 'create', 'Orders'])
    await send(tidelog, 'Orders', ['before'])
    await cli.text(['topic', 'config', 'Orders', ...configs.map(word => word.replace('--', '--add-'))])
    folder = join(store, await until(async () => (await foldersIn(store))[0]))
    await expect()

    if (process.platform === 'linux')
      process.kill(tableProcessesOf(tidelog.pid)[0] ?? assert.fail('no child'), 'SIGKILL')
    const producer = clientOf(tidelog).producer({ transactionalId: 'x', maxInFlightRequests: 1, idempotent: true })
    await producer.connect()
    for (const end of ['abort', 'commit'] as const) {
      const transaction = await producer.transaction()
      await transaction.send({ topic: 'Orders', messages: [{ value: end }], compression: 1 })
      await transaction[end]()
    }
    await producer.disconnect()
    await expect('0 3 commit')
    await send(tidelog, 'Orders', ['killed'])
    await tidelog.kill()
  }
  {
    await using tidelog = await Tidelog.start(options)
    await expect('0 5 killed')
    await tidelog.stop()
  }
  await rm(options.dataDir, { recursive: true })
  await using tidelog = await Tidelog.start({ ...options, flags: [...options.flags, '--restore'] })
  await send(tidelog, 'Orders', ['restored'])
  await expect('1 0 restored')

  const cli = new Cli(tidelog.address)
  await cli.text(['topic', 'delete', 'Orders', '--yes'])
  await cli.text(['topic', 'create', 'Orders', ...configs])
  await send(tidelog, 'Orders', ['again'])
  const other = await until(async () => (await foldersIn(store)).find(path => join(store, path) !== folder))
  await until(async () => (await rowsOf(join(store, other))).join() === '0 0 again')
  await expect()
})

test('a broker with outdated data or the wrong object store stops writing its Iceberg table until the operator acts', async () => {
  await using dir = await tempDir()
  const at = (name: string) => join(dir.path, name)
  const start = (name: string, store = 'store', ...flags: string[]) =>
    Tidelog.start({ dataDir: at(name), set: quick, flags: ['--store', at(store), ...flags] })
  const expected: string[] = []
  const expect = async (...more: string[]) => {
    expected.push(...more)
    const rows = async () => rowsOf(join(at('store'), await until(async () => (await foldersIn(at('store')))[0])))
    await until(async () => (await rows()).length >= expected.length)
    assert.deepEqual(await rows(), expected)
  }
  {
    await using original = await start('data')
    const cli = new Cli(original.address)
    await cli.text(['topic', 'create', 't', ...configs])
    await send(original, 't', ['a'])
    await expect('0 0 a')
    await cli.text(['backup', at('backups')])
    await send(original, 't', ['b'])
    await expect('0 1 b')
    await new Cli('').text(['restore', at('backups'), '--data-dir', at('restored')])
    await using restored = await start('restored')
    await restored.logs(/has a newer state of this cluster/)
    await send(original, 't', ['c'])
    await expect('0 2 c')
    await original.stop()
  }
  await cp(at('data'), at('copy'), { recursive: true })
  {
    await using mistyped = await start('data', 'stroe')
    await send(mistyped, 't', ['d'])
    await mistyped.logs(/has no data of this cluster/)
    assert.deepEqual(await foldersIn(at('stroe')).catch(() => []), [])
    await mistyped.stop()
    await using corrected = await start('data')
    await expect('0 3 d')
    await corrected.stop()
  }
  {
    await using stopped = await start('copy')
    await send(stopped, 't', ['e', 'f'])
    await stopped.logs(/has a newer state of this cluster/)
    await stopped.stop()
    await using accepted = await start('copy', 'store', '--accept-data-loss')
    await expect('1 3 e', '1 4 f')
    await new Cli(accepted.address).text(['topic', 'config', 't', '--add-config', 'tidelog.table=false'])
    await accepted.stop()
  }
  await rename(at('store'), at('moved'))
  await using moved = await start('copy', 'moved')
  const { stderr } = await new Cli(moved.address).run(['table', 'ls'])
  assert.match(stderr, /readers look for its files at file:.*store.*set tidelog.table=true/)
})
