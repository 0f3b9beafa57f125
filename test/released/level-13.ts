/** Schemas, a tenant, links, job ids and a schedule: how a release leaves them, and what a later release must find. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { type ConnectOptions, connect } from '../../src/queue.ts'
import { describeLinksApi } from '../../src/services/links/messages.ts'
import { describeTenantsApi } from '../../src/services/tenants/messages.ts'
import { Cli, Command } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { avroOf, referring, registryAt } from '../support/registry.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'
import type { Contents } from './contents.ts'
import { delayMs } from './queues.ts'

type Broker = Pick<Tidelog, 'port' | 'httpPort'>

const waitMs = 60_000
const dayMs = 86_400_000
/** In the order of their ids. */
const schemas = [
  ['orders-value', avroOf('id')],
  ['orders-value', avroOf('id', 'count?')],
  ['batches-value', referring('orders-value')],
  ['acme.notes-value', { schemaType: 'JSON', schema: '{"type":"string"}' }],
  ['pings-value', { schemaType: 'PROTOBUF', schema: 'syntax = "proto3"; message Ping { int32 id = 1; }' }],
] as const

/** A tenant needs a broker that has users. */
export const tenantCommands = ['tenant add acme --partitions 2 --bytes 16M', 'produce acme.notes -v first --create']

export const hasLevel13 = ({ topics }: Pick<Contents, 'topics'>) => 'linked' in topics

/** Call it before the broker has users. `release` is the release's program. */
export async function leaveLevel13(
  { port, httpPort }: Broker,
  release: { readonly program: string; readonly under?: readonly string[] },
): Promise<void> {
  const url = `http://127.0.0.1:${httpPort}`
  const [file = '', ...args] = [...(release.under ?? []), release.program]
  const start = (words: string, at = port) =>
    new Command(spawn(file, [...args, ...words.split(' '), '-b', `127.0.0.1:${at}`]))
  const run = async (words: string, at = port) => {
    const { code, stderr } = await start(words, at).ended()
    assert.equal(code, 0, stderr)
  }

  const registry = registryAt(url)
  for (const [subject, schema] of schemas) await registry.add(subject, schema)
  await registry.add('deleted-value', avroOf('deleted'))
  await registry.ok('DELETE /subjects/deleted-value')
  await registry.ok('PUT /config/orders-value', { compatibility: 'FULL' })

  await using dir = await tempDir()
  await using source = await Tidelog.start({ dataDir: dir.path, ...release })
  for (const topic of ['linked', 'promoted']) await run(`produce ${topic} -v copied --create`, source.port)
  const link = start(`link copy --from ${source.address} --topics .*`)
  const isCopied = () => link.stdout.split(' 0 records behind').length > 2
  await eventually(waitMs, 'the copies', isCopied).finally(() => link.child.kill())
  await link.ended()
  await run('link promote --topics promoted --now')

  await using connection = connect(url)
  const settings = { partitions: 1, idWindowMs: dayMs, keepUnfinished: true, rateMax: 100, ratePerMs: 1_000 }
  const invoices = await connection.queue<string>('invoices', settings)
  await invoices.add({ id: 'waiting', value: 'first' })
  assert.equal(await invoices.cancel(await invoices.add({ id: 'cancelled', value: 'first' })), 'cancelled')
  await invoices.pause()
  const reports = await connection.queue<string>('reports', { partitions: 1 })
  const due = new Date(Date.now() + delayMs)
  await reports.schedule('daily', { cron: `${due.getUTCMinutes()} ${due.getUTCHours()} * * *` }, { value: 'report' })
}

/** What the metadata has. `user` is for a broker that has users and the tenant. */
export async function assertLevel13Metadata({ port, httpPort }: Broker, user?: ConnectOptions): Promise<void> {
  const url = `http://127.0.0.1:${httpPort}`
  const registry = registryAt(url, user && { authorization: `Basic ${btoa(`${user.user}:${user.password}`)}` })
  // Ids skip ahead after a restart or a restore, which some samples had before their first schema.
  const { id: firstId } = await registry.ok('GET /subjects/orders-value/versions/1')
  for (const [index, [subject, schema]] of schemas.entries())
    assert.equal((await registry.ok(`POST /subjects/${subject}`, schema)).id, firstId + index)
  assert.deepEqual(await registry.ok('GET /subjects/orders-value/versions/1/referencedby'), [firstId + 2])
  assert.deepEqual(await registry.ok('GET /subjects/deleted-value/versions?deleted=true'), [1])
  await registry.refuses(40401, 'GET /subjects/deleted-value/versions')
  assert.equal((await registry.ok('GET /config/orders-value')).compatibilityLevel, 'FULL')

  await using client = await KafkaClient.connect(port)
  if (user !== undefined) {
    const [tenant] = (await client.call(describeTenantsApi, 0, { name: null })).tenants
    const limits = Object.fromEntries(tenant?.limits.map(({ name, value }) => [name, value]) ?? [])
    assert.deepEqual([tenant?.name, tenant?.partitions, limits], ['acme', 1, { partitions: 2, bytes: 16 << 20 }])
  }
  const { topics } = await client.call(describeLinksApi, 0, { names: null })
  assert.deepEqual(topics.map(({ name, state }) => `${name}: ${state}`).sort(), [
    'linked: linked',
    'promoted: promoted',
  ])
}

/** Changes nothing. */
export async function assertLevel13(broker: Broker, user?: ConnectOptions): Promise<void> {
  await assertLevel13Metadata(broker, user)
  await using connection = connect(`http://127.0.0.1:${broker.httpPort}`, user)
  const invoices = await connection.queue<string>('invoices')
  for (const [offset, id] of ['waiting', 'cancelled'].entries())
    assert.deepEqual(await invoices.add({ id, value: 'again' }), { partition: 0, offset })
  const { ready, isPaused } = await invoices.info()
  assert.deepEqual({ ready, isPaused }, { ready: 1, isPaused: true })
  const schedules = await (await connection.queue('reports')).schedules()
  assert.deepEqual(
    schedules.map(({ name, last, problem }) => [name, last, problem]),
    [['daily', null, null]],
  )
}

/** For a standalone broker without users, whose clock is past `delayMs`. */
export async function continueLevel13({ port, httpPort }: Broker): Promise<void> {
  const url = `http://127.0.0.1:${httpPort}`
  await using connection = connect(url)
  const ticks = await (await connection.queue('reports')).take({ max: 10, waitMs })
  assert.deepEqual(
    ticks.map(({ value }) => value),
    ['report'],
  )
  const registry = registryAt(url)
  assert.equal(await registry.add(...schemas[0]), 1)
  assert.ok((await registry.add('new-value', avroOf('new'))) > schemas.length + 1, 'no id is issued twice')
  const promotion = await new Cli(`127.0.0.1:${port}`).text(['link', 'promote', '--topics', 'linked', '--now'])
  assert.match(promotion, /^linked accepts producers/)
}
