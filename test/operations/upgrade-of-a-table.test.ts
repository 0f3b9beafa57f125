/** A table of release 0.8.0 keeps its columns while its writer moves between the releases, and after the upgrade. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { it } from 'node:test'
import { rowsIn } from '../../src/platform/tables/testing/table.ts'
import { decodeManifest, decodeManifestList } from '../../src/services/tables/manifests.ts'
import { parseMetadata } from '../../src/services/tables/metadata.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { Cli } from '../support/cli.ts'
import { ask } from '../support/http.ts'
import { smallInternalTopics } from '../support/js-producers.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { secretFlags } from '../support/planned-moves.ts'
import { registryAt } from '../support/registry.ts'
import { programOf, whyNoUpgradeFrom } from '../support/released-program.ts'
import { send } from '../support/stored.ts'
import { rowCountIn, tableFolder } from '../support/table-folder.ts'
import { tempDir } from '../support/temp-dir.ts'
import { program } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const release = '715c0d3'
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
  const { snapshots } = parseMetadata(`${read(`metadata/v${read('metadata/version-hint.text')}.metadata.json`)}`, '')
  const manifests = decodeManifestList(readFileSync(new URL(snapshots.at(-1)!['manifest-list'])))
  const files = manifests.flatMap(({ path }) => decodeManifest(read(path)))
  return (await Promise.all(files.map(({ path }) => rowsIn({ bytes: read(path) }))))
    .flat()
    .sort((a, b) => Number(a._kafka['offset']) - Number(b._kafka['offset']))
    .map(row => Object.fromEntries(Object.entries(row).filter(([name, value]) => name[0] !== '_' && value !== null)))
}

it('a table of release 0.8.0 goes on in its columns on nodes of both releases, and then gets the new rules', {
  skip: whyNoUpgradeFrom(release),
}, async () => {
  await using dir = await tempDir()
  await using source = await tempDir()
  const store = join(dir.path, 'store')
  await writeFile(join(dir.path, 'secret'), 'a secret of sixteen bytes and more\n')
  const flags = [...secretFlags(dir.path), '--store', store]
  await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false, set: smallInternalTopics, flags })
  const earlier = { program: programOf(release, source.path), under: [process.execPath] }
  for (const node of cluster.nodes) node.options = { ...node.options, ...earlier }
  await cluster.startAll()
  await cluster.whole(waitMs)

  const cli = new Cli(`127.0.0.1:${cluster.node(2).port}`)
  const register = (schema: object) => registryAt(`http://127.0.0.1:${cluster.node(1).httpPort}`).add('t-value', schema)
  const setZone = () => cli.run(['topic', 'config', 't', '--add-config', 'tidelog.table.time.zone=+01:00'])
  const table = tableFolder(store, 't')
  const expected: object[] = []

  async function upgrade(nodeId: number): Promise<void> {
    await cluster.node(nodeId).restart({ program, under: [] })
    await cluster.whole(waitMs)
  }

  async function writeAt(nodeId: number, row: object, count: unknown = 1): Promise<void> {
    const node = cluster.node(nodeId)
    await using client = await KafkaClient.connect(node.port)
    const partitions = [{ partitionIndex: 0, replicas: [nodeId, ...[1, 2, 3].filter(id => id !== nodeId)] }]
    await eventually(waitMs, `the writer at node ${nodeId} alone`, async () => {
      await client.call(apis.alterPartitionReassignments, 0, { topics: [{ name: 't', partitions }] })
      await client.call(apis.electLeaders, 2, { electionType: 0, topicPartitions: [{ topic: 't', partitions: [0] }] })
      const pages = await Promise.all(cluster.nodes.map(({ httpPort }) => ask(httpPort, '/metrics')))
      return pages.every(({ text }, at) => /^tidelog_table_rows/m.test(text) === (at + 1 === nodeId))
    })
    await send(node, 't', [jsonOf(count)])
    expected.push(row)
    await eventually(waitMs, 'the row', () => rowCountIn(table) >= expected.length)
    assert.deepEqual(await rowsOf(table), expected)
  }

  await register(schemaOf('old'))
  await registryAt(`http://127.0.0.1:${cluster.node(1).httpPort}`).ok('PUT /config/t-value', { compatibility: 'NONE' })
  const configs = ['tidelog.table=true', 'tidelog.table.commit.ms=1000', 'tidelog.table.value.subject=t-value']
  await cli.text(['topic', 'create', 't', '--partitions', '1', ...configs.flatMap(config => ['--config', config])])
  const former = { count: 1n, old_status: '"paid"', old_id: 'dotted', old_id_2: 'exact' }
  const filled = { ...former, at: 3_600_000_000n, mean: 1 / 3 }
  await writeAt(1, former)
  await upgrade(2)
  await writeAt(2, filled)
  await writeAt(1, former)
  await writeAt(2, filled)
  assert.match((await setZone()).stderr, /nodes 1, 3 run an earlier release/)

  await upgrade(1)
  await upgrade(3)
  await writeAt(3, filled)
  assert.equal((await setZone()).code, 0)
  await register(schemaOf('old', 'new'))
  const newest = { ...filled, at: 0n, new_status: 'paid', new_id: 'exact', new_id_2: 'dotted' }
  await writeAt(3, newest)

  const { count: _, ...withoutCount } = newest
  for (const count of ['1.5', '"many"']) await writeAt(3, withoutCount, count)
  await eventually(waitMs, 'the note in health', async () =>
    /TABLE_COLUMN_FAILING.*count.*the schema allows no string here/.test(
      (await ask(cluster.node(1).httpPort, '/api/v1/cluster')).text,
    ),
  )
  const logged = cluster.nodes.map(({ said }) => said.match(/(?<="zone":")[^"]+/g) ?? [])
  assert.deepEqual(logged, [[], ['UTC'], ['+01:00']])
})
