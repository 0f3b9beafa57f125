/**
 * Key concurrency, a cancelled running job, a topic that validates schema ids, the audit topic and an Iceberg table: how a release
 * leaves them, and what a later one must find.
 */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { rowsIn } from '../../src/formats/tables/testing/table.ts'
import { type ConnectOptions, connect } from '../../src/queue.ts'
import { decodeManifest, decodeManifestList } from '../../src/services/tables/manifests.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { ask } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import type { Machines } from '../support/machines.ts'
import { readCommitted } from '../support/read-committed.ts'
import { avroOf, framed, registryAt } from '../support/registry.ts'
import type { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'
import type { Contents } from './contents.ts'

type Broker = Pick<Tidelog, 'port' | 'httpPort'>

const waitMs = 60_000
const auditTopic = '__tidelog_audit'
/** It refuses records without a registered schema. In a cluster it is also the table. */
export const validatedTopic = 'sales'

export const hasLevel16 = ({ topics }: Pick<Contents, 'topics'>) => validatedTopic in topics

const headersOf = (user?: ConnectOptions) => user && { authorization: `Basic ${btoa(`${user.user}:${user.password}`)}` }

/** Call it before the broker has users. A table needs an object store. */
export async function leaveLevel16({ port, httpPort }: Broker, { hasTable }: { hasTable: boolean }): Promise<void> {
  const url = `http://127.0.0.1:${httpPort}`
  await using connection = connect(url)
  const imports = await connection.queue<string>('imports', { partitions: 1, keyConcurrency: 2 })
  await imports.add({ id: 'cancelled', value: 'cancelled' })
  const [running] = await imports.take({ waitMs })
  assert.equal(await imports.cancel('cancelled', { running: true }), 'locked')
  await running?.release()
  await imports.add([...'aaab'].map((key, n) => ({ key, value: `${key}${n}` })))

  await registryAt(url).add(`${validatedTopic}-value`, avroOf('amount'))
  await using client = await KafkaClient.connect(port)
  await client.createTopic(validatedTopic, 1, {
    'retention.ms': -1,
    'confluent.value.schema.validation': 'true',
    'tidelog.audit.reads': 'true',
    ...(hasTable && { 'tidelog.table': 'true', 'tidelog.table.commit.ms': 1000 }),
  })
}

/** Also takes the jobs that the limit of their key allows, and gives them back. */
export async function assertLevel16(httpPort: number, user?: ConnectOptions): Promise<void> {
  await using connection = connect(`http://127.0.0.1:${httpPort}`, user)
  const imports = await connection.queue<string>('imports')
  const values = new Set<string>()
  await eventually(waitMs, 'the jobs that may run', async () => {
    for (const { value } of await imports.take({ max: 10, waitMs: 100 })) values.add(value)
    const { ready, blocked, locked } = await imports.info()
    return ready === 0 && blocked === 1 && locked === 3
  })
  assert.deepEqual([...values].sort(), ['a0', 'a1', 'b3'])
}

/** For a standalone broker that the release ran with `tidelog.audit.topic.enable`. */
export async function assertAuditTopic({ port }: Broker): Promise<void> {
  await using client = await KafkaClient.connect(port)
  const events = (await readCommitted(client, auditTopic, 0)).map(line => JSON.parse(line).data)
  assert.ok(events.some(({ action, details }) => action === 'topic created' && details.topic === validatedTopic))
  assert.notEqual((await client.produce(auditTopic, 0, buildBatch([{ value: 'forged' }]))).error, 'NONE')
}

/** Commits two versions of the table, each with one row. */
export async function leaveTable(cluster: Machines): Promise<void> {
  for (const amount of [1, 2]) await addRow(cluster, amount)
}

/** Writes the record for row number `amount`, and checks that the table then has each row once. */
export async function addRow(cluster: Machines, amount: number, user?: ConnectOptions): Promise<void> {
  const { httpPort } = cluster.node(1)
  const registry = registryAt(`http://127.0.0.1:${httpPort}`, headersOf(user))
  const { id } = await registry.ok(`GET /subjects/${validatedTopic}-value/versions/1`)
  await using leader = await KafkaClient.connect((await cluster.leaderOf(validatedTopic, 0)).port)
  const send = async (value: Buffer | string) =>
    (await leader.produce(validatedTopic, 0, buildBatch([{ value, timestampMs: 1_700_000_000_000 }]))).error
  assert.equal(await send('without a schema'), 'INVALID_RECORD')
  assert.equal(await send(framed(id, Buffer.of(2 * amount).toString('hex'))), 'NONE')

  const { location, snapshot } = await eventually(waitMs, `row ${amount} of the table`, async () => {
    const path = `/iceberg/v1/namespaces/topics/tables/${validatedTopic}`
    const { metadata } = JSON.parse((await ask(httpPort, path, { headers: headersOf(user) ?? {} })).text)
    const snapshot = metadata?.snapshots.at(-1)
    return Number(snapshot?.summary['total-records']) >= amount && { location: metadata.location as string, snapshot }
  })
  const read = (url: string) => readFileSync(fileURLToPath(url))
  const readAll = (entries: readonly { path: string }[]) => entries.map(({ path }) => read(`${location}/${path}`))
  const manifests = readAll(decodeManifestList(read(snapshot['manifest-list'])))
  const files = readAll(manifests.flatMap(bytes => decodeManifest(bytes)))
  const rows = (await Promise.all(files.map(bytes => rowsIn({ bytes })))).flat()
  assert.deepEqual(
    rows.map(({ amount }) => Number(amount)).sort((a, b) => a - b),
    Array.from({ length: amount }, (_, n) => n + 1),
  )
}
