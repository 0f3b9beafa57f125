/** A table of release 0.8.0 keeps its columns, and gets today's rules for new ones. Its sample has `schemaOf('old')` and one row. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { it } from 'node:test'
import { tableFormat } from '../src/formats/tables/format.ts'
import { rowsIn } from '../src/formats/tables/testing/table.ts'
import { decodeManifest, decodeManifestList, pathOf } from '../src/services/tables/manifests.ts'
import { columnsOf, parseMetadata } from '../src/services/tables/metadata.ts'
import { folderOf } from './released/releases.ts'
import { unpack } from './support/archive.ts'
import { Cli } from './support/cli.ts'
import { ask } from './support/http.ts'
import { registryAt } from './support/registry.ts'
import { send } from './support/stored.ts'
import { rowCountIn, tableFolder } from './support/table-folder.ts'
import { tempDir } from './support/temp-dir.ts'
import { Tidelog } from './support/tidelog.ts'
import { eventually } from './support/waiting.ts'

const waitMs = 120_000

/** Has a refined property `NAME_status`, and the look-alikes `NAME.id` and `NAME_id`, for each name. */
function schemaOf(...names: string[]) {
  const string = { type: 'string' }
  const base = { at: { ...string, format: 'date-time' }, mean: { type: 'number' }, count: { type: 'integer' } }
  const parts = names.flatMap(name => [
    { [`${name}_status`]: string, [`${name}.id`]: string, [`${name}_id`]: string },
    { [`${name}_status`]: { description: 'refined' } },
  ])
  return { schemaType: 'JSON', schema: JSON.stringify({ allOf: [base, ...parts].map(properties => ({ properties })) }) }
}

const membersOf = (name: string) => `"${name}_status":"paid","${name}.id":"dotted","${name}_id":"exact"`
const jsonOf = (count: unknown) =>
  `{"at":"1970-01-01T01:00:00","mean":0.33333333333333333333,"count":${count},${membersOf('old')},${membersOf('new')}}`

/** The values that are not null, of each row. */
async function rowsOf(pattern: string) {
  const folder = dirname(globSync(join(pattern, 'metadata'))[0]!)
  const read = (path: string) => readFileSync(join(folder, path))
  const metadata = parseMetadata(`${read(`metadata/v${read('metadata/version-hint.text')}.metadata.json`)}`, '')
  const manifests = decodeManifestList(read(pathOf(metadata.snapshots.at(-1)!['manifest-list'])))
  const files = manifests.flatMap(({ path }) => decodeManifest(read(path)))
  // Like a reader, a merge finds the columns of each file by their ids.
  const merged = tableFormat.merge(
    columnsOf(metadata),
    files.map(({ path }) => read(path)),
  )
  return (await rowsIn(merged))
    .sort((a, b) => Number(a._kafka['offset']) - Number(b._kafka['offset']))
    .map(row => Object.fromEntries(Object.entries(row).filter(([name, value]) => name[0] !== '_' && value !== null)))
}

it('a table of release 0.8.0 goes on in its columns, under the names of their fields, and gets the new rules for new ones', async () => {
  await using dir = await tempDir()
  unpack(join(folderOf('715c0d3'), 'table.tar.gz'), dir.path)
  const store = join(dir.path, 'store')
  await using broker = await Tidelog.start({ dataDir: join(dir.path, 'data'), httpPort: 0, flags: ['--store', store] })
  const table = tableFolder(store, 't')
  const former = { count: 1n, old_status: '"paid"', old_id: 'exact', old_id_2: 'dotted' }
  assert.deepEqual(await rowsOf(table), [{ ...former, old_id: 'dotted', old_id_2: 'exact' }])
  const expected: object[] = [former]

  async function write(row: object, count: unknown = 1): Promise<void> {
    await send(broker, 't', [jsonOf(count)])
    expected.push(row)
    await eventually(waitMs, 'the row', () => rowCountIn(table) >= expected.length)
    assert.deepEqual(await rowsOf(table), expected)
  }

  const filled = { ...former, mean: 1 / 3 }
  await write(filled)
  await new Cli(broker.address).text(['topic', 'config', 't', '--add-config', 'tidelog.table.time.zone=+01:00'])
  await registryAt(`http://127.0.0.1:${broker.httpPort}`).add('t-value', schemaOf('old', 'new'))
  const newest = { ...filled, at: 0n, new_status: 'paid', new_id: 'exact', new_id_2: 'dotted' }
  await write(newest)
  await new Cli(broker.address).text(['topic', 'config', 't', '--delete-config', 'tidelog.table.time.zone'])
  await write(newest)

  const { count: _, ...withoutCount } = newest
  for (const count of ['1.5', '"many"']) await write(withoutCount, count)
  await eventually(waitMs, 'the note in health', async () =>
    /TABLE_COLUMN_FAILING.*count.*the schema allows no string here/.test(
      (await ask(broker.httpPort, '/api/v1/cluster')).text,
    ),
  )
})
