/** Debezium on distributed Kafka Connect with exactly-once sources: a snapshot of a PostgreSQL table, and then its changes. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { ask } from '../../test/support/http.ts'
import { startPostgres } from '../../test/support/postgres.ts'
import { steadyPort } from '../../test/support/tidelog.ts'
import { propertiesOf } from '../connect/distributed.ts'
import { ApplicationCluster, partitions } from './cluster.ts'
import { Feed } from './feed.ts'

interface Row {
  readonly id: number
  readonly count: number
}

const topic = 'shop.public.stock'
const snapshotRows = 200
/** An insert, three updates, and a delete with its tombstone. */
const recordsPerChange = 6
const change = (index: number) =>
  `insert into stock (count) values (0); update stock set count = count + 1 where id <= 3; delete from stock where id = ${4 + index}`

it('Debezium writes each database change once, although leaders move and a node and its worker are killed', async t => {
  await using postgres = await startPostgres()
  await postgres.query('create table stock (id serial primary key, count int)')
  await postgres.query(`insert into stock (count) select 0 from generate_series(1, ${snapshotRows})`)
  await using site = await ApplicationCluster.start('debezium')
  const port = await steadyPort()
  const command = ['org.apache.kafka.connect.cli.ConnectDistributed', await writeWorkerConfigs(site, port)]
  site.launch(...command)
  const put = { method: 'PUT', headers: { 'content-type': 'application/json' }, body: connectorOf(postgres.port) }
  await site.until('the creation of the connector', async () => {
    const { status, text } = await ask(port, '/connectors/shop/config', put)
    return status < 300 || assert.fail(text)
  })
  const countAfter = (changes: number) => snapshotRows + changes * recordsPerChange
  const read = (changes: number) => site.read(topic, values => values.length >= countAfter(changes))
  await read(0)

  await using feed = new Feed(index => postgres.query(change(index)))
  await site.disturb(t, topic, () => read(feed.steps + 1))
  await site.killApplication()
  site.launch(...command)
  await read(feed.steps + 1)

  await feed.stop()
  const values = await read(feed.steps)
  assert.equal(values.length, countAfter(feed.steps))
  assert.deepEqual(replay(values), new Set(await postgres.query('select id, count from stock')))
})

/** Returns the rows that the events leave. Each update must follow from the one before it. */
function replay(values: readonly string[]): Set<string> {
  const counts = new Map<number, number>()
  for (const value of values.filter(each => each !== 'null')) {
    const { before, after } = JSON.parse(value) as { before: Row; after: Row | null }
    if (after === null) assert.ok(counts.delete(before.id), value)
    else {
      assert.equal(after.count, (counts.get(after.id) ?? -1) + 1, value)
      counts.set(after.id, after.count)
    }
  }
  return new Set([...counts].map(row => row.join('|')))
}

async function writeWorkerConfigs({ cluster, dir }: ApplicationCluster, port: number): Promise<string> {
  const file = join(dir, 'worker.properties')
  const configs = {
    'bootstrap.servers': cluster.address,
    'group.id': 'connect',
    listeners: `http://127.0.0.1:${port}`,
    'plugin.discovery': 'service_load',
    'exactly.once.source.support': 'enabled',
    // Otherwise the task waits five minutes for the worker that was killed.
    'scheduled.rebalance.max.delay.ms': 0,
    'config.storage.topic': 'connect-configs',
    'offset.storage.topic': 'connect-offsets',
    'status.storage.topic': 'connect-status',
    'key.converter': 'org.apache.kafka.connect.json.JsonConverter',
    'value.converter': 'org.apache.kafka.connect.json.JsonConverter',
    'key.converter.schemas.enable': 'false',
    'value.converter.schemas.enable': 'false',
  }
  await writeFile(file, propertiesOf(configs))
  return file
}

function connectorOf(databasePort: number): string {
  return JSON.stringify({
    'connector.class': 'io.debezium.connector.postgresql.PostgresConnector',
    'database.hostname': '127.0.0.1',
    'database.port': databasePort,
    'database.user': 'postgres',
    'database.dbname': 'postgres',
    'plugin.name': 'pgoutput',
    'topic.prefix': 'shop',
    'exactly.once.support': 'required',
    'heartbeat.interval.ms': 1_000,
    'provide.transaction.metadata': true,
    'topic.creation.default.replication.factor': -1,
    'topic.creation.default.partitions': partitions.length,
    'topic.creation.default.cleanup.policy': 'compact',
    'topic.creation.default.min.compaction.lag.ms': 3_600_000,
  })
}
