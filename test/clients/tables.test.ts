/** What users see of tables: the catalog, `tidelog table`, tenants, the console's API, metrics, health and backups. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { TidelogError } from '../../src/base/errors.ts'
import { rowsIn } from '../../src/formats/tables/testing/table.ts'
import { type EmbeddedBroker, startBroker } from '../../src/index.ts'
import { spyOnTrail } from '../../src/services/audit/testing/coverage.ts'
import { startCluster } from '../../src/testing.ts'
import { Cli } from '../support/cli.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const configs = { 'tidelog.table': true }
const turn = (topic: string, isOn: boolean) => ['topic', 'config', topic, '--add-config', `tidelog.table=${isOn}`]

/** Each user's password is `secret`. */
async function ask({ http }: Pick<EmbeddedBroker, 'http'>, path: string, user?: string, init: RequestInit = {}) {
  const headers = { authorization: user === undefined ? 'Bearer None' : `Basic ${btoa(`${user}:secret`)}` }
  const response = await fetch(`http://${http}${path}`, { headers, ...init })
  const text = await response.text()
  return { status: response.status, text, body: text.startsWith('{') ? JSON.parse(text) : null }
}

const namespaces = '/iceberg/v1/namespaces'
const tables = `${namespaces}/topics/tables`

async function listed(broker: Pick<EmbeddedBroker, 'http'>, user?: string, path = tables): Promise<string[]> {
  return (await ask(broker, path, user)).body.identifiers.map(({ name }: { name: string }) => name)
}

async function refusal(...asked: Parameters<typeof ask>): Promise<string> {
  const { status, body } = await ask(...asked)
  assert.equal(body.error.code, status)
  return `${status} ${body.error.type}: ${body.error.message}`
}

test('the Iceberg REST catalog serves reads, and refuses other requests in Iceberg’s error format', async () => {
  await using broker = await startBroker({ tables: true, http: true })
  for (const name of ['orders', 'shop.Refunds']) await broker.createTopic(name, { configs })
  await broker.createTopic('plain')
  await broker.produce('orders', { value: 'a' })
  const [{ metadataFile }] = await Promise.all([broker.waitForTable('orders'), broker.waitForTable('shop.Refunds')])
  assert.equal(broker.catalog, `http://${broker.http}/iceberg`)

  const config = await ask(broker, '/iceberg//v1/config?warehouse=any')
  assert.partialDeepStrictEqual(config.body, { defaults: {}, overrides: {} })
  for (const endpoint of config.body.endpoints) {
    const [method, path] = endpoint
      .replace('/{prefix}', '')
      .replace('{namespace}', 'topics')
      .replace('{table}', 'orders')
      .split(' ')
    assert.equal(
      (await ask(broker, `/iceberg${path}?pageToken=`, undefined, { method })).status,
      method === 'HEAD' ? 204 : 200,
      endpoint,
    )
  }
  assert.deepEqual((await ask(broker, `${namespaces}?parent=`)).body, { namespaces: [['topics']] })
  assert.deepEqual((await ask(broker, `${namespaces}?parent=topics`)).body, { namespaces: [] })
  assert.deepEqual(await listed(broker), ['orders', 'shop.Refunds'])
  assert.deepEqual(await listed(broker, undefined, `${namespaces}/topics%1Fshop/tables`), ['Refunds'])
  const { body } = await ask(broker, `${tables}/orders?snapshots=all`)
  assert.equal(body['metadata-location'], `file://${metadataFile}`)
  assert.equal(body.metadata.snapshots[0].summary['total-records'], '1')
  for (const path of ['topics/tables/shop.Refunds', 'topics%1Fshop/tables/Refunds', 'topics.shop/tables/Refunds'])
    assert.match((await ask(broker, `${namespaces}/${path}`)).body.metadata.location, /shop\.Refunds-/)

  assert.match(await refusal(broker, `${tables}/plain`), /^404 NoSuchTable.*tidelog\.table=true/)
  assert.match(await refusal(broker, `${namespaces}/topics%1Forders/tables/snapshots`), /^404 NoSuchTable/)
  for (const name of ['a%2Fb', 'a+b', '%00', 'x'.repeat(5000)])
    assert.match(await refusal(broker, `${tables}/${name}`), /^404 NoSuchTable/)
  assert.match(await refusal(broker, `${tables}/%FF`), /^400 BadRequest/)
  assert.match(await refusal(broker, `${namespaces}/default/tables`), /^404 NoSuchNamespace.*in the namespace topics/)
  assert.equal((await ask(broker, `${tables}/plain`, undefined, { method: 'HEAD' })).status, 404)
  for (const init of [{ method: 'POST', body: '{}' }, { method: 'DELETE' }])
    assert.match(await refusal(broker, `${tables}/orders`, undefined, init), /^405.*read-only/)
  assert.match(await refusal(broker, '/iceberg/v1/oauth/tokens', undefined, { method: 'POST' }), /issues no tokens/)

  writeFileSync(metadataFile, '{}')
  assert.match(await refusal(broker, `${tables}/orders`), /^503.*is damaged/)
  await broker.deleteTopic('orders')
  assert.deepEqual(await listed(broker), ['shop.Refunds'])
  assert.ok(existsSync(metadataFile))
})

test("an Iceberg table is protected by its topic's ACLs, and counts against its tenant's byte limit", async t => {
  await using dir = await tempDir()
  await using broker = await startBroker({
    tables: true,
    http: true,
    users: { admin: 'secret', eve: 'secret' },
    configs: { 'tidelog.audit.topic.enable': true },
  })
  const as = (user: string) => {
    const file = join(dir.path, user.replace('/', '-'))
    const login = `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=${user}\nsasl.password=secret\n`
    writeFileSync(file, login)
    return new Cli(broker.bootstrap, { TIDELOG_CLIENT_CONFIG: file })
  }
  const admin = as('admin')
  const eve = as('eve')
  const alice = as('acme/alice')
  await admin.text(['tenant', 'add', 'acme', '--partitions', '1', '--bytes', '1M'])
  await broker.addUser('acme/alice', 'secret')
  await broker.createTopic('acme.orders', { configs })
  await broker.createTopic('payroll', { configs })
  await broker.waitForTable('payroll')

  assert.match(await refusal(broker, '/iceberg/v1/config'), /^401 NotAuthorized.*has no credentials/)
  assert.deepEqual([await listed(broker, 'eve'), await listed(broker, 'acme/alice')], [[], ['acme.orders']])
  assert.equal(await alice.text(['table', 'ls', '-o', 'name']), 'acme.orders\n')
  for (const user of ['eve', 'acme/alice']) assert.match(await refusal(broker, `${tables}/payroll`, user), /^404/)
  await broker.addRule({ user: 'eve', operations: 'describe', topic: 'payroll' })
  assert.deepEqual(await listed(broker, 'eve'), ['payroll'])
  assert.match(await refusal(broker, `${tables}/payroll`, 'eve'), /^403 Forbidden.*READ/)

  await admin.text(turn('payroll', false))
  await broker.addRule({ user: 'eve', operations: ['alter-configs', 'create'], topic: '*' })
  assert.match((await eve.run(turn('payroll', true))).stderr, /also needs READ/)
  assert.match((await eve.run(['topic', 'create', 'new', '--config', 'tidelog.table=true'])).stderr, /also needs READ/)
  assert.match((await eve.run(['table', 'rm', 'payroll', '--yes'])).stderr, /needs DELETE/)
  await broker.addRule({ user: 'eve', operations: 'read', topic: 'payroll' })
  assert.equal((await ask(broker, `${tables}/payroll`, 'eve')).status, 200)
  await eve.text(turn('payroll', true))

  const subject = (topic: string, name: string) => [
    'topic',
    'config',
    topic,
    '--add-config',
    `tidelog.table.value.subject=${name}`,
  ]
  assert.match((await alice.run(subject('acme.orders', 'payroll-value'))).stderr, /also needs DESCRIBE/)
  assert.match((await admin.run(subject('acme.orders', 'payroll-value'))).stderr, /must belong to the topic's tenant/)
  assert.match((await eve.run(subject('payroll', 'secrets-value'))).stderr, /also needs DESCRIBE/)
  await eve.text(subject('payroll', 'payroll-value'))

  // The table alone fills the tenant, and stays when the topic is gone.
  for (let i = 0; i < 2; i++) await broker.produce('acme.orders', { value: randomBytes(600_000) })
  await broker.waitForTable('acme.orders')
  await broker.deleteTopic('acme.orders')
  await broker.createTopic('acme.next')
  await eventually(60_000, 'a full tenant', async () =>
    /TENANT_FULL.*Its tables take 1\.\d+ MiB/.test((await ask(broker, '/api/v1/health', 'acme/alice')).text),
  )
  await assert.rejects(broker.produce('acme.next', { value: 'x' }), /Its tables take/)
  await broker.deleteTopic('acme.next')
  await broker.removeUser('acme/alice')
  assert.match((await admin.run(['tenant', 'rm', 'acme', '--yes'])).stderr, /still has tables/)
  const recorded = spyOnTrail(t)
  await admin.text(['table', 'rm', 'acme.orders', '--yes'])
  assert.partialDeepStrictEqual(recorded(), [
    { event: 'table removed', principal: 'User:admin', outcome: 'success', details: { topic: 'acme.orders' } },
  ])
  await admin.text(['tenant', 'rm', 'acme', '--yes'])
})

test('an Iceberg table outlives its topic until `table rm`, and is not written to while it is partly removed', async t => {
  await using broker = await startBroker({ tables: true, http: true })
  const cli = new Cli(broker.bootstrap)
  const folders: string[] = []
  for (const value of ['earlier', 'later']) {
    if (folders.length > 0) await broker.deleteTopic('orders')
    await broker.createTopic('orders', { configs })
    await broker.produce('orders', { value })
    folders.push(dirname(dirname((await broker.waitForTable('orders')).metadataFile)))
  }
  const [earlier = '', later = ''] = folders
  const idOf = (folder: string) => ['--id', folder.slice(-32)]
  const hasVersion = (folder: string) => existsSync(join(folder, 'metadata/v2.metadata.json'))
  // A table that the metadata lacks, as after a restore.
  const unknown = join(dirname(later), `lost-${'f'.repeat(32)}`)
  cpSync(later, unknown, { recursive: true })
  assert.match(
    await cli.text(['table', 'ls']),
    /lost +topic deleted +1 .*\norders +on +1 .*\norders +topic deleted +1 /,
  )
  assert.match(await cli.text(['table', 'info', 'orders']), new RegExp(`file://${later}\n.*_kafka +struct`, 's'))
  assert.match((await cli.run(['table', 'rm', 'orders', '--yes'])).stderr, /2 tables are named orders/)
  assert.match((await cli.run(['table', 'rm', 'orders', ...idOf(later), '--yes'])).stderr, /still being written/)
  assert.match((await cli.run(['table', 'rm', 'orders', ...idOf(earlier)])).stderr, /add --yes .* 1 row/)
  assert.ok([...folders, unknown].every(hasVersion))
  await cli.text(['table', 'rm', 'orders', ...idOf(earlier), '--yes'])
  await cli.text(['table', 'rm', 'lost', '--yes'])
  assert.deepEqual([...folders, unknown].map(hasVersion), [false, true, false])

  await cli.text(turn('orders', false))
  assert.deepEqual(await listed(broker), ['orders'])
  const { store } = broker.engine.tiering?.tables ?? assert.fail()
  const unowned = t.mock.method(broker.engine.tiering?.tables ?? assert.fail(), 'confirmOwnership', async () => false)
  assert.match((await cli.run(['table', 'rm', 'orders', '--yes'])).stderr, /cannot confirm that it owns/)
  assert.deepEqual(await listed(broker), ['orders'])
  unowned.mock.restore()
  const failing = t.mock.method(store, 'remove', () => Promise.reject(new TidelogError('STORE_DENIED', 'denied')))
  assert.match((await cli.run(['table', 'rm', 'orders', '--yes'])).stderr, /denied; repeat the command/)
  failing.mock.restore()
  assert.deepEqual(await listed(broker), [])
  await cli.text(turn('orders', true))
  await assert.rejects(broker.waitForTable('orders'), /being removed/)
  assert.match(await refusal(broker, `${tables}/orders`), /^404.*being removed.*table rm/)
  await cli.text(turn('orders', false))
  await cli.text(['table', 'rm', 'orders', '--yes'])
  assert.ok(!hasVersion(later))
  await cli.text(turn('orders', true))
  assert.equal((await broker.waitForTable('orders')).rows, 1)
})

test("an Iceberg table's row count, error rows and write failures show in the HTTP API, metrics and health", async t => {
  await using broker = await startBroker({ tables: true, http: true })
  await broker.createTopic('orders', { configs })
  const unknownSchema = Buffer.from([0, 0, 0, 0, 99, 1])
  await broker.produce('orders', [{ value: 'a' }, { value: unknownSchema }])
  await broker.waitForTable('orders')
  const summary = async () => (await ask(broker, '/api/v1/summaries/topics/orders')).body.table
  assert.partialDeepStrictEqual(await summary(), { rows: 2, lag: 0, errorRows: 1, problem: null })

  const { store } = broker.engine.tiering?.tables ?? assert.fail()
  const down = () => Promise.reject(new TidelogError('STORE_DENIED', 'the bucket is closed'))
  const mocks = (['put', 'list'] as const).map(call => t.mock.method(store, call, down))
  await broker.produce('orders', { value: 'b' })
  await assert.rejects(broker.waitForTable('orders'), /bucket is closed/)
  assert.partialDeepStrictEqual(await summary(), { rows: 2, lag: 1, problem: 'the bucket is closed' })
  assert.match(await refusal(broker, `${tables}/orders`), /^503.*bucket is closed/)
  assert.match((await new Cli(broker.bootstrap).run(['table', 'ls'])).stderr, /table orders: the bucket is closed/)
  const { text } = await ask(broker, '/metrics')
  for (const [name, value] of Object.entries({ rows: 2, lag_records: 1, error_rows_total: 1, failing: 1 }))
    assert.ok(text.includes(`tidelog_table_${name}{topic="orders"} ${value}\n`), name)
  await broker.clock.advance(61_000)
  assert.match((await ask(broker, '/api/v1/health')).text, /TABLE_FAILING/)

  for (const { mock } of mocks) mock.restore()
  await broker.waitForTable('orders')
  assert.doesNotMatch((await ask(broker, '/api/v1/health')).text, /TABLE_FAILING/)
})

test('an Iceberg table of plain JSON records gets its columns from a schema made by `schema infer`', async () => {
  await using dir = await tempDir()
  await using broker = await startBroker({ tables: true, http: true })
  const cli = new Cli(broker.bootstrap)
  const file = join(dir.path, 'order.json')
  const setSubject = (name: string) =>
    cli.text(['topic', 'config', 'orders', '--add-config', `tidelog.table.value.subject=${name}`])
  const lastRow = async (value: string) => {
    await broker.produce('orders', { value })
    const { files } = await broker.waitForTable('orders')
    const rows = (await Promise.all(files.map(path => rowsIn({ bytes: readFileSync(path) })))).flat()
    return rows.find(row => row._kafka['value'] === value)
  }
  await broker.createTopic('orders', { configs })
  assert.match((await cli.run(['schema', 'infer', 'orders'])).stderr, /none of the newest values/)
  await lastRow('{"cents":1}')
  const schema = JSON.parse(await cli.text(['schema', 'infer', 'orders']))
  await setSubject('orders-value')
  await assert.rejects(broker.waitForTable('orders'), /orders-value .* is not registered/)
  for (const properties of [schema.properties, { ...schema.properties, note: { type: 'string' } }]) {
    writeFileSync(file, JSON.stringify({ ...schema, properties }))
    await cli.text(['schema', 'add', 'orders-value', file])
  }
  assert.partialDeepStrictEqual(await lastRow('{"cents":2,"note":"a"}'), {
    cents: 2n,
    note: 'a',
    _kafka: { schema_id: 2 },
  })

  await cli.text(['schema', 'add', 'avro', '-', '--type', 'avro'], '"int"')
  await setSubject('avro')
  await assert.rejects(broker.waitForTable('orders'), /is no JSON Schema/)
  await broker.clock.advance(61_000)
  assert.match((await ask(broker, '/api/v1/health')).text, /TABLE_FAILING/)
})

test('every node of a cluster serves, describes and removes an Iceberg table that another node writes', async () => {
  await using cluster = await startCluster({ stateless: true, http: true })
  await cluster.createTopic('orders', { configs })
  const { id, partitions } = cluster.broker(1).engine.topicByName('orders') ?? assert.fail()
  const leader = partitions[0]?.leader ?? assert.fail()
  const writer = cluster.broker(leader)
  const other = cluster.broker((leader % 3) + 1)
  await writer.produce('orders', { value: 'a' })
  const { metadataFile } = await writer.waitForTable('orders')
  assert.equal((await ask(other, `${tables}/orders`)).body['metadata-location'], `file://${metadataFile}`)
  const cli = new Cli(other.bootstrap)
  assert.partialDeepStrictEqual(await cli.json(['table', 'ls', '-o', 'json']), [{ id, node: leader, rows: 1, lag: 0 }])
  await cli.text(turn('orders', false))
  await cli.text(['table', 'rm', 'orders', '--yes'])
  assert.ok(!existsSync(metadataFile))
  assert.deepEqual(await listed(writer), [])
})

test('a backup of the object store warns that it omits Iceberg tables, and copying their folder restores them', async () => {
  await using dir = await tempDir()
  const at = (name: string) => join(dir.path, name)
  const start = (name: string) =>
    Tidelog.start({ dataDir: at(`${name}-data`), flags: ['--stateless', '--store', at(name)] })
  const hasRows = (cli: Cli, rows: number) =>
    eventually(60_000, `${rows} rows`, async () =>
      new RegExp(`"rows": ?${rows},`).test(await cli.text(['table', 'ls', '-o', 'json'])),
    )
  {
    await using tidelog = await start('first')
    const cli = new Cli(tidelog.address)
    await cli.text([
      'topic',
      'create',
      'orders',
      '--config',
      'tidelog.table=true',
      '--config',
      'tidelog.table.commit.ms=1000',
    ])
    await cli.text(['produce', 'orders'], 'a\nb\n')
    await hasRows(cli, 2)
    await cli.text(['topic', 'trim', 'orders', '--before', '1', '--yes'])
    assert.match(
      (await cli.run(['backup', at('backups'), '--store', at('first')])).stderr,
      /tables are not in this backup/,
    )
  }
  const restored = await new Cli('').run(['restore', at('backups'), '--store', at('second')])
  assert.match(restored.stderr, /tables are not in this backup/)
  cpSync(at('first/tables'), at('second/tables'), { recursive: true })
  rmSync(at('first'), { recursive: true })
  await using tidelog = await start('second')
  const cli = new Cli(tidelog.address)
  await cli.text(['produce', 'orders'], 'c\n')
  await hasRows(cli, 3)
})
